package shard

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/jepsen-lite/memnet"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/shard/group"
)

// A wrong guess: all survivors are told, again and again, that a leader which lives is gone. It costs elections; no timer is
// lost or rings early.
func TestTakeOverFromALivingLeader(t *testing.T) {
	t.Parallel()
	var network *memnet.Network
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		c.sink.answer(func(d executor.Delivery) { c.propose(completeOf(d)) })
		start := time.Now()
		due := map[string]time.Time{}
		var cmds []*raftfsm.Command
		for i := range 300 {
			id, at := fmt.Sprintf("t%d", i), start.Add(time.Duration(1000+20*i)*time.Millisecond)
			cmds, due[id] = append(cmds, schedule(id, at)), at
		}
		c.propose(cmds...)
		for range 6 {
			time.Sleep(time.Second)
			leader := c.leader()
			for _, n := range c.nodes {
				if n != leader {
					n.shard.PeerLost(t.Context(), leader.id)
				}
			}
		}
		time.Sleep(20 * time.Second)
		fired := map[string]bool{}
		for _, d := range c.sink.all() {
			fired[d.Record.ID] = true
			if d.at.Before(due[d.Record.ID]) {
				t.Errorf("%s fired %v early", d.Record.ID, due[d.Record.ID].Sub(d.at))
			}
		}
		if len(fired) != len(due) {
			t.Errorf("%d of %d timers fired", len(fired), len(due))
		}
		c.inStep()
	}, overNetwork(t, &network))
}

// A leader that lives is parted from the others for a while: its connections are reset and dials are refused, as by a firewall that
// rejects. They take it for dead and elect another within 50 ms, while the lease of the old one had 400 ms to go: both dispatched
// the same timers in turn, so the fence of a timer went back. Once the new one dispatches, the old one must not.
func TestTakeOverFromAPartedLeader(t *testing.T) {
	t.Parallel()
	var network *memnet.Network
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		parted, last, first := c.replaced(func(old *node) {
			network.Part(old.id)
			time.Sleep(300 * time.Millisecond)
			network.HealAll()
		})
		if took := first.Sub(parted); first.IsZero() || took > 100*time.Millisecond {
			t.Errorf("the next leader dispatches after %v", took)
		}
		if !last.Before(first) {
			t.Errorf("the old leader dispatched for %v after the next one had begun", last.Sub(first))
		}
	}, overNetwork(t, &network))
}

// A leader is cut off from one of the others alone, which takes it for dead and is elected by the third. Raft looks at
// the term in the answer to a heartbeat only if it is asked whether it leads, so the old one dispatched on for the rest
// of its lease, 350 ms.
func TestTakeOverFromALeaderThatAnotherHears(t *testing.T) {
	t.Parallel()
	var network *memnet.Network
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		_, last, first := c.replaced(func(old *node) {
			next := c.nodes[0]
			if next == old {
				next = c.nodes[1]
			}
			network.Cut(old.id, next.id)
			next.shard.PeerLost(t.Context(), old.id)
			time.Sleep(600 * time.Millisecond)
			network.HealAll()
		})
		if both := last.Sub(first); first.IsZero() || both > 110*time.Millisecond { // a heartbeat, and a round trip
			t.Errorf("both dispatched for %v", both)
		}
	}, overNetwork(t, &network))
}

// A leader is replaced while its Raft loop waits for the disk. Only that loop acted on a later term, so the old leader
// dispatched beside the next one for the rest of its lease.
func TestTakeOverFromALeaderWhoseLoopWaits(t *testing.T) {
	t.Parallel()
	for _, story := range []struct {
		name string
		// cut keeps the candidate's requests from the old leader, which then has only the third replica's answers.
		cut bool
		// overlap is how long both may dispatch.
		overlap time.Duration
	}{
		{name: "it is asked for its vote"},
		{name: "it gets an answer with a later term", cut: true, overlap: 210 * time.Millisecond}, // two heartbeats
	} {
		t.Run(story.name, func(t *testing.T) {
			t.Parallel()
			var network *memnet.Network
			inBubble(t, 3, func(t *testing.T, c *cluster) {
				_, last, first := c.replaced(func(old *node) {
					defer network.HealAll()
					release := old.log.stall()
					defer release()
					old.wg.Go(func() { _, _ = old.shard.Propose(t.Context(), []*raftfsm.Command{after("a", time.Hour)}) })
					time.Sleep(10 * time.Millisecond)
					next := c.others(old)[0]
					if story.cut {
						network.Cut(old.id, next.id)
					}
					next.shard.PeerLost(t.Context(), old.id)
					time.Sleep(600 * time.Millisecond)
				})
				if both := last.Sub(first); first.IsZero() || both > story.overlap {
					t.Errorf("both dispatched for %v", both)
				}
			}, overNetwork(t, &network))
		})
	}
}

// replaced has timers fall due each millisecond while the leader is replaced. It tells when that began, when the old
// leader dispatched last, and when another did first.
func (c *cluster) replaced(how func(old *node)) (began, last, first time.Time) {
	old, start := c.leader(), time.Now()
	var cmds []*raftfsm.Command
	for i := range 900 {
		cmds = append(cmds, schedule(fmt.Sprintf("t%d", i), start.Add(time.Duration(100+i)*time.Millisecond)))
	}
	c.propose(cmds...)
	time.Sleep(300 * time.Millisecond)
	began = time.Now()
	how(old)
	time.Sleep(time.Second)
	for _, d := range c.sink.all() {
		switch {
		case d.by == executor.Source(old.shard.exec):
			last = d.at
		case first.IsZero():
			first = d.at
		}
	}
	return began, last, first
}

// A slow leader stands still for 450 ms of each 500, longer than its lease and shorter than a heartbeat time-out: it
// stepped down, stood for election before the others missed it, won, and stepped down again, several times over.
// Another must lead soon, and stay.
func TestSlowLeaderIsReplacedOnce(t *testing.T) {
	t.Parallel()
	for range 10 {
		var network *memnet.Network
		inBubble(t, 3, func(t *testing.T, c *cluster) {
			old := c.leader()
			term := old.shard.Status().Term
			time.Sleep(time.Second)
			start := time.Now()
			var next time.Duration
			for range 8 {
				network.Freeze(old.id)
				time.Sleep(450 * time.Millisecond)
				network.Thaw(old.id)
				time.Sleep(50 * time.Millisecond)
				if l := c.leader(); l != old && next == 0 {
					next = time.Since(start)
				}
			}
			if got := c.leader().shard.Status().Term - term; got != 1 || next == 0 || next > 600*time.Millisecond {
				t.Errorf("%d elections, another leads after %v", got, next)
			}
		}, overNetwork(t, &network))
	}
}

// One survivor has a shorter log than the other and asks for its vote in vain: the other then stands at once, whether it learns of the
// loss before it is asked or after, and whether it is the next in turn or the first, which has learned of it too late for its turn.
func TestTakeOverAfterOneWithAShorterLog(t *testing.T) {
	t.Parallel()
	for _, story := range []struct {
		name          string
		shorter       int // whose turn the one with the shorter log has
		first, second time.Duration
		limit         time.Duration
	}{
		{"the next learns of it at once", 0, 0, 0, 150 * time.Millisecond},
		{"the next learns of it later", 0, 0, 20 * time.Millisecond, 170 * time.Millisecond},
		{"the first learns of it after its turn", 1, group.TakeOverTurn + 20*time.Millisecond, 0, group.TakeOverTurn + 120*time.Millisecond},
	} {
		t.Run(story.name, func(t *testing.T) {
			t.Parallel()
			var network *memnet.Network
			inBubble(t, 3, func(t *testing.T, c *cluster) {
				old := c.leader()
				var byTurn [2]*node
				for at, n := range slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n == old }) {
					byTurn[(at+int(n.shard.c.ID))%2] = n
				}
				byTurn[0].hears, byTurn[1].hears = story.first, story.second
				longer := byTurn[1-story.shorter]
				network.Cut(old.id, byTurn[story.shorter].id)
				c.propose(after("a", time.Hour))
				network.Kill(old.id)
				network.HealAll()
				start := time.Now()
				if c.leader(old) != longer {
					t.Errorf("%s does not lead", longer.id)
				}
				if took := time.Since(start); took > story.limit {
					t.Errorf("%s leads after %v", longer.id, took)
				}
			}, overNetwork(t, &network))
		})
	}
}

// A leader resigned and was elected again while a survivor waited for its turn. That survivor then deposed it.
func TestTakeOverSparesALeaderThatIsElectedAgain(t *testing.T) {
	t.Parallel()
	var network *memnet.Network
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		time.Sleep(time.Second)
		epoch := leader.shard.Epoch()
		second := c.others(leader)[(1+int(leader.shard.c.ID))%2]
		second.wg.Go(func() { second.shard.PeerLost(t.Context(), leader.id) })
		time.Sleep(10 * time.Millisecond)
		if err := leader.peers.(group.Campaigner).Campaign(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		if now := c.leader(); now != leader || now.shard.Epoch() != epoch+1 {
			t.Errorf("%s leads in epoch %d, want %s in %d", now.id, now.shard.Epoch(), leader.id, epoch+1)
		}
	}, overNetwork(t, &network))
}

// A leader that stalled in a transfer sent its request after it had been replaced. Raft stands for election whoever asks.
func TestLateTransferDeposesNobody(t *testing.T) {
	t.Parallel()
	var network *memnet.Network
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		time.Sleep(time.Second)
		epoch, former := leader.shard.Epoch(), c.others(leader)[0]
		for _, target := range c.others(former) {
			request := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
			err := former.peers.TimeoutNow("", raft.ServerAddress(target.id), request, &raft.TimeoutNowResponse{})
			time.Sleep(time.Second)
			if now := c.leader(); err == nil || now.shard.Epoch() != epoch {
				t.Fatalf("%s was asked and answered %v; %s leads in epoch %d, want %d", target.id, err, now.id, now.shard.Epoch(), epoch)
			}
		}
	}, overNetwork(t, &network))
}
