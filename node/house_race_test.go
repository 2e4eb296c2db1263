//go:build !race

package node

import (
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// concurrentPrefix begins the names of the tests that make race runs in the packages of the Makefile's SEQUENTIAL.
const concurrentPrefix = "TestConcurrent"

// The race detector finds nothing where only one goroutine runs. So make race leaves out most tests of the packages that
// start no goroutine. This holds that list to the code.
func TestHouseRacesWhateverStartsAGoroutine(t *testing.T) {
	t.Parallel()
	listed := regexp.MustCompile(`(?m)^SEQUENTIAL +:= (.*)$`).FindSubmatch(must(os.ReadFile("../Makefile")))
	if listed == nil {
		t.Fatal("the Makefile has no SEQUENTIAL")
	}
	for _, dir := range strings.Fields(string(listed[1])) {
		for _, problem := range unraced(parseAll(), strings.TrimPrefix(dir, "./")) {
			t.Errorf("%s is SEQUENTIAL in the Makefile, but %s", dir, problem)
		}
	}
}

// unraced lists where a package starts goroutines, other than in tests with the concurrentPrefix.
func unraced(files []file, dir string) (problems []string) {
	tests, used := testCode{}, dirsUsedBy(files, dir)
	for _, f := range files {
		switch in := filepath.Dir(f.path); {
		case f.test() && in == dir:
			tests.add(f)
		case !f.test() && slices.Contains(used, in):
			for n := range ast.Preorder(f.ast) {
				if startsGoroutine(n) {
					problems = append(problems, f.at(n)+" starts a goroutine")
				}
			}
		}
	}
	for name := range tests.reaching(startsGoroutine, nil) {
		isTest := strings.HasPrefix(name, "Test") || strings.HasPrefix(name, "Fuzz")
		if isTest && !strings.HasPrefix(name, concurrentPrefix) {
			problems = append(problems, name+" starts a goroutine: begin its name with "+concurrentPrefix)
		}
	}
	return problems
}

// dirsUsedBy lists a package and all of ours that it or its tests import, however far down.
func dirsUsedBy(files []file, dir string) []string {
	used := []string{dir}
	for i := 0; i < len(used); i++ {
		for _, f := range files {
			if filepath.Dir(f.path) != used[i] || f.test() && i > 0 {
				continue
			}
			for _, imported := range f.ast.Imports {
				ours, isOurs := strings.CutPrefix(strings.Trim(imported.Path.Value, `"`), module+"/")
				if isOurs && !slices.Contains(used, ours) {
					used = append(used, ours)
				}
			}
		}
	}
	return used
}

func startsGoroutine(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.GoStmt:
		return true
	case *ast.CallExpr:
		return slices.Contains([]string{"Go", "AfterFunc", "NewServer"}, nameOf(n.Fun))
	}
	return false
}

func TestHouseFindsWhatIsNotRaced(t *testing.T) {
	t.Parallel()
	files := []file{
		parseText(t, "a/a.go", `package a; import "`+module+`/b"`),
		parseText(t, "b/b.go", "package b; func F() { go G() }"),
		parseText(t, "a/a_test.go", `package a
			func helper() { group.Go(f) }
			func TestHidden() { helper() }
			func TestConcurrentUse() { helper() }
			func TestAlone() {}`),
	}
	want := []string{"b/b.go:1 starts a goroutine", "TestHidden starts a goroutine: begin its name with TestConcurrent"}
	if got := unraced(files, "a"); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
