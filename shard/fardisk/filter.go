package fardisk

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/shard/pace"
)

const (
	// A filter is built with filterBytesPerKey, and is full when its keys have grown by filterGrowthPercent. It is not
	// worth having with less than a quarter of that size.
	filterBytesPerKey   = 2
	filterGrowthPercent = 75
	minFilterKeys       = 4096
	// A filter is built once Get has looked in vain for one key in missShare of those that the store has.
	missShare = 64
	minMisses = 256
)

// The IDs lie from firstID on and below endOfIDs.
var firstID, endOfIDs = []byte{idPrefix}, []byte{idPrefix + 1}

// storeFilter answers for most absent IDs without Pebble, which asks one filter for each level and for each table that
// overlaps in level 0. It is one Bloom filter over the whole store, in memory only.
//
// Building it takes a scan of all IDs, so that is done only when look-ups of absent IDs have cost about as much: after
// the store was opened, and again when the filter is full. A new filter also forgets the deleted keys.
//
// No key is missed, though writes go on beside the scan. The builder publishes the new filter and then takes its view; a
// write ingests its tables and then adds its keys to the published filters. So the view has a key, or the write adds it.
type storeFilter struct {
	store *store
	// published is never nil. Only the goroutine that builds replaces it.
	published atomic.Pointer[publishedFilters]
	// misses counts the look-ups of absent IDs that a new filter would have spared.
	misses atomic.Int64
	wanted chan struct{}
	// granted is the size of the filter that is ready. Touched by the goroutine that builds, and then by stop.
	granted int64

	cancel  context.CancelFunc
	running sync.WaitGroup
}

// publishedFilters are those to which a write adds its keys. Each may be nil.
type publishedFilters struct{ ready, building *bloomFilter }

func newStoreFilter(s *store) *storeFilter {
	f := &storeFilter{store: s, wanted: make(chan struct{}, 1)}
	f.published.Store(&publishedFilters{})
	return f
}

// MayHave implements farstore.Store. A damaged store may have anything, so that the read which follows fails.
func (s *store) MayHave(key []byte) bool {
	ready := s.filter.published.Load().ready
	return ready == nil || !isID(key) || ready.mayHave(key) || s.health.damage() != nil
}

func (f *storeFilter) isReady() bool { return f.published.Load().ready != nil }

// add is called when the changes of a write are in the store.
func (f *storeFilter) add(runs [][]farstore.Change, rest func()) {
	published := f.published.Load()
	for _, filter := range []*bloomFilter{published.ready, published.building} {
		if filter == nil {
			continue
		}
		for _, run := range runs {
			for i, change := range run {
				if i%keysBetweenRests == 0 {
					rest()
				}
				if change.Value != nil && isID(change.Key) {
					filter.add(change.Key)
				}
			}
		}
	}
}

// noteMiss is called when Get has not found an ID.
func (f *storeFilter) noteMiss() {
	published := f.published.Load()
	if published.building != nil || published.ready != nil && published.ready.spare.Load() > 0 {
		return
	}
	f.misses.Add(1)
	if f.isWorthBuilding() {
		select {
		case f.wanted <- struct{}{}:
		default:
		}
	}
}

func (f *storeFilter) isWorthBuilding() bool {
	return f.misses.Load() >= max(minMisses, f.store.idBytes.Load()/diskBytesPerID/missShare)
}

func (f *storeFilter) start() {
	var ctx context.Context
	ctx, f.cancel = context.WithCancel(context.Background())
	f.running.Go(func() { f.run(ctx) })
}

func (f *storeFilter) stop() {
	f.cancel()
	f.running.Wait()
	f.store.owner.cache.releaseFilter(f.granted)
}

func (f *storeFilter) run(ctx context.Context) {
	turn := f.store.owner.cache.filtering
	for {
		select {
		case <-f.wanted:
		case <-ctx.Done():
			return
		}
		if !f.isWorthBuilding() {
			continue // it was asked for before the last one was built
		}
		select {
		case turn <- struct{}{}:
		case <-ctx.Done():
			return
		}
		err := f.build()
		<-turn
		f.misses.Store(0)
		if err != nil && !errors.Is(err, errClosed) && !errors.Is(err, farstore.ErrDamaged) { // damage has been logged
			f.store.health.logger.Warn("failed to build the filter of a far-timer store; will retry", "err", err)
		}
	}
}

// build replaces the filter, unless the cache has no room for a new one or the scan fails.
func (f *storeFilter) build() error {
	s, cache := f.store, f.store.owner.cache
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	keys, err := s.countIDs()
	if err != nil {
		return err
	}
	keys = max(keys, minFilterKeys)
	granted := cache.grantFilter(keys*filterBytesPerKey, f.granted)
	if granted < keys*filterBytesPerKey/4 {
		cache.releaseFilter(granted)
		return nil
	}
	old := f.published.Load().ready
	next := newBloomFilter(granted, keys+keys*filterGrowthPercent/100)
	f.published.Store(&publishedFilters{ready: old, building: next})
	if err := s.scanIDs(next.add); err != nil {
		f.published.Store(&publishedFilters{ready: old})
		cache.releaseFilter(granted)
		return err
	}
	f.published.Store(&publishedFilters{ready: next})
	cache.releaseFilter(f.granted)
	f.granted = granted
	s.resizeCache()
	return nil
}

// countIDs is at least the number of IDs in the store. It counts those too that a table above has replaced or deleted.
func (s *store) countIDs() (count int64, err error) {
	levels, err := s.db.SSTables(pebble.WithProperties(), pebble.WithKeyRangeFilter(firstID, endOfIDs))
	for _, level := range levels {
		for _, table := range level {
			count += int64(table.Properties.NumEntries - table.Properties.NumDeletions)
		}
	}
	return count, s.health.classify(err)
}

// scanIDs visits all IDs that the store has now, at a pace. It fails if the store is closed meanwhile.
func (s *store) scanIDs(visit func(key []byte)) error {
	view := s.View()
	defer view.Close()
	pacer, visited := pace.New(context.Background(), pace.Config{}), 0
	var closed error
	err := view.Scan(firstID, endOfIDs, func(key, _ []byte) bool {
		visit(key)
		visited++
		if visited%keysBetweenRests == 0 {
			pacer.Rest()
			closed = s.checkOpen()
		}
		return closed == nil
	})
	return errors.Join(err, closed)
}
