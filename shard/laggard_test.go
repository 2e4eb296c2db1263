package shard

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/memnet"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/group"
)

// followers are all replicas but the leader.
func (c *cluster) followers() []*node {
	c.t.Helper()
	leader := c.leader()
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n == leader })
}

// A follower that was away while the others went on has all they have within seconds, also if nothing more happens.
// Raft's pipeline sends it 16 entries with each new one, or each second or two if there is none: after 800 entries the
// shard stood a minute and more without a third copy, and had the other follower died in it, no timer could have been
// scheduled or acked.
func TestFollowerThatWasAwayCatchesUp(t *testing.T) {
	t.Parallel()
	var network *memnet.Network
	for name, away := range map[string]func(n *node) (back func()){
		"frozen":    func(n *node) func() { network.Freeze(n.id); return func() { network.Thaw(n.id) } },
		"restarted": func(n *node) func() { _ = n.stop(); return n.restart },
	} {
		inBubble(t, 3, func(t *testing.T, c *cluster) {
			followers := c.followers()
			back := away(followers[0])
			for i := range 1000 {
				c.propose(after(fmt.Sprint(i), time.Hour))
			}
			back()
			time.Sleep(5 * time.Second)
			want, _ := c.leader().shard.fsm.HashAt()
			if got, _ := followers[0].shard.fsm.HashAt(); got != want {
				t.Errorf("%s: the follower has applied %d of %d after 5 s", name, got, want)
			}
			network.Freeze(followers[1].id)
			start := time.Now()
			c.propose(after("next", time.Hour))
			if took := time.Since(start); took > 3*time.Second {
				t.Errorf("%s: without the other follower a schedule took %v", name, took)
			}
			network.HealAll()
			c.inStep()
		}, overNetwork(t, &network))
	}
}

// The same after a long time, also if the others have cut their logs meanwhile, so that a snapshot has to be sent. Raft
// doubles its wait with each attempt that fails, up to 10 s, and begins no new one before it has passed, whether the
// follower is back or not: of followers that had been away for 20 minutes half had nothing for 3 to 12 s, and nearly
// all of those that needed a snapshot.
func TestFollowerThatWasAwayForLong(t *testing.T) {
	t.Parallel()
	for entries, times := range map[int]int{1: 9, 2100: 3} {
		for i := range scaled(times) {
			away := scaled(20*time.Minute) + time.Duration(i)*7*time.Second
			t.Run(fmt.Sprintf("%d entries, %v", entries, away), func(t *testing.T) {
				t.Parallel()
				var network *memnet.Network
				inBubble(t, 3, func(t *testing.T, c *cluster) {
					follower := c.followers()[0]
					start := time.Now()
					network.Isolate(follower.id)
					for i := range entries {
						c.propose(after(fmt.Sprint(i), time.Hour))
					}
					time.Sleep(away - time.Since(start))
					want, _ := c.leader().shard.fsm.HashAt()
					network.HealAll()
					time.Sleep(3 * time.Second)
					if got, _ := follower.shard.fsm.HashAt(); got < want {
						t.Errorf("the follower has applied %d of %d 3 s after it was back", got, want)
					}
				}, overNetwork(t, &network), func(c *cluster) {
					c.config = func(c *Config) { c.SnapshotEntries, c.TrailingLogs = 1000, group.MinTrailingLogs }
				})
			})
		}
	}
}

// Leadership can be handed over to a follower that is behind: it gets what it lacks at once. Raft gives a leadership transfer up
// if a pipeline ends under it, and nothing fired until the shard had given it up, too, 2 s later.
func TestHandOverToFollowerThatIsBehind(t *testing.T) {
	t.Parallel()
	var network *memnet.Network
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader, next := c.leader(), c.followers()[0]
		_ = next.stop()
		for i := range 800 {
			c.propose(after(fmt.Sprint(i), time.Hour))
		}
		next.restart()
		time.Sleep(time.Second)
		start := time.Now()
		if err := leader.shard.Transfer(t.Context(), next.id); err != nil || time.Since(start) > 200*time.Millisecond {
			t.Errorf("%v after %v", err, time.Since(start))
		}
	}, overNetwork(t, &network))
}

// A follower that is far away comes near while the others go on: without a pipeline it gets 16 entries a round trip, which were fewer than
// came, and it never had a pipeline again.
func TestFarFollowerCatchesUpUnderLoad(t *testing.T) {
	t.Parallel()
	var network *memnet.Network
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader, far := c.leader(), c.followers()[0]
		for _, n := range c.nodes {
			if n != far {
				network.Delay(n.id, far.id, 50*time.Millisecond)
			}
		}
		network.Freeze(far.id)
		for i := range 2500 { // 330 a second
			if i == 600 {
				network.Thaw(far.id)
			}
			if _, err := leader.shard.Propose(t.Context(), []*raftfsm.Command{after(fmt.Sprint(i), time.Hour)}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Millisecond)
		}
		if behind := leader.shard.Status().Applied - far.shard.Status().Applied; behind > 100 {
			t.Errorf("it is %d entries behind", behind)
		}
	}, overNetwork(t, &network))
}
