package node

import (
	"bytes"
	"context"
	"crypto/sha512"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/datadir"
)

const testEraseWithin = time.Minute

// markerOf is the payload of a timer. It does not compress, so it lies in a table of the store as it is.
func markerOf(id string) []byte {
	sum := sha512.Sum512([]byte(id))
	return sum[:]
}

// eachFile visits the files of all data directories. Files may go meanwhile.
func (c *testCluster) eachFile(visit func(path string) error) {
	c.t.Helper()
	err := filepath.WalkDir(c.dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			err = visit(path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	if err != nil {
		c.t.Fatal(err)
	}
}

// filesWith lists, by ID, the files that have the payloads of timers. Compression may take a payload's ends for a
// repetition, so it looks for the middle.
func (c *testCluster) filesWith(ids ...string) map[string][]string {
	c.t.Helper()
	found := map[string][]string{}
	c.eachFile(func(path string) error {
		content, err := os.ReadFile(path)
		for _, id := range ids {
			if bytes.Contains(content, markerOf(id)[16:48]) {
				found[id] = append(found[id], strings.TrimPrefix(path, c.dir))
			}
		}
		return err
	})
	return found
}

func (c *testCluster) expectErased(ids ...string) {
	c.t.Helper()
	for id, files := range c.filesWith(ids...) {
		c.t.Errorf("the payload of %s is still in %q", id, files)
	}
}

// startErasing starts so many nodes that keep timers on disk if they are due in two hours or later.
func (c *testCluster) startErasing(count int, store string) (configs []Config) {
	c.t.Helper()
	for i := range count {
		config := c.config(fmt.Sprint("n", i+1), count)
		config.LogStore, config.EraseWithin, config.FarTimerMemory = store, testEraseWithin, FarTimerMemoryNone
		configs = append(configs, config)
		c.start(config)
	}
	c.waitReady()
	return configs
}

func (c *testCluster) restartWith(configs []Config) {
	c.t.Helper()
	c.stopAll()
	for _, config := range configs {
		config.Join = c.config(config.ID, len(configs)).Join
		c.start(config)
	}
	c.waitReady()
}

// endTimers has timers end in each way, after their payloads have reached the log, a snapshot and the store. It returns
// their IDs, and leaves the timers "kept/near" and "kept/far" and a hundred more on disk.
func (c *testCluster) endTimers() (ended []string) {
	c.t.Helper()
	cl, ctx := c.client(), c.t.Context()
	const near, far = 30 * time.Minute, 24 * time.Hour
	delays := map[string]time.Duration{
		"near": near, "far": far, "replaced": far, "fired": 0, "dead": 0, "kept/near": near, "kept/far": far,
	}
	for id, delay := range delays {
		timer := client.Timer{ID: id, After: delay + time.Millisecond, Queue: "q", Payload: markerOf(id)}
		timer.Retry.MaxAttempts = 1
		must(cl.Schedule(ctx, timer))
	}
	c.scheduleFar(cl, 0, 100)
	poller.Eventually(c.t, func() error {
		found := c.filesWith("far", "replaced", "near")
		for id, place := range map[string]string{"far": "/attached/", "replaced": "/attached/", "near": "state.bin"} {
			if !slices.ContainsFunc(found[id], func(path string) bool { return strings.Contains(path, place) }) {
				return fmt.Errorf("the payload of %s is in %q, want it in a snapshot", id, found[id])
			}
		}
		return nil
	})

	working, stopWorking := context.WithCancel(ctx)
	var worker sync.WaitGroup
	defer worker.Wait()
	defer stopWorking()
	worker.Go(func() {
		_ = cl.Work(working, "q", func(_ context.Context, d client.Delivery) error {
			if d.ID == "dead" {
				return errors.New("failed")
			}
			return nil
		}, client.WorkOptions{})
	})
	poller.Eventually(c.t, func() error {
		if state := must(cl.Get(ctx, "fired")).State; state != client.Fired {
			return fmt.Errorf("the timer is %v", state)
		}
		if must(cl.Purge(ctx, client.Letters{All: true})) == 0 {
			return errors.New("there is no dead letter")
		}
		return nil
	})
	must(cl.Cancel(ctx, "near"))
	must(cl.Cancel(ctx, "far"))
	must(cl.Schedule(ctx, client.Timer{ID: "replaced", After: far, Queue: "q", IfExists: client.Replace}))
	return []string{"near", "far", "replaced", "fired", "dead"}
}

func (c *testCluster) expectKept() {
	c.t.Helper()
	cl := c.client()
	for _, id := range []string{"kept/near", "kept/far"} {
		if got := must(cl.Get(c.t.Context(), id)).Payload; !bytes.Equal(got, markerOf(id)) {
			c.t.Errorf("%s has the payload %x", id, got)
		}
	}
	expectFar(c.t, cl, 0, 100)
}

func withEachLogStore(t *testing.T, test func(c *testCluster, store string)) {
	t.Parallel()
	for _, store := range []string{LogStoreSegment, LogStoreBolt} {
		t.Run(store, func(t *testing.T) {
			inBubble(t, func(t *testing.T) { test(newTestCluster(t, 2), store) })
		})
	}
}

// On a quiet cluster the payload of a timer that had ended stayed for ever: in the log, in the snapshots and in the store.
func TestEndedTimersAreErased(t *testing.T) {
	withEachLogStore(t, func(c *testCluster, store string) {
		configs := c.startErasing(3, store)
		ended := c.endTimers()
		time.Sleep(testEraseWithin)
		c.expectErased(ended...)
		for id, n := range c.nodes {
			if overdue := n.eraser.Overdue(); overdue != 0 {
				c.t.Errorf("%s says that its erasure is overdue by %v", id, overdue)
			}
		}
		c.restartWith(configs)
		c.expectKept()
	})
}

// A node that counted from its start would never erase if it were restarted more often than the bound.
func TestErasureOutlastsRestarts(t *testing.T) {
	withEachLogStore(t, func(c *testCluster, store string) {
		configs := c.startErasing(1, store)
		ended := c.endTimers()
		for bound := time.Now().Add(testEraseWithin); time.Now().Before(bound); {
			c.restartWith(configs)
			time.Sleep(min(testEraseWithin/12, time.Until(bound)))
		}
		c.expectErased(ended...)
		c.expectKept()
	})
}

// Once all is erased, a round writes nothing but its time.
func TestIdleNodeErasesNothing(t *testing.T) {
	withEachLogStore(t, func(c *testCluster, store string) {
		c.startErasing(1, store)
		c.endTimers()
		changes := func() map[string]time.Time {
			files := map[string]time.Time{}
			c.eachFile(func(path string) error {
				info, err := os.Stat(path)
				if err == nil && filepath.Base(path) != datadir.ErasedFile {
					files[path] = info.ModTime()
				}
				return err
			})
			return files
		}
		time.Sleep(2 * testEraseWithin)
		before := changes()
		time.Sleep(2 * testEraseWithin)
		if after := changes(); !maps.Equal(before, after) {
			c.t.Errorf("the files were\n%v\nand are\n%v", before, after)
		}
	})
}

// Only an entry drops the copy that a bulk cancel keeps for an undo, so on a quiet shard the copy stayed.
func TestUndoCopiesAreErasedAfterTheirTime(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const within = 10 * time.Minute
		c, ctx := newTestCluster(t, 1), t.Context()
		config := c.config("n1", 1)
		config.EraseWithin = within
		cl := c.run(config, Deps{})
		must(cl.Schedule(ctx, client.Timer{ID: "bulk/1", After: 24 * time.Hour, Queue: "q", Payload: markerOf("bulk/1")}))
		job := must(cl.StartJob(ctx, client.Bulk{Action: "cancel", Prefix: "bulk/"}))
		must(cl.AwaitJob(ctx, job, nil))
		time.Sleep(within)
		if len(c.filesWith("bulk/1")) == 0 {
			t.Error("the copy is gone before its time")
		}
		time.Sleep(2 * time.Hour)
		c.expectErased("bulk/1")
	})
}
