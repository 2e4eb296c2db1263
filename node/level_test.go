package node

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/client"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// A cluster of nodes that know no levels is upgraded node by node: the level rises when the last one is new, in the directory and in every
// shard, and only then.
func TestLevelRisesWithTheLastNode(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 2)
	c.old = true
	c.startAll(3)
	level := func(want int, heldBack ...string) {
		t.Helper()
		eventually(t, func() error {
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
	if !errors.As(err, &refused) || refused.Field != "priority" || refused.Value != "3" || !strings.Contains(refused.Limit, "once all nodes") {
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
		eventually(t, func() error {
			for s := range 2 {
				if got := n.replicas.get(s).open.Load().Level(); got != raftfsm.NewestLevel {
					return fmt.Errorf("%s, shard %d: level %d", id, s, got)
				}
			}
			return nil
		})
	}

	c.movesDirectory("n1")

	// There is no way back: a node that is older is not admitted any more.
	c.old = true
	late := c.start(c.config("n4", 0))
	<-late.done
	if late.err == nil || !strings.Contains(late.err.Error(), "start a newer version") {
		t.Errorf("an older node ended with %v", late.err)
	}
	delete(c.nodes, "n4")
}

// movesDirectory starts a node again after the level has risen: then the directory's log is moved, and whole.
func (c *testCluster) movesDirectory(id string) {
	t := c.t
	t.Helper()
	c.old = false
	before, _ := c.nodes[id].fsm.look()
	if format := c.nodes[id].identity.get().Format; format != oldFormat {
		t.Errorf("format %d: an older version could not have opened the folder before the level rose", format)
	}
	eventually(t, func() error {
		if level := c.nodes[id].identity.get().Level; level != raftfsm.NewestLevel {
			return fmt.Errorf("%s has stored level %d", id, level)
		}
		return nil
	})
	c.stop(id)
	n := c.start(c.config(id, 3))
	c.waitReady()
	if format := n.identity.get().Format; format != newFormat {
		t.Errorf("format %d after a start at a new level", format)
	}
	eventually(t, func() error { // its log is being read
		if after, _ := n.fsm.look(); after.Version < before.Version || len(after.Members) != 3 {
			return fmt.Errorf("the directory has version %d and %d members, had %d", after.Version, len(after.Members), before.Version)
		}
		return nil
	})
	got := inspect(t, n.identity.logFile(directoryGroup), Look{Shard: -1})
	if !strings.Contains(got, fmt.Sprintf(`"setLevel":{"level":%d`, raftfsm.NewestLevel)) || !strings.Contains(got, "LastVoteTerm") {
		t.Errorf("the log of a node that runs lacks the level or the vote:\n%s", got)
	}
}

// The directory's log with levels: what each entry comes to, and the level after it.
func TestDirectoryLevels(t *testing.T) {
	t.Parallel()
	f := newDirectoryFSM("n1")
	set := func(level uint32, version uint64) *logv1.DirectoryEntry {
		return &logv1.DirectoryEntry{Kind: &logv1.DirectoryEntry_SetLevel{SetLevel: &logv1.SetLevel{Level: level, Version: version}}}
	}
	for _, step := range []struct {
		name    string
		entry   *logv1.DirectoryEntry
		refusal error
		level   uint32
	}{
		{"the cluster", createEntry("c1"), nil, 0},
		{"decided on an older state", set(1, 0), errChanged, 0},
		{"raised", set(1, 1), nil, 1},
		{"the same again", set(1, 2), errChanged, 1},
		{"a node that is older", putEntry(member{ID: "n3", Disk: "d3"}), errChanged, 1},
		{"a node that is not", putEntry(member{ID: "n3", Disk: "d3", Level: 1}), nil, 1},
	} {
		refusal, err := f.apply(entryBytes(t, step.entry))
		if state, _ := f.look(); err != nil || !errors.Is(refusal, step.refusal) || state.Level != step.level {
			t.Errorf("%s: got %v, %v and level %d, want %v and %d", step.name, refusal, err, state.Level, step.refusal, step.level)
		}
	}
	state, _ := f.look()
	if n1 := state.Members["n1"]; n1.Level != 1 {
		t.Errorf("what n1 knows: %d", n1.Level)
	}
	// A level that this version does not know stops the replica, from the log and from a snapshot.
	newer := *state
	newer.Level = raftfsm.NewestLevel + 1
	var snapshot bytes.Buffer
	if _, err := newer.WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	if _, err := newDirectoryFSM("n1").Restore(&snapshot); err == nil || !strings.Contains(err.Error(), "start a newer one") {
		t.Errorf("a newer snapshot: %v", err)
	}
	if _, err := f.apply(entryBytes(t, set(raftfsm.NewestLevel+1, state.Version))); err == nil || !strings.Contains(err.Error(), "start a newer one") {
		t.Errorf("a newer level: %v", err)
	}
}
