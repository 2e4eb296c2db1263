package router

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport"
)

// commandsForEachShard makes n commands for each of the shards.
func commandsForEachShard(n, shards int) []*raftfsm.Command {
	var commands []*raftfsm.Command
	counts := make([]int, shards)
	for i := 0; len(commands) < n*shards; i++ {
		id := fmt.Sprint("t", i)
		if s := carillonv1.ShardOf("default", id, shards); counts[s] < n {
			counts[s]++
			commands = append(commands, cancelCommand(id))
		}
	}
	return commands
}

// Each command reaches the shard of its timer once and in order, and each outcome comes to its command's place.
func TestApplyGroupsByShard(t *testing.T) {
	t.Parallel()
	for _, shards := range []int{1, 2, 16, metadata.MaxShards} {
		for _, count := range []int{1, 2, 1000} {
			c := newTestCluster(shards, "n1", "n2")
			leaders := make([]*fakeShard, shards)
			for s := range leaders {
				leaders[s] = c.lead(c.nodes[s%2], s)
			}
			var commands []*raftfsm.Command
			for i := range count {
				commands = append(commands, cancelCommand(fmt.Sprint("t", i)))
			}
			want := make([][]string, shards)
			for i, outcome := range c.routers["n1"].Apply(t.Context(), commands) {
				id := commands[i].GetCancel().Id
				s := carillonv1.ShardOf("default", id, shards)
				want[s] = append(want[s], id)
				if outcome.Err != nil || outcome.Revision != uint64(len(want[s])) {
					t.Fatalf("%d shards: %s got %+v", shards, id, outcome)
				}
			}
			for s, leader := range leaders {
				if !slices.Equal(leader.applied, want[s]) || leader.proposals != min(1, len(want[s])) {
					t.Fatalf("shard %d of %d applied %v in %d proposals, want %v",
						s, shards, leader.applied, leader.proposals, want[s])
				}
			}
		}
	}
}

// slowShard answers a proposal when it is told to.
type slowShard struct {
	fakeShard
	proposed []*raftfsm.Command
	answers  chan slowAnswer
}

type slowAnswer struct {
	results []raftfsm.Result
	err     error
}

func (f *slowShard) Propose(ctx context.Context, commands []*raftfsm.Command) ([]raftfsm.Result, error) {
	f.proposed = commands
	select {
	case answer := <-f.answers:
		return answer.results, answer.err
	case <-ctx.Done():
		return nil, shard.ErrUnknown
	}
}

// slowRouter's own node leads shards 0 and 1 and is slow to answer. n2 leads shard 2, and would serve shard 0.
func slowRouter() (*Router, []*slowShard) {
	c := newTestCluster(3, "n1", "n2")
	slow := make([]*slowShard, 2)
	for s := range slow {
		slow[s] = &slowShard{fakeShard: fakeShard{leader: "n1"}, answers: make(chan slowAnswer)}
		c.set("n1", s, slow[s])
	}
	c.lead("n2", 0)
	c.lead("n2", 2)
	return c.routers["n1"], slow
}

// The commands of a shard that has lost its leadership go elsewhere at once, though another shard has not answered yet.
func TestApplyGoesOnWhileOtherShardsWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, slow := slowRouter()
		commands := commandsForEachShard(3, 3)
		done := make(chan []transport.Outcome)
		go func() { done <- r.Apply(t.Context(), commands) }()
		synctest.Wait()
		if r.Forwarded() != 1 {
			t.Fatalf("%d calls were forwarded, want 1", r.Forwarded())
		}

		slow[0].leader = "n2"
		slow[0].answers <- slowAnswer{err: &shard.NotLeaderError{Leader: "n2"}}
		synctest.Wait()
		if r.Forwarded() != 2 {
			t.Fatalf("%d calls were forwarded, want 2", r.Forwarded())
		}

		var results []raftfsm.Result
		for _, command := range slow[1].proposed {
			results = append(results, raftfsm.Result{Detail: command.GetCancel().Id})
		}
		slow[1].answers <- slowAnswer{results: results}
		for i, outcome := range <-done {
			id := commands[i].GetCancel().Id
			local := carillonv1.ShardOf("default", id, 3) == 1
			if outcome.Err != nil || (local && outcome.Detail != id) || (!local && outcome.Revision == 0) {
				t.Errorf("%s: %+v", id, outcome)
			}
		}
		if r.hints.get(0) != "n2" || r.hints.get(1) != "n1" || r.Retried() != 1 {
			t.Errorf("the hints are %q and %q after %d retries", r.hints.get(0), r.hints.get(1), r.Retried())
		}
	})
}

// A call that ends early passes on what the local replicas say of its commands.
func TestApplyEndsWithItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const timeout = 50 * time.Millisecond
		r, _ := slowRouter()
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		began := time.Now()
		commands := commandsForEachShard(1, 3)
		for i, outcome := range r.Apply(ctx, commands) {
			var want error
			if carillonv1.ShardOf("default", commands[i].GetCancel().Id, 3) < 2 {
				want = shard.ErrUnknown
			}
			if !errors.Is(outcome.Err, want) {
				t.Errorf("command %d: got %v, want %v", i, outcome.Err, want)
			}
		}
		if took := time.Since(began); took != timeout || r.Forwarded() != 1 {
			t.Errorf("it took %v and forwarded %d calls", took, r.Forwarded())
		}
	})
}

// An error that is not about leadership is the answer, and only for its shard.
func TestApplyKeepsRefusals(t *testing.T) {
	t.Parallel()
	c := newTestCluster(2, "n1", "n2")
	refusal := &shard.OverloadedError{Limit: "queued"}
	c.lead("n1", 0).err = refusal
	c.lead("n1", 1)
	r, commands := c.routers["n1"], commandsForEachShard(2, 2)
	for i, outcome := range r.Apply(t.Context(), commands) {
		s := carillonv1.ShardOf("default", commands[i].GetCancel().Id, 2)
		if (s == 0) != errors.Is(outcome.Err, refusal) {
			t.Errorf("shard %d: %v", s, outcome.Err)
		}
	}
	if r.Forwarded() != 0 {
		t.Errorf("%d calls were forwarded", r.Forwarded())
	}
}

func TestSettleDefersOnlyAtALocalLeader(t *testing.T) {
	t.Parallel()
	c := newTestCluster(2, "n1", "n2")
	local, remote := c.lead("n1", 0), c.lead("n2", 1)
	for i, outcome := range c.routers["n1"].Settle(t.Context(), commandsForEachShard(3, 2)) {
		if outcome.Err != nil {
			t.Errorf("command %d: %v", i, outcome.Err)
		}
	}
	if local.settled != 3 || len(local.applied) != 3 || remote.settled != 0 || len(remote.applied) != 3 {
		t.Errorf("deferred %d of %d here, and %d of %d there",
			local.settled, len(local.applied), remote.settled, len(remote.applied))
	}
}

func TestRefusedCommandsReachNoShard(t *testing.T) {
	t.Parallel()
	c := newTestCluster(1, "n1")
	c.level = 1
	leader := c.lead("n1", 0)
	tooNew := cancelCommand("too new")
	tooNew.Job = "job"
	overQuota := errors.New("over quota")
	outcomes := []transport.Outcome{{Err: overQuota}, {}, {}}
	commands := []*raftfsm.Command{cancelCommand("refused"), tooNew, cancelCommand("t")}
	c.routers["n1"].ApplyRemaining(t.Context(), commands, outcomes)

	_, invalid := errors.AsType[*shard.InvalidError](outcomes[1].Err)
	if !errors.Is(outcomes[0].Err, overQuota) || !invalid || outcomes[2].Err != nil || !slices.Equal(leader.applied, []string{"t"}) {
		t.Errorf("got %+v, and %v was applied", outcomes, leader.applied)
	}
}

func TestApplyShardBatchIgnoresTheTimersShards(t *testing.T) {
	t.Parallel()
	c := newTestCluster(2, "n1", "n2")
	leader := c.lead("n2", 1)
	for i, outcome := range c.routers["n1"].ApplyShardBatch(t.Context(), 1, commandsForEachShard(2, 2)) {
		if outcome.Err != nil || outcome.Revision != uint64(i+1) {
			t.Errorf("command %d: %+v", i, outcome)
		}
	}
	if leader.proposals != 1 || len(leader.applied) != 4 {
		t.Errorf("%d commands were applied in %d proposals, want 4 in 1", len(leader.applied), leader.proposals)
	}
}

// splitShard is shard 0 after it has given half of its timers to shard 1.
type splitShard struct{ fakeShard }

func (f *splitShard) Propose(ctx context.Context, commands []*raftfsm.Command) ([]raftfsm.Result, error) {
	var results []raftfsm.Result
	for i, command := range commands {
		if (metadata.Layout{Initial: 1, Count: 2}).ShardOf("default", command.GetCancel().Id) == 1 {
			results = append(results, raftfsm.Result{Code: raftfsm.Moved, Shards: 2})
		} else {
			results = append(results, sure(f.fakeShard.Propose(ctx, commands[i:i+1]))...)
		}
	}
	return results, nil
}

// A shard tells of a split before the metadata does. Only the commands that have moved are sent again.
func TestApplyFollowsASplit(t *testing.T) {
	t.Parallel()
	c := newTestCluster(1, "n1")
	parent := &splitShard{}
	c.set("n1", 0, parent)
	child := c.lead("n1", 1)
	r := c.routers["n1"]
	for i, outcome := range r.Apply(t.Context(), commandsForEachShard(3, 2)) {
		if outcome.Err != nil {
			t.Errorf("command %d: %v", i, outcome.Err)
		}
	}
	if len(parent.applied) != 3 || len(child.applied) != 3 || r.Shards() != 2 {
		t.Errorf("applied %v and %v; the router knows %d shards", parent.applied, child.applied, r.Shards())
	}
}
