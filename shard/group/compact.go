package group

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/group/snapstore"
	"github.com/carillon-timers/carillon/shard/raftlib"
)

// This file bounds what a group keeps on the disk. Raft keeps Config.TrailingLogs entries behind a snapshot whatever
// their size, and cuts the log only when a snapshot is taken, which only writes bring about. So a disk that was filled
// by large entries would stay full after the state has become empty.

const (
	// trailingWindows is how many windows of entries always stay before a snapshot. A deposed leader whose uncommitted
	// entries reach beyond the snapshot, and begin before the log, would be sent snapshots for ever.
	trailingWindows = 64
	// worthFreeing is the least that a compaction does any work for.
	worthFreeing = 1 << 20
	// padEvery is the time between two entries that pad the log.
	padEvery = 5 * time.Millisecond
)

// Shortage says that a disk on which the group has a replica is short of space.
type Shortage struct {
	// Local is true if it is this replica's disk.
	Local bool
	// FreeBytes are left on this replica's disk. StateBytes is about the size of a snapshot that is taken now.
	FreeBytes, StateBytes int64
}

// Compact has the replica free what it can spare of the disk. It does not wait, and is to be called again for as long
// as the shortage lasts. A follower that lags then needs a snapshot sooner. The Machine must be one whose Form makes
// an entry without commands (Entry.Behind).
func (r *replica) Compact(s Shortage) {
	select {
	case r.shortages <- s:
	default:
	}
}

// compactOnDemand serves Compact until the context ends.
func (r *replica) compactOnDemand(ctx context.Context) {
	for {
		select {
		case s := <-r.shortages:
			if err := r.compact(ctx, s); err != nil && ctx.Err() == nil {
				r.log.Warn("failed to compact raft log", "error", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

// compact frees first what costs no space to free.
func (r *replica) compact(ctx context.Context, s Shortage) error {
	if err := r.pad(ctx); err != nil || !s.Local {
		return err
	}
	if err := r.dropSpare(); err != nil {
		return err
	}
	pays, err := r.snapshotPays(s)
	if err != nil || !pays || !r.snapshots.create(ctx) {
		return err
	}
	return r.dropSpare()
}

// minTrailing is how many entries always stay before a snapshot.
func (r *replica) minTrailing() uint64 { return uint64(trailingWindows * r.c.InFlight) }

// pad has a leader write empty entries if those that always stay are large, so that all replicas can cut these.
func (r *replica) pad(ctx context.Context) error {
	if r.Epoch() == 0 {
		return nil
	}
	last, count := r.applied.Load(), r.minTrailing()
	_, large, err := r.scanBack(last, last-min(last, count), worthFreeing)
	if err != nil || !large {
		return err
	}
	for range count {
		r.proposals.requestEntry()
		select {
		case <-time.After(padEvery):
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// snapshotPays reports whether a snapshot fits on the disk, and frees at least half of what it takes to write: by the
// entries that can be cut then, by being smaller than the last one, and by the files that only the last one still has.
func (r *replica) snapshotPays(s Shortage) (bool, error) {
	if s.StateBytes > s.FreeBytes/4*3 {
		return false, nil
	}
	entries, lastSize := r.snapshots.sinceLast()
	stale, _ := r.snapshots.staleBytes()
	needed := max(worthFreeing, s.StateBytes/2) - stale
	if entries == 0 {
		return needed <= 0, nil
	}
	needed -= max(0, lastSize-s.StateBytes)
	if needed <= 0 {
		return true, nil
	}
	applied := r.applied.Load()
	_, pays, err := r.scanBack(applied-min(applied, r.minTrailing()), 0, needed)
	return pays, err
}

// dropSpare removes what only spares a follower a snapshot, or serves if the newest snapshot gets damaged.
func (r *replica) dropSpare() error {
	if err := r.trim(0, false); err != nil {
		return err
	}
	if files, ok := r.stores.Snapshots.(*snapstore.Store); ok {
		return files.KeepNewest()
	}
	return nil
}

// trim cuts the log before the newest snapshot down to so many bytes and to Config.TrailingLogs, but to no fewer entries
// than minTrailing. If retain is set, what followers lack stays all the same (retention.go).
func (r *replica) trim(keepBytes int64, retain bool) error {
	first, err := r.disk.FirstIndex()
	if err != nil {
		return err
	}
	last, err := r.disk.LastIndex()
	if err != nil {
		return err
	}
	covered := min(last, r.snapshotIndex())
	if first == 0 || covered < first+r.minTrailing() {
		return nil
	}
	byCount := covered - min(covered, r.c.TrailingLogs)
	byBytes, exceeded, err := r.scanBack(covered, byCount, keepBytes)
	if err != nil {
		return err
	}
	cut := byCount
	if exceeded {
		cut = max(cut, min(byBytes, covered-r.minTrailing()))
	}
	if retain {
		cut = r.retention.limitCut(cut)
	}
	if err := r.cache.cut(first, cut); err != nil {
		return fmt.Errorf("truncate the log: %w", err)
	}
	return nil
}

// scanBack adds up the sizes of the entries from an index downwards, down to the one after stop or to the first of
// the log, and returns the entry with which they exceed so many bytes, if they do.
func (r *replica) scanBack(from, stop uint64, bytes int64) (index uint64, exceeded bool, err error) {
	for index = from; index > stop; index-- {
		size, err := entryBytes(r.stores.Log, index)
		if errors.Is(err, raft.ErrLogNotFound) {
			break
		}
		if err != nil {
			return 0, false, fmt.Errorf("size of entry %d: %w", index, err)
		}
		bytes -= int64(size)
		if bytes < 0 {
			return index, true, nil
		}
	}
	return 0, false, nil
}

// sizedLog is a log that knows the size of an entry without reading it.
type sizedLog interface {
	EntryBytes(index uint64) (int, error)
}

func entryBytes(log raft.LogStore, index uint64) (int, error) {
	if sized, ok := log.(sizedLog); ok {
		return sized.EntryBytes(index)
	}
	var entry raft.Log
	err := log.GetLog(index, &entry)
	return len(entry.Data) + len(entry.Extensions), err
}

// snapshotIndex is that of Raft's last snapshot; 0 if there is none.
func (r *replica) snapshotIndex() uint64 { return raftlib.SnapshotIndex(r.raft.Load()) }
