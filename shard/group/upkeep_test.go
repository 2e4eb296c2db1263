package group

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// compactFiles gives a replica two snapshots with a file that its state then replaces.
func (n *node) compactFiles() {
	n.shelveSparse("kept", 8<<20)
	n.shelveSparse("old", 2<<20)
	n.snapshot()
	n.snapshot()
	n.shelveSparse("new", 2<<20)
	if err := os.Remove(filepath.Join(n.library.dir, "old")); err != nil {
		n.c.t.Fatal(err)
	}
}

func TestIdleGroupLetsGoOfCompactedFiles(t *testing.T) {
	t.Parallel()
	for _, short := range []bool{false, true} {
		inBubble(t, 1, func(t *testing.T, c *cluster) {
			n := c.leader()
			n.compactFiles()
			for range 2 { // the second time there is nothing to free
				if short {
					n.group.Compact(Shortage{Local: true, FreeBytes: 1 << 20, StateBytes: 100})
					time.Sleep(time.Second)
				} else {
					time.Sleep(upkeepEvery)
				}
				left, taken := n.inSnapshots(filepath.Join(attachedDir, "old")), n.group.Status().Snapshot.Taken
				if len(left) > 0 || taken != 3 {
					t.Errorf("short of space %v: %v are left after %d snapshots, want none after 3", short, left, taken)
				}
			}
		}, withLibraries)
	}
}

// The state may still be deleting its files when the first snapshot without them is taken.
func TestOlderSnapshotGoesOnceTheStateHasNoFiles(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		n := c.leader()
		n.shelve("small", "far")
		n.snapshot()
		closing := filepath.Join(t.TempDir(), "small")
		if err := os.Rename(filepath.Join(n.library.dir, "small"), closing); err != nil {
			t.Fatal(err)
		}
		n.write(1)
		n.snapshot()
		if kept := n.inSnapshots(attachedDir); len(kept) != 1 {
			t.Fatalf("got %v, want the files of the older snapshot", kept)
		}
		if err := os.Remove(closing); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * upkeepEvery)
		if left, states := n.inSnapshots(attachedDir), n.inSnapshots(stateFile); len(left) > 0 || len(states) != 1 {
			t.Errorf("%v and %v are left, want one snapshot without files", left, states)
		}
	}, withLibraries)
}

// copying attaches a file that the state does not have.
type copying struct{ *library }

type copiedSnapshot struct{ Snapshot }

func (c copying) Snapshot() (Snapshot, error) {
	snapshot, err := c.words.Snapshot()
	return copiedSnapshot{snapshot}, err
}

func (copiedSnapshot) Attach(dir string) error {
	if err := os.Mkdir(dir, 0o750); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "copy"), make([]byte, 2*worthFreeing), 0o600)
}

func TestCopiedFilesAreNoReasonForASnapshot(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		n := c.leader()
		n.snapshot()
		n.group.Compact(Shortage{Local: true, FreeBytes: 1 << 20})
		time.Sleep(2 * upkeepEvery)
		if got := n.group.Status().Snapshot.Taken; got != 1 {
			t.Errorf("%d snapshots were taken", got)
		}
	}, withLibraries, func(c *cluster) {
		c.machine = func(n *node) Machine[string, int] { return copying{&library{words: n.words}} }
	})
}
