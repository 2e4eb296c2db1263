package group

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/shard/group/snapstore"
)

// The names on the disk, as docs/reference/file-formats.md has them.
const (
	snapshotsDir  = "snapshots"
	damagedSuffix = ".damaged"
	stateFile     = "state.bin"
	attachedDir   = "attached"
	listFile      = "attached.list"
)

// library is a state of words that also has files, which it attaches to its snapshots.
type library struct {
	*words
	// dir has the files; they do not outlive a restart.
	dir string
	// refuse is asked before each restore; it may be nil.
	refuse func() error
}

type librarySnapshot struct {
	text
	dir string
}

func (s librarySnapshot) Attach(dir string) error { return linkAll(s.dir, dir) }

func (l *library) Snapshot() (Snapshot, error) {
	return librarySnapshot{text: text{strings.NewReader(l.text())}, dir: l.dir}, nil
}

func (l *library) Restore(from io.Reader) (uint64, error) {
	if l.refuse != nil {
		if err := l.refuse(); err != nil {
			return 0, err
		}
	}
	if attached, ok := from.(Attached); ok {
		if err := errors.Join(os.RemoveAll(l.dir), linkAll(attached.AttachedDir(), l.dir)); err != nil {
			return 0, err
		}
	}
	return l.words.Restore(from)
}

func linkAll(from, to string) error {
	entries, err := os.ReadDir(from)
	err = errors.Join(err, os.Mkdir(to, 0o750))
	for _, entry := range entries {
		err = errors.Join(err, os.Link(filepath.Join(from, entry.Name()), filepath.Join(to, entry.Name())))
	}
	return err
}

// withLibraries gives each replica a library, and snapshots in files.
func withLibraries(c *cluster) {
	root := c.t.TempDir()
	c.config = func(config *Config) { config.Dir = filepath.Join(root, config.Node) }
	c.deps = func(d *Deps) { d.Stores.Snapshots = nil }
	c.machine = func(n *node) Machine[string, int] {
		n.library = &library{words: n.words, dir: c.t.TempDir()}
		return n.library
	}
}

func (n *node) shelve(name, content string) {
	n.c.t.Helper()
	if err := os.WriteFile(filepath.Join(n.library.dir, name), []byte(content), 0o600); err != nil {
		n.c.t.Fatal(err)
	}
}

func (n *node) wantShelved(name, content string) {
	n.c.t.Helper()
	if got, err := os.ReadFile(filepath.Join(n.library.dir, name)); err != nil || string(got) != content {
		n.c.t.Errorf("%s of %s has %d bytes, want %d: %v", name, n.id, len(got), len(content), err)
	}
}

// snapshot has the replica take one.
func (n *node) snapshot() {
	n.c.t.Helper()
	before := n.group.Status().Snapshot.Taken
	n.group.RequestSnapshot()
	time.Sleep(time.Second)
	if after := n.group.Status().Snapshot.Taken; after != before+1 {
		n.c.t.Fatalf("%s took %d snapshots, want 1", n.id, after-before)
	}
}

func (n *node) stop() {
	n.cancel()
	n.wg.Wait()
}

// inSnapshots lists what matches a pattern in the directories of the replica's snapshots.
func (n *node) inSnapshots(pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(n.group.c.Dir, snapshotsDir, "*", pattern))
	return paths
}

func (c *cluster) followerOf(leader *node) *node {
	return c.nodes[(slices.Index(c.nodes, leader)+1)%len(c.nodes)]
}

// write has a leader write so many entries.
func (n *node) write(entries int) {
	n.c.t.Helper()
	for i := range entries {
		if _, err := n.group.Propose(n.c.t.Context(), []string{fmt.Sprint(i)}); err != nil {
			n.c.t.Fatal(err)
		}
	}
}

// forceSnapshot has a leader cut its log so far that a follower which is away needs a snapshot.
func (n *node) forceSnapshot() {
	n.c.t.Helper()
	n.write(200)
	n.snapshot()
	if err := n.group.dropSpare(); err != nil {
		n.c.t.Fatal(err)
	}
}

// leaveBehind cuts a follower off until it needs a snapshot, which has the files "empty" and "full".
func (c *cluster) leaveBehind(content string) (leader, follower *node) {
	leader = c.leader()
	follower = c.followerOf(leader)
	c.cut(follower)
	leader.shelve("empty", "")
	leader.shelve("full", content)
	leader.forceSnapshot()
	return leader, follower
}

func TestAttachedFilesReachAFollowerAndOutliveARestart(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		content := strings.Repeat("far", 50_000)
		leader, follower := c.leaveBehind(content)
		c.heal()
		c.inStep()
		follower.wantShelved("full", content)
		follower.stop()
		follower.restart()
		c.inStep()
		follower.wantShelved("full", content)
		follower.wantShelved("empty", "")
		for _, n := range []*node{leader, follower} {
			if _, size := n.group.snapshots.sinceLast(); size != int64(len(leader.words.text())) {
				t.Errorf("the threshold of %s goes by %d bytes, the state has %d", n.id, size, len(leader.words.text()))
			}
		}
		dir, err := snapstore.AttachedDirOf(follower.inSnapshots(stateFile)[0])
		if want := follower.inSnapshots(attachedDir)[0]; err != nil || dir != want {
			t.Errorf("got %q, want %q: %v", dir, want, err)
		}
	}, withLibraries)
}

// Older versions must be able to read it, and to receive it.
func TestSnapshotThatAttachesNothingIsTheStateAlone(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		n := c.leader()
		n.write(3)
		n.snapshot()
		if got := n.inSnapshots("*"); len(got) != 3 {
			t.Errorf("got %v, want the state, the metadata and its checksum", got)
		}
		_, content, err := n.group.stores.Snapshots.Open(filepath.Base(n.inSnapshots("")[0]))
		if err != nil {
			t.Fatal(err)
		}
		defer content.Close()
		if got, err := io.ReadAll(content); err != nil || string(got) != "0 1 2" {
			t.Errorf("%q is sent: %v", got, err)
		}
	}, withLibraries)
}

func TestSnapshotWithoutItsFilesIsDamaged(t *testing.T) {
	t.Parallel()
	for name, harm := range map[string]func(dir string) error{
		"file missing": func(dir string) error { return os.Remove(filepath.Join(dir, attachedDir, "a")) },
		"file resized": func(dir string) error { return os.Truncate(filepath.Join(dir, attachedDir, "a"), 2) },
		"list missing": func(dir string) error { return os.Remove(filepath.Join(dir, listFile)) },
		"list resized": func(dir string) error { return os.Truncate(filepath.Join(dir, listFile), 9) },
	} {
		inBubble(t, 1, func(t *testing.T, c *cluster) {
			n := c.leader()
			n.shelve("a", "far")
			n.snapshot()
			n.stop()
			if err := harm(n.inSnapshots("")[0]); err != nil {
				t.Fatal(err)
			}
			n.restart()
			n.wg.Wait()
			var damaged *DamagedError
			if !errors.As(n.err, &damaged) || !damaged.Snapshots {
				t.Errorf("%s: Run returned %v", name, n.err)
			}
		}, withLibraries)
	}
}

func TestRestoreErrorsThatAreDamage(t *testing.T) {
	t.Parallel()
	for cause, want := range map[error]bool{
		errors.New("a block has a wrong checksum"):                         true,
		&DamagedError{Cause: syscall.EIO, Snapshots: true}:                 true,
		&fs.PathError{Op: "open", Path: "a", Err: syscall.EMFILE}:          false,
		&os.LinkError{Op: "link", Old: "a", New: "b", Err: syscall.ENOSPC}: false,
	} {
		inBubble(t, 1, func(t *testing.T, c *cluster) {
			n := c.leader()
			n.snapshot()
			n.stop()
			n.open()
			n.library.refuse = func() error { return cause }
			n.run()
			n.wg.Wait()
			var damaged *DamagedError
			if got := errors.As(n.err, &damaged); got != want || !errors.Is(n.err, cause) {
				t.Errorf("%v: Run returned %v", cause, n.err)
			}
		}, withLibraries)
	}
}

// The replica stops with an error after which its node opens it again, and then starts from what it has received.
func TestFailedInstallIsMadeGoodByAStart(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		_, follower := c.leaveBehind("far")
		follower.library.refuse = func() error { return syscall.EMFILE }
		c.heal()
		time.Sleep(30 * time.Second)
		follower.stop()
		var apply *ApplyError
		if !errors.Is(follower.err, syscall.EMFILE) || errors.As(follower.err, &apply) {
			t.Fatalf("Run returned %v", follower.err)
		}
		follower.restart()
		time.Sleep(30 * time.Second)
		c.inStep()
		follower.wantShelved("full", "far")
	}, withLibraries)
}

func TestStoreWithoutFilesRefusesAttachedOnes(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		n := c.leader()
		n.snapshot()
		n.shelve("a", "far")
		if n.group.snapshots.create(t.Context()) {
			t.Error("a snapshot was taken without its files")
		}
	}, withLibraries, func(c *cluster) { c.deps = func(*Deps) {} })
}
