// Package conformance checks that the Go, Python and JavaScript SDKs behave alike against three real servers with TLS and
// tokens. It runs with make clients.
//
// testdata/scenarios.txt is the one list of scenarios. Each SDK has a driver: a process that reads one operation a line,
// as {"op": "get", "args": {"id": "a"}}, performs it with the SDK, and writes the result as a line of JSON. The runner
// gives each step to all drivers at once, so all SDKs meet the same faults.
package conformance

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

var (
	binary = flag.String("binary", "", "the carillon binary; without it the scenarios are skipped")
	python = flag.String("python", "python3", "the Python interpreter")
)

const (
	// stepTimeout is longer than the 30 s for which an SDK retries a call.
	stepTimeout = 45 * time.Second
	// goDriverVariable makes the test binary act as the driver of the Go SDK.
	goDriverVariable = "CONFORMANCE_GO_DRIVER"
)

func TestMain(m *testing.M) {
	if os.Getenv(goDriverVariable) != "" {
		serveGoDriver(os.Stdin, os.Stdout)
		return
	}
	os.Exit(m.Run())
}

func TestScenarios(t *testing.T) {
	if *binary == "" {
		t.Skip("needs -binary, Python and Node.js: make clients")
	}
	c := startCluster(t)
	env := append(os.Environ(), c.environment()...)
	drivers := []*driver{
		startDriver(t, "go", slices.Concat(env, []string{goDriverVariable + "=1"}), os.Args[0]),
		startDriver(t, "python", env, *python, "driver.py"),
		startDriver(t, "python-async", env, *python, "driver.py", "--async"),
		startDriver(t, "javascript", env, "node", "driver.mjs"),
	}
	for _, s := range readScenarios(t, "testdata/scenarios.txt") {
		t.Run(s.title, func(t *testing.T) { runScenario(t, c, drivers, s) })
	}
}

type scenario struct {
	title string
	steps []step
}

type step struct {
	line int
	text string
}

func readScenarios(t *testing.T, path string) []scenario {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var scenarios []scenario
	for i, line := range strings.Split(string(text), "\n") {
		title, isTitle := strings.CutPrefix(line, "== ")
		switch {
		case line == "" || line[0] == '#':
		case isTitle:
			scenarios = append(scenarios, scenario{title: title})
		default:
			last := &scenarios[len(scenarios)-1]
			last.steps = append(last.steps, step{line: i + 1, text: line})
		}
	}
	return scenarios
}

func runScenario(t *testing.T, c *cluster, drivers []*driver, s scenario) {
	var sessions []*session
	var namespaces []string
	for _, d := range drivers {
		namespace := d.name + "-" + strings.ToLower(rand.Text()[:8])
		namespaces = append(namespaces, namespace)
		sessions = append(sessions, &session{driver: d, cluster: c, namespace: namespace, variables: variables{}})
	}
	connect := step{text: "connect {}"}
	for _, step := range append([]step{connect}, s.steps...) {
		ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
		var err error
		if action, isAction := strings.CutPrefix(step.text, "! "); isAction {
			err = c.act(ctx, action, namespaces)
		} else {
			err = takeEverywhere(ctx, sessions, step.text)
		}
		cancel()
		if err != nil {
			t.Fatalf("scenarios.txt:%d: %s\n%v", step.line, step.text, err)
		}
	}
}

func takeEverywhere(ctx context.Context, sessions []*session, step string) error {
	errs := make([]error, len(sessions))
	var all sync.WaitGroup
	for i, s := range sessions {
		all.Go(func() {
			if err := s.take(ctx, step); err != nil {
				log, _ := s.driver.call("log", nil) // only to explain the failure
				errs[i] = fmt.Errorf("%s: %w\nits log: %v", s.driver.name, err, log)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// session is one scenario with one driver.
type session struct {
	driver    *driver
	cluster   *cluster
	namespace string
	variables variables
	loaded    []string // the IDs that load has scheduled
}

func (s *session) take(ctx context.Context, step string) error {
	if call, repeats := strings.CutPrefix(step, "until "); repeats {
		return poller.Retry(ctx, func() error { return s.take(ctx, call) })
	}
	step = strings.NewReplacer(
		"<namespace>", s.namespace,
		"<unique>", rand.Text(),
		"<token-file>", s.cluster.tokenFile,
		"<token>", s.cluster.token,
		"<other-tls>", s.cluster.otherTLS,
	).Replace(step)
	switch step {
	case "verify listed":
		return s.verifyListed()
	case "verify handled":
		return s.verifyHandled(ctx)
	}
	call, wantText, hasWant := strings.Cut(step, " -> ")
	op, argsText, _ := strings.Cut(call, " ")
	if op == "load" {
		return s.load(argsText)
	}
	var args map[string]any
	if err := json.Unmarshal([]byte(argsText), &args); err != nil {
		return fmt.Errorf("read the arguments: %w", err)
	}
	if op == "connect" {
		args["namespace"] = s.namespace
	}
	if !hasWant {
		return s.succeed(op, args, new(any))
	}
	var want any
	if err := json.Unmarshal([]byte(wantText), &want); err != nil {
		return fmt.Errorf("read the result: %w", err)
	}
	return s.expect(op, args, want)
}

// expect makes a call and compares its result. Variables are bound only by a result that matches as a whole.
func (s *session) expect(op string, args, want any) error {
	got, err := s.driver.call(op, args)
	if err != nil {
		return err
	}
	bound := maps.Clone(s.variables)
	if !bound.match(want, got) {
		return fmt.Errorf("%s: got %s, want %s", op, asJSON(got), asJSON(want))
	}
	s.variables = bound
	return nil
}

// succeed makes a call that must not fail, and decodes its result.
func (s *session) succeed(op string, args, result any) error {
	got, err := s.driver.call(op, args)
	if err != nil {
		return err
	}
	if isFailure(got) {
		return fmt.Errorf("%s: got %s", op, asJSON(got))
	}
	return json.Unmarshal([]byte(asJSON(got)), result)
}

var poller = poll.Every(50 * time.Millisecond)

// driver is the process of one SDK. One goroutine at a time calls it.
type driver struct {
	name    string
	process *os.Process
	in      io.Writer
	out     *bufio.Reader
}

func startDriver(t *testing.T, name string, env []string, command ...string) *driver {
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Env = env
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatalf("start the driver %s: %v", name, err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test's context has killed it
	return &driver{name: name, process: cmd.Process, in: in, out: bufio.NewReader(out)}
}

func (d *driver) call(op string, args any) (result any, err error) {
	if args == nil {
		args = struct{}{}
	}
	watchdog := time.AfterFunc(stepTimeout, func() { _ = d.process.Kill() }) // the read below then fails
	defer watchdog.Stop()
	if _, err := fmt.Fprintln(d.in, asJSON(map[string]any{"op": op, "args": args})); err != nil {
		return nil, fmt.Errorf("send %s: %w", op, err)
	}
	line, err := d.out.ReadBytes('\n')
	if err != nil {
		return nil, fmt.Errorf("read the result of %s: the driver has hung or ended: %w", op, err)
	}
	err = json.Unmarshal(line, &result)
	return result, err
}
