package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/node"
)

// example is what is typed, and lines that begin what comes, one behind the other.
type example struct {
	at      string
	command string
	wants   []string
}

func readExamples(t *testing.T, name string) (list []example) {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	for i, line := range strings.Split(string(text), "\n") {
		switch {
		case line == "" || strings.HasPrefix(line, "# "):
		case strings.HasPrefix(line, "$ "):
			list = append(list, example{at: fmt.Sprintf("%s:%d", name, i+1), command: line[2:]})
		default:
			last := &list[len(list)-1]
			last.wants = append(last.wants, line)
		}
	}
	return list
}

// Every example is run, and says what is written there.
func TestOptionsExamples(t *testing.T) {
	if ranInChild(t) {
		return
	}
	startNode(t)
	runExamples(t, "testdata/options.txt")
}

// So are those that travel in time.
func TestTravelExamples(t *testing.T) {
	if ranInChild(t) {
		return
	}
	startNode(t, func(c *node.Config, _ *node.Deps) { c.TestClock = time.Date(2030, 3, 30, 0, 0, 0, 0, time.UTC) })
	runExamples(t, "testdata/travel.txt")
}

func runExamples(t *testing.T, name string) {
	putInPath(t)
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/gone" {
			http.Error(w, "it has moved", http.StatusGone)
		}
	}))
	defer hook.Close()
	t.Setenv("HOOK", hook.URL)
	began := time.Now()
	examples := readExamples(t, name)
	for _, x := range examples {
		out, _ := shell(t, x.command)
		if what := missing(out, x.wants); what != "" {
			t.Errorf("%s: %s\ndoes not say %q, but\n%s", x.at, x.command, what, out)
		}
	}
	if len(examples) < 100 {
		t.Errorf("only %d examples", len(examples))
	}
	t.Logf("%d examples took %v", len(examples), time.Since(began).Round(time.Millisecond))
}

// putInPath lets shells of the test find carillon.
func putInPath(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	script := "#!/bin/sh\nCARILLON_TEST_AS_COMMAND=1 exec '" + os.Args[0] + "' \"$@\"\n"
	if err := os.WriteFile(filepath.Join(dir, "carillon"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

// shell runs a line in an empty directory, but for an order.json, and returns all that it says and its exit code. Of a
// line that needs no shell it runs the command in this process, which is quicker.
func shell(t *testing.T, line string) (string, int) {
	t.Helper()
	if args := words(line); len(args) > 0 && args[0] == "carillon" && !strings.Contains(line, "order.json") {
		r := carillon(t, "", args[1:]...)
		return r.out + r.errs, r.code
	}
	ctx, cancel := context.WithTimeout(t.Context(), hung)
	defer cancel()
	var out bytes.Buffer
	cmd := exec.CommandContext(ctx, "sh", "-c", line)
	cmd.Stdout, cmd.Stderr, cmd.Dir = &out, &out, t.TempDir()
	if err := os.WriteFile(filepath.Join(cmd.Dir, "order.json"), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd.WaitDelay = time.Second
	if err := cmd.Run(); ctx.Err() != nil {
		t.Errorf("%s: does not end: %v", line, err)
	}
	return out.String(), cmd.ProcessState.ExitCode()
}

// words splits a line as a shell does; nil if it takes a shell to understand it.
func words(line string) (list []string) {
	var word strings.Builder
	var quote rune // that is open
	open := false  // a word is
	for _, r := range line {
		switch {
		case r == quote:
			quote = 0
		case quote == 0 && (r == '\'' || r == '"'):
			quote, open = r, true
		case quote != '\'' && strings.ContainsRune("$`\\", r), quote == 0 && strings.ContainsRune(";|&<>#*?", r):
			return nil
		case quote == 0 && r == ' ':
			if open {
				list = append(list, word.String())
			}
			word.Reset()
			open = false
		default:
			word.WriteRune(r)
			open = true
		}
	}
	if open {
		list = append(list, word.String())
	}
	return list
}

func TestWords(t *testing.T) {
	for line, want := range map[string][]string{
		`a  b`: {"a", "b"}, `a 'b "c" $d' "e 'f'"`: {"a", `b "c" $d`, "e 'f'"}, `a""b ''`: {"ab", ""},
		`a; b`: nil, `a | b`: nil, `a "$b"`: nil, `a > b`: nil,
	} {
		if got := words(line); !slices.Equal(got, want) {
			t.Errorf("%s: %q", line, got)
		}
	}
}

// missing is the first line that is not there, each behind the one before; "" if all are. However much space there is
// between words does not count, and a count is all of its line.
func missing(out string, wants []string) string {
	rest := "\n" + strings.Join(strings.FieldsFunc(strings.Map(oneSpace, out), func(r rune) bool { return r == '\n' }),
		"\n") + "\n"
	rest = regexp.MustCompile(` +`).ReplaceAllString(rest, " ")
	for _, want := range wants {
		var parts []string
		for _, part := range strings.Split(strings.Join(strings.Fields(want), " "), "...") {
			parts = append(parts, regexp.QuoteMeta(part))
		}
		pattern := `\n` + strings.Join(parts, `[^\n]*?`)
		if regexp.MustCompile(`^\d+$`).MatchString(want) {
			pattern += `\n`
		}
		at := regexp.MustCompile(pattern).FindStringIndex(rest)
		if at == nil {
			return want
		}
		rest = rest[at[1]:]
	}
	return ""
}

func oneSpace(r rune) rune {
	if r == '\t' {
		return ' '
	}
	return r
}

// An example uses each option of each command of a client.
func TestOptionsAreUsed(t *testing.T) {
	used := map[string]string{}
	for _, x := range append(readExamples(t, "testdata/options.txt"), readExamples(t, "testdata/travel.txt")...) {
		for _, line := range strings.Split(x.command, "carillon ")[1:] {
			for _, path := range []string{strings.Join(strings.Fields(line + " x")[:2], " "), strings.Fields(line)[0]} {
				used[path] += " " + line + " "
			}
		}
	}
	common := []string{"addr", "timeout", "namespace", "output", "help", "tls", "token-file"}
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		for _, sub := range c.Commands() {
			walk(sub)
		}
		if !needsOnlyACluster(c) {
			return
		}
		c.Flags().VisitAll(func(f *pflag.Flag) {
			option := regexp.MustCompile(" --" + f.Name + "[ =]")
			if !slices.Contains(common, f.Name) && !option.MatchString(used[sdkPath(c)]) {
				t.Errorf("no example uses %s --%s", c.CommandPath(), f.Name)
			}
		})
	}
	walk(newRootCommand())
}

// needsOnlyACluster reports whether the examples of a command can be run here. A benchmark takes too long, and the outbox
// needs PostgreSQL.
func needsOnlyACluster(c *cobra.Command) bool {
	elsewhere := strings.HasPrefix(c.CommandPath(), "carillon bench") || strings.HasPrefix(c.CommandPath(), "carillon outbox")
	return !c.HasSubCommands() && c.Flags().Lookup("addr") != nil && !elsewhere
}

var commandPath = regexp.MustCompile(
	`carillon [a-z-]+( (create|update|delete|revoke|list|redrive|purge|status|members|shards|drain|remove|replace|` +
		`groups|copies|split|set|pause|resume|cancel|move|stop|undo|show|advance)\b)?`,
)

// The examples of each help are command lines that are understood: that nobody answers is all that is wrong.
func TestHelpExamples(t *testing.T) {
	putInPath(t)
	t.Setenv("CARILLON_ADDR", "127.0.0.1:1")
	ran := 0
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		for _, sub := range c.Commands() {
			walk(sub)
		}
		if !needsOnlyACluster(c) {
			return
		}
		for _, line := range strings.Split(c.Example, "\n") {
			line, _, _ = strings.Cut(line, " | jq ")
			line, _, _ = strings.Cut(line, " | xargs ")
			if strings.Contains(line, "--addr") { // there may be somebody
				continue
			}
			line = strings.ReplaceAll(line, "schedules.yaml", "testdata/schedules.yaml")
			line = commandPath.ReplaceAllString(line, "$0 --timeout 20ms")
			ran++
			if out, code := shell(t, line); code != exit.Unavailable || !strings.Contains(out, "no answer within 20ms") {
				t.Errorf("%s: exit code %d: %s", line, code, out)
			}
		}
	}
	walk(newRootCommand())
	if ran < 45 {
		t.Errorf("only %d examples", ran)
	}
}
