//go:build !race

package node

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// The rules of the house: which package may import which, and how the code is laid out. They are a test because a
// rule that nothing checks is gone within a year.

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

// fileSet has the positions of all parsed files.
var fileSet = token.NewFileSet()

// file is one parsed Go file of ours.
type file struct {
	path string // from the root, with slashes
	ast  *ast.File
}

func (f file) test() bool { return strings.HasSuffix(f.path, "_test.go") }

// generator reports whether the file is a program of its own, which go build leaves out of its package.
func (f file) generator() bool {
	return len(f.ast.Comments) > 0 && f.ast.Comments[0].List[0].Text == "//go:build ignore"
}

func (f file) at(n ast.Node) string {
	return fmt.Sprintf("%s:%d", f.path, fileSet.Position(n.Pos()).Line)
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
		parsed, err := parser.ParseFile(fileSet, path, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		files = append(files, file{filepath.ToSlash(strings.TrimPrefix(path, "../")), parsed})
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
		if lines := fileSet.Position(f.ast.FileEnd).Line; lines > maxFileLines {
			t.Errorf("%s has %d lines, at most %d: find the second job in it", f.path, lines, maxFileLines)
		}
		for _, d := range f.ast.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			lines := fileSet.Position(fn.End()).Line - fileSet.Position(fn.Pos()).Line + 1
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
	parsed, err := parser.ParseFile(fileSet, path, source, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	return file{path: path, ast: parsed}
}

func allowed(list map[string]string, path string) bool {
	for prefix := range list {
		if strings.HasPrefix(path, prefix) {
			return true
		}
	}
	return false
}
