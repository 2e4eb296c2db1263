package segment

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// Entries were deleted, and then nothing was written any more: their segments stayed on the disk for good, also behind
// one old record that is still needed. Reclaim removes them, on a full disk as soon as it can, and loses nothing.
func TestReclaimShrinksAnIdleLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fs, full := newMemFS(), false
		fs.fault = func(_, name string) error {
			if full && name == freshFile {
				return syscall.ENOSPC
			}
			return nil
		}
		options := Options{SegmentBytes: 8 << 10, Slack: 1000, Logger: quietly, fs: fs}
		l := startIn(t, "", options)
		old, busy := l.Group(1), l.Group(2)
		if err := old.StoreLog(entryOf(1, 100)); err != nil {
			t.Fatal(err)
		}
		for i := range uint64(100) {
			if err := busy.StoreLog(entryOf(i+1, 2000)); err != nil {
				t.Fatal(err)
			}
		}
		if err := busy.DeleteRange(1, 99); err != nil {
			t.Fatal(err)
		}
		reclaim := func() (segments int) {
			l.Reclaim()
			synctest.Wait()
			names, _ := fs.List()
			return strings.Count(strings.Join(names, " "), ".seg")
		}
		synctest.Wait()
		full = true
		if left := reclaim(); left < 30 {
			t.Errorf("%d segments are left although the manifest still names all", left)
		}
		full = false
		if left := reclaim(); left > 2 {
			t.Errorf("%d segments are left, want at most 2", left)
		}
		if err := l.stop(); err != nil {
			t.Fatal(err)
		}
		l = startIn(t, "", options)
		for id, index := range map[uint32]uint64{1: 1, 2: 100} {
			if err := l.Group(id).GetLog(index, &raft.Log{}); err != nil {
				t.Errorf("entry %d of group %d: %v", index, id, err)
			}
		}
		if err := l.stop(); err != nil {
			t.Fatal(err)
		}
	})
}
