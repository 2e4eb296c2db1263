package fardisk

import (
	"context"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// reclaimDelay lets a burst of deletes end, and lets Pebble read the statistics of the new tables.
	reclaimDelay = time.Minute
	// A store is compacted if one part in garbageShare is garbage. Pebble's estimate is as low as half of the truth.
	garbageShare    = 5
	minGarbageBytes = 64 << 10
	// maxSmallTables is how many small tables, which hold deletes, may wait above the last level.
	maxSmallTables = 128
)

// reclaimer frees the disk space of deleted keys.
//
// Pebble compacts a level when it is full. Deletes are small, so those of a large part of a store can stay in the
// upper levels for ever if no more writes follow. The reclaimer looks at the store a while after a write, and pushes
// the deletes down if that frees enough to be worth the rewriting.
type reclaimer struct {
	db      *pebble.DB
	written chan struct{}
	// requests has the calls of Compact. They cannot compact by themselves, since a compaction must not be withdrawn
	// while the compactor runs (store.destroy).
	requests chan chan error
	cancel   context.CancelFunc
	running  sync.WaitGroup
}

func startReclaimer(db *pebble.DB) *reclaimer {
	ctx, cancel := context.WithCancel(context.Background())
	r := &reclaimer{db: db, written: make(chan struct{}, 1), requests: make(chan chan error), cancel: cancel}
	r.notify() // a checkpoint may have garbage
	r.running.Go(func() { r.run(ctx) })
	return r
}

func (r *reclaimer) notify() {
	select {
	case r.written <- struct{}{}:
	default:
	}
}

func (r *reclaimer) stop() {
	r.cancel()
	r.running.Wait()
}

func (r *reclaimer) run(ctx context.Context) {
	// One of the two is nil: the reclaimer waits for a write, and then for the delay.
	written, delayed := r.written, (<-chan time.Time)(nil)
	for {
		select {
		case <-written:
			written, delayed = nil, time.After(reclaimDelay)
		case <-delayed:
			written, delayed = r.written, nil
			if worthCompacting(r.db.Metrics()) && r.compact(ctx) != nil {
				r.notify() // the compactor has logged it
			}
		case answer := <-r.requests:
			answer <- r.compact(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// compact pushes all tables down to the last level.
func (r *reclaimer) compact(ctx context.Context) error {
	// In pieces, so that other stores get their turn, and tables with nothing above them are left alone.
	const inPieces = true
	return r.db.Compact(ctx, []byte{0}, []byte{0xff}, inPieces)
}

func worthCompacting(metrics *pebble.Metrics) bool {
	all, last := metrics.Total(), metrics.Levels[len(metrics.Levels)-1]
	garbage := int64(metrics.Table.Garbage.PointDeletionsBytesEstimate)
	if garbage > max(minGarbageBytes, all.TablesSize/garbageShare) {
		return true
	}
	upperTables, upperBytes := all.TablesCount-last.TablesCount, all.TablesSize-last.TablesSize
	return upperTables > maxSmallTables+upperBytes/smallTableBytes
}
