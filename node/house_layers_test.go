//go:build !race

package node

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const componentsDir = "node/internal/"

// layers orders the packages of node/internal, the lowest first. A package imports only lower layers, so it can be read
// without those above it. Where it needs something from above or beside it, it declares an interface that node fills in.
var layers = [][]string{
	{"loop", "stringset"},
	{"peerrpc", "gcpacer", "fdlimit", "memory", "detour"},
	{"metadata"},
	{"datadir", "gossip", "router", "nodereport"},
	{"liveness", "clocksync", "listen", "inspect", "scan"},
	{"replica", "resources", "fartimers", "erasure", "limits"},
	{"membership", "backup", "testclock", "recurring", "deadlines", "tenant", "delivery", "fence"},
	{"rebalance", "jobs", "health", "diagnostics"},
	{"metrics", "httpserver", "clusterapi"},
}

// belowNode are the trees that node and its components may import.
var belowNode = []string{"transport", "shard", "raftfsm", "wheel", "proto", "node/archive", "node/web"}

// layerOf finds the layer of a package of node/internal. A package inside a component has that component's layer.
func layerOf(name string) (component string, layer int) {
	component, _, _ = strings.Cut(strings.TrimPrefix(name, componentsDir), "/")
	return component, slices.IndexFunc(layers, func(layer []string) bool { return slices.Contains(layer, component) })
}

func TestComponentsImportOnlyLowerLayers(t *testing.T) {
	t.Parallel()
	for _, p := range listPackages() {
		name := strings.TrimPrefix(p.ImportPath, module+"/")
		if name != "node" && !strings.HasPrefix(name, componentsDir) {
			continue
		}
		component, layer := layerOf(name)
		if name == "node" {
			layer = len(layers)
		}
		if layer < 0 {
			t.Errorf("package %s is in no layer", name)
			continue
		}
		for _, imported := range p.Imports {
			ours, isOurs := strings.CutPrefix(imported, module+"/")
			inTree := func(tree string) bool { return ours == tree || strings.HasPrefix(ours, tree+"/") }
			if !isOurs || slices.ContainsFunc(belowNode, inTree) {
				continue
			}
			other, otherLayer := layerOf(ours)
			switch {
			case !strings.HasPrefix(ours, componentsDir):
				t.Errorf("%s imports %s, which is not below it", name, ours)
			case strings.HasSuffix(ours, "test") && !strings.HasSuffix(name, "test"):
				t.Errorf("%s imports %s, which is for tests", name, ours)
			case other != component && otherLayer >= layer:
				t.Errorf("%s (layer %d) imports %s (layer %d): declare an interface instead", name, layer+1, ours, otherLayer+1)
			}
		}
	}
}

func TestComponentsHaveADocAndTests(t *testing.T) {
	t.Parallel()
	components, err := os.ReadDir("internal")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range components {
		for _, pattern := range []string{"doc.go", "*_test.go"} {
			found, _ := filepath.Glob(filepath.Join("internal", c.Name(), pattern)) // the pattern is valid
			if len(found) == 0 {
				t.Errorf("%s%s has no %s", componentsDir, c.Name(), pattern)
			}
		}
	}
}
