//go:build !race

package node

import (
	"go/ast"
	"go/parser"
	"slices"
	"strings"
	"testing"
)

// stored are the trees whose code may come near a data directory.
var stored = []string{"node/", "shard/", "raftfsm/"}

// unflushedCalls are the functions of package os that make a name, or a whole file, without a flush.
var unflushedCalls = []string{
	"os.Mkdir", "os.MkdirAll", "os.Rename", "os.Link", "os.Symlink", "os.Create", "os.WriteFile", "os.CopyFS",
}

// systemCalls reach the operating system's files, whatever Deps.Disk is. So do unflushedCalls.
var systemCalls = []string{
	"os.Open", "os.OpenFile", "os.OpenRoot", "os.OpenInRoot", "os.DirFS", "os.ReadFile", "os.ReadDir", "os.Readlink",
	"os.Stat", "os.Lstat", "os.SameFile", "os.Remove", "os.RemoveAll", "os.Truncate", "os.CreateTemp", "os.MkdirTemp",
	"os.Chmod", "os.Chown", "os.Lchown", "os.Chtimes",
	"filepath.Walk", "filepath.WalkDir", "filepath.Glob", "filepath.EvalSymlinks",
	"syscall.Statfs", "unix.Statfs", "disk.Replace", "vfs.Default", "bbolt.Open",
	"raft.NewFileSnapshotStore", "raft.NewFileSnapshotStoreWithLogger",
}

// mayBypassDisk lists the files in the stored trees that may use systemCalls. All others use a disk.FS.
var mayBypassDisk = map[string]string{
	"shard/disk/":                                 "it is the file system",
	"shard/segment/sync_linux.go":                 "direct writes, only to a file of the operating system",
	"shard/fardisk/disk.go":                       "Pebble's own file system, only in place of the operating system's",
	"shard/group/stores.go":                       "bbolt maps its file",
	"node/internal/resources/filesystem_linux.go": "the kind of file system, asked only of the operating system's",
	"node/internal/inspect/":                      "an offline tool",
	"node/archive/directory.go":                   "backups lie outside the data directory",
	"node/config":                                 "it checks the paths of keys and backups, and reads the memory limit",
	"node/zones.go":                               "the time-zone database",
	"node/internal/fdlimit/":                      "/dev/fd",
	"node/internal/memory/":                       "/proc and the cgroup",
}

// mayNotFlush lists the files that may use unflushedCalls, or the methods of disk.FS that are like them.
var mayNotFlush = map[string]string{
	"shard/disk/":                       "it adds the flushes",
	"shard/segment/fs.go":               "the log orders its own flushes, and its tests cut the power at each step",
	"cmd/carillon/internal/help/man.go": "manual pages can be written again",
	"jepsen-lite/":                      "test tools",
	"proto/gen/":                        "a generator",
}

// A simulated disk can lose only what goes through it.
func TestHouseReachesFilesOnlyThroughDisk(t *testing.T) {
	t.Parallel()
	for _, f := range parseAll() {
		isStored := slices.ContainsFunc(stored, func(tree string) bool { return strings.HasPrefix(f.path, tree) })
		if !isStored || f.test() || f.generator() || allowed(mayBypassDisk, f.path) {
			continue
		}
		for _, place := range placesOf(f, bypassesDisk) {
			t.Errorf("%s: this bypasses Deps.Disk: use a disk.FS, or add the file to mayBypassDisk with a reason", place)
		}
	}
}

// Most file systems hide a missing flush of a directory, even in a power cut.
func TestHouseFlushesNames(t *testing.T) {
	t.Parallel()
	for _, f := range parseAll() {
		if f.test() || f.generator() || allowed(mayNotFlush, f.path) {
			continue
		}
		for _, place := range placesOf(f, leavesUnflushed) {
			t.Errorf("%s: a power cut may undo this: use a function of package disk, or add the file to mayNotFlush", place)
		}
	}
}

func bypassesDisk(owner, name string) bool {
	return slices.Contains(systemCalls, owner+"."+name) || slices.Contains(unflushedCalls, owner+"."+name)
}

// leavesUnflushed knows a disk.FS by the names that the product gives to one.
func leavesUnflushed(owner, name string) bool {
	if slices.Contains([]string{"fsys", "Disk", "OS", "FS()"}, owner) {
		owner = "os"
	}
	return slices.Contains(unflushedCalls, owner+"."+name)
}

// placesOf lists where a file has a selector owner.name that matches.
func placesOf(f file, matches func(owner, name string) bool) (places []string) {
	for n := range ast.Preorder(f.ast) {
		if selector, ok := n.(*ast.SelectorExpr); ok && matches(lastName(selector.X), selector.Sel.Name) {
			places = append(places, f.at(n))
		}
	}
	return places
}

// lastName is "c" for the expressions c and a.b.c, and "c()" for a.c().
func lastName(expression ast.Expr) string {
	switch e := expression.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.CallExpr:
		return lastName(e.Fun) + "()"
	}
	return ""
}

func TestHouseFindsFileCalls(t *testing.T) {
	t.Parallel()
	type found struct{ bypassing, unflushed int }
	for call, want := range map[string]found{
		"os.MkdirAll(p, 0)":       {bypassing: 1, unflushed: 1},
		"os.Rename":               {bypassing: 1, unflushed: 1},
		"os.Stat(p)":              {bypassing: 1},
		"vfs.Default.List(p)":     {bypassing: 1},
		"d.fsys.Rename(a, b)":     {unflushed: 1},
		"dir.FS().Mkdir(p, 0)":    {unflushed: 1},
		"fsys.Stat(p)":            {},
		"disk.Rename(fsys, a, b)": {},
	} {
		parsed, err := parser.ParseFile(fileSet, "x.go", "package x\nvar _ = "+call, 0)
		if err != nil {
			t.Fatal(err)
		}
		f := file{ast: parsed}
		if got := (found{len(placesOf(f, bypassesDisk)), len(placesOf(f, leavesUnflushed))}); got != want {
			t.Errorf("%s: got %+v, want %+v", call, got, want)
		}
	}
}
