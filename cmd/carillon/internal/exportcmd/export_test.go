package exportcmd

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/node"
)

// connectToNewNode starts a cluster of one node.
func connectToNewNode(t *testing.T) *client.Client {
	t.Helper()
	n, stop, err := node.Embed(context.Background(), t.TempDir(), func(c *node.Config, d *node.Deps) {
		c.Shards = 4
		d.Logger = slog.New(slog.DiscardHandler)
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Errorf("node: %v", err)
		}
	})
	c, err := client.Dial(t.Context(), client.Config{Addrs: []string{n.Addrs().Client}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// An export that does not fit into the command's memory is sorted by ID all the same, with or without a temporary file.
func TestLargeExportIsSortedByID(t *testing.T) {
	const count, memoryBytes = 5000, 100_000
	c := connectToNewNode(t)
	var timers []client.Timer
	for i := range count {
		id := fmt.Sprintf("t%04d", i*37%count)
		timers = append(timers, client.Timer{ID: id, Queue: "q", After: time.Hour, Payload: []byte("for " + id)})
	}
	if _, err := c.ScheduleBatch(t.Context(), timers); err != nil {
		t.Fatal(err)
	}
	run := func() (lines, notes string) {
		var out, errs strings.Builder
		if err := export(t.Context(), &conn.Session{Client: c, Out: &out, Errs: &errs}, "", memoryBytes); err != nil {
			t.Fatal(err)
		}
		return out.String(), errs.String()
	}

	sorted, notes := run()
	lines := strings.Split(strings.TrimSuffix(sorted, "\n"), "\n")
	if len(lines) != count || strings.Contains(notes, "warning") {
		t.Fatalf("got %d lines, want %d: %s", len(lines), count, notes)
	}
	for i, line := range lines {
		id := fmt.Sprintf("t%04d", i)
		if !strings.Contains(line, `"id":"`+id+`"`) || !strings.Contains(line, `"payload":"for `+id+`"`) {
			t.Fatalf("line %d is %s, want %s with its payload", i+1, line, id)
		}
	}

	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	if listed, notes := run(); listed != sorted || !strings.Contains(notes, "TMPDIR") {
		t.Errorf("without a temporary file: got %d of %d bytes: %s", len(listed), len(sorted), notes)
	}
}

// interruptingWriter ends a context at its first write, as Ctrl-C would.
type interruptingWriter struct {
	strings.Builder
	interrupt context.CancelFunc
}

func (w *interruptingWriter) Write(b []byte) (int, error) {
	w.interrupt()
	return w.Builder.Write(b)
}

// An interrupted export ended in half a line, and did not say that timers were missing.
func TestExportSaysWhenItIsEmptyOrIncomplete(t *testing.T) {
	t.Parallel()
	c := connectToNewNode(t)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	out, errs := &interruptingWriter{interrupt: interrupt}, &strings.Builder{}
	session := &conn.Session{Client: c, Out: out, Errs: errs}
	if err := export(ctx, session, "", sortBytes); err != nil || out.Len() > 0 || !strings.Contains(errs.String(), "no timers") {
		t.Fatalf("without timers: got %q and the notes %q, %v", out, errs, err)
	}

	var timers []client.Timer
	for i := range 1000 {
		timers = append(timers, client.Timer{ID: fmt.Sprint(i), Queue: "q", After: time.Hour})
	}
	if _, err := c.ScheduleBatch(ctx, timers); err != nil {
		t.Fatal(err)
	}
	err := export(ctx, session, "", sortBytes)
	if err == nil || !strings.Contains(err.Error(), "incomplete") || !strings.HasSuffix(out.String(), "}\n") {
		t.Errorf("got %v, and output that ends in %q", err, out.String()[max(0, out.Len()-40):])
	}
}
