package shard

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/carillon-timers/carillon/jepsen-lite/memnet"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
)

// deposeUnnoticed has a successor elected at once, while no message tells the old leader so. Both then act as the leader
// until the old one's lease ends.
func (c *cluster) deposeUnnoticed(network *memnet.Network, old *node) (successor *node) {
	c.t.Helper()
	for _, n := range c.others(old) {
		network.Cut(old.id, n.id)
	}
	for _, n := range c.others(old) {
		n.wg.Go(func() { n.shard.PeerLost(c.t.Context(), old.id) })
	}
	successor = c.leader(old)
	if !old.shard.Holds() {
		c.t.Fatal("the story has no overlap: the old leader's lease has ended")
	}
	return successor
}

// adjustableClocks gives each node a wall clock that is ahead by its entry in the map.
func adjustableClocks(ahead map[string]*atomic.Int64) func(*cluster) {
	return func(c *cluster) {
		opened := 0
		nextClock := func() func() time.Time {
			offset := new(atomic.Int64)
			opened++
			ahead[fmt.Sprintf("n%d", opened)] = offset
			return func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
		}
		c.now = nextClock()
		c.deps = func(d *Deps) { d.Now, c.now = c.now, nextClock() }
	}
}

// This is all that fencing promises while two leaders overlap: the old one stops within its lease, its token is the lower
// one, and its ack changes nothing once the successor has delivered the timer.
func TestADeposedLeaderDeliversLowerTokensUntilItsLeaseEnds(t *testing.T) {
	t.Parallel()
	var network *memnet.Network
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		old := c.leader()
		var successor *node
		_, last, first := c.replaced(func(old *node) { successor = c.deposeUnnoticed(network, old) })
		if both := last.Sub(first); both <= 0 || both >= old.shard.c.LeaseTimeout {
			t.Errorf("both dispatched for %v, want less than the lease", both)
		}
		var stale, fresh raftfsm.Token
		for _, d := range c.sink.all() {
			if d.by == executor.Source(old.shard.exec) {
				stale = d.Token
			}
		}
		for _, d := range c.sink.all() {
			if d.by == executor.Source(successor.shard.exec) && d.Token.ID == stale.ID {
				fresh = d.Token
			}
		}
		if stale.Epoch >= fresh.Epoch {
			t.Errorf("the old leader's token is %+v, its successor's %+v", stale, fresh)
		}
		network.HealAll()
		if got := c.propose(stale.Complete())[0]; got.Code != raftfsm.StaleToken {
			t.Errorf("the ack of the old leader's delivery: %+v", got)
		}
		if got := c.propose(fresh.Complete())[0]; got.Code != raftfsm.OK {
			t.Errorf("the ack of the successor's delivery: %+v", got)
		}
	}, overNetwork(t, &network))
}

// The successor answered CANCELLED, and the deposed leader then started a delivery. The successor had looked only at the
// timer's newest revision, and had allowed for either the clocks or the lease, but not for both.
func TestCancelAnswersFiringIfADeposedLeaderMayStillDeliver(t *testing.T) {
	t.Parallel()
	postpone := &raftfsm.Command{Kind: &logv1.Command_Reschedule{Reschedule: &logv1.Reschedule{
		Id: "a", DelayMs: time.Hour.Milliseconds(), IsDelay: true,
	}}}
	replace := after("a", time.Hour)
	replace.GetSchedule().RequestId = []byte("replace")
	replace.GetSchedule().IfExists = 1 // replace
	for _, story := range []struct {
		name    string
		ahead   time.Duration      // how far the old leader's clock is ahead
		changes []*raftfsm.Command // what the successor applies before the cancel
	}{
		{name: "the timer is as it was"},
		{name: "the timer was postponed", changes: []*raftfsm.Command{postpone}},
		{name: "the timer was replaced and postponed", changes: []*raftfsm.Command{replace, postpone}},
		{name: "the old leader's clock is ahead", ahead: DefaultConfig().ClocksApart},
	} {
		t.Run(story.name, func(t *testing.T) {
			t.Parallel()
			var network *memnet.Network
			ahead := map[string]*atomic.Int64{}
			inBubble(t, 3, func(t *testing.T, c *cluster) {
				old := c.leader()
				ahead[old.id].Store(int64(story.ahead))
				c.propose(after("a", 2200*time.Millisecond))
				time.Sleep(2 * time.Second)
				successor := c.deposeUnnoticed(network, old)
				var answer uint32
				for _, cmd := range append(story.changes, cancelOf("a")) {
					results, err := successor.shard.Propose(t.Context(), []*raftfsm.Command{proto.CloneOf(cmd)})
					if err != nil || results[0].Code != raftfsm.OK {
						t.Fatalf("%v: %+v, %v", cmd, results, err)
					}
					answer = results[0].Answer
				}
				answered := time.Now()
				time.Sleep(time.Second)
				network.HealAll()
				if got := c.sink.all(); len(got) != 1 || !got[0].at.After(answered) {
					t.Fatalf("the story needs one delivery after the cancel, and has %+v", got)
				}
				if answer != raftfsm.AnswerFiring {
					t.Errorf("the cancel answered %d, want FIRING (%d)", answer, raftfsm.AnswerFiring)
				}
			}, overNetwork(t, &network), adjustableClocks(ahead))
		})
	}
}
