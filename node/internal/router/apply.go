package router

import (
	"context"
	"fmt"
	"sync"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// Apply brings each command to the leader of its timer's shard, and returns the outcomes in the order of the commands.
// The shards work concurrently. A command that some node's version could not read is refused, and reaches no log.
func (r *Router) Apply(ctx context.Context, commands []*raftfsm.Command) []transport.Outcome {
	outcomes := make([]transport.Outcome, len(commands))
	r.apply(ctx, commands, outcomes, prompt)
	return outcomes
}

// Settle is Apply for acks and nacks that nobody waits for. Where this node leads, they may be batched with later ones.
func (r *Router) Settle(ctx context.Context, commands []*raftfsm.Command) []transport.Outcome {
	outcomes := make([]transport.Outcome, len(commands))
	r.apply(ctx, commands, outcomes, deferrable)
	return outcomes
}

// ApplyRemaining is Apply for the commands whose outcome has no error yet. It fills in their outcomes.
func (r *Router) ApplyRemaining(ctx context.Context, commands []*raftfsm.Command, outcomes []transport.Outcome) {
	r.apply(ctx, commands, outcomes, prompt)
}

// ApplyShard brings a command to the leader of the given shard, whatever timers it names.
func (r *Router) ApplyShard(ctx context.Context, s int, command *raftfsm.Command) transport.Outcome {
	return r.ApplyShardBatch(ctx, s, []*raftfsm.Command{command})[0]
}

// ApplyShardBatch is ApplyShard for several commands, which are proposed together.
func (r *Router) ApplyShardBatch(ctx context.Context, s int, commands []*raftfsm.Command) []transport.Outcome {
	if len(commands) == 0 {
		return nil
	}
	outcomes := make([]transport.Outcome, len(commands))
	b := batch{shard: s, commands: commands, indexes: make([]int, len(commands))}
	for i := range b.indexes {
		b.indexes[i] = i
	}
	if r.Shards() == 0 {
		b.fail(outcomes, metadata.ErrNotReady)
		return outcomes
	}
	r.applyBatch(ctx, &b, outcomes, prompt)
	return outcomes
}

// ApplyIdempotent is ApplyShard for a command that does no harm if it is applied twice. It is therefore retried also when
// its outcome is unknown, for as long as several elections take.
func (r *Router) ApplyIdempotent(ctx context.Context, s int, command *raftfsm.Command) (raftfsm.Result, error) {
	var outcome transport.Outcome
	err := r.deps.Peers.Retry(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, r.deps.Peers.CommitTimeout())
		defer cancel()
		outcome = r.ApplyShard(ctx, s, command)
		return outcome.Err
	})
	return outcome.Result, err
}

// urgency says whether a local leader may hold commands back, to batch them with later ones.
type urgency int

const (
	prompt urgency = iota
	deferrable
)

// apply fills in the outcomes of the commands that have no error yet.
func (r *Router) apply(ctx context.Context, commands []*raftfsm.Command, outcomes []transport.Outcome, u urgency) {
	layout, level := r.Layout(), r.deps.Cluster.Level()
	if layout.Count == 0 {
		for i := range commands {
			outcomes[i].Err = metadata.ErrNotReady
		}
		return
	}
	if level < raftfsm.NewestLevel {
		refuseAboveLevel(level, commands, outcomes)
	}
	var batches batcher
	for i, command := range commands {
		if outcomes[i].Err == nil {
			outcomes[i].Err = batches.add(layout, i, command)
		}
	}
	r.applyBatches(ctx, batches.all, outcomes, u)
	if firstMoved(outcomes) != nil {
		r.applyMoved(ctx, commands, outcomes, u)
	}
}

// refuseAboveLevel refuses the commands that need a higher feature level than the cluster has.
func refuseAboveLevel(level uint32, commands []*raftfsm.Command, outcomes []transport.Outcome) {
	for i, command := range commands {
		if ack := command.GetComplete(); ack != nil && level < raftfsm.ReportingLevel {
			ack.Note = "" // no timer keeps its runs yet, and the ack must count
		}
		if imported := command.GetSchedule().GetImported(); imported != nil && level < raftfsm.EventLevel {
			imported.Event = nil // an import must work during an upgrade; the run gets a new key
		}
		if field, value := raftfsm.Above(level, command); field != "" {
			outcomes[i].Err = apierr.InvalidBecause(field, value, metadata.NeedsUpgrade)
		}
	}
}

// applyMoved sends those commands again whose timers a split has moved. They were not applied.
func (r *Router) applyMoved(ctx context.Context, commands []*raftfsm.Command, outcomes []transport.Outcome, u urgency) {
	_ = r.withLayout(ctx, func(layout metadata.Layout) error { // the outcomes say what has failed
		var batches batcher
		for i, command := range commands {
			if outcomes[i].Code == raftfsm.Moved {
				outcomes[i] = transport.Outcome{}
				outcomes[i].Err = batches.add(layout, i, command)
			}
		}
		r.applyBatches(ctx, batches.all, outcomes, u)
		return firstMoved(outcomes)
	})
}

// firstMoved returns the error of the first command whose timer has moved; nil if there is none.
func firstMoved(outcomes []transport.Outcome) error {
	for i := range outcomes {
		if outcomes[i].Code == raftfsm.Moved {
			return outcomes[i].Err
		}
	}
	return nil
}

// batch is the commands of one call for one shard, in their order.
type batch struct {
	shard    int
	commands []*raftfsm.Command
	indexes  []int // of the commands in the call, and so of their outcomes
}

func (b *batch) fail(outcomes []transport.Outcome, err error) {
	for _, i := range b.indexes {
		outcomes[i].Err = err
	}
}

// batcher groups the commands of a call by shard.
type batcher struct {
	all []batch
	// position has, by shard, the index of its batch plus one. As an array it needs no allocation.
	position [metadata.MaxShards]int
}

// add puts a command into the batch of its shard, unless it has none.
func (g *batcher) add(layout metadata.Layout, index int, command *raftfsm.Command) error {
	s, err := shardOf(command, layout)
	if err != nil {
		return err
	}
	if g.position[s] == 0 {
		g.all = append(g.all, batch{shard: s})
		g.position[s] = len(g.all)
	}
	b := &g.all[g.position[s]-1]
	b.commands = append(b.commands, command)
	b.indexes = append(b.indexes, index)
	return nil
}

// applyBatches applies the batches concurrently. The last runs on the caller's goroutine, so that a call for one shard
// starts none.
func (r *Router) applyBatches(ctx context.Context, batches []batch, outcomes []transport.Outcome, u urgency) {
	var others sync.WaitGroup
	for i := range batches {
		if i < len(batches)-1 {
			others.Go(func() { r.applyBatch(ctx, &batches[i], outcomes, u) })
		} else {
			r.applyBatch(ctx, &batches[i], outcomes, u)
		}
	}
	others.Wait()
}

func (r *Router) applyBatch(ctx context.Context, b *batch, outcomes []transport.Outcome, u urgency) {
	if err := r.deps.CheckWritable(b.shard, b.commands); err != nil {
		b.fail(outcomes, err)
		return
	}
	var results []raftfsm.Result
	err := r.atLeader(ctx, b.shard, func(node string) (err error) {
		if node == r.self {
			results, err = r.proposeLocally(ctx, b, u)
		} else {
			results, err = r.forward(ctx, node, b)
		}
		return err
	})
	if err != nil {
		b.fail(outcomes, err)
		return
	}
	for k, i := range b.indexes {
		outcomes[i] = transport.Outcome{Result: results[k], Err: shard.ErrOf(results[k])}
	}
}

func (r *Router) proposeLocally(ctx context.Context, b *batch, u urgency) ([]raftfsm.Result, error) {
	local := r.deps.Local(b.shard)
	if local == nil {
		return nil, &shard.NotLeaderError{}
	}
	if u == deferrable {
		return local.Settle(ctx, b.commands)
	}
	began := r.deps.Monotonic()
	results, err := local.Propose(ctx, b.commands)
	if err == nil {
		r.proposalLatency.Observe(r.deps.Monotonic().Sub(began).Microseconds())
	}
	return results, err
}

// forward is the one hop. If the connection breaks after the request has left, nobody knows the outcome.
func (r *Router) forward(ctx context.Context, node string, b *batch) ([]raftfsm.Result, error) {
	r.forwarded.Add(1)
	request := &logv1.CommandList{Commands: b.commands}
	response, err := peerrpc.Apply.CallGroup(ctx, r.deps.Peers, node, uint32(b.shard), request)
	if err != nil {
		return nil, err
	}
	if got, want := len(response.Results), len(b.commands); got != want {
		return nil, fmt.Errorf("%w: %s sent %d results for %d commands", shard.ErrUnknown, node, got, want)
	}
	return raftfsm.ResultsFromProto(b.commands, response), nil
}
