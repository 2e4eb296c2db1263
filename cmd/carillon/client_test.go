package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
)

// The commands against a real node: what is printed, and the exit codes.
// commandCase is a command line, its standard input, and the exit code and texts that it must produce.
type commandCase struct {
	args string
	in   string
	code int
	out  []string
	errs string
}

// timerCommandCases build on each other. file has two bytes that are not text.
func timerCommandCases(file string) []commandCase {
	return []commandCase{
		{
			args: "schedule a --in 1h --queue q --data hi --label k=v --header h=w",
			out:  []string{"id        a\n", "revision"},
		},
		{
			args: "get a",
			out: []string{
				"state            pending\n",
				"payload          hi\n",
				"labels           k=v\n",
				"headers          h=w\n",
			},
		},
		{args: "schedule a --in 1h --queue q", code: 1, errs: `carillon: schedule "a": timer already exists; add --if-exists replace`},
		{args: "schedule a --in 1h --queue q --if-exists keep", out: []string{"kept      yes"}},
		{args: "schedule a --in 2d --queue q --if-exists replace --data -", in: "from stdin", out: []string{"(in "}},
		{args: "schedule b --in 1h --queue q --data @" + file, out: []string{"id        b\n"}},
		{args: "get b -o json", out: []string{`"payload_base64":"/wA="`, `"state":"pending"`}},
		{args: "get a", out: []string{"payload          from stdin\n"}},
		{args: "list", out: []string{"ID  STATE    REPEAT  DUE", "\na   pending  -       ", "\nb   pending  "}},
		{args: "list --prefix b -o json", out: []string{`[{"namespace":"default","id":"b"`}},
		{
			args: "list --limit 1",
			out:  []string{"\na "},
			errs: "carillon: showing the first 1; use --limit or --all for more",
		},
		{args: "list --limit 9223372036854775807", out: []string{"\na ", "\nb "}},
		{args: "list --prefix none -o json", out: []string{"[]\n"}},
		{args: "reschedule a --at 2100-01-02T03:04:05Z", out: []string{"due       2100-01-02T03:04:05.000Z"}},
		{args: "reschedule none --in 1s", code: 3, errs: `carillon: reschedule "none": timer not found`},
		{args: "cancel a", out: []string{"outcome   cancelled: no delivery will start"}},
		{
			args: "cancel b --expected-revision 1",
			code: 1,
			errs: `carillon: cancel "b": expected revision 1 does not match the timer's revision`,
		},
		{args: "cancel b -o json", out: []string{`"outcome":"cancelled"`}},
		{args: "cancel none", code: 3, errs: `carillon: cancel "none": timer not found`},
		{args: "get none", code: 3, errs: `carillon: get "none": timer not found`},
		{args: "get a --namespace other", code: 3},
		{args: "get a --namespace Other", code: 2, errs: "namespace"},
		{args: "schedule x --at 9999-12-31T23:59:59Z --queue q", code: 2, errs: "100 years"},
		{args: "schedule x --in 1h --queue q --lease 1ms", code: 2, errs: "lease"},
		{
			args: "schedule x --in 1h --queue q --data -",
			in:   strings.Repeat("x", 65<<10),
			code: 2,
			errs: "at most 65536 bytes",
		},
		{args: "schedule x --in 1h --queue q --data -", in: strings.Repeat("x", 600<<10), code: 2, errs: "payload"},
	}
}

func clusterCommandCases() []commandCase {
	return []commandCase{
		{
			args: "cluster status",
			out:  []string{"ready                 yes\n", "shards with a leader  4 of 4\n", "asked node            n1\n"},
		},
		{args: "cluster status -o json", out: []string{`"ready":true`, `"shards":4`}},
		{args: "cluster members", out: []string{"ID  ALIVE  LEADS  REPLICAS", "n1  yes    4      4"}},
		{args: "cluster members -o json", out: []string{`[{"id":"n1","alive":true`}},
		{args: "cluster shards", out: []string{"SHARD  LEADER  FIRING", "3      n1      yes"}},
		{args: "cluster shards -o json", out: []string{`[{"id":0,"leader":"n1","firing":true`}},
	}
}

func TestClientCommands(t *testing.T) {
	if ranInChild(t) {
		return
	}
	startNode(t)
	file := filepath.Join(t.TempDir(), "payload")
	if err := os.WriteFile(file, []byte{0xff, 0}, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range append(timerCommandCases(file), clusterCommandCases()...) {
		args := strings.Fields(test.args)
		r := carillon(t, test.in, args...)
		if r.code != test.code || !strings.Contains(r.errs, test.errs) ||
			(test.errs == "" && test.code == 0 && r.errs != "") {
			t.Errorf("carillon %s: want exit code %d and %q: %v", test.args, test.code, test.errs, r)
		}
		for _, want := range test.out {
			if !strings.Contains(r.out, want) {
				t.Errorf("carillon %s: %q is missing: %v", test.args, want, r)
			}
		}
		if strings.Count(r.errs, "\n") > 1 {
			t.Errorf("carillon %s: more than a line: %v", test.args, r)
		}
	}
	t.Run("preview", testPreview)
	t.Run("preview examples", testPreviewExamples)
	t.Run("work", testWork)
	t.Run("work and leases", testWorkLease)
}

// A worker prints, or runs a command whose exit code answers.
func testWork(t *testing.T) {
	if r := carillon(t, "", "schedule", "w/1", "--in", "0s", "--queue", "work", "--data", "hello", "--header",
		"n=1"); r.code != 0 {
		t.Fatal(r)
	}
	r := carillon(t, "", "work", "work", "--count", "1")
	var line struct {
		ID, Payload string
		Lateness    *float64 `json:"lateness_ms"`
		Attempt     int
	}
	if err := json.Unmarshal([]byte(r.out), &line); err != nil || r.code != 0 || strings.Count(r.out, "\n") != 1 {
		t.Fatalf("%v: %v", err, r)
	}
	if line.ID != "w/1" || line.Payload != "hello" || line.Lateness == nil || *line.Lateness < 0 || line.Attempt != 1 {
		t.Errorf("printed: %s", r.out)
	}
	if r := carillon(t, "", "get", "w/1"); !strings.Contains(r.out, "fired") {
		t.Errorf("after the ack: %v", r)
	}
	if r := carillon(t, "", "cancel", "w/1"); r.code != 1 || !strings.Contains(r.out, "fired") || r.errs != "" {
		t.Errorf("cancel of a fired timer: %v", r)
	}

	if r := carillon(t, "", "schedule", "w/2", "--in", "0s", "--queue", "command", "--data", "in", "--label",
		"a-b=c"); r.code != 0 {
		t.Fatal(r)
	}
	script := `if [ $CARILLON_ATTEMPT = 1 ]; then echo "no luck" >&2; exit 3; fi; echo "$CARILLON_ID $CARILLON_LABEL_A_B $(cat)"`
	r = carillon(t, "", "work", "command", "--count", "2", "--", "sh", "-c", script)
	if r.code != 0 || r.out != "w/2 c in\n" ||
		!strings.HasSuffix(r.errs, "no luck\nw/2, attempt 1: sh: exit status 3\n") {
		t.Errorf("work with a command: %v", r)
	}

	if r := carillon(t, "", "schedule", "w/3", "--in", "0s", "--queue", "failing"); r.code != 0 {
		t.Fatal(r)
	}
	r = carillon(t, "", "work", "failing", "--count", "1", "--", "sh", "-c", "echo half done >&2; exit 9")
	if !strings.HasPrefix(r.errs, "carillon: connected; waiting for timers queue=failing namespace=default\n") {
		t.Errorf("a worker does not say that it is connected: %v", r)
	}
	if r := carillon(t, "", "get", "w/3", "-o", "json"); !strings.Contains(r.out, "sh: exit status 9: half done") ||
		!strings.Contains(r.out, `"attempt":1`) {
		t.Errorf("after a failed command: %v", r)
	}
}

// A command outlives its lease, unless that is turned off: once it was ended at 30 s without a word, again and again.
func testWorkLease(t *testing.T) {
	for _, x := range []struct{ extend, lease, state, says string }{
		{"--extend=true", "2s", "fired", ""},
		{"--extend=false", "500ms", "pending", "lease/--extend=false, attempt 1: its lease of 500ms ended"},
	} {
		id := "lease/" + x.extend
		carillon(t, "", "schedule", id, "--in", "0s", "--queue", id, "--lease", x.lease, "--backoff", "1h", "--max-backoff",
			"2h")
		r := carillon(t, "", "work", id, "--count", "1", x.extend, "--", "sleep", "3.5")
		if !strings.Contains(r.errs, x.says) || strings.Contains(r.errs, "attempt") != (x.says != "") {
			t.Errorf("%s: %v", x.extend, r)
		}
		if r := carillon(t, "", "get", id); !strings.Contains(r.out, x.state) {
			t.Errorf("%s: want %s: %v", x.extend, x.state, r)
		}
	}
}

// wrongUsage are command lines that cannot be meant, with what is said about them.
var wrongUsage = map[string]string{
	"frob":                                                          `unknown command "frob"`,
	"schedule":                                                      "missing ID; usage: carillon schedule ID",
	"schedule a":                                                    "missing --in or --at",
	"schedule a b":                                                  `unexpected argument "b"`,
	"schedule a --in 1s":                                            "missing --queue or --webhook",
	"schedule a --in 1s --at x":                                     "cannot be used together",
	"schedule a --in -5s --queue q":                                 `invalid --in "-5s": expected 0 or more`,
	"schedule a --in -1d --queue q":                                 "expected 0 or more",
	"schedule a --in soon --queue q":                                `invalid --in "soon": expected a duration`,
	"schedule a --in 1x --queue q":                                  `invalid --in "1x"`,
	"schedule a --at noon --queue q":                                `invalid --at "noon": expected a time`,
	"schedule a --in 1s --webhook u --queue q":                      "cannot be used together",
	"schedule a --every 5s":                                         "missing --queue or --webhook",
	"schedule a --every 0s --queue q":                               `invalid --every "0s": expected a positive duration`,
	"schedule a --every 5s --cron @daily --queue q":                 "cannot be used together",
	"schedule a --every 5s --zone UTC --queue q":                    "--zone requires --cron",
	"schedule a --cron @daily --fixed-delay --queue q":              "--fixed-delay requires --every",
	"schedule a --cron= --queue q":                                  `invalid --cron "": expected a cron expression`,
	"schedule a --in 1s --queue q --count 3":                        "--count requires --every, --cron or --period",
	"schedule a --in 1s --queue q --overlap one":                    "--overlap requires --every, --cron or --period",
	"schedule a --in 1s --queue q --end 1h":                         "--end requires --every, --cron or --period",
	"schedule a --every 5s --queue q --count -1":                    `invalid --count "-1"`,
	"schedule a --every 5s --queue q --misfire some":                `invalid --misfire "some": expected one, none or all`,
	"schedule a --every 5s --queue q --overlap some":                `invalid --overlap "some": expected skip, one or allow`,
	"schedule a --every 5s --queue q --catch-up 3":                  "--catch-up requires --misfire all",
	"schedule a --every 5s --queue q --misfire all --catch-up 1001": `invalid --catch-up "1001": expected 1 to 1000`,
	"schedule a --every 5s --queue q --max-late 0s":                 `invalid --max-late "0s"`,
	"schedule a --every 5s --queue q --start noon":                  `invalid --start "noon": expected a time`,
	"schedule a --in 1s --queue q --expires never":                  `invalid --expires "never"`,
	"schedule a --in 1s --queue q --window 0s":                      `invalid --window "0s"`,
	"schedule a --in 1s --queue q --backoff=-1s":                    `invalid --backoff "-1s": expected 1ms to 1d`,
	"schedule a --in 1s --queue q --max-attempts 0":                 `invalid --max-attempts "0"`,
	"schedule a --in 1s --queue q --multiplier 0":                   `invalid --multiplier "0"`,
	"schedule a --in 1s --queue q --expected-revision 3":            "--expected-revision requires --if-exists replace",
	"schedule a --in 1s --queue q --lease long":                     "expected a duration from 100ms to 1d",
	"schedule a --in 1s --queue q --if-exists x":                    "--if-exists",
	"schedule a --in 1s --queue q --header x":                       `invalid --header "x": expected key=value`,
	"schedule a --in 1s --queue q --label a=b --label a=c":          `--label "a" is given twice`,
	"schedule a --in 1s --queue q --data @/no/such/file":            "no such file",
	"schedule a --in 1s --queue q --lease 0s":                       `invalid --lease "0s"`,
	"get a -o xml":                                                  `invalid --output "xml": expected json or table`,
	"get a --timeout 0s":                                            `invalid --timeout "0s"`,
	"get a --addr nonsense":                                         `invalid address "nonsense": expected host:port`,
	"get a --frob":                                                  "unknown flag: --frob",
	"list --label a":                                                `invalid --label "a": expected key=value`,
	"list --state dead":                                             `invalid --state "dead": expected pending, firing or paused`,
	"list --due-before soon":                                        `invalid --due-before "soon"`,
	"count x":                                                       "unexpected argument",
	"count --due-from x":                                            `invalid --due-from "x"`,
	"pause":                                                         "missing ID",
	"resume a b":                                                    "unexpected argument",
	"fire":                                                          "missing ID",
	"explain":                                                       "missing ID",
	"dead": "missing subcommand: expected list, groups, redrive or " +
		"purge",
	"dead frob":                       `invalid subcommand "frob": expected list, groups, redrive or purge`,
	"dead list --limit 0":             `invalid --limit "0"`,
	"dead purge":                      "missing KEY or --all",
	"dead purge k --all":              "cannot be used together",
	"dead redrive k --queue q":        "--queue requires --all",
	"forecast --step 2m":              `invalid --step "2m": expected 1s, 1m or 1h`,
	"forecast --steps 3601":           `invalid --steps "3601"`,
	"forecast --from x":               `invalid --from "x"`,
	"work q --extend":                 "--extend requires a COMMAND",
	"work q --refuse-code 256 -- x":   `invalid --refuse-code "256": expected 1 to 255`,
	"list --limit 0":                  `invalid --limit "0"`,
	"list --all --limit 5":            "cannot be used together",
	"list x":                          "unexpected argument",
	"work":                            "missing QUEUE",
	"work q ./cmd":                    "put -- before a command",
	"work q some-interpreter main.go": "put -- before a command",
	"work q tee log":                  "put -- before a command",
	"work q --":                       "missing COMMAND after --",
	"work -- cmd":                     "missing QUEUE",
	"work q --stop-timeout 0s":        `invalid --stop-timeout "0s": expected a positive duration`,
	"work q --count -1":               `invalid --count "-1"`,
	"work q --concurrency 0":          `invalid --concurrency "0": expected 1 to 10,000`,
	"work q --concurrency 10001":      `invalid --concurrency "10001": expected 1 to 10,000`,
	"cluster": "missing subcommand: expected status, members, " +
		"shards, ok-to-stop, drain, remove, replace, copies, split or finalize",
	"cluster frob": `invalid subcommand "frob": expected status, members, shards`,
}

// They are refused before a connection is tried, each with one line that says why.
func TestWrongUsage(t *testing.T) {
	t.Setenv("CARILLON_ADDR", "127.0.0.1:1")
	for args, want := range wrongUsage {
		r := carillon(t, "", strings.Fields(args)...)
		if r.code != exit.Usage || !strings.Contains(r.errs, want) || strings.Count(r.errs, "\n") != 1 || r.out != "" {
			t.Errorf("carillon %s: %q is missing: %v", args, want, r)
		}
	}
}

func TestNobodyAnswers(t *testing.T) {
	t.Parallel()
	for _, args := range []string{"get a", "schedule a --in 1s --queue q", "work q", "cluster status"} {
		r := carillon(t, "", append(strings.Fields(args), "--addr", "127.0.0.1:1", "--timeout", "1s")...)
		if r.code != exit.Unavailable || !strings.Contains(r.errs, "no answer within 1s") ||
			!strings.Contains(r.errs, "connection refused") {
			t.Errorf("carillon %s: %v", args, r)
		}
	}
}

// Who waits for long hears for what, before the time is up.
func TestWaiting(t *testing.T) {
	t.Parallel()
	r := carillon(t, "", "get", "a", "--addr", "127.0.0.1:1", "--timeout", "2500ms")
	lines := strings.Split(r.errs, "\n")
	if r.code != exit.Unavailable || len(lines) != 3 ||
		lines[0] != "carillon: waiting for 127.0.0.1:1: connection refused" ||
		!strings.Contains(lines[1], "no answer within 2.5s") {
		t.Error(r)
	}
}

// Each command of the client has a help with examples.
func TestHelp(t *testing.T) {
	for _, args := range []string{
		"schedule",
		"get",
		"cancel",
		"reschedule",
		"list",
		"work",
		"preview",
		"cluster",
		"cluster status",
		"cluster members",
		"cluster shards",
		"version",
		"pause",
		"resume",
		"fire",
		"explain",
		"count",
		"dead",
		"dead list",
		"dead redrive",
		"dead purge",
		"forecast",
	} {
		r := carillon(t, "", append(strings.Fields(args), "--help")...)
		if r.code != 0 || !strings.Contains(r.out, "Examples:\n  carillon ") ||
			regexp.MustCompile(`--\S+ (string|stringArray|int|uint64)\b`).MatchString(r.out) {
			t.Errorf("%s: %v", args, r)
		}
	}
	if r := carillon(t, ""); r.code != 0 || !strings.Contains(r.out, "Use timers:") {
		t.Errorf("no arguments: %v", r)
	}
	if r := carillon(t, "", "version"); r.code != 0 || !strings.HasPrefix(r.out, "carillon ") {
		t.Errorf("version: %v", r)
	}
}
