//go:build !race

package node

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// The rules of the house: which package may import which, and how the code is laid out. They are a test because a
// rule that nothing checks is gone within a year.

const module = "github.com/carillon-timers/carillon"

// shared are the module's one back-off, its one heap, its one way to the file system and its one list of Raft's
// internals. They import nothing of ours, and every package may import them.
var shared = []string{"wheel/backoff", "wheel/minheap", "shard/disk", "shard/raftlib"}

// cli is the parent of the command's packages.
const cli = "cmd/carillon/internal/"

// fsmParts is the parent of raftfsm's containers and codecs.
const fsmParts = "raftfsm/internal/"

// mayImport lists, for each of our packages, the packages of ours that it may import. Imports only go down.
var mayImport = map[string][]string{
	// The command: shared packages first, then one for each family of commands. None of those imports another.
	cli + "exit":     {"client", "proto/carillon/v1"},
	cli + "render":   {"client", "proto/input"},
	cli + "textfile": {"proto/input"},
	cli + "linesort": {},
	cli + "cliflag":  {cli + "exit", cli + "render", "proto/input"},
	// local times are read by the time-zone rules of recurring timers
	cli + "instant":  {"client", cli + "exit", cli + "render", "proto/input", "shard/recur"},
	cli + "settings": {cli + "cliflag", cli + "exit", cli + "render", "proto/input"},
	cli + "roots":    {},
	cli + "tune":     {cli + "exit"},
	cli + "conn": {
		"client", cli + "cliflag", cli + "exit", cli + "instant", cli + "render", cli + "settings", "proto/input",
	},
	cli + "help": {cli + "cliflag", cli + "render", cli + "settings"},
	cli + "complete": {
		"client", cli + "cliflag", cli + "conn", cli + "render", cli + "settings", "shard/recur",
	},
	cli + "clusterview": {"client", cli + "conn", cli + "render"},
	cli + "timercmd": {
		"client", cli + "cliflag", cli + "conn", cli + "exit", cli + "instant", cli + "render", cli + "textfile",
		"proto/input",
	},
	cli + "workcmd": {
		"client", cli + "cliflag", cli + "conn", cli + "exit", cli + "render", cli + "settings",
	},
	cli + "exportcmd": {
		"client", cli + "cliflag", cli + "conn", cli + "exit", cli + "instant", cli + "linesort", cli + "render",
		cli + "textfile",
		"proto/input",
	},
	cli + "backupcmd": {
		"client", cli + "cliflag", cli + "clusterview", cli + "conn", cli + "exit", cli + "render", cli + "roots",
		"node", "node/archive",
	},
	cli + "clustercmd": {
		"client", cli + "cliflag", cli + "clusterview", cli + "conn", cli + "exit", cli + "render", "node",
	},
	cli + "tenantcmd": {
		"client", cli + "cliflag", cli + "conn", cli + "exit", cli + "render", "proto/input", "transport/certs",
	},
	cli + "doctorcmd": {
		"client", cli + "cliflag", cli + "conn", cli + "exit", cli + "render", "node/archive", "transport/redact",
	},
	cli + "contextcmd": {cli + "cliflag", cli + "conn", cli + "render", cli + "settings"},
	cli + "benchcmd": {
		"cmd/carillon/bench", cli + "cliflag", cli + "conn", cli + "exit", cli + "render",
	},
	cli + "servercmd": {
		cli + "cliflag", cli + "exit", cli + "instant", cli + "render", cli + "roots", cli + "tune", "node", "proto/input",
	},
	cli + "outboxcmd": {"client", "cmd/carillon/outbox", cli + "cliflag", cli + "conn", cli + "exit", cli + "render"},
	// the relay is a client; it shares the gateway's parser, which reads local times by the rules of shard/recur
	"cmd/carillon/outbox": {"client", "proto/carillon/v1", "proto/input", "shard/recur", "transport/jsonreq"},
	"cmd/carillon/bench":  {"client"},
	"cmd/carillon": {
		cli + "backupcmd", cli + "benchcmd", cli + "cliflag", cli + "clustercmd", cli + "complete",
		cli + "contextcmd", cli + "exit", cli + "exportcmd", cli + "help", cli + "render", cli + "servercmd",
		cli + "settings", cli + "tenantcmd", cli + "timercmd", cli + "tune", cli + "workcmd", "node",
		cli + "doctorcmd",
		cli + "outboxcmd",
	},

	"client": {"proto/carillon/v1", "proto/codec", "proto/input", "wheel/backoff"},
	"transport": {
		"wheel/backoff",
		"transport/apierr",
		"transport/convert",
		"transport/hub",
		"transport/internal/admission",
		"transport/internal/roster",
		"transport/internal/transfer",
		"transport/auth",
		"transport/redact",
		"transport/tracing",
		"proto/input",
		"shard",
		"shard/executor",
		"shard/histogram",
		"shard/recur",
		"raftfsm",
		"proto/carillon/v1",
		"proto/carillonlog/v1",
		"proto/codec",
	},
	"transport/apierr":  {"transport/auth", "shard", "raftfsm", "proto/carillon/v1", "proto/input"},
	"transport/jsonreq": {"shard/recur", "proto/input", "proto/carillon/v1"},
	"transport/redact":  {"raftfsm"},
	"transport/convert": {
		"transport/apierr",
		"transport/redact",
		"shard",
		"shard/executor",
		"shard/recur",
		"raftfsm",
		"proto/input",
		"proto/carillon/v1",
		"proto/carillonlog/v1",
	},
	"transport/httpapi": {
		"transport/apierr",
		"transport/convert",
		"transport/internal/transfer",
		"transport/jsonreq",
		"shard",
		"raftfsm",
		"proto/input",
		"proto/carillon/v1",
	},
	"transport/hub":                {"shard/executor"},
	"transport/internal/admission": {"transport/apierr", "shard"},
	"transport/internal/roster":    {"proto/carillon/v1"},
	"transport/internal/transfer":  {},
	// for tests
	"transport/internal/fixture": {
		"transport/webhook",
		"shard",
		"shard/executor",
		"raftfsm",
		"proto/carillon/v1",
		"proto/carillonlog/v1",
	},
	"transport/auth":    {"proto/carillon/v1", "proto/input"},
	"transport/certs":   {"proto/carillon/v1", "proto/input"},
	"node/archive":      {"proto/input"},
	"node/web":          {},
	"transport/tracing": {"transport/redact", "raftfsm", "shard/executor", "proto/carillonlog/v1"},
	"transport/peer":    {"wheel/backoff"},
	"transport/webhook": {
		"wheel/backoff",
		"transport/redact",
		"transport/tracing",
		"proto/input",
		"shard",
		"shard/executor",
		"shard/histogram",
		"raftfsm",
		"proto/carillonlog/v1",
	},
	"shard": {
		"shard/group", "shard/executor", "shard/pace", "shard/recur", "shard/tier", "raftfsm", "raftfsm/cold",
		"proto/carillonlog/v1",
	},
	"shard/tier":            {"raftfsm", "shard/pace"},
	"shard/pace":            {},
	"shard/group":           {"shard/group/snapstore", "shard/histogram", "shard/pace"},
	"shard/group/snapstore": {},
	"shard/group/grouptest": {},
	"shard/histogram":       {},
	"shard/coldstore":       {"raftfsm/cold", "shard/pace"},
	"shard/raftlib":         {},
	"shard/segment":         {},
	"shard/disk":            {},
	"shard/recur":           {"proto/input"}, // "@every 1d"
	"shard/ring":            {"proto/carillon/v1"},
	"shard/executor":        {"shard/histogram", "raftfsm", "wheel", "wheel/mpsc", "proto/carillonlog/v1"},
	"raftfsm": {
		"raftfsm/cold", "wheel", "proto/carillonlog/v1",
		fsmParts + "errorgroup", fsmParts + "framing", fsmParts + "hashindex", fsmParts + "inflight", fsmParts + "recent",
		fsmParts + "spread", fsmParts + "wire",
	},
	fsmParts + "errorgroup": {},
	fsmParts + "framing":    {},
	fsmParts + "hashindex":  {},
	fsmParts + "inflight":   {},
	fsmParts + "recent":     {},
	fsmParts + "spread":     {},
	fsmParts + "wire":       {"proto/carillonlog/v1"},
	"raftfsm/cold":          {},
	"raftfsm/cold/coldtest": {"raftfsm/cold"},
	"wheel":                 {},
	"wheel/timeout":         {"wheel"},
	"wheel/backoff":         {},
	"wheel/minheap":         {},
	"wheel/mpsc":            {},
	"proto/carillon/v1":     {},
	"proto/carillonlog/v1":  {},
	"proto/codec":           {"proto/carillon/v1"},
	"proto/input":           {},
	"jepsen-lite":           {"client", "jepsen-lite/judge", "jepsen-lite/local", "jepsen-lite/workload", "jepsen-lite/poll"},
	"jepsen-lite/judge":     {},
	"jepsen-lite/workload":  {"client", "jepsen-lite/judge"},
	"jepsen-lite/local":     {},
	"jepsen-lite/alerts":    {},
	"jepsen-lite/outbox":    {},
	"jepsen-lite/bubble":    {"client", "node", "jepsen-lite/local", "jepsen-lite/memnet", "jepsen-lite/simdisk"},
	"jepsen-lite/simulate": {
		"client", "node", "jepsen-lite/bubble", "jepsen-lite/judge", "jepsen-lite/simdisk", "jepsen-lite/workload",
		"shard/disk", "jepsen-lite/poll",
	},
	"jepsen-lite/poll":    {},
	"jepsen-lite/memnet":  {},
	"jepsen-lite/simdisk": {"shard/disk"},
	"jepsen-lite/model": {
		"client", "node", "jepsen-lite/bubble", "jepsen-lite/local", "proto/carillon/v1", "jepsen-lite/poll",
	},
	"jepsen-lite/clocked":      {"node"},
	"jepsen-lite/measure":      {"client", "jepsen-lite/local", "jepsen-lite/poll"},
	"jepsen-lite/benchcluster": {"jepsen-lite/measure"},
	"deploy":                   {"client"},
	"deploy/proxy":             {},
	"deploy/roots":             {},
	"docs":                     {},
}

// mayNotReach lists what a package must not depend on, however far down, and why.
var mayNotReach = []struct{ from, to, why string }{
	{"client", "github.com/hashicorp/raft", "users link the SDK: it must not bring a consensus library along"},
	{"client", "go.etcd.io/bbolt", "users link the SDK: it must not bring a database along"},
	{"client", "github.com/cockroachdb/pebble", "users link the SDK: it must not bring a database along"},
	{"client", "github.com/hashicorp/memberlist", "users link the SDK: it must not bring a gossip library along"},
	{"client", module + "/shard", "the SDK knows the contract alone"},
	{"client", "github.com/jackc/pgx", "users link the SDK: its outbox takes their own driver's transaction"},
	{"node", "github.com/jackc/pgx", "the servers never see the database"},
	{"cmd/carillon/outbox", module + "/raftfsm", "the relay knows the contract alone"},
	{"raftfsm", "github.com/hashicorp/raft", "the core is tested without a cluster"},
	{"raftfsm", "google.golang.org/grpc", "Apply must be deterministic: nothing that talks"},
	{"raftfsm", module + "/transport", "imports only go down"},
	{"wheel", "github.com/hashicorp/raft", "the wheel is pure"},
	{"shard", module + "/transport", "delivery comes in as an interface"},
	{"shard/group", module + "/shard/executor", "a group replicates anything: it knows no timers"},
	{"shard/group", module + "/raftfsm", "a group replicates anything: its state comes in as a Machine"},
	{"transport", "github.com/hashicorp/memberlist", "only node knows members"},
}

// mayReadClock lists the files outside of tests and package node that may read the clock.
// All others get the time as a value.
var mayReadClock = map[string]string{
	"cmd/carillon/":                 "the shell sets Now",
	"jepsen-lite/":                  "it times real processes from outside",
	"wheel/timeout/":                "a library for the user's process",
	"deploy/roots/":                 "it tells how old the certificate roots are",
	"client/":                       "the SDK runs in the user's process",
	"shard/group/group.go":          "the default of Deps",
	"shard/group/liveness.go":       "hashicorp/raft stamps its last contact by the real clock",
	"node/internal/memory/guard.go": "it times the garbage collector of the real process",
	"shard/pace/pace.go":            "it times slices of work in the real process",
	"shard/executor/options.go":     "the default of LoopOptions",
	"transport/peer/clock.go":       "deadlines of sockets are kept by the real clock",
}

// mayStart lists the files outside of tests that may have a go statement: each has a waiter of its own.
var mayStart = map[string]string{
	"jepsen-lite/":           "it waits for the processes and the workload by channel",
	"shard/group/grouptest/": "Close ends it, and the bubble of the test waits for it",
	"shard/group/run.go":     "waits for what may hang (a disk), under a limit: it may outlive its caller, and that is the point",
}

type listed struct {
	ImportPath, Dir string
	Imports, Deps   []string
	GoFiles         []string
}

// listPackages runs go list once for all tests.
var listPackages = sync.OnceValue(func() (all []listed) {
	out := must(exec.Command("go", "list", "-json=ImportPath,Dir,Imports,Deps,GoFiles", module+"/...").Output())
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var p listed
		must(0, dec.Decode(&p))
		all = append(all, p)
	}
	return all
})

func TestImportsOnlyGoDown(t *testing.T) {
	t.Parallel()
	for _, p := range listPackages() {
		name := strings.TrimPrefix(p.ImportPath, module+"/")
		if len(p.GoFiles) == 0 {
			continue
		}
		if name == "node" || strings.HasPrefix(name, componentsDir) {
			continue // TestComponentsImportOnlyLowerLayers
		}
		allowed, known := mayImport[name]
		if !known {
			t.Errorf("package %s is not in the tree that mayImport lists", name)
			continue
		}
		for _, imported := range p.Imports {
			ours, isOurs := strings.CutPrefix(imported, module+"/")
			if isOurs && !slices.Contains(shared, ours) && !slices.Contains(allowed, ours) {
				t.Errorf("%s imports %s: not an arrow of the tree", name, ours)
			}
		}
		for _, rule := range mayNotReach {
			if name != rule.from {
				continue
			}
			for _, dep := range p.Deps {
				if dep == rule.to || strings.HasPrefix(dep, rule.to+"/") {
					t.Errorf("%s reaches %s: %s", name, dep, rule.why)
				}
			}
		}
	}
}

// file is one parsed Go file of ours.
type file struct {
	path string // from the root, with slashes
	set  *token.FileSet
	ast  *ast.File
}

func (f file) test() bool { return strings.HasSuffix(f.path, "_test.go") }

// generator says that the file is a program of its own, which go build leaves out of its package.
func (f file) generator() bool {
	return len(f.ast.Comments) > 0 && f.ast.Comments[0].List[0].Text == "//go:build ignore"
}

func (f file) at(n ast.Node) string {
	return fmt.Sprintf("%s:%d", f.path, f.set.Position(n.Pos()).Line)
}

// parseAll parses the module once for all tests.
var parseAll = sync.OnceValue(func() (files []file) {
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && path != ".." && (strings.HasPrefix(d.Name(), ".") || hasOwnModule(path)) {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, ".pb.go") {
			return nil
		}
		set := token.NewFileSet()
		parsed, err := parser.ParseFile(set, path, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		files = append(files, file{filepath.ToSlash(strings.TrimPrefix(path, "../")), set, parsed})
		return nil
	})
	return must(files, err)
})

// hasOwnModule tells whether a directory is a module of its own: the product does not depend on it.
func hasOwnModule(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}

const (
	maxFunctionLines = 70
	maxFileLines     = 500
)

func TestFilesAndFunctionsAreShort(t *testing.T) {
	t.Parallel()
	for _, f := range parseAll() {
		if lines := f.set.Position(f.ast.FileEnd).Line; lines > maxFileLines {
			t.Errorf("%s has %d lines, at most %d: find the second job in it", f.path, lines, maxFileLines)
		}
		for _, d := range f.ast.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			lines := f.set.Position(fn.End()).Line - f.set.Position(fn.Pos()).Line + 1
			if lines > maxFunctionLines {
				t.Errorf("%s: %s has %d lines, at most %d", f.at(fn), fn.Name.Name, lines, maxFunctionLines)
			}
		}
	}
}

func TestEveryPackageHasAComment(t *testing.T) {
	t.Parallel()
	for _, dir := range undocumented(parseAll()) {
		t.Errorf("package %s has no package comment", dir)
	}
}

// undocumented lists the packages without a package comment. Test files do not count: go doc does not show them.
func undocumented(files []file) []string {
	documented := map[string]bool{}
	for _, f := range files {
		if f.test() || f.generator() {
			continue
		}
		dir := filepath.Dir(f.path)
		documented[dir] = documented[dir] || f.ast.Doc != nil
	}
	maps.DeleteFunc(documented, func(_ string, has bool) bool { return has })
	return slices.Sorted(maps.Keys(documented))
}

func TestOnlyListedFilesReadTheClock(t *testing.T) {
	t.Parallel()
	for _, f := range parseAll() {
		if f.test() || f.generator() || allowed(mayReadClock, f.path) || filepath.Dir(f.path) == "node" {
			continue // package node makes the clocks that all below it are given
		}
		for _, place := range clockReads(f) {
			t.Errorf("%s: reads the clock: take the time as a value, or add the file to mayReadClock with a reason", place)
		}
	}
}

// clockReads lists where a file names a function that reads the clock.
func clockReads(f file) (places []string) {
	readers := map[string][]string{"time": {"Now", "Since", "Until"}, "timestamppb": {"Now"}}
	for n := range ast.Preorder(f.ast) {
		selector, ok := n.(*ast.SelectorExpr)
		if !ok {
			continue
		}
		pkg, ok := selector.X.(*ast.Ident)
		if ok && slices.Contains(readers[pkg.Name], selector.Sel.Name) {
			places = append(places, f.at(n))
		}
	}
	return places
}

func TestNoBareGoStatements(t *testing.T) {
	t.Parallel()
	for _, f := range parseAll() {
		if f.test() || allowed(mayStart, f.path) {
			continue
		}
		for n := range ast.Preorder(f.ast) {
			if _, ok := n.(*ast.GoStmt); ok {
				t.Errorf("%s: a bare go statement: use a type with Run and sync.WaitGroup.Go", f.at(n))
			}
		}
	}
}

// Two of these checks once passed whatever the code did: any test file counted as a package comment, and time.Since
// did not count as reading the clock. Both get code here that they must refuse.
func TestTheChecksCanFail(t *testing.T) {
	t.Parallel()
	files := []file{
		parseText(t, "bare/bare.go", "package bare"),
		parseText(t, "bare/bare_test.go", "// Package bare is tested here.\npackage bare"),
		parseText(t, "good/doc.go", "// Package good says what it is for.\npackage good"),
	}
	if got, want := undocumented(files), []string{"bare"}; !slices.Equal(got, want) {
		t.Errorf("undocumented packages: got %v, want %v", got, want)
	}
	for _, read := range []string{"time.Now", "time.Since(t)", "time.Until(t)", "timestamppb.Now()"} {
		if got := clockReads(parseText(t, "x/x.go", "package x\nvar _ = "+read)); len(got) != 1 {
			t.Errorf("%s: got the clock reads %v, want one", read, got)
		}
	}
}

func parseText(t *testing.T, path, source string) file {
	t.Helper()
	set := token.NewFileSet()
	parsed, err := parser.ParseFile(set, path, source, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	return file{path: path, set: set, ast: parsed}
}

func allowed(list map[string]string, path string) bool {
	for prefix := range list {
		if strings.HasPrefix(path, prefix) {
			return true
		}
	}
	return false
}
