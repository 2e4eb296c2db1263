package docs

import (
	"strings"
	"testing"
)

// A claim about Raft that no test holds is not checked at the next upgrade. TestLinksToCode checks that the named tests
// exist.
func TestEveryRowAboutRaftNamesItsTest(t *testing.T) {
	t.Parallel()
	const page = "docs/internals/raft-library.md"
	rows := 0
	for line := range strings.Lines(readFile(t, page)) {
		if !strings.HasPrefix(line, "| ") || strings.HasSuffix(line, "| Test |\n") {
			continue
		}
		rows++
		cells := strings.Split(line, " | ")
		if !testName.MatchString(cells[len(cells)-1]) {
			t.Errorf("%s: the last cell of this row names no test: %s", page, line)
		}
	}
	if rows == 0 {
		t.Errorf("%s has no table", page)
	}
}
