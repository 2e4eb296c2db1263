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
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func startReclaimer(db *pebble.DB) *reclaimer {
	ctx, cancel := context.WithCancel(context.Background())
	r := &reclaimer{db: db, written: make(chan struct{}, 1), cancel: cancel}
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
	for {
		select {
		case <-r.written:
		case <-ctx.Done():
			return
		}
		select {
		case <-time.After(reclaimDelay):
		case <-ctx.Done():
			return
		}
		if !worthCompacting(r.db.Metrics()) {
			continue
		}
		// In pieces, so that other stores get their turn, and tables with nothing above them are left alone.
		const inPieces = true
		if err := r.db.Compact(ctx, []byte{0}, []byte{0xff}, inPieces); err != nil {
			r.notify() // the compactor has logged it
		}
	}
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
