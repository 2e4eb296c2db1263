package fardisk

import (
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// The cache that a store needs is estimated from the size of its tables of IDs.
const (
	diskBytesPerID = 48
	// cacheBytesPerID is for the filters and the index blocks of those tables.
	cacheBytesPerID = 2
	// A store that has its own filter does not read the filters of the last level, and needs one part in filteredParts.
	filteredParts = 4
)

// store implements farstore.Store.
type store struct {
	owner     *Stores
	name      string
	health    *health
	files     *files
	compactor *compactor
	reclaimer *reclaimer
	filter    *storeFilter
	db        *pebble.DB
	options   *pebble.Options

	idBytes     atomic.Int64 // the size of the tables of IDs
	cacheWanted atomic.Int64 // this store's part of the cache
	// tablesWritten gives each new table a name of its own. Touched by Write alone.
	tablesWritten int

	checkpointMu sync.Mutex

	mu sync.Mutex // never held during I/O, or while waiting for Pebble's main mutex
	// What follows is guarded by mu.
	users  int // views and calls in progress
	closed bool
	// beforeIngest is the content that views get while tables are ingested. See ingest.
	beforeIngest *pebble.Iterator
}

// openStore opens Pebble on what fill has put into an empty file system.
func openStore(owner *Stores, name string, fill func(*files) error) (*store, error) {
	blocks, tables, err := owner.cache.acquire()
	if err != nil {
		return nil, err
	}
	defer blocks.Unref()
	defer tables.Unref()

	s := &store{owner: owner, name: name, health: &health{logger: owner.logger}}
	s.files = newFiles(owner.disk, filepath.Join(owner.dir, name), s.health)
	s.filter = newStoreFilter(s)
	s.compactor = newCompactor(owner.cache, s.health)
	if err := owner.disk.MkdirAll(s.files.dir, dirMode); err != nil {
		return nil, err
	}
	if err := fill(s.files); err != nil {
		return nil, err
	}

	s.options = pebbleOptions()
	s.options.FS = s.files
	s.options.Cache = blocks
	s.options.FileCache = tables
	s.options.Logger = s.health
	s.options.EventListener = s.compactor.listener(s.files)
	s.options.Experimental.CompactionScheduler = s.compactor
	s.options.EnsureDefaults()
	s.db, err = pebble.Open(liveDir, s.options)
	if err != nil {
		return nil, s.health.classify(err)
	}
	s.compactor.start(s.db)
	s.reclaimer = startReclaimer(s.db)
	s.resizeCache()
	s.filter.start()
	return s, nil
}

// resizeCache tells the cache how much this store would like to have in it.
func (s *store) resizeCache() {
	idBytes, err := s.db.EstimateDiskUsage(firstID, endOfIDs)
	if err != nil {
		return // the last estimate will do
	}
	s.idBytes.Store(int64(idBytes))
	wanted := int64(idBytes) * cacheBytesPerID / diskBytesPerID
	if s.filter.isReady() {
		wanted /= filteredParts
	}
	before := s.cacheWanted.Swap(wanted)
	s.owner.cache.addDemand(wanted - before)
}

// DiskBytes implements farstore.Store. It includes the tables that only an old view still needs.
func (s *store) DiskBytes() int64 { return s.files.diskBytes() }

// acquire keeps the store from being destroyed until release is called.
func (s *store) acquire() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return errClosed
	}
	if err := s.health.damage(); err != nil {
		return err
	}
	s.users++
	return nil
}

// checkOpen lets long work end early, since it keeps a closed store from being destroyed.
func (s *store) checkOpen() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return errClosed
	}
	return nil
}

func (s *store) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users--
	if s.closed && s.users == 0 {
		s.owner.busy.Go(s.destroy)
	}
}

// Close implements farstore.Store. A second call does nothing.
func (s *store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	s.closed = true
	if s.users == 0 {
		s.owner.busy.Go(s.destroy)
	}
}

func (s *store) destroy() {
	s.files.discarded.Store(true)
	s.filter.stop()
	// In this order: Pebble panics if it is granted a compaction that the reclaimer has withdrawn.
	s.compactor.stop()
	s.reclaimer.stop()
	if err := s.db.Close(); err != nil {
		s.owner.logger.Warn("failed to close a far-timer store", "err", err)
	}
	s.owner.cache.addDemand(-s.cacheWanted.Load())
	s.owner.remove(s.name)
}
