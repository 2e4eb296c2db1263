//go:build !race

package node

import (
	"slices"
	"strings"
	"testing"
)

// forTests lists the packages that only tests, jepsen-lite and other such packages may import.
var forTests = []string{
	"jepsen-lite/poll",
	"node/internal/metadata/metadatatest",
	"node/internal/peerrpc/peerrpctest",
	"raftfsm/farstore/farstoretest",
	"shard/group/grouptest",
	"transport/internal/fixture",
}

// Test code must not be linked into what users run.
func TestHouseKeepsTestHelpersOutOfTheProduct(t *testing.T) {
	t.Parallel()
	found := 0
	for _, p := range listPackages() {
		name := strings.TrimPrefix(p.ImportPath, module+"/")
		if slices.Contains(forTests, name) {
			found++
			continue
		}
		if name == "jepsen-lite" || strings.HasPrefix(name, "jepsen-lite/") {
			continue
		}
		for _, helper := range forTests {
			if slices.Contains(p.Deps, module+"/"+helper) {
				t.Errorf("%s reaches %s, which is for tests", name, helper)
			}
		}
	}
	if found != len(forTests) {
		t.Errorf("only %d of the %d packages in forTests exist", found, len(forTests))
	}
}
