package segment

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

func secretEntry(index uint64) *raft.Log {
	return &raft.Log{Index: index, Term: 1, Data: bytes.Repeat([]byte("secret"), 300)}
}

func filesWithSecrets(t *testing.T, dir string) (names []string) {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(dir, "*"))
	for _, path := range paths {
		if content, _ := os.ReadFile(path); bytes.Contains(content, []byte("secret")) {
			names = append(names, filepath.Base(path))
		}
	}
	return names
}

// Deleted entries lie in segments that are in use, in the spare, and behind the end of a recycled segment. Erase removes
// them wherever the log stands, beside a group that writes, and keeps all else.
func TestEraseLeavesNoDeletedEntry(t *testing.T) {
	t.Parallel()
	for secrets := uint64(20); secrets < 28; secrets++ {
		synctest.Test(t, func(t *testing.T) {
			check := func(err error) {
				if err != nil {
					t.Errorf("after %d entries: %v", secrets, err)
				}
			}
			dir, options := t.TempDir(), Options{SegmentBytes: 16 << 10, Slack: 1, Logger: quietly}
			l := startIn(t, dir, options)
			deleted, kept := l.Group(1), l.Group(2)
			for index := uint64(1); index <= secrets; index++ {
				check(deleted.StoreLog(secretEntry(index)))
				check(deleted.DeleteRange(index, index))
			}
			check(kept.SetUint64([]byte("term"), 7))
			writes := secrets % 2 * 30
			var writer sync.WaitGroup
			writer.Go(func() {
				for index := range writes {
					check(kept.StoreLog(entryOf(index+1, 2000)))
				}
			})
			check(l.Erase(t.Context()))
			writer.Wait()
			synctest.Wait()
			if names := filesWithSecrets(t, dir); len(names) > 0 {
				t.Errorf("after %d entries: %q have deleted ones", secrets, names)
			}

			before := l.Stats()
			check(l.Erase(t.Context()))
			if after := l.Stats(); after != before {
				t.Errorf("with nothing deleted, an erasure has changed %+v to %+v", before, after)
			}
			check(l.stop())
			l = startIn(t, dir, options)
			for index := range writes {
				check(l.Group(2).GetLog(index+1, &raft.Log{}))
			}
			_, err := l.Group(2).GetUint64([]byte("term"))
			check(err)
			check(l.stop())
		})
	}
}
