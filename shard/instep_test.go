package shard

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/poll"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/hashicorp/raft"
)

// inStep waits until all replicas have applied the same and compares their states.
func (c *cluster) inStep() {
	c.t.Helper()
	type state struct{ index, hash uint64 }
	var states []state
	poll.Every(10 * time.Millisecond).For(5 * time.Minute).Holds(func() bool {
		states = states[:0]
		for _, n := range c.nodes {
			index, hash := n.shard.fsm.HashAt()
			states = append(states, state{index, hash})
		}
		return !slices.ContainsFunc(states, func(s state) bool { return s.index != states[0].index })
	})
	if slices.ContainsFunc(states, func(s state) bool { return s != states[0] }) {
		c.t.Errorf("the replicas differ: %+v", states)
		for _, n := range c.nodes {
			var state strings.Builder
			if snapshot, err := n.shard.fsm.Snapshot(); err == nil {
				_, _ = snapshot.WriteTo(&state)
				snapshot.Release()
			}
			c.t.Logf("%s: %+v\n%q\n%s", n.id, n.shard.fsm.Stats(), state.String(), n.logLines())
		}
	}
	for _, n := range c.nodes {
		if err := reread(n.shard.fsm); err != nil {
			c.t.Errorf("%s: %v", n.id, err)
		}
	}
}

// reread restores a snapshot of a replica, which says whether the content is what its hash says.
func reread(f *raftfsm.FSM) error {
	snapshot, err := f.Snapshot()
	if err != nil {
		return err
	}
	defer snapshot.Release()
	var b bytes.Buffer
	if _, err := snapshot.WriteTo(&b); err != nil {
		return err
	}
	return raftfsm.New(raftfsm.Options{}).Restore(&b)
}

// logLines shows a replica's log, an entry a line.
func (n *node) logLines() string {
	var b strings.Builder
	first, _ := n.log.FirstIndex()
	last, _ := n.log.LastIndex()
	for i := first; i <= last; i++ {
		var entry raft.Log
		err := n.log.GetLog(i, &entry)
		decoded, _ := raftfsm.DecodeEntry(entry.Data)
		fmt.Fprintf(&b, "%d term %d type %d %v: %v\n", i, entry.Term, entry.Type, err, decoded)
	}
	return b.String()
}
