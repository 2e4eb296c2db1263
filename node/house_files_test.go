package node

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"testing"
)

// unflushedCalls are the functions of package os that make a name, or a whole file, without a flush.
var unflushedCalls = []string{"Mkdir", "MkdirAll", "Rename", "Link", "Symlink", "Create", "WriteFile"}

// mayNotFlush lists the files outside of tests that may use unflushedCalls. All others use package fsync.
var mayNotFlush = map[string]string{
	"shard/fsync/":                      "it adds the flushes",
	"shard/disk/":                       "it is the file system",
	"shard/segment/fs.go":               "the log orders its own flushes, and its tests cut the power at each step",
	"cmd/carillon/internal/help/man.go": "manual pages can be written again",
	"jepsen-lite/":                      "test tools",
	"proto/gen/":                        "a generator",
}

// Most file systems hide a missing flush of a directory, even in a power cut.
func TestHouseMakesNamesOnlyThroughFsync(t *testing.T) {
	t.Parallel()
	for _, f := range parseAll(t) {
		if f.test() || f.generator() || allowed(mayNotFlush, f.path) {
			continue
		}
		for _, place := range unflushedNames(f) {
			t.Errorf("%s: a power cut may undo this: use package fsync, or add the file to mayNotFlush with a reason", place)
		}
	}
}

// unflushedNames lists where a file names one of unflushedCalls.
func unflushedNames(f file) (places []string) {
	for n := range ast.Preorder(f.ast) {
		selector, ok := n.(*ast.SelectorExpr)
		if !ok {
			continue
		}
		pkg, ok := selector.X.(*ast.Ident)
		if ok && pkg.Name == "os" && slices.Contains(unflushedCalls, selector.Sel.Name) {
			places = append(places, f.at(n))
		}
	}
	return places
}

func TestHouseFindsAnUnflushedName(t *testing.T) {
	t.Parallel()
	for call, want := range map[string]int{"os.MkdirAll(p, 0)": 1, "os.Rename": 1, "fsync.Rename(a, b)": 0} {
		set := token.NewFileSet()
		parsed, err := parser.ParseFile(set, "x.go", "package x\nvar _ = "+call, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := unflushedNames(file{set: set, ast: parsed}); len(got) != want {
			t.Errorf("%s: got %v, want %d places", call, got, want)
		}
	}
}
