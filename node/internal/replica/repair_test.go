package replica

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/shard/group"
)

// foundByScrub is damage in a file that all snapshots of a replica share. A start would not notice it.
var foundByScrub = &group.DamagedError{Path: "000007.sst", Cause: errors.New("bad bit"), Snapshots: true}

func TestDamageFoundWhileRunningIsHealedFromAnotherNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "n1", "n2", "n3")
		c.awaitReady()
		r := c.nodes["n3"].Replica(0)
		r.Shard().RequestSnapshot()
		c.await("it has a snapshot", func() bool { return r.Shard().Status().Snapshot.Taken > 0 })
		before, err := r.Shard().Files().LogPosition()
		must(t, err)
		r.Shard().Fail(foundByScrub)
		c.await("it is reopened", func() bool { return r.Reopened() == 1 })
		c.awaitReady()
		aside, err := os.ReadDir(filepath.Join(r.m.deps.DataDir.GroupDir(0), "snapshots.damaged"))
		if err != nil || len(aside) != 1 {
			t.Errorf("%v are put aside: %v", aside, err)
		}
		first, err := r.Shard().Files().Log.FirstIndex()
		must(t, err)
		if term := r.Shard().Status().Term; first != 1 || term < before.Term {
			t.Errorf("its log begins at %d, and its term went from %d to %d", first, before.Term, term)
		}
	})
}

func TestOnlyReplicaWithDamagedSnapshotsStaysClosed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "n1")
		c.awaitReady()
		r := c.nodes["n1"].Replica(0)
		r.Shard().Fail(foundByScrub)
		loop.Sleep(t.Context(), 2*reopenBackoff.Max)
		if reason, failed := r.Problem(); !failed || !strings.Contains(reason, "000007.sst") || r.Reopened() != 0 {
			t.Errorf("got %q, failed %v, reopened %d times", reason, failed, r.Reopened())
		}
	})
}

// An I/O error closed the only replica for good, and the log advised a restore, which would lose the newer timers.
func TestOnlyReplicaIsReopenedAfterAnIOError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "n1")
		c.awaitReady()
		r := c.nodes["n1"].Replica(0)
		unread := &fs.PathError{Op: "read", Path: "000007.sst", Err: syscall.EIO}
		r.Shard().Fail(&group.DamagedError{Path: "shards/0", Cause: unread, Snapshots: true})
		c.await("it is reopened", func() bool { return r.Reopened() == 1 })
		c.awaitReady()
	})
}

func TestWhatReopeningCures(t *testing.T) {
	t.Parallel()
	unread := &fs.PathError{Op: "open", Path: "000007.sst", Err: syscall.EMFILE}
	for err, want := range map[error]bool{
		unread:                           false,
		&group.ApplyError{Cause: unread}: false,
		&group.ApplyError{Cause: errors.New("unknown command")}: true,
		&group.ApplyError{Cause: foundByScrub}:                  true,
	} {
		if got := isPermanent(err); got != want {
			t.Errorf("%v: permanent %v, want %v", err, got, want)
		}
	}
}
