package timercmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
)

// scheduleFile reads schedules from YAML. Each field is parsed by the flag of the same name, so a value means the same in
// a file and on the command line.
type scheduleFile struct {
	name  string
	label map[string]string // added to every schedule
}

const yamlHint = "YAML must be UTF-8, must be indented with spaces, and needs quotes around a value that begins " +
	"with *, @ or {"

// read returns the schedules of a file, or says what else the file is.
func (f scheduleFile) read(ctx context.Context, text []byte) ([]client.Timer, error) {
	timers, err := f.schedules(ctx, text)
	if err != nil {
		return nil, cmp.Or(foreignFileError(f.name, text), err)
	}
	return timers, nil
}

// schedules accepts a mapping from IDs to schedules, or a list of schedules with an id field. Either may stand under the
// key "schedules", and the file may have several documents.
func (f scheduleFile) schedules(ctx context.Context, text []byte) ([]client.Timer, error) {
	documents, err := f.documents(text)
	if err != nil {
		return nil, err
	}
	var timers []client.Timer
	lineOf := map[string]int{}
	for _, document := range documents {
		for id, fields := range schedulesOf(document) {
			t, err := f.schedule(ctx, id, fields)
			if first := lineOf[t.ID]; err == nil && first != 0 {
				err = fmt.Errorf("the ID is already used at line %d", first)
			}
			if err != nil {
				withoutDashes := strings.ReplaceAll(" "+err.Error(), " --", " ") // the file names fields, not flags
				if t.ID == "" {
					return nil, exit.Usagef("%s:%d:%s", f.name, fields.Line, withoutDashes)
				}
				return nil, exit.Usagef("%s:%d: schedule %q:%s", f.name, fields.Line, t.ID, withoutDashes)
			}
			timers = append(timers, t)
			lineOf[t.ID] = fields.Line
		}
	}
	return timers, nil
}

// documents returns the node with the schedules from each document that is not empty.
func (f scheduleFile) documents(text []byte) ([]*yaml.Node, error) {
	var all []*yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	for {
		var document yaml.Node
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, exit.Usagef("%s: %w (%s)", f.name, err, yamlHint)
		}
		n := document.Content[0]
		if n.Kind == yaml.MappingNode && len(n.Content) == 2 && n.Content[0].Value == "schedules" {
			n = n.Content[1]
		}
		if n.Tag != "!!null" {
			all = append(all, n)
		}
	}
	if len(all) == 0 {
		// It may be the output of a step that failed, and with --prune it would cancel every schedule.
		return nil, exit.Usagef("%s is empty; to apply no schedules, write {}", f.name)
	}
	return all, nil
}

// schedulesOf yields the fields of each schedule, and its ID unless the ID is one of the fields.
func schedulesOf(all *yaml.Node) iter.Seq2[string, *yaml.Node] {
	return func(yield func(string, *yaml.Node) bool) {
		switch {
		case all.Kind == yaml.SequenceNode:
			for _, fields := range all.Content {
				if !yield("", fields) {
					return
				}
			}
		case all.Kind == yaml.MappingNode && (len(all.Content) == 0 || all.Content[1].Kind != yaml.ScalarNode):
			for pair := range slices.Chunk(all.Content, 2) {
				if !yield(pair[0].Value, pair[1]) {
					return
				}
			}
		default: // a single schedule
			yield("", all)
		}
	}
}

// schedule parses one schedule. Even with an error, the timer has its ID if that is known.
func (f scheduleFile) schedule(ctx context.Context, id string, node *yaml.Node) (client.Timer, error) {
	if node.Kind == yaml.ScalarNode || node.Kind == yaml.SequenceNode {
		found := "a list"
		if node.Kind == yaml.ScalarNode {
			found = fmt.Sprintf("%.60q", node.Value)
		}
		return client.Timer{ID: id}, fmt.Errorf(`expected named fields, such as {cron: "0 2 * * *", queue: reports}; found %s`, found)
	}
	var fields map[string]yaml.Node
	if err := node.Decode(&fields); err != nil {
		return client.Timer{ID: id}, err
	}
	if id == "" {
		idField := fields["id"]
		if err := idField.Decode(&id); err != nil || id == "" {
			return client.Timer{}, fmt.Errorf("missing id among the fields %.200s: expected a schedule such as %s",
				strings.Join(slices.Sorted(maps.Keys(fields)), ", "), `{id: nightly, cron: "0 2 * * *", queue: reports}`)
		}
		delete(fields, "id")
	}

	var flags timerFlags
	cmd := new(cobra.Command)
	cmd.SetContext(ctx)
	flags.register(cmd.Flags(), omittedByApply...)
	cliflag.RejectRepeats(cmd)
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		field := fields[name]
		if err := setField(cmd.Flags(), name, &field); err != nil {
			return client.Timer{ID: id}, err
		}
	}
	// In a file the payload is literal: @FILE and - have no special meaning.
	flags.timer.Payload = append([]byte{}, flags.data...)

	t, err := flags.readRecurring(cmd, id)
	t.ID = id
	if t.Labels == nil {
		t.Labels = map[string]string{}
	}
	maps.Copy(t.Labels, f.label)
	return t, err
}

// fieldFlags maps the other names that a file may use to their flags.
var fieldFlags = map[string]string{"labels": "label", "headers": "header", "payload": "data", "text": "data"}

// setField sets the flag of a field, once for each of its values.
func setField(flags *pflag.FlagSet, field string, node *yaml.Node) error {
	name := cmp.Or(fieldFlags[field], strings.ReplaceAll(field, "_", "-"))
	node = resolveAlias(node)
	if flags.Lookup(name) == nil {
		return fmt.Errorf("unknown field %q at line %d: expected the name of a flag, such as cron, queue or data",
			field, node.Line)
	}
	values, err := flagValues(name, node)
	if err != nil {
		return fmt.Errorf("invalid %s at line %d: expected a value, a list of values, or pairs such as {team: billing}",
			field, node.Line)
	}
	for _, value := range values {
		if err := flags.Set(name, value); err != nil {
			return cliflag.ExplainError(err)
		}
	}
	return nil
}

// flagValues turns a list into its items and a mapping into key=value pairs. For the payload, both become JSON.
func flagValues(flag string, node *yaml.Node) ([]string, error) {
	var values []string
	switch {
	case node.Tag == "!!null":
		return nil, nil
	case node.Kind == yaml.ScalarNode:
		return []string{node.Value}, nil
	case flag == "data":
		// Decoding refuses an alias that contains itself, on which asWritten would never end.
		if err := node.Decode(new(any)); err != nil {
			return nil, err
		}
		text, err := json.Marshal(asWritten(node))
		return []string{string(text)}, err
	case node.Kind == yaml.SequenceNode:
		err := node.Decode(&values)
		if flag == "cron" {
			values = []string{strings.Join(values, "; ")}
		}
		return values, err
	}
	var pairs map[string]string
	err := node.Decode(&pairs)
	for key, value := range pairs {
		values = append(values, key+"="+value)
	}
	return values, err
}

func resolveAlias(node *yaml.Node) *yaml.Node {
	if node.Alias != nil {
		return node.Alias
	}
	return node
}

// asWritten converts YAML to a value for JSON without changing what was written. Numbers keep their digits, and a value
// that only YAML would read as a number or a date, such as 01234, stays a string.
func asWritten(node *yaml.Node) any {
	switch node = cmp.Or(node.Alias, node); {
	case node.Kind == yaml.SequenceNode:
		list := []any{}
		for _, item := range node.Content {
			list = append(list, asWritten(item))
		}
		return list
	case node.Kind == yaml.MappingNode:
		fields, object := map[string]yaml.Node{}, map[string]any{}
		_ = node.Decode(&fields) // the caller has decoded it once
		for name, field := range fields {
			object[name] = asWritten(&field)
		}
		return object
	case node.Tag == "!!null":
		return nil
	case node.Tag != "!!str" && json.Valid([]byte(strings.ToLower(node.Value))):
		return json.RawMessage(strings.ToLower(node.Value))
	}
	return node.Value
}
