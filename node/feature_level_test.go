package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/raftfsm"
)

// A cluster of nodes that know no levels is upgraded node by node: the level rises when the last one is new, in the
// metadata group and in every shard, and only then.
func TestLevelRisesWithTheLastNode(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		c.old = true
		c.startAll(3)
		level := func(want int, heldBack ...string) {
			t.Helper()
			poller.Eventually(t, func() error {
				s, err := c.client().Status(t.Context())
				if err != nil || s.Level != want || !slices.Equal(s.LevelHeldBackBy, heldBack) {
					return fmt.Errorf("level %d, held back by %v, want %d and %v: %w", s.Level, s.LevelHeldBackBy, want, heldBack, err)
				}
				return nil
			})
		}
		c.old = false
		c.stop("n1")
		c.start(c.config("n1", 3))
		c.waitReady()
		refused := &client.InvalidError{}
		_, err := c.client("n1").Schedule(t.Context(), client.Timer{ID: "a", Queue: "q", Priority: 3})
		if !errors.As(err, &refused) ||
			refused.Field != "priority" ||
			refused.Value != "3" ||
			!strings.Contains(refused.Limit, "once all nodes") {
			t.Errorf("a setting that older nodes cannot read: %v", err)
		}
		for i, id := range []string{"n1", "n2", "n3"} {
			c.stop(id)
			c.start(c.config(id, 3))
			c.waitReady()
			if i < 2 {
				level(0, []string{"n1", "n2", "n3"}[i+1:]...)
			}
		}
		level(raftfsm.NewestLevel)
		for id, n := range c.nodes {
			poller.Eventually(t, func() error {
				for s := range 2 {
					if got := n.replicas.Shard(s).Level(); got != raftfsm.NewestLevel {
						return fmt.Errorf("%s, shard %d: level %d", id, s, got)
					}
				}
				return nil
			})
		}

		c.movesMetadataLog("n1")

		// There is no way back: a node that is older is not admitted any more.
		c.old = true
		late := c.start(c.config("n4", 0))
		<-late.done
		if late.err == nil || !strings.Contains(late.err.Error(), "start a newer version") {
			t.Errorf("an older node ended with %v", late.err)
		}
		delete(c.nodes, "n4")
	})
}

// movesMetadataLog starts a node again after the level has risen: then the metadata log is moved, with all its entries.
func (c *testCluster) movesMetadataLog(id string) {
	t := c.t
	t.Helper()
	c.old = false
	before, _ := c.nodes[id].metadata.Watch()
	if format := c.nodes[id].dataDir.Record().Format; format != datadir.FormatSharedLog {
		t.Errorf("format %d: an older version could not have opened the data directory before the level rose", format)
	}
	poller.Eventually(t, func() error {
		if level := c.nodes[id].dataDir.Record().Level; level != raftfsm.NewestLevel {
			return fmt.Errorf("%s has stored level %d", id, level)
		}
		return nil
	})
	c.stop(id)
	n := c.start(c.config(id, 3))
	c.waitReady()
	if format := n.dataDir.Record().Format; format != datadir.FormatSeparateLog {
		t.Errorf("format %d after a start at a new level", format)
	}
	poller.Eventually(t, func() error { // its log is being read
		if after, _ := n.metadata.Watch(); after.Version < before.Version || len(after.Members) != 3 {
			return fmt.Errorf("the directory has version %d and %d members, had %d", after.Version, len(after.Members), before.Version)
		}
		return nil
	})
	var out strings.Builder
	if err := Inspect(&out, n.dataDir.LogFile(metadata.Group), Look{Shard: -1}); err != nil {
		t.Fatal(err)
	}
	got := out.String()
	if !strings.Contains(got, fmt.Sprintf(`"setLevel":{"level":%d`, raftfsm.NewestLevel)) || !strings.Contains(got, "LastVoteTerm") {
		t.Errorf("the log of a node that runs lacks the level or the vote:\n%s", got)
	}
}

// A held level stays through the restarts of an upgrade, also if only one node holds it and that one is down. Finalize
// needs every member, and an option that is left over afterwards keeps no node out.
func TestHeldLevelRisesOnlyWhenFinalized(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, c := t.Context(), newTestCluster(t, 1)
		start := func(id string, expect, held int) {
			config := c.config(id, expect)
			config.HoldFeatureLevel = held
			c.start(config)
		}
		expect := func(level int, held bool, heldBack ...string) {
			t.Helper()
			poller.Eventually(t, func() error {
				s, err := c.client("n1").Status(ctx)
				if err != nil || s.Level != level || s.LevelHeld != held || !slices.Equal(s.LevelHeldBackBy, heldBack) {
					return fmt.Errorf("level %d, held %v, held back by %v: %w", s.Level, s.LevelHeld, s.LevelHeldBackBy, err)
				}
				return nil
			})
		}
		start("n1", 3, 0)
		start("n2", 3, 0)
		start("n3", 3, MinHeldLevel)
		c.waitReady()
		expect(MinHeldLevel, true)
		if err := c.nodes["n1"].metadata.RequireLevel(raftfsm.NewestLevel); !strings.Contains(fmt.Sprint(err), "cluster finalize") {
			t.Errorf("what needs the new level: %v", err)
		}
		// The SDK refuses this by itself, because a node of the old version would take a merge for a restore.
		_, err := c.client().Merge(ctx, strings.NewReader(""), client.MergeOptions{})
		if !strings.Contains(fmt.Sprint(err), "a merge needs 4") {
			t.Errorf("a merge: %v", err)
		}

		c.stopAll()
		start("n1", 3, 0)
		start("n2", 3, 0)
		c.waitReady()
		if _, err := c.client("n1").Finalize(ctx); !strings.Contains(fmt.Sprint(err), "upgrade and start n3") {
			t.Errorf("finalize without n3: %v", err)
		}
		expect(MinHeldLevel, false, "n3")

		start("n3", 3, MinHeldLevel)
		c.waitReady()
		expect(MinHeldLevel, true)
		for range 2 {
			poller.Eventually(t, func() error { _, err := c.client("n3").Finalize(ctx); return err })
		}
		start("n4", 0, MinHeldLevel)
		c.waitReady()
		expect(raftfsm.NewestLevel, false)
	})
}
