package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
)

// An export that does not fit into the command's memory is sorted by ID all the same, with or without a temporary file.
func TestLargeExportIsSortedByID(t *testing.T) {
	if ranInChild(t) {
		return
	}
	startNode(t)
	const timers = 100
	payload := strings.Repeat(`\u0001`, 64<<10) // the largest line for the smallest timer
	var lines strings.Builder
	for i := range timers {
		fmt.Fprintf(&lines, `{"id":"t%02d","due":"2040-01-01T00:00:00Z","queue":"q","payload":"%s"}`+"\n", i*37%timers, payload)
	}
	if r := carillon(t, lines.String(), "import", "-"); r.code != exit.OK {
		t.Fatal(r)
	}

	sorted := carillon(t, "", "export")
	got := strings.Split(strings.TrimSuffix(sorted.out, "\n"), "\n")
	if sorted.code != exit.OK || strings.Contains(sorted.errs, "warning") || len(got) != timers {
		t.Fatalf("exit code %d, %d lines: %s", sorted.code, len(got), sorted.errs)
	}
	for i, line := range got {
		if id := fmt.Sprintf(`"id":"t%02d"`, i); !strings.Contains(line, id) || !strings.Contains(line, payload) {
			t.Fatalf("line %d is %.100s, want %s with its payload", i+1, line, id)
		}
	}

	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	paged := carillon(t, "", "export")
	if paged.code != exit.OK || !strings.Contains(paged.errs, "TMPDIR") || paged.out != sorted.out {
		t.Errorf("without a temporary file: exit code %d, %d of %d bytes: %s", paged.code, len(paged.out), len(sorted.out), paged.errs)
	}
}
