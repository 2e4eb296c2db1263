package main

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/settings"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/workcmd"
)

func useConfig(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "c.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("CARILLON_CONFIG", path)
	return path
}

func TestWhichSettingCounts(t *testing.T) {
	useConfig(t, "\ufeff"+strings.ReplaceAll(`timeout: 7s
log_level: warn
context: prod
server: {log-level: error, join: [a, b], auth: true}
contexts:
  prod: {addr: [p1, p2], token-file: secret}
  test: {addr: t1}
`, "\n", "\r\n"))
	delivery := strings.Join(workcmd.DeliveryEnv(client.Delivery{Queue: "q", Namespace: "n"}), ";")
	for _, c := range []struct{ env, line, option, want string }{
		{"", "dead list", "timeout", "7s"},
		{"", "dev", "log-level", "warn"},
		{"", "server", "log-level", "error"},
		{"", "server", "join", "[a,b]"},
		{"CARILLON_AUTH=false", "server", "auth", "false"},
		{"CARILLON_ID=a;CARILLON_SERVER_ID=b", "server", "id", "b"},
		{"CARILLON_SERVER_ID=b", "server --id c", "id", "c"},
		{"", "list", "addr", "p1,p2"},
		{"CARILLON_ADDR=x", "list", "token-file", ""},
		{"", "list --addr x", "token-file", ""},
		{"CARILLON_ADDR=x", "list --context test", "addr", "t1"},
		{"CARILLON_TLS=x;CARILLON_CONTEXT=test", "list", "tls", ""},
		{"CARILLON_ALL=1", "dead purge", "all", "false"},
		{"CARILLON_RUN=1", "bulk cancel", "run", "false"},
		{"CARILLON_CONCURRENCY=4", "queue set", "concurrency", ""},
		{"CARILLON_QUEUE_SET_CONCURRENCY=4", "queue set", "concurrency", "4"},
		{"CARILLON_LEASE=1m", "namespace update", "lease", ""},
		{"CARILLON_TOKEN=t", "list", "token-file", ""},
		{"CARILLON_TOKEN=t", "list --context prod", "token-file", "secret"},
		{"CARILLON_TOKEN=t;CARILLON_TOKEN_FILE=f", "list", "token-file", "f"},
		{"CARILLON_QUEUE=q", "schedule --webhook http://a.example", "queue", ""},
		{"CARILLON_DEV_HOST=0.0.0.0", "dev", "host", "0.0.0.0"},
		{"CARILLON_PORT=tcp://10.0.0.1:7400", "dev", "port", "7400"},
		{delivery, "list", "queue", ""},
		{delivery, "list", "namespace", "default"},
	} {
		t.Run(c.line+" "+c.option, func(t *testing.T) {
			for pair := range strings.SplitSeq(c.env, ";") {
				if name, value, ok := strings.Cut(pair, "="); ok {
					t.Setenv(name, value)
				}
			}
			cmd, args, _ := newRootCommand().Find(strings.Fields(c.line))
			if err := cmd.ParseFlags(args); err != nil {
				t.Fatal(err)
			}
			if err := settings.Apply(cmd); err != nil || cmd.Flag(c.option).Value.String() != c.want {
				t.Errorf("got %q, %v; want %q", cmd.Flag(c.option).Value, err, c.want)
			}
		})
	}
}

// The command of a worker runs another worker, whose delivery has the same queue.
func TestADeliverySetsNoOptionBelowTwoWorkers(t *testing.T) {
	for range 2 {
		for _, pair := range workcmd.DeliveryEnv(client.Delivery{Queue: "q"}) {
			name, value, _ := strings.Cut(pair, "=")
			t.Setenv(name, value)
		}
	}
	cmd, _, _ := newRootCommand().Find([]string{"list"})
	if err := settings.Apply(cmd); err != nil || cmd.Flag("queue").Changed {
		t.Errorf("got --queue %q, %v", cmd.Flag("queue").Value, err)
	}
}

func TestASettingThatDoesNotApplyIsNoError(t *testing.T) {
	if ranInChild(t) {
		return
	}
	startNode(t)
	useConfig(t, "{zone: Europe/Berlin, misfire: none, catch-up: 3, limit: 5, queue: q, extend: false}")
	for _, line := range []string{
		"schedule a --in 1ms",
		"schedule b --every 1h",
		"list --all",
		"work q --count 1",
		"dead purge 0-key",
	} {
		if r := carillon(t, "", strings.Fields(line)...); r.code == exit.Usage {
			t.Errorf("%s: %v", line, r)
		}
	}
}

func TestWrongSettingsNameTheirPlace(t *testing.T) {
	for text, want := range map[string]string{
		"server:\n  auht: true":    `c.yaml:2: "auht" is not a flag of carillon server`,
		"\ntimeout: soon":          `c.yaml:2: invalid --timeout "soon"`,
		"limit: 1\nlimit: 2":       `c.yaml:2: "limit" is given twice`,
		"label: {a: b}":            "c.yaml:1: label takes a value",
		"timeout=1s":               "c.yaml:1: expected lines of the form",
		"context: gone":            `context "gone" is not in`,
		"contexts: {a: {adr: n1}}": `"adr" is not a flag`,
	} {
		useConfig(t, text)
		if r := carillon(t, "", "list"); r.code != exit.Usage || !strings.Contains(r.errs, want) {
			t.Errorf("%q: got %v, want %s", text, r, want)
		}
	}
}

func TestContextsAndCompletion(t *testing.T) {
	if ranInChild(t) {
		return
	}
	startNode(t)
	const mine = "# mine\ntimeout: 20s\n"
	path, addr := useConfig(t, mine), os.Getenv("CARILLON_ADDR")
	t.Setenv("CARILLON_ADDR", "")
	for _, step := range [][2]string{
		{"context set here --namespace shop --addr " + addr, "here no " + addr + " shop"},
		{"context use here", "here yes"},
		{"schedule tea --in 1h --queue kitchen", "due"},
		{"count --namespace shop", "1"},
		{"__complete get t", "tea"},
		{"__complete work a k", "kitchen"},
		{"__complete list --state pa", "paused"},
		{"__complete schedule x --zone Europe/Be", "Europe/Berlin"},
		{"__complete list --context h", "here"},
		{"context delete here", "NAME"},
		{"--version", "carillon " + buildVersion()},
	} {
		if r := carillon(t, "", strings.Fields(step[0])...); r.code != 0 || missing(r.out, step[1:]) != "" {
			t.Errorf("%s: got %v, want %s", step[0], r, step[1])
		}
	}
	if text, err := os.ReadFile(path); string(text) != mine+"contexts: {}\n" {
		t.Errorf("the file has become %q, %v", text, err)
	}
}

// The token that was exported beside the address of one cluster went to the context of another, and without TLS.
func TestATokenStaysWithItsAddress(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var sent atomic.Bool
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		sent.Store(metadata.ValueFromIncomingContext(stream.Context(), "authorization") != nil)
		return status.Error(codes.PermissionDenied, "no")
	}))
	go server.Serve(listener)
	defer server.Stop()
	addr := listener.Addr().String()
	useConfig(t, "contexts: {test: {addr: '"+addr+"'}}")
	t.Setenv("CARILLON_TOKEN", "secret")
	for _, exported := range []string{"", "prod.example:7400", addr} {
		t.Setenv("CARILLON_ADDR", exported)
		r := carillon(t, "", "count", "--context", "test")
		if got, want := sent.Load(), exported == "" || exported == addr; got != want {
			t.Errorf("beside the address %q the token is sent: %v, want %v; %v", exported, got, want, r)
		}
	}
}

func TestEmptyEncryptionSettingIsRefused(t *testing.T) {
	expectRefusal := func(origin string, args ...string) {
		t.Helper()
		var out strings.Builder
		code := run(t.Context(), args, strings.NewReader(""), &out, &out)
		if code == exit.OK || !strings.Contains(out.String(), "encrypt-to is empty") || !strings.Contains(out.String(), origin) {
			t.Errorf("%s: exit code %d: %s", origin, code, &out)
		}
	}
	for _, value := range []string{"", `""`, "[]"} {
		expectRefusal(useConfig(t, "server:\n  backup-encrypt-to: "+value+"\n"), "server")
	}
	useConfig(t, "")
	t.Setenv("CARILLON_BACKUP_ENCRYPT_TO", "")
	expectRefusal("$CARILLON_BACKUP_ENCRYPT_TO", "server")
	expectRefusal("$CARILLON_BACKUP_ENCRYPT_TO", "backup", "-", "--addr", "127.0.0.1:1")
}
