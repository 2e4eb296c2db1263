package replica

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/shard/disk"
)

// A damaged file is worth no more than none, and is not read again.
func TestDamagedInFlightFileIsDropped(t *testing.T) {
	t.Parallel()
	dir, err := datadir.Open(disk.OS, t.TempDir(), "n1")
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	if err := dir.PrepareReplicas(0); err != nil {
		t.Fatal(err)
	}
	m := &Manager{deps: Deps{DataDir: dir}}
	path := filepath.Join(dir.Path(), inFlightFile(0))
	for _, content := range []string{"", "abc", "abcdefgh"} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if inFlight, err := m.takeSavedInFlight(0); inFlight != nil || err == nil {
			t.Errorf("%q: got %v, %v, want an error", content, inFlight, err)
		}
		if _, err := os.Stat(path); !os.IsNotExist(err) {
			t.Errorf("%q: the file is still there: %v", content, err)
		}
	}
}
