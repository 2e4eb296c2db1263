package backup

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/recur"
)

// shardLoad is how far the loading of one shard has come.
type shardLoad struct {
	// pending are the records that wait to be sent, and pendingBytes their size.
	pending      []*logv1.Record
	pendingBytes int
	// imports and timers count what has been sent.
	imports uint64
	timers  int64
}

// load closes the shards, and brings the timers, the namespaces and their records into the cluster.
func (r *restore) load(ctx context.Context, state *metadata.State) error {
	r.shards = make([]shardLoad, len(state.Placement))
	err := loop.Each(len(r.shards), func(id int) error {
		return r.fence(ctx, id, &logv1.Gate{Step: raftfsm.FenceClose, Copy: r.attempt})
	})
	if errors.Is(err, shard.ErrAlreadyExists) {
		return errNotEmpty(state)
	}
	if err != nil {
		return err
	}
	firedUpTo := r.firedUpTo()
	if err := r.file.eachRecord(func(record *logv1.Record) error { return r.add(ctx, record, firedUpTo) }); err != nil {
		return err
	}
	if err := r.flush(ctx); err != nil {
		return err
	}
	r.tokens, err = r.addSettings(ctx, r.tenancy)
	return err
}

// add queues a timer for its shard, and sends all queues once one of them is full.
func (r *restore) add(ctx context.Context, record *logv1.Record, firedUpTo int64) error {
	namespace, id := raftfsm.TimerOf(record)
	if slices.Contains(r.deleted, namespace) {
		r.leftOut++
		return nil
	}
	if mayHaveFired(record, firedUpTo, r.deps.Zones) {
		raftfsm.PauseRecord(record, r.file.header.TakenMs)
		r.paused++
	}
	load := &r.shards[carillonv1.ShardOf(namespace, id, len(r.shards))]
	load.pending = append(load.pending, record)
	load.pendingBytes += record.SizeVT()
	if load.pendingBytes < raftfsm.ImportBytes {
		return nil
	}
	return r.flush(ctx)
}

func (r *restore) flush(ctx context.Context) error {
	return loop.Each(len(r.shards), func(id int) error {
		load := &r.shards[id]
		if len(load.pending) == 0 {
			return nil
		}
		load.imports++
		load.timers += int64(len(load.pending))
		batch := &logv1.Import{
			Copy:     r.attempt,
			Sequence: load.imports,
			Revision: r.file.header.Revision,
			Records:  load.pending,
			Restored: true,
		}
		load.pending = nil
		load.pendingBytes = 0
		result, err := r.deps.Router.ApplyIdempotent(ctx, id, &raftfsm.Command{Kind: &logv1.Command_Import{Import: batch}})
		if err == nil && result.ShardTimers != load.timers {
			return r.file.damaged("a timer is there twice")
		}
		return err
	})
}

// mayHaveFired reports whether a timer is at-most-once, and the old cluster may have delivered it by an instant in Unix
// milliseconds. The stored due time does not decide that: a touched timer may have been due earlier by its slack, and a
// local-time timer by newer time-zone rules.
func mayHaveFired(record *logv1.Record, by int64, zones *recur.Zones) bool {
	extra := record.Timer.Extra
	if !extra.GetAtMostOnce() || extra.Paused || extra.Dead != nil {
		return false
	}
	due := raftfsm.EarliestDue(record)
	if local := extra.Local; local != nil && local.DueMs == record.NextDueMs {
		at, err := zones.In(local.Zone, time.UnixMilli(local.WallMs).UTC())
		if err == nil { // in a zone that this node does not know, the stored due time counts
			due = min(due, at.UnixMilli())
		}
	}
	return due <= by
}
