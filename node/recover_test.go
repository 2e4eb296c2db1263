package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/node/internal/metadata"
)

// prepare has the data directories of nodes that are down prepared for a recovery.
func prepare(t *testing.T, left ...Config) {
	t.Helper()
	var keep []string
	for _, config := range left {
		keep = append(keep, config.ID)
	}
	for _, config := range left {
		r, err := Recover(config.Dir, keep, "")
		if _, wrong := Recover(config.Dir, keep, "yes"); err != nil || !strings.Contains(fmt.Sprint(wrong), `invalid accept-loss "yes"`) {
			t.Fatalf("without a word: %v; with the wrong one: %v", err, wrong)
		}
		if _, err := Recover(config.Dir, keep, r.ClusterID); err != nil {
			t.Fatal(err)
		}
	}
}

// Two of four nodes are lost. One that is left lags: it waits for the other, and the copy that has come the furthest counts.
func TestRecoveryTakesTheFurthestCopy(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		var configs []Config
		for i := range 4 {
			configs = append(configs, c.config(fmt.Sprint("n", i+1), 4))
			configs[i].Copies = 5
			c.start(configs[i])
		}
		c.waitReady()
		if _, err := Recover(configs[0].Dir, []string{"n1"}, ""); !strings.Contains(fmt.Sprint(err), "in use") {
			t.Errorf("while it runs: %v", err)
		}
		c.stop("n1")
		c.schedule("without n1", 20) // all three others are needed for that
		c.stopAll()
		prepare(t, configs[:2]...)
		n1 := c.restart(configs[0])
		poller.Eventually(t, func() error {
			if err := n1.readiness(); !strings.Contains(fmt.Sprint(err), "the recovery waits for n2") {
				return fmt.Errorf("readiness: %v", err)
			}
			return nil
		})
		c.restart(configs[1])
		c.recovered(20)
		if err := c.restart(configs[2]).mustEnd(t); !errors.Is(err, metadata.ErrDiskChanged) {
			t.Errorf("a lost node came back: %v", err)
		}
	})
}

func (c *testCluster) recovered(timers int64) {
	c.t.Helper()
	poller.Eventually(c.t, func() error {
		for id, n := range c.nodes {
			if n.dataDir.Record().Recovery != nil {
				return fmt.Errorf("%s recovers still: %v, %+v", id, n.readiness(), n.state())
			}
		}
		return nil
	})
	c.awaitInSync(timers)
	c.schedule("after", 10)
}

// A shard of which no copy is left begins empty, and the other keeps its timers.
func TestRecoveryWithoutACopy(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		var last Config
		for _, id := range []string{"n1", "n2"} {
			last = c.config(id, 2)
			last.Copies, last.LogStore = 1, LogStoreBolt
			c.start(last)
		}
		c.waitReady()
		c.schedule("before", 20)
		left := c.nodes["n2"].reporter.Report().Replicas[0].Pending
		c.stopAll()
		prepare(t, last)
		c.restart(last)
		c.recovered(left)
	})
}
