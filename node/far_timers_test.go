package node

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/fartimers"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard/farmover"
)

const farShards = 2

// farConfig is that of a single node on which every timer that is due after more than two seconds moves to disk.
func (c *testCluster) farConfig() Config {
	config := c.config("n1", 1)
	config.FarTimerMemory = FarTimerMemoryNone
	config.FarHorizon = 2 * time.Second
	config.SnapshotEntries = 100
	return config
}

// run starts the only node, for the first time or again, and returns its client.
func (c *testCluster) run(config Config, deps Deps) *client.Client {
	c.t.Helper()
	c.stopAll()
	c.startWith(config, deps)
	c.waitReady()
	return c.client()
}

func farID(i int) string { return fmt.Sprintf("far/%04d", i) }

func farPayload(i int) []byte { return fmt.Appendf(nil, "the payload of timer %d", i) }

// scheduleFar schedules timers a day ahead. Each is a log entry, so that enough of them cause snapshots.
func (c *testCluster) scheduleFar(cl *client.Client, from, to int) {
	c.t.Helper()
	for i := from; i < to; i++ {
		timer := client.Timer{
			ID:      farID(i),
			After:   24 * time.Hour,
			Queue:   "q",
			Payload: farPayload(i),
			Labels:  map[string]string{"parity": fmt.Sprint(i % 2)},
		}
		must(cl.Schedule(c.t.Context(), timer))
	}
}

// awaitStorage waits until the status counts so many timers in memory and on disk.
func (c *testCluster) awaitStorage(cl *client.Client, inMemory, onDisk int64) {
	c.t.Helper()
	poller.Eventually(c.t, func() error {
		status, err := cl.Status(c.t.Context())
		if err != nil {
			return err
		}
		got := status.Storage
		if got.InMemory != inMemory || got.OnDisk != onDisk || onDisk > 0 && got.DiskBytes == 0 {
			return fmt.Errorf("got %+v, want %d timers in memory and %d on disk", got, inMemory, onDisk)
		}
		return nil
	})
}

// awaitSnapshots writes until each shard has taken a snapshot of all that it has applied so far.
func (c *testCluster) awaitSnapshots(cl *client.Client) {
	c.t.Helper()
	for shard := range c.shards {
		id, replica := idOf(shard, c.shards), c.nodes["n1"].replicas.Shard(shard)
		applied := replica.Status().Applied
		poller.Eventually(c.t, func() error {
			for range 10 {
				must(cl.Schedule(c.t.Context(), client.Timer{ID: id, After: time.Hour, Queue: "filler"}))
				must(cl.Cancel(c.t.Context(), id))
			}
			if index := replica.Status().Snapshot.Index; index <= applied {
				return fmt.Errorf("shard %d has a snapshot at %d, want one after %d", shard, index, applied)
			}
			return nil
		})
	}
}

// newestSnapshot returns the state file of a stopped replica's last snapshot.
func newestSnapshot(shardDir string) (state string) {
	var newest uint64
	for _, entry := range must(os.ReadDir(filepath.Join(shardDir, "snapshots"))) {
		var term, index uint64
		_, err := fmt.Sscanf(entry.Name(), "%d-%d-", &term, &index)
		if err == nil && index > newest && !strings.HasSuffix(entry.Name(), ".tmp") {
			newest, state = index, filepath.Join(shardDir, "snapshots", entry.Name(), "state.bin")
		}
	}
	return state
}

// expectFar fails unless a list, a count and a get show exactly the timers from one number up to another.
func expectFar(t *testing.T, cl *client.Client, from, to int) {
	t.Helper()
	var want, got []string
	for i := from; i < to; i++ {
		want = append(want, farID(i))
	}
	for status, err := range cl.List(t.Context(), client.ListQuery{Prefix: "far/", Limit: 64}) {
		got = append(got, must(status, err).ID)
	}
	if !slices.Equal(got, want) {
		t.Errorf("listed %q, want %s to %s", got, farID(from), farID(to-1))
	}
	odd := client.CountQuery{Filter: client.Filter{Labels: map[string]string{"parity": "1"}}}
	if count := must(cl.Count(t.Context(), odd)); int(count) != to/2-from/2 {
		t.Errorf("counted %d timers by a label, want %d", count, to/2-from/2)
	}
	if last := must(cl.Get(t.Context(), farID(to-1))); !bytes.Equal(last.Payload, farPayload(to-1)) {
		t.Errorf("%s has the payload %q", last.ID, last.Payload)
	}
}

// No client can tell that a timer is on disk: it is read, cancelled, backed up and restored as any other, and outlives
// a restart.
func TestFarTimersOnDisk(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const timers, cancelled = 200, 10
		c, ctx := newTestCluster(t, farShards), t.Context()
		config := c.farConfig()
		cl := c.run(config, Deps{})
		c.scheduleFar(cl, 0, timers)
		c.awaitStorage(cl, 0, timers)
		expectFar(t, cl, 0, timers)
		saysEventually(t, func() any {
			_, metrics := c.httpGet("n1", "/metrics")
			return metrics
		}, fmt.Sprintf("\ncarillon_cold_timers %d\n", timers))
		poller.Eventually(t, func() error {
			if spilled := counted(t, c.nodes["n1"])["carillon_cold_spilled_total"]; spilled < timers {
				return fmt.Errorf("%v timers were counted as spilled, want %d or more", spilled, timers)
			}
			return nil
		})

		c.awaitSnapshots(cl)
		for i := range cancelled { // the snapshots still have these
			if !must(cl.Cancel(ctx, farID(i))) {
				t.Errorf("%s was not cancelled", farID(i))
			}
		}
		cl = c.run(config, Deps{})
		expectFar(t, cl, cancelled, timers)
		c.awaitStorage(cl, 0, timers-cancelled)

		var backup bytes.Buffer
		poller.Eventually(t, func() error {
			backup.Reset()
			return cl.Backup(ctx, &backup, nil)
		})
		c.stopAll()
		if left := must(filepath.Glob(filepath.Join(config.Dir, "shards", "*", "cold", "*"))); len(left) > 0 {
			t.Errorf("the node has stopped, and left %q", left)
		}

		other := newTestCluster(t, farShards+1)
		cl = other.run(other.farConfig(), Deps{})
		other.awaitInSync(0)
		must(cl.Restore(ctx, &backup, client.RestoreOptions{}))
		other.awaitStorage(cl, 0, timers-cancelled)
		expectFar(t, cl, cancelled, timers)
	})
}

// A backup that another node has begun holds a view of the store for a minute after its last step. A stop must not wait
// for that.
func TestStopEndsABackupOfTimersOnDisk(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const holdStep = 1
		c := newTestCluster(t, 1)
		cl := c.run(c.farConfig(), Deps{})
		c.scheduleFar(cl, 0, 3)
		c.awaitStorage(cl, 0, 3)
		tries := 0
		poller.Eventually(t, func() error {
			tries++
			hold := &logv1.BackupStep{Id: fmt.Sprint("abandoned-", tries), Step: holdStep, Shards: []uint32{0}}
			_, err := peerrpc.Backup.Call(t.Context(), c.nodes["n1"].peers, "n1", hold)
			return err
		})
		c.stop("n1") // fails if the shards do not stop in time
	})
}

// Timers come back from disk before they are due, and fire in their order and not early. While memory is nearly gone
// a backlog stays there, and the node says so.
func TestFarTimersComeBackToFire(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const timers, limit = 20, 1 << 40
		const backlog = 1000 // several steps of the loader
		c, ctx := newTestCluster(t, 1), t.Context()
		config := c.farConfig()
		config.FarHorizon = time.Hour
		config.MemoryLimit = limit
		var ahead, used atomic.Int64
		deps := Deps{
			Now:         func() time.Time { return time.Now().Round(0).Add(time.Duration(ahead.Load())) },
			MemoryInUse: used.Load,
		}
		cl := c.run(config, deps)
		due := time.Now().Add(24 * time.Hour).Truncate(time.Millisecond)
		for i := range timers {
			at := due.Add(time.Duration(i) * time.Millisecond)
			must(cl.Schedule(ctx, client.Timer{ID: farID(i), Due: at, Queue: "q", Payload: farPayload(i)}))
		}
		var later []client.Timer
		for i := range backlog {
			later = append(later, client.Timer{ID: fmt.Sprint("later/", i), Due: due.Add(24 * time.Hour), Queue: "no-worker"})
		}
		must(cl.ScheduleBatch(ctx, later))
		c.awaitStorage(cl, 0, timers+backlog)

		ahead.Store(int64(time.Until(due) - 20*time.Minute))
		c.awaitStorage(cl, timers, backlog)
		worker := work(t, cl, "q")
		ahead.Store(int64(time.Until(due) - 100*time.Millisecond))
		fired := worker.wait(t, "far/", timers)
		slices.SortFunc(fired, func(a, b client.Delivery) int { return a.Due.Compare(b.Due) })
		for i, d := range fired {
			if d.ID != farID(i) || d.HandedOut.Before(d.Due) || i > 0 && d.HandedOut.Before(fired[i-1].HandedOut) {
				t.Errorf("delivery %d is %s, which is due at %v and came at %v", i, d.ID, d.Due, d.HandedOut)
			}
		}

		used.Store(limit / 100 * 80)
		saysEventually(t, c.nodes["n1"].status, "memory is nearly full")
		ahead.Add(int64(25 * time.Hour))
		c.awaitStorage(cl, backlog, 0) // they are within the credit of their queue
		saysEventually(t, func() any { return must(cl.Checkup(ctx)) }, "LoadLag:0s", "LoadStalled:false")
	})
}

// A data directory that has never had a timer on disk moves over by itself, and back again when spilling is turned off.
func TestDataDirectoryMovesToDiskAndBack(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const timers = 150
		c := newTestCluster(t, 1)
		on, off := c.farConfig(), c.farConfig()
		off.FarTimerMemory = FarTimerMemoryOff
		cl := c.run(off, Deps{})
		c.scheduleFar(cl, 0, timers)
		c.awaitStorage(cl, timers, 0)
		c.stopWithSnapshots("n1")
		if _, err := os.Stat(filepath.Join(off.Dir, "shards", "0", "cold")); !os.IsNotExist(err) {
			t.Errorf("with spilling off, the directory of the stores: %v", err)
		}

		cl = c.run(on, Deps{})
		c.awaitStorage(cl, 0, timers)
		c.awaitSnapshots(cl)
		c.stopAll()
		inspectFindsTimerOnDisk(t, filepath.Join(on.Dir, "shards", "0"))

		cl = c.run(off, Deps{})
		c.awaitStorage(cl, timers, 0)
		expectFar(t, cl, 0, timers)
	})
}

func inspectFindsTimerOnDisk(t *testing.T, shardDir string) {
	t.Helper()
	before := filesOf(shardDir)
	var out strings.Builder
	if err := Inspect(&out, newestSnapshot(shardDir), Look{Shard: -1, ID: farID(7)}); err != nil {
		t.Fatal(err)
	}
	if got := out.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, `"on_disk":true`) {
		t.Errorf("inspect shows %q, want one line with a timer on disk", got)
	}
	if after := filesOf(shardDir); !slices.Equal(before, after) {
		t.Errorf("inspect has changed the files from %q to %q", before, after)
	}
}

// filesOf lists what is in a directory, with sizes and times.
func filesOf(dir string) (files []string) {
	err := filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err == nil {
			files = append(files, fmt.Sprint(path, " ", info.Size(), " ", info.ModTime()))
		}
		return err
	})
	return must(files, err)
}

// A program that was written before these options existed leaves them zero.
func TestZeroMeansTheDefaultForFarTimers(t *testing.T) {
	var config Config
	want := farmover.Config{Budget: fartimers.AutoBudget, Horizon: time.Hour, ScrubEvery: 24 * time.Hour}
	if got, err := config.moverConfig(), config.validateFarTimers(); got != want || err != nil {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}
