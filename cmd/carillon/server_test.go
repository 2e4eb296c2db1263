package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// screen is where a command that runs on prints; it can be read meanwhile.
type screen struct {
	mu   sync.Mutex
	text bytes.Buffer // guarded by mu
}

func (s *screen) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(b)
}

func (s *screen) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

// running is a command that runs until it is stopped.
type running struct {
	out, errs screen
	cancel    context.CancelFunc
	code      chan int
}

// begin runs a command line and waits until it has printed the words.
func begin(t *testing.T, words string, args ...string) *running {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	r := &running{cancel: cancel, code: make(chan int, 1)}
	go func() { r.code <- run(ctx, args, strings.NewReader(""), &r.out, &r.errs) }() // ends with ctx; end waits for it
	t.Cleanup(cancel)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	limit := time.After(hung)
	for !strings.Contains(r.out.String(), words) {
		select {
		case <-tick.C:
		case code := <-r.code:
			t.Fatalf("ended with %d\n%s%s", code, r.out.String(), r.errs.String())
		case <-limit:
			t.Fatalf("does not say %q\n%s%s", words, r.out.String(), r.errs.String())
		}
	}
	return r
}

// end stops the command, as Ctrl-C does, and waits for it. A node that outlasts its stop time-out exits with an error.
func (r *running) end(t *testing.T) {
	t.Helper()
	r.cancel()
	if code := <-r.code; code != exit.OK {
		t.Errorf("exit code %d\n%s%s", code, r.out.String(), r.errs.String())
	}
}

// freeBase reserves the ports of up to two nodes of carillon dev.
func freeBase(t *testing.T) int {
	t.Helper()
	var ports local.Ports
	t.Cleanup(ports.Release)
	port, err := ports.ReserveDev(2)
	if err != nil {
		t.Fatal(err)
	}
	return port
}

func TestServer(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	args := []string{
		"server",
		"--id",
		"n1",
		"--dir",
		dir,
		"--client",
		"127.0.0.1:0",
		"--peer",
		"127.0.0.1:0",
		"--gossip",
		"127.0.0.1:0",
		"--http",
		"",
		"--bootstrap-expect",
		"1",
		"--shards",
		"2",
	}
	r := begin(t, "carillon n1 is ready: clients 127.0.0.1:", args...)
	if second := carillon(t, "", args...); second.code != exit.Failed ||
		!strings.Contains(second.errs, "in use by another process") {
		t.Errorf("a second process: %v", second)
	}
	r.end(t)
	if n := strings.Count(r.out.String(), "\n"); n != 1 {
		t.Errorf("printed %d lines: %s", n, r.out.String())
	}
	other := carillon(t, "", append(args[:len(args)-1], "3")...)
	if other.code != exit.Failed || !strings.Contains(other.errs, "has 2 shards, not counting splits") {
		t.Errorf("another shard count: %v", other)
	}
}

func TestDev(t *testing.T) {
	t.Parallel()
	port := freeBase(t)
	dir := filepath.Join(t.TempDir(), "kept")
	args := []string{"dev", "--nodes", "1", "--shards", "2", "--port", strconv.Itoa(port), "--dir", dir}
	r := begin(t, "Ctrl-C stops it.", args...)
	for _, words := range []string{
		fmt.Sprintf("127.0.0.1:%d", port),
		render.ShellQuote(os.Args[0]) + " schedule hello",
		render.ShellQuote(os.Args[0]) + " work demo",
		"CARILLON_ADDR=",
		"(kept)",
	} {
		if !strings.Contains(r.out.String(), words) {
			t.Errorf("does not say %q:\n%s", words, r.out.String())
		}
	}
	if taken := carillon(t, "", args...); taken.code != exit.Failed ||
		!strings.Contains(taken.errs, fmt.Sprintf("port %d is taken", port)) || !strings.Contains(taken.errs, "--port") {
		t.Errorf("ports that are taken: %v", taken)
	}
	r.end(t)
	if said := r.errs.String(); said != "" {
		t.Errorf("logged: %s", said)
	}
	if _, err := os.Stat(filepath.Join(dir, "n1", "node.json")); err != nil {
		t.Errorf("the data was not kept: %v", err)
	}
}

// threeNodesData is a directory that looks as if a cluster of three lay in it.
func threeNodesData(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "n3"), 0o750); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "n3", "node.json"), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestWrongUsageOfServerAndDev(t *testing.T) {
	t.Parallel()
	held := threeNodesData(t)
	for _, c := range []struct{ words, line string }{
		{"missing --id", "server"},
		{"missing --dir", "server --id n1"},
		{`invalid --id "a/b": expected 1 to`, "server --id a/b --dir d"},
		{`invalid --peer "nonsense"`, "server --id n1 --dir d --peer nonsense"},
		{`invalid --shards "1000": expected 1 to 256`, "server --id n1 --dir d --shards 1000"},
		{`--shards "0"`, "server --id n1 --dir d --shards 0"},
		{`invalid --bootstrap-expect "-3": expected 0 to 64`, "server --id n1 --dir d --bootstrap-expect -3"},
		{`invalid --webhook-rate "-1"`, "server --id n1 --dir d --webhook-rate -1"},
		{`invalid --webhook-allow "10.0.0.1/8"`, "server --id n1 --dir d --webhook-allow 10.0.0.1/8"},
		{"--log-level", "server --id n1 --dir d --log-level loud"},
		{"--log-format", "server --id n1 --dir d --log-format xml"},
		{"unexpected argument", "server --id n1 --dir d more"},
		{`--nodes "0"`, "dev --nodes 0"},
		{`--nodes "10"`, "dev --nodes 10"},
		{`--port "65500"`, "dev --port 65500"},
		{`invalid --host "everywhere": expected an IP address of this machine`, "dev --host everywhere"},
		{`--shards "257"`, "dev --shards 257"},
		{"expected 3 or more", "dev --nodes 2 --port " + strconv.Itoa(freeBase(t)) + " --dir " + held},
	} {
		r := carillon(t, "", strings.Fields(c.line)...)
		if r.code != exit.Usage || !strings.Contains(r.errs, c.words) {
			t.Errorf("carillon %s: %v, want %q", c.line, r, c.words)
		}
	}
}

// A client at a port that is not for clients learned that a frame was too large.
func TestOtherPorts(t *testing.T) {
	t.Parallel()
	port := freeBase(t)
	r := begin(t, "Ctrl-C stops it.", "dev", "--nodes", "1", "--shards", "1", "--port", strconv.Itoa(port))
	defer r.end(t)
	clients := fmt.Sprintf("127.0.0.1:%d", port)
	for offset, name := range map[int]string{1: "peer", 2: "gossip", 80: "HTTP"} {
		addr := fmt.Sprintf("127.0.0.1:%d", port+offset)
		want := fmt.Sprintf("invalid address %s: this is the %s port of node n1; clients use %s\n",
			addr, name, clients)
		if got := carillon(t, "", "count", "--addr", addr); got.code != exit.Usage || !strings.HasSuffix(got.errs, want) {
			t.Errorf("%s: %v", name, got)
		}
		if got := carillon(t, "", "count", "--addr", addr+","+clients); got.code != exit.OK {
			t.Errorf("%s beside the right one: %v", name, got)
		}
	}
}
