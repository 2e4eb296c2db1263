//go:build !race

package node

import (
	"go/ast"
	"go/token"
	"regexp"
	"strings"
	"testing"
)

// raftInternal matches string literals that spell a key, a statistic or a log message of hashicorp/raft.
var raftInternal = regexp.MustCompile(`^"(CurrentTerm"|LastVote|last_log_term"|last_snapshot_|raft: )`)

// An upgrade of the library is checked against one file. A copy of such a name elsewhere would be missed.
func TestHouseSpellsRaftInternalsInOneFile(t *testing.T) {
	t.Parallel()
	for _, f := range parseAll() {
		if f.test() || strings.HasPrefix(f.path, "shard/raftlib/") {
			continue
		}
		for n := range ast.Preorder(f.ast) {
			if text, ok := n.(*ast.BasicLit); ok && text.Kind == token.STRING && raftInternal.MatchString(text.Value) {
				t.Errorf("%s: %s is an internal of hashicorp/raft: take it from shard/raftlib", f.at(n), text.Value)
			}
		}
	}
}
