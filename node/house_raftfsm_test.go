//go:build !race

package node

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strings"
	"testing"
)

// fsmLayer is one role in package raftfsm, whose documentation describes them.
type fsmLayer struct {
	// prefixes begin the names of its files. All methods of its type, if it has one, are in those files.
	prefixes []string
	typeName string
}

// fsmLayers are in order: a file may use what its own layer and the ones before it declare. So a command cannot name
// Options, a rule or the leader, and can be read without them.
var fsmLayers = []fsmLayer{
	{prefixes: []string{"doc.", "types.", "query.", "delivery.", "names.", "event.", "result.", "limits."}},
	{prefixes: []string{"table"}},
	{prefixes: []string{"apply", "cmd_"}, typeName: "machine"},
	{prefixes: []string{"leader", "options."}, typeName: "leader"},
	{prefixes: []string{"read"}, typeName: "reader"},
	{prefixes: []string{"fsm", "scan_", "far_", "snapshot"}, typeName: "FSM"},
}

// fsmLayerOf is the index of a file's layer; -1 if it has none.
func fsmLayerOf(file string) int {
	return slices.IndexFunc(fsmLayers, func(layer fsmLayer) bool {
		return slices.ContainsFunc(layer.prefixes, func(prefix string) bool { return strings.HasPrefix(path.Base(file), prefix) })
	})
}

func TestHouseFSMFilesKeepToTheirLayer(t *testing.T) {
	t.Parallel()
	var files []file
	for _, f := range parseAll() {
		if path.Dir(f.path) == "raftfsm" && !f.test() {
			files = append(files, f)
		}
	}
	for _, breach := range layerBreaches(files) {
		t.Error(breach)
	}
}

// A command cannot reach the clock or the rules of Options. Without these imports it cannot make its own either.
func TestHouseFSMImportsNoClockAndNoRandomness(t *testing.T) {
	t.Parallel()
	for _, f := range parseAll() {
		if path.Dir(f.path) != "raftfsm" || f.test() {
			continue
		}
		for _, imported := range f.ast.Imports {
			if name := strings.Trim(imported.Path.Value, `"`); name == "time" || name == "os" || strings.Contains(name, "/rand") {
				t.Errorf("%s: imports %s: replicas must come to the same result", f.at(imported), name)
			}
		}
	}
}

// layerBreaches lists the files without a layer, the methods outside their type's layer, and the references that point up.
func layerBreaches(files []file) (breaches []string) {
	var syntax []*ast.File
	for _, f := range files {
		syntax = append(syntax, f.ast)
	}
	// Without an importer, other packages are unknown. That causes errors, but only references within this one matter.
	config := types.Config{Error: func(error) {}}
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	_, _ = config.Check("raftfsm", fileSet, syntax, info)
	for _, f := range files {
		layer := fsmLayerOf(f.path)
		if layer < 0 {
			breaches = append(breaches, f.path+": its name shows no layer")
			continue
		}
		for n := range ast.Preorder(f.ast) {
			if fn, ok := n.(*ast.FuncDecl); ok && fn.Recv != nil {
				receiver := strings.TrimPrefix(types.ExprString(fn.Recv.List[0].Type), "*")
				home := slices.IndexFunc(fsmLayers, func(layer fsmLayer) bool { return layer.typeName == receiver })
				if home >= 0 && home != layer {
					prefixes := fsmLayers[home].prefixes
					breaches = append(breaches, fmt.Sprintf("%s: a method of %s belongs in %v", f.at(n), receiver, prefixes))
				}
			}
			if name, ok := n.(*ast.Ident); ok && info.Uses[name] != nil && info.Uses[name].Pos() != token.NoPos {
				if declaredIn := fileSet.Position(info.Uses[name].Pos()).Filename; fsmLayerOf(declaredIn) > layer {
					breaches = append(breaches, fmt.Sprintf("%s: uses %s of the higher %s", f.at(n), name, path.Base(declaredIn)))
				}
			}
		}
	}
	return breaches
}

func TestHouseFSMLayersCanFail(t *testing.T) {
	t.Parallel()
	const head = "package raftfsm\nimport \"other\"\n"
	got := layerBreaches([]file{
		parseText(t, "apply.go", head+"type machine struct{}\nfunc (machine) apply() { other.Call(func() { now() }) }"),
		parseText(t, "leader.go", head+"func now() { machine{}.apply() }\nfunc (*machine) misplaced() {}"),
		parseText(t, "helpers.go", head),
	})
	want := []string{
		"apply.go:4: uses now of the higher leader.go",
		"leader.go:4: a method of machine belongs in [apply cmd_]",
		"helpers.go: its name shows no layer",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
