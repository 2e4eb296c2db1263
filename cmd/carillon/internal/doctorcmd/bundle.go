package doctorcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"sync"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/transport/redact"
)

// bundle is the contents of a support bundle. What cannot be had is listed in it, and does not keep the rest out.
type bundle struct {
	files   map[string][]byte
	missing []string
}

func checkBundleName(name string) error {
	existing, err := os.Lstat(name)
	if name == "" || strings.HasPrefix(name, "-") || err == nil && !existing.Mode().IsRegular() {
		return exit.Invalid("--bundle", name, "the name of a regular file, such as carillon-bundle.zip")
	}
	return nil
}

func (o *options) writeBundle(ctx context.Context, s *conn.Session, f *facts, result report) error {
	b := &bundle{files: map[string][]byte{}}
	var text bytes.Buffer
	b.add("doctor.txt", result.printText(&text), text.Bytes())
	b.addJSON("doctor.json", nil, result)
	b.addJSON("status.json", nil, f.status)
	if f.knowsCluster() {
		b.addJSON("members.json", nil, f.members)
		shards, err := s.Shards(ctx)
		b.addJSON("shards.json", err, shards)
	}
	for _, node := range f.silent {
		b.missing = append(b.missing, fmt.Sprintf("nodes/%s: the node is down, or runs an older version", node))
	}
	if err := o.addNodes(ctx, s, b, f.nodes); err != nil {
		return err
	}
	if len(b.missing) > 0 {
		b.add("missing.txt", nil, []byte(strings.Join(b.missing, "\n")+"\n"))
	}
	if err := writeArchive(o.bundle, b.files); err != nil {
		return fmt.Errorf("write --bundle %s: %w", o.bundle, err)
	}
	for _, missing := range b.missing {
		s.Notef("not in the bundle: %s", render.OneLine(missing))
	}
	s.Notef("wrote %s with %s", render.Safe(o.bundle), render.Plural(len(b.files), "file"))
	return nil
}

// addNodes asks all nodes at once, so that their profiles cover the same time.
func (o *options) addNodes(ctx context.Context, s *conn.Session, b *bundle, nodes []client.NodeCheckup) error {
	asking, cancel := context.WithTimeout(ctx, o.cpuProfile+o.connection.Timeout)
	defer cancel()
	files, errs := make([][]client.DiagnosticFile, len(nodes)), make([]error, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() { files[i], errs[i] = s.Diagnostics(asking, n.Node, o.cpuProfile) })
	}
	all.Wait()
	for i, n := range nodes {
		if _, denied := errors.AsType[*client.DeniedError](errs[i]); denied {
			return fmt.Errorf("--bundle needs the role admin: %w", errs[i])
		}
		dir := "nodes/" + fileName(n.Node) + "/"
		b.addJSON(dir+"checkup.json", nil, n)
		if errs[i] != nil {
			b.add(dir, errs[i], nil)
		}
		for _, file := range files[i] {
			var err error
			if file.Error != "" {
				err = errors.New(file.Error)
			}
			b.add(dir+fileName(file.Name), err, file.Data)
		}
	}
	return context.Cause(ctx)
}

// fileName makes one element of a path from a name that a node has sent. A node's ID may be "..".
func fileName(name string) string {
	if name = path.Base(name); strings.Trim(name, "./") == "" {
		return "_" + strings.Trim(name, "/")
	}
	return name
}

// add adds a file, or notes why it is missing.
func (b *bundle) add(name string, err error, data []byte) {
	switch {
	case err != nil:
		b.missing = append(b.missing, fmt.Sprintf("%s: %v", name, err))
	case path.Ext(name) == ".pprof":
		b.files[name] = data
	default:
		// The nodes cut the URLs in their settings, but the text of a problem or an error can quote one too.
		b.files[name] = []byte(redact.URLsIn(string(data)))
	}
}

func (b *bundle) addJSON(name string, err error, value any) {
	var line, indented bytes.Buffer
	if err == nil {
		err = errors.Join(render.JSON(&line, value), json.Indent(&indented, line.Bytes(), "", "  "))
	}
	b.add(name, err, indented.Bytes())
}
