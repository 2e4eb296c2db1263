package docs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

const (
	index    = "docs/README.md"
	tutorial = "docs/start/tutorial.md"
)

// TestSamples follows each page as a reader would, from its first sample to its last.
func TestSamples(t *testing.T) {
	t.Parallel()
	binary := os.Getenv("CARILLON_BIN")
	if binary == "" {
		t.Skip("make docs runs the samples: they need $CARILLON_BIN, Python, Node.js, curl and jq")
	}
	reserved := reservedPorts{}
	program := newGoProgram(t)
	help := &commandHelp{binary: binary}
	for _, path := range manualPages(t) {
		name := strings.TrimSuffix(strings.TrimPrefix(path, "docs/"), ".md")
		t.Run(name, func(t *testing.T) {
			ports := reserved.reserveBlock(t)
			p, err := parsePage(path, ports.rewrite(readFile(t, path)))
			if err != nil {
				t.Fatal(err)
			}
			program.addPage(t, p)
			t.Parallel() // from here on all pages have their ports, and the program has all Go samples

			r := &reader{terminal: newTerminal(t, binary, ports), page: p, program: program, help: help}
			for _, s := range p.samples {
				r.follow(s)
			}
		})
	}
}

// The tutorial is run word for word: none of its samples may be skipped.
func TestTutorialSkipsNothing(t *testing.T) {
	t.Parallel()
	p, err := parsePage(tutorial, readFile(t, tutorial))
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range p.samples {
		if s.has("skip") {
			t.Errorf("%s:%d is skipped", tutorial, s.line)
		}
	}
	if len(p.samples) == 0 || p.server != "none" {
		t.Errorf("the tutorial has %d samples and the server %q: it must start its own", len(p.samples), p.server)
	}
}

// The README shows the example programs that come with the SDKs.
func TestReadmeHasTheExamplesOfTheSDKs(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"client/python/example.py", "client/js/example.mjs"} {
		if !strings.Contains(readFile(t, "README.md"), readFile(t, name)) {
			t.Errorf("the README differs from %s", name)
		}
	}
}

// manualPages are the README and all pages that the index must list.
func manualPages(t *testing.T) []string {
	return slices.DeleteFunc(repositoryFiles(t), func(path string) bool {
		inManual := path == "README.md" || strings.HasPrefix(path, "docs/")
		return !inManual || filepath.Ext(path) != ".md" || path == index
	})
}

// reader runs the samples of one page.
type reader struct {
	*terminal
	page    page
	program *goProgram
	help    *commandHelp

	serverStarted bool
	hasPostgres   bool
	previous      *process
	background    []*process
}

func (r *reader) fail(s sample, p *process, format string, args ...any) {
	r.t.Helper()
	r.t.Fatalf("%s:%d: %s; it printed:\n%s", r.page.path, s.line, fmt.Sprintf(format, args...), p.output())
}

func (r *reader) follow(s sample) {
	switch {
	case s.has("skip"):
		r.checkWithoutRunning(s)
	case s.has("file"):
		r.write(s.directives["file"], s.code)
	case s.has("output"):
		r.awaitOutput(s)
	case s.language == interruptStep:
		r.interrupt(s)
	case s.language == postgresStep:
		r.startPostgres()
	case s.language == "sql" && r.hasPostgres:
		r.run(s, exchange{command: `psql "$DATABASE_URL" -v ON_ERROR_STOP=1 -f ` + r.save(s, ".sql")})
	case s.language == "console":
		for _, e := range exchangesOf(s.code) {
			r.run(s, e)
		}
	case s.language == "sh":
		r.run(s, exchange{command: s.code})
	case s.language == "python" && strings.Contains(s.code, "def test_"):
		r.run(s, exchange{command: "python3 -m pytest -q -p carillon.pytest_plugin " + r.save(s, ".py")})
	case s.language == "python":
		r.run(s, exchange{command: "python3 " + r.save(s, ".py")})
	case s.language == "js":
		r.run(s, exchange{command: "node " + r.save(s, ".mjs")})
	case s.language == "go":
		r.run(s, exchange{command: r.program.command(r.t, r.page, s)})
	}
}

// save writes a sample to a file, and returns its name.
func (r *reader) save(s sample, extension string) string {
	name := fmt.Sprintf("line_%d%s", s.line, extension)
	r.write(name, s.prelude+s.code)
	return name
}

func (r *reader) checkWithoutRunning(s sample) {
	var check string
	switch s.language {
	case "sh":
		r.checkCommands(s, s.code)
	case "console":
		for _, e := range exchangesOf(s.code) {
			r.checkCommands(s, e.command)
		}
	case "go":
		r.program.command(r.t, r.page, s) // compiles it
	case "python":
		check = "python3 -m ast " + r.save(s, ".py")
	case "js":
		check = "node --check " + r.save(s, ".mjs")
	}
	if check == "" {
		return
	}
	p := r.start(check)
	if !p.wait() || p.err != nil {
		r.fail(s, p, "the syntax is wrong")
	}
}

func (r *reader) checkCommands(s sample, script string) {
	for _, words := range carillonCommands(script) {
		if err := r.help.check(words); err != nil {
			r.t.Errorf("%s:%d: %v", r.page.path, s.line, err)
		}
	}
}

func (r *reader) startServer(s sample) {
	if r.serverStarted || r.page.server == "none" {
		return
	}
	r.serverStarted = true
	p := r.start("carillon dev --nodes 1 --shards 2 " + r.page.server)
	if !p.waitForText("Carillon runs") {
		r.fail(s, p, "the page's server did not start")
	}
}

func (r *reader) startPostgres() {
	postgres, err := local.StartPostgres(r.t.Context(), "fsync=off")
	r.must(err)
	r.t.Cleanup(postgres.Remove)
	r.hasPostgres = true
	modules := absolute(r.t, "bin/tools/usr/share/nodejs") // where .ci/tools puts node-postgres
	r.link("node_modules/pg", filepath.Join(modules, "pg"))
	r.env = append(r.env, "DATABASE_URL="+postgres.URL("postgres"), "NODE_PATH="+modules)
}

func (r *reader) run(s sample, e exchange) {
	r.startServer(s)
	if s.has("background") || s.has("until") {
		r.runInBackground(s, e)
		return
	}
	var problem string
	poll.Every(rerunInterval).For(patience).Holds(func() bool {
		r.previous = r.start(saveState + e.command)
		problem = judge(s, e, r.previous)
		return problem == "" || !s.has("eventually")
	})
	if problem != "" {
		r.fail(s, r.previous, "%s: %s", strings.TrimSpace(e.command), problem)
	}
}

// judge waits for a command, and returns what is wrong with its outcome, or "".
func judge(s sample, e exchange, p *process) string {
	if !p.wait() {
		return "it does not end"
	}
	missing := missingLine(p.output(), e.shown)
	switch {
	case s.has("fails") && p.err == nil:
		return "it succeeded, but should fail"
	case !s.has("fails") && p.err != nil:
		return p.err.Error()
	case missing != "":
		return fmt.Sprintf("the line %q is missing", missing)
	case !strings.Contains(p.output(), s.directives["expect"]):
		return fmt.Sprintf("the text %q is missing", s.directives["expect"])
	}
	return ""
}

func (r *reader) runInBackground(s sample, e exchange) {
	p := r.start(e.command)
	r.previous = p
	r.background = append(r.background, p)
	for _, directive := range []string{"background", "until", "expect"} {
		if !p.waitForText(s.directives[directive]) {
			r.fail(s, p, "the text %q is missing", s.directives[directive])
		}
	}
	poller.Holds(func() bool { return p.hasEnded() || missingLine(p.output(), e.shown) == "" })
	if missing := missingLine(p.output(), e.shown); missing != "" {
		r.fail(s, p, "the line %q is missing", missing)
	}
	if s.has("until") {
		r.interrupt(s)
	}
}

func (r *reader) interrupt(s sample) {
	if len(r.background) == 0 {
		r.t.Fatalf("%s:%d: no sample runs in the background", r.page.path, s.line)
	}
	p := r.background[len(r.background)-1]
	r.background = r.background[:len(r.background)-1]
	if !p.hasEnded() {
		p.signal(syscall.SIGINT)
	}
	if !p.wait() {
		r.fail(s, p, "Ctrl-C does not end it")
	}
}

func (r *reader) awaitOutput(s sample) {
	if r.previous == nil {
		r.t.Fatalf("%s:%d: no sample has run yet", r.page.path, s.line)
	}
	shown := strings.Split(s.code, "\n")
	candidates := append([]*process{r.previous}, r.background...)
	hasPrinted := func(p *process) bool { return missingLine(p.output(), shown) == "" }
	if poller.Holds(func() bool { return slices.ContainsFunc(candidates, hasPrinted) }) {
		return
	}
	var printed []string
	for _, p := range candidates {
		printed = append(printed, p.output())
	}
	r.t.Fatalf("%s:%d: no sample printed these lines; they printed:\n%s", r.page.path, s.line, strings.Join(printed, "---\n"))
}
