package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/datadir"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard/segment"
)

// A shard whose log is damaged stays closed and says so everywhere; the process and the other shard go on.
func TestDamagedShard(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		config := c.config("n1", 1)
		config.Join, config.LogStore = nil, LogStoreBolt
		c.start(config)
		c.waitReady()
		c.stop("n1")
		path := filepath.Join(config.Dir, datadir.ShardsDir, "0", datadir.BoltFile)
		if err := os.WriteFile(path, []byte(strings.Repeat("not a log ", 2000)), 0o600); err != nil {
			t.Fatal(err)
		}
		c.start(config)
		poller.Eventually(t, func() error {
			if code, body := c.httpGet("n1", "/readyz"); code != 503 || !strings.Contains(body, "shard 0 has failed") {
				return fmt.Errorf("readyz: %d, %s", code, body)
			}
			return nil
		})
		if code, _ := c.httpGet("n1", "/healthz"); code != 200 {
			t.Errorf("healthz: %d", code)
		}
		_, body := c.httpGet("n1", "/metrics")
		for _, line := range []string{`carillon_shard_failed{shard="0"} 1`, `carillon_shard_failed{shard="1"} 0`, "carillon_ready 0"} {
			if !strings.Contains(body, line) {
				t.Errorf("metrics lack %q", line)
			}
		}
		var status client.ClusterStatus
		poller.Eventually(t, func() (err error) { // the other shard needs a moment
			if status, err = c.client().Status(t.Context()); err == nil && len(status.Troubles) != 1 {
				err = fmt.Errorf("problems: %+v", status.Troubles)
			}
			return err
		})
		problem := status.Troubles[0]
		if !strings.Contains(problem.Reason, "damaged") ||
			problem != (client.ReplicaTrouble{Node: "n1", Shard: 0, Failed: true, Reason: problem.Reason}) {
			t.Errorf("problem: %+v", problem)
		}
		members, err := c.client().Members(t.Context())
		if err != nil || len(members) != 1 || !slices.Equal(members[0].Troubles, status.Troubles) {
			t.Errorf("members: %+v, %v", members, err)
		}
		shards, err := c.client().Shards(t.Context())
		if err != nil || len(shards) != 2 || !slices.Equal(shards[0].Troubles, status.Troubles) || len(shards[1].Troubles) > 0 {
			t.Errorf("shards: %+v, %v", shards, err)
		}
		api := c.timers("n1")
		schedule := func(shard int) error {
			ctx, cancel := context.WithTimeout(t.Context(), testWait)
			defer cancel()
			_, err := api.Schedule(ctx, &carillonv1.ScheduleRequest{Timer: &carillonv1.Timer{
				Id: idOf(shard, 2), Target: &carillonv1.Timer_Queue{Queue: "q"}, When: inAnHour,
			}})
			return err
		}
		poller.Eventually(t, func() error { return schedule(1) })
		began := time.Now()
		if err := schedule(0); err == nil {
			t.Error("the damaged shard took a timer")
		}
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("the damaged shard was waited for, for %v", took)
		}
	})
}

// A replica none of whose snapshots could be read was opened again and again, and no more was said than that. It is damaged: it stays
// closed and says what helps, and with a snapshot that can be read it has all its timers.
func TestDamagedSnapshots(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		config := c.config("n1", 1)
		config.Join, config.SnapshotEntries = nil, 100
		c.start(config)
		c.waitReady()
		const timers = 130
		cl := c.client()
		for i := range timers {
			if _, err := cl.Schedule(t.Context(), client.Timer{ID: fmt.Sprint(i), After: time.Hour, Queue: "q"}); err != nil {
				t.Fatal(err)
			}
		}
		c.stopWithSnapshots("n1")
		snapshotDir := filepath.Join(config.Dir, datadir.ShardsDir, "0", "snapshots")
		kept := filepath.Join(t.TempDir(), "kept")
		if err := os.CopyFS(kept, os.DirFS(snapshotDir)); err != nil {
			t.Fatal(err)
		}
		files, err := filepath.Glob(filepath.Join(snapshotDir, "*", "state.bin"))
		if err != nil || len(files) == 0 {
			t.Fatal(files, err)
		}
		for _, file := range files {
			if err := os.Truncate(file, 1000); err != nil {
				t.Fatal(err)
			}
		}
		n := c.start(config)
		poller.Eventually(t, func() error {
			if err := n.readiness(); err == nil || !strings.Contains(err.Error(), "shard 0 has failed: "+snapshotDir+" is damaged: ") {
				return fmt.Errorf("readiness: %v", err)
			}
			return nil
		})
		err = n.readiness()
		if !strings.Contains(err.Error(), filepath.Base(filepath.Dir(files[0]))) ||
			!strings.Contains(err.Error(), "another node") {
			t.Errorf("neither what is damaged nor what helps: %v", err)
		}
		if again := n.replicas.Replica(0).Reopened(); again != 0 {
			t.Errorf("opened again %d times", again)
		}
		c.stop("n1")
		if err := errors.Join(os.RemoveAll(snapshotDir), os.CopyFS(snapshotDir, os.DirFS(kept))); err != nil {
			t.Fatal(err)
		}
		c.start(config)
		c.waitReady()
		if count, err := c.client().Count(t.Context(), client.CountQuery{}); err != nil || count != timers {
			t.Errorf("%d timers, %v", count, err)
		}
	})
}

// A damaged file of the metadata group ended the process at its start, in a goroutine of the database.
func TestDamagedDirectory(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		config := c.config("n1", 1)
		config.Join, config.LogStore = nil, LogStoreBolt
		c.start(config)
		c.waitReady()
		c.stop("n1")
		path := filepath.Join(config.Dir, datadir.MetadataDir, datadir.BoltFile)
		file, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		_, err = file.WriteAt(make([]byte, 3*4096), 2*4096)
		if err := errors.Join(err, file.Close()); err != nil {
			t.Fatal(err)
		}
		if err := c.start(config).mustEnd(t); !strings.Contains(err.Error(), path+" is damaged") {
			t.Errorf("got %v", err)
		}
	})
}

// startWithEarlySnapshots starts three nodes that take snapshots often, and returns how the first is configured.
func (c *testCluster) startWithEarlySnapshots() (first Config) {
	c.t.Helper()
	for i := range 3 {
		config := c.config(fmt.Sprint("n", i+1), 3)
		config.SnapshotEntries = 100
		if i == 0 {
			first = config
		}
		c.start(config)
	}
	c.waitReady()
	return first
}

// A replica whose snapshots are damaged gets one of another node, and then has all that the others have. With one bit
// changed in what it says of itself, a snapshot made its replica the one that seemed furthest: it won the next
// election, and timers were gone.
func TestDamagedSnapshotsHeal(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(state string) error{
		"the state is cut off": func(state string) error { return os.Truncate(state, 1000) },
		"a greater index": func(state string) error {
			path := filepath.Join(filepath.Dir(state), "meta.json")
			raw, err := os.ReadFile(path)
			return errors.Join(err, os.WriteFile(path, bytes.Replace(raw, []byte(`"Index":1`), []byte(`"Index":3`), 1), 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) { testDamagedSnapshotsHeal(t, damage) })
		})
	}
}

func testDamagedSnapshotsHeal(t *testing.T, damage func(state string) error) {
	c := newTestCluster(t, 1)
	first := c.startWithEarlySnapshots()
	cl := c.client()
	schedule := func(from, to int) {
		for i := from; i < to; i++ {
			if _, err := cl.Schedule(t.Context(), client.Timer{ID: fmt.Sprint(i), After: time.Hour, Queue: "q"}); err != nil {
				t.Fatal(err)
			}
		}
	}
	schedule(0, 130)
	c.stopWithSnapshots("n1")
	snapshotDir := filepath.Join(first.Dir, datadir.ShardsDir, "0", "snapshots")
	files, err := filepath.Glob(filepath.Join(snapshotDir, "*", "state.bin"))
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		if err := damage(file); err != nil {
			t.Fatal(err)
		}
	}
	schedule(130, 140)
	n := c.start(first)
	c.waitReady()
	poller.Eventually(t, func() error {
		open := n.replicas.Shard(0)
		if open == nil || open.Status().Pending != 140 {
			return errors.New("it does not have all timers")
		}
		return nil
	})
	if kept, err := filepath.Glob(filepath.Join(snapshotDir+".damaged", "*", "state.bin")); err != nil || len(kept) != len(files) {
		t.Errorf("the damaged ones are not kept: %v, %v", kept, err)
	}
}

// The snapshots of the others do not help a replica whose log goes on far behind them, as one that is far behind may
// send it: it asks them in turn, and takes its time.
func TestSnapshotsThatDoNotHeal(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		first := c.startWithEarlySnapshots()
		c.stop("n1")
		log, err := segment.Open(filepath.Join(first.Dir, datadir.SegmentsDir), segment.Options{})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = log.Run(ctx) })
		err = log.Group(0).StoreLog(&raft.Log{Index: 5000, Term: 1, Type: raft.LogNoop})
		cancel()
		running.Wait()
		if err := errors.Join(err, log.Close()); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		n := c.start(first)
		poller.Eventually(t, func() error {
			if again := n.replicas.Replica(0); again == nil || again.Reopened() < 4 {
				return errors.New("it is not opened again")
			}
			return nil
		})
		if took := time.Since(began); took < (1+2+4)*200*time.Millisecond { // the back-off doubles
			t.Errorf("it was opened again four times in %v", took)
		}
		for _, id := range []string{"n2", "n3"} {
			if c.nodes[id].replicas.Shard(0).Status().Snapshot.Taken == 0 {
				t.Errorf("%s was not asked", id)
			}
		}
	})
}
