package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// schedule schedules timers for in an hour.
func (c *testCluster) schedule(name string, n int) {
	c.t.Helper()
	cl := c.client()
	for i := range n {
		if _, err := cl.Schedule(c.t.Context(), client.Timer{ID: fmt.Sprint(name, i), After: time.Hour, Queue: "q"}); err != nil {
			c.t.Fatal(err)
		}
	}
}

// restart starts a node that finds those which run, wherever they are.
func (c *testCluster) restart(config Config) *testNode {
	config.Join = c.config(config.ID, 0).Join
	return c.start(config)
}

func (c *testCluster) copyDataDir(from, to string) {
	c.t.Helper()
	if err := errors.Join(os.RemoveAll(to), os.CopyFS(to, os.DirFS(from))); err != nil {
		c.t.Fatal(err)
	}
}

// Two nodes had accepted timers while the third was down. One of the two was given an older copy of its data directory,
// and elected the third when the other was down: the timers were gone. The copy waits for the one that knows.
func TestAnOlderCopyDoesNotVote(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		var configs []Config
		for i := range 3 {
			configs = append(configs, c.config(fmt.Sprint("n", i+1), 3))
			c.start(configs[i])
		}
		c.waitReady()
		c.stop("n3")
		kept := filepath.Join(t.TempDir(), "kept")
		c.copyDataDir(configs[2].Dir, kept)
		c.start(configs[2])
		c.waitReady()
		c.stop("n1")
		c.schedule("t", 5)
		c.stop("n2")
		c.stop("n3")
		c.copyDataDir(kept, configs[2].Dir)
		n1, n3 := c.restart(configs[0]), c.restart(configs[2])
		poller.Eventually(t, func() error {
			if err := n3.readiness(); err == nil || !strings.Contains(err.Error(), "n2") || !strings.Contains(err.Error(), "copy") {
				return fmt.Errorf("readiness: %v", err)
			}
			return nil
		})
		if r := n1.replicas.Shard(0); r != nil && r.Leader() != "" {
			t.Errorf("%s leads without those who know", r.Leader())
		}
		c.restart(configs[1])
		c.waitReady()
		if count, err := c.client().Count(t.Context(), client.CountQuery{}); err != nil || count != 5 {
			t.Errorf("%d timers, %v", count, err)
		}
		poller.Eventually(t, func() error {
			if left := n3.dataDir.Record().PossiblyStale; len(left) > 0 {
				return fmt.Errorf("unproven: %v", left)
			}
			return nil
		})
	})
}

// A cluster that was moved to another place as a whole goes on there.
func TestAMovedClusterGoesOn(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		var configs []Config
		for i := range 3 {
			configs = append(configs, c.config(fmt.Sprint("n", i+1), 3))
			c.start(configs[i])
		}
		c.waitReady()
		c.schedule("t", 5)
		for i := range configs {
			c.stop(configs[i].ID)
			to := filepath.Join(t.TempDir(), "moved")
			c.copyDataDir(configs[i].Dir, to)
			configs[i].Dir = to
		}
		for _, config := range configs {
			c.restart(config)
		}
		c.waitReady()
		if count, err := c.client().Count(t.Context(), client.CountQuery{}); err != nil || count != 5 {
			t.Errorf("%d timers, %v", count, err)
		}
	})
}

// A node that starts asks the others how far they have seen its replicas come. Package stale tests what it does then.
func TestAReportTellsTheAskersProgress(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll(2)
		n1, n2 := c.nodes["n1"], c.nodes["n2"]
		n1.replicas.Compare(n1.state(), nodereport.Reports{"n2": {Replicas: []*logv1.ReplicaReport{{Shard: 0, Applied: 1 << 40}}}})
		if got := must(n2.reports.Ask(t.Context(), "n1")).Seen[0]; got != 1<<40 {
			t.Errorf("n2 was told %d", got)
		}
	})
}
