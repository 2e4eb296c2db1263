package group

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

const testEraseWithin = time.Minute

// erasableLibrary is a library in which the file "deleted" is what a state has deleted.
type erasableLibrary struct{ *library }

func (erasableLibrary) HasCommands(data []byte) bool { return bytes.Contains(data, []byte("secret")) }

func (l erasableLibrary) EraseFiles(context.Context) error {
	return os.RemoveAll(filepath.Join(l.dir, "deleted"))
}

func withErasure(c *cluster) {
	withLibraries(c)
	config, machine := c.config, c.machine
	c.config = func(c *Config) {
		config(c)
		c.EraseWithin = testEraseWithin
	}
	c.machine = func(n *node) Machine[string, int] { return erasableLibrary{machine(n).(*library)} }
}

// A follower cuts old commands only once its leader has written enough entries behind them. Young ones stay for those
// that lag.
func TestEraseCutsOldCommandsBehindTheLeadersPadding(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		follower := c.followerOf(leader)
		c.propose("secret")
		c.inStep()
		secret := leader.group.applied.Load()
		expect := func(wantErr error, wantCut bool) {
			t.Helper()
			err := follower.group.Erase(t.Context())
			if first, _ := follower.log.FirstIndex(); !errors.Is(err, wantErr) || first > secret != wantCut {
				t.Errorf("got %v and a log from %d on; want %v, and entry %d cut: %v", err, first, wantErr, secret, wantCut)
			}
		}
		c.cut(follower)
		expect(nil, false)
		time.Sleep(testEraseWithin / 4)
		expect(ErrNotCaughtUp, false)
		c.heal()
		time.Sleep(testEraseWithin / 2)
		expect(nil, true)
		if last, _ := follower.log.LastIndex(); last < secret+follower.group.minTrailing() {
			t.Errorf("the log ends at %d, too soon after the cut at %d", last, secret)
		}
	}, withErasure)
}

// Raft takes no snapshot before it has applied an entry. A follower of a quiet group that was restarted in the middle of
// an erasure must replace its snapshot all the same.
func TestEraseReplacesTheSnapshotOfTheStart(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		follower := c.followerOf(c.leader())
		c.propose("word")
		c.inStep()
		follower.shelve("kept", "content")
		follower.shelve("deleted", "content")
		follower.snapshot()
		follower.stop()
		follower.restart()
		time.Sleep(5 * time.Second)
		if err := follower.group.Erase(t.Context()); err != nil {
			t.Fatal(err)
		}
		if left := follower.inSnapshots("*/" + attachedDir + "/deleted"); len(left) > 0 {
			t.Errorf("%q are left", left)
		}
		follower.stop()
		follower.restart()
		c.propose("more")
		c.inStep()
		follower.wantShelved("kept", "content")
	}, withErasure)
}
