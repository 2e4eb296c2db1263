package exportcmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/instant"
	"github.com/carillon-timers/carillon/proto/input"
)

// This file parses import files: those that export prints, and those that people and other programs write.

// eachObject calls visit for each top-level JSON value, or for each item if the value is an array, with the line on which
// it begins. So timers may stand one per line, be indented, or be in an array.
func eachObject(text []byte, visit func(line int, raw []byte) error) error {
	line, counted := 1, 0
	lineAt := func(offset int) int { // offsets must not decrease
		line += bytes.Count(text[counted:offset], []byte("\n"))
		counted = offset
		return line
	}
	values := json.NewDecoder(bytes.NewReader(text))
	for {
		rest := bytes.TrimLeft(text[values.InputOffset():], " \t\r\n")
		start := len(text) - len(rest)
		var raw json.RawMessage
		err := values.Decode(&raw)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			// The decoder's offset is unreliable, whereas Unmarshal counts from the start of the value.
			located := input.JSONError(text, start, json.Unmarshal(rest, &raw))
			return exit.Usagef("%w (in the value that begins on line %d)", located, lineAt(start))
		case raw[0] == '[':
			err = eachItem(raw, func(offset int, item []byte) error { return visit(lineAt(start+offset), item) })
		default:
			err = visit(lineAt(start), raw)
		}
		if err != nil {
			return err
		}
	}
}

// eachItem calls visit for each item of a JSON array, with the item's offset in the array.
func eachItem(array []byte, visit func(offset int, item []byte) error) error {
	items := json.NewDecoder(bytes.NewReader(array))
	if _, err := items.Token(); err != nil { // the opening bracket
		return err
	}
	for items.More() {
		var item json.RawMessage
		if err := items.Decode(&item); err != nil {
			return err
		}
		if err := visit(int(items.InputOffset())-len(item), item); err != nil {
			return err
		}
	}
	return nil
}

// eachBatch parses the timers of a file and passes them on in batches. Relative times count from now.
func eachBatch(ctx context.Context, text []byte, now time.Time, do func([]timerLine) error) error {
	var batch []timerLine
	reader := timerReader{Parser: instant.NewParser(ctx, "")}
	reader.Now = now
	err := eachTimer(text, func(number int, raw []byte) error {
		if len(batch) == batchSize {
			if err := do(batch); err != nil {
				return err
			}
			batch = batch[:0]
		}
		l := timerLine{number: number}
		switch err := reader.readTimer(ctx, raw, &l.TimerStatus); {
		case err != nil:
			return exit.Usagef("line %d: %w", number, err)
		case !utf8.Valid(raw):
			return exit.Usagef("line %d is neither UTF-8 nor UTF-16", number)
		case l.ID == "" || l.Due.IsZero() && l.Local == "" && l.Repeat == client.Repeat{}:
			return exit.Usagef("line %d: a timer needs an id, and either due or repeat", number)
		}
		batch = append(batch, l)
		return nil
	})
	if err != nil || len(batch) == 0 {
		return err
	}
	return do(batch)
}

// httpNames maps the field names of the HTTP API's PUT to their paths in an export.
var httpNames = map[string]string{
	"at":           "due",
	"in":           "due",
	"delay":        "due",
	"expires":      "expiry",
	"text":         "payload",
	"json":         "payload",
	"base64":       "payload_base64",
	"every":        "repeat.every",
	"cron":         "repeat.cron",
	"dialect":      "repeat.dialect",
	"period":       "repeat.period",
	"zone":         "repeat.zone",
	"except":       "repeat.except",
	"start":        "repeat.start",
	"end":          "repeat.end",
	"lease":        "retry.lease",
	"max_attempts": "retry.max_attempts",
}

type jsonObject map[string]json.RawMessage

// objectOf parses an object, drops its nulls, and converts keys such as contentType to content_type.
func objectOf(name string, raw []byte) (jsonObject, error) {
	var written jsonObject
	if json.Unmarshal(raw, &written) != nil && !emptyArray.Match(raw) {
		return nil, fmt.Errorf("invalid %s %.60q: expected a JSON object", name, raw)
	}
	object := make(jsonObject, len(written))
	for key, value := range written {
		if strings.ToLower(key) != key {
			key = strings.ToLower(wordStart.ReplaceAllString(key, "${1}_$2"))
		}
		if object[key] != nil {
			return nil, fmt.Errorf("%s has %.60q twice, in two spellings", name, key)
		}
		if string(value) != "null" {
			object[key] = value
		}
	}
	return object, nil
}

var (
	wordStart = regexp.MustCompile(`([a-z])([A-Z])`)
	// emptyArray is how PHP writes an empty object.
	emptyArray = regexp.MustCompile(`^\[\s*\]$`)
)

// text returns a string without its quotes, and any other value as it is written.
func (o jsonObject) text(key string) string {
	text := string(o[key])
	_ = json.Unmarshal(o[key], &text) // a value that is not a string stands for itself
	return text
}

func jsonText(value any) json.RawMessage {
	raw, _ := json.Marshal(value) // strings and objects of valid JSON
	return raw
}

// rename moves the fields that have HTTP names to their paths.
func (o jsonObject) rename() error {
	for _, key := range slices.Sorted(maps.Keys(o)) {
		place, value := httpNames[key], o[key]
		var days []string
		switch {
		case place == "":
			continue
		case key == "in" || key == "delay":
			d, err := input.Span(o.text(key))
			if err == nil && input.Delay(d) < 0 {
				err = exit.Expected("0 or more")
			}
			if err != nil {
				return fmt.Errorf("invalid %s %.60q: %w", key, o.text(key), err)
			}
			value = jsonText(d.String())
		case key == "json":
			value = jsonText(string(value))
			if o["content_type"] == nil {
				o["content_type"] = jsonText("application/json")
			}
		case key == "except" && json.Unmarshal(value, &days) == nil:
			value = jsonText(strings.Join(days, ","))
		}
		delete(o, key)
		if err := o.put(key, place, value); err != nil {
			return err
		}
	}
	return nil
}

func (o jsonObject) put(key, place string, value json.RawMessage) error {
	outer, inner, nested := strings.Cut(place, ".")
	if !nested {
		if o[place] != nil {
			return fmt.Errorf("%s and another field both set %s; give only one of them", key, place)
		}
		o[place] = value
		return nil
	}
	object, err := objectOf(outer, []byte(cmp.Or(string(o[outer]), "{}")))
	if err == nil {
		err = object.put(key, inner, value)
	}
	o[outer] = jsonText(object)
	return err
}

// timerReader reads timers from JSON. Its parser decides what a relative or local time means.
type timerReader struct{ *instant.Parser }

// readTimer parses one timer, with the field names of an export or of the HTTP API.
func (c timerReader) readTimer(ctx context.Context, raw []byte, t *client.TimerStatus) error {
	o, err := objectOf("timer", raw)
	if err != nil {
		return err
	}
	c.Zone = o.text("zone") // as in the HTTP API, it also applies to local times
	at := o.text("at")
	if o["repeat"] == nil && o["every"] == nil && o["cron"] == nil && o["period"] == nil {
		delete(o, "zone")
	}
	delete(o, "recent_outcomes") // get and list print them, and an import has no use for them
	if err := o.rename(); err != nil {
		return err
	}
	if err := c.fillFields("timer", o, reflect.ValueOf(t).Elem()); err != nil {
		return err
	}
	if t.Repeat != (client.Repeat{}) {
		repeat, _ := objectOf("repeat", o["repeat"]) // it has been read
		instant.Anchor(ctx, t.ID, &t.Repeat, cmp.Or(repeat.text("start"), o.text("due")), repeat.text("end"))
	} else if t.Local == "" {
		instant.KeepLocalTime(ctx, &t.Timer, at, c.Zone)
	}
	return nil
}
