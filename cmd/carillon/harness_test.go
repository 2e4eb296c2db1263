package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/node"
)

// TestMain lets the test binary act as the command, so that a shell can run the examples.
func TestMain(m *testing.M) {
	if os.Getenv("CARILLON_TEST_AS_COMMAND") != "" {
		os.Exit(mainCode())
	}
	_ = os.Setenv("CARILLON_CONFIG", os.DevNull) // ignore the config file of whoever runs the tests
	os.Exit(m.Run())
}

// hung is how long a command may take. It is far more than any takes on a busy machine.
const hung = time.Minute

// result is the outcome of a command line.
type result struct {
	code      int
	out, errs string
}

func (r result) String() string { return fmt.Sprintf("exit code %d\n%s%s", r.code, r.out, r.errs) }

// carillon runs a command line in this process, with the given standard input.
func carillon(t *testing.T, in string, args ...string) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hung)
	defer cancel()
	var out, errs bytes.Buffer
	args = append([]string{}, args...) // given nil, cobra would read the test binary's arguments
	code := run(ctx, args, strings.NewReader(in), &out, &errs)
	return result{code: code, out: out.String(), errs: errs.String()}
}

// startNode starts a cluster of one node and makes it the default address.
func startNode(t *testing.T, adjust ...func(*node.Config, *node.Deps)) *node.Node {
	t.Helper()
	adjust = append(adjust, func(c *node.Config, d *node.Deps) {
		c.Shards = 4
		c.Webhooks.Allow = []string{"127.0.0.0/8", "::1"}
		d.Logger = slog.New(slog.DiscardHandler)
		d.LogLevel = new(slog.LevelVar)
	})
	n, stop, err := node.Embed(context.Background(), t.TempDir(), adjust...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Errorf("node: %v", err)
		}
	})
	t.Setenv("CARILLON_ADDR", n.Addrs().Client)
	return n
}

// ranInChild lets a test that sets environment variables run in parallel with others, which the testing package forbids
// within one process. These tests mostly wait for timers, so it saves most of their time. In the parent it runs the test
// in a child process and returns true. In the child it returns false, and the test goes on.
func ranInChild(t *testing.T) bool {
	t.Helper()
	const childVariable = "CARILLON_TEST_IN_CHILD"
	if os.Getenv(childVariable) != "" {
		return false
	}
	t.Parallel()
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.timeout=9m", "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), childVariable+"=1")
	out, err := child.CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("--- PASS: "+t.Name())) {
		t.Errorf("child process: %v\n%s", err, out)
	}
	return true
}
