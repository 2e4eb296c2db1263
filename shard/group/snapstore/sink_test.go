package snapstore

import (
	"path/filepath"
	"testing"

	"github.com/carillon-timers/carillon/shard/disk"
)

// One flush of a whole snapshot would hold up those of the log.
func TestLargeFileIsFlushedInPieces(t *testing.T) {
	t.Parallel()
	file, err := createFlushing(disk.OS, filepath.Join(t.TempDir(), stateFile), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer file.abandon()
	const piece = flushBytes / 2
	for i, want := range []int{piece, 0, piece} {
		if _, err := file.Write(make([]byte, piece)); err != nil || file.unflushed != want {
			t.Errorf("after write %d: %d bytes are not flushed, want %d: %v", i, file.unflushed, want, err)
		}
	}
}
