package router

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
)

// splitPoll is the wait between two attempts at timers that a split is moving.
const splitPoll = 5 * time.Millisecond

// Layout is that of the metadata, unless a shard has told of a later one. Its Count is 0 before the cluster is formed.
func (r *Router) Layout() metadata.Layout {
	layout := r.deps.Cluster.Layout()
	layout.Count = max(layout.Count, int(r.reportedShards.Load()))
	return layout
}

// Shards is the number of shards; 0 before the cluster is formed.
func (r *Router) Shards() int { return r.Layout().Count }

// ShardOf is the shard of a timer; 0 before the cluster is formed.
func (r *Router) ShardOf(namespace, id string) int {
	layout := r.Layout()
	if layout.Count == 0 {
		return 0
	}
	return layout.ShardOf(namespace, id)
}

// withLayout calls do with the layout. A split may move timers before this node's metadata shows it; their old shard then
// answers with a MovedError that has the new number of shards, and do is called again.
func (r *Router) withLayout(ctx context.Context, do func(metadata.Layout) error) error {
	var deadline time.Time
	for {
		layout := r.Layout()
		if layout.Count == 0 {
			return metadata.ErrNotReady
		}
		err := do(layout)
		moved, ok := errors.AsType[*shard.MovedError](err)
		if !ok {
			return err
		}
		if shards := min(moved.Shards, metadata.MaxShards); shards > layout.Count {
			r.noteShards(int32(shards))
			continue
		}

		// The layout is right, but the new shard is not open yet.
		if deadline.IsZero() {
			deadline = r.deps.Monotonic().Add(r.config.Timeout)
		}
		loop.Sleep(ctx, splitPoll)
		if ctx.Err() != nil || !r.deps.Monotonic().Before(deadline) {
			return err
		}
	}
}

// noteShards raises reportedShards. It must never fall: an export asks for it after a read, to learn where it ends.
func (r *Router) noteShards(shards int32) {
	for {
		known := r.reportedShards.Load()
		if known >= shards || r.reportedShards.CompareAndSwap(known, shards) {
			return
		}
	}
}

func isMoved(err error) bool {
	_, moved := errors.AsType[*shard.MovedError](err)
	return moved
}

// timerCommand is a command about one timer.
type timerCommand interface {
	GetNamespace() string
	GetId() string
}

// shardOf finds the shard of a command's timer. The timers of an atomic batch share one shard.
//
// Any other kind is an error. Sent to some shard all the same, it would be answered for timers that are elsewhere.
func shardOf(command *raftfsm.Command, layout metadata.Layout) (int, error) {
	var timer timerCommand
	switch kind := command.Kind.(type) {
	case *logv1.Command_Schedule:
		timer = kind.Schedule
	case *logv1.Command_Cancel:
		timer = kind.Cancel
	case *logv1.Command_Reschedule:
		timer = kind.Reschedule
	case *logv1.Command_Complete:
		timer = kind.Complete
	case *logv1.Command_Retry:
		timer = kind.Retry
	case *logv1.Command_Pause:
		timer = kind.Pause
	case *logv1.Command_Resume:
		timer = kind.Resume
	case *logv1.Command_Undo:
		timer = kind.Undo
	case *logv1.Command_Merge:
		timer = kind.Merge
	case *logv1.Command_Atomic:
		if len(kind.Atomic.Commands) == 0 {
			return 0, errors.New("route command: the atomic batch is empty")
		}
		return shardOf(kind.Atomic.Commands[0], layout)
	default:
		return 0, fmt.Errorf("route command: no shard is known for the kind %T", kind)
	}
	return layout.ShardOf(timer.GetNamespace(), timer.GetId()), nil
}
