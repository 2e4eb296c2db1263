package fardisk

import (
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// DefaultCacheBytes holds the filters and index blocks of about 100 million timers.
	DefaultCacheBytes = 256 << 20

	// minCacheBytes is the capacity that a cache starts with, and cacheStep the unit in which it grows.
	minCacheBytes = 16 << 20
	cacheStep     = 1 << 20
	// filterPercent is how much of that growth the stores' own filters may take.
	filterPercent = 75

	defaultOpenTables = 2000
	minOpenTables     = 32
	fileCacheShards   = 4
)

// Cache is what the stores of one node share: the cache of blocks, the memory for their filters, the open files, and the
// turns to compact and to build a filter.
// It takes no memory until a store is opened, and then grows and shrinks with what the stores hold.
type Cache struct {
	maxBytes   int64
	openTables int
	// compacting has an element while a compaction runs. Stores get their turn in the order in which they asked.
	compacting chan struct{}
	// filtering is the same for building a filter.
	filtering chan struct{}
	// storesBehind counts the stores whose compactions are overdue.
	storesBehind atomic.Int32

	mu sync.Mutex
	// What follows is guarded by mu.
	blocks     *pebble.Cache // nil before the first store and after Close
	tables     *pebble.FileCache
	demand     int64 // by all stores together
	filters    int64 // the size of the stores' own filters, by which the blocks get less
	growth     int64 // of the capacity, above minCacheBytes
	undoGrowth func()
	closed     bool
}

// CacheStats describes the cache of blocks. All is zero until a store is opened.
type CacheStats struct {
	Bytes    int64 // held now
	Capacity int64 // what it may hold now
	// FilterBytes is the size of the stores' own filters. They are in the Go heap, and do not count in Bytes.
	FilterBytes int64
	Hits        int64
	Misses      int64
}

// NewCache returns a cache that grows from 16 MiB to at most maxBytes, and keeps at most openTables files open.
// A read or a compaction in progress holds a few more. Zero means DefaultCacheBytes, and 2,000 files.
func NewCache(maxBytes int64, openTables int) *Cache {
	if openTables == 0 {
		openTables = defaultOpenTables
	}
	if maxBytes == 0 {
		maxBytes = DefaultCacheBytes
	}
	return &Cache{
		maxBytes:   max(maxBytes, minCacheBytes),
		openTables: max(openTables, minOpenTables),
		compacting: make(chan struct{}, 1),
		filtering:  make(chan struct{}, 1),
		undoGrowth: func() {},
	}
}

// Stats does not wait for the disk.
func (c *Cache) Stats() CacheStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.blocks == nil {
		return CacheStats{}
	}
	metrics := c.blocks.Metrics()
	return CacheStats{
		Bytes:       metrics.Size,
		Capacity:    minCacheBytes + c.growth,
		FilterBytes: c.filters,
		Hits:        metrics.Hits,
		Misses:      metrics.Misses,
	}
}

// Close frees the cache once its last store is gone. No store can be opened with it afterwards.
func (c *Cache) Close() {
	c.mu.Lock()
	blocks, tables := c.blocks, c.tables
	c.blocks, c.tables = nil, nil
	c.closed = true
	c.mu.Unlock()

	if blocks != nil {
		tables.Unref()
		blocks.Unref()
	}
}

// acquire returns Pebble's two caches. The caller must call Unref on both.
func (c *Cache) acquire() (*pebble.Cache, *pebble.FileCache, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, nil, errClosed
	}
	if c.blocks == nil {
		c.blocks = pebble.NewCache(minCacheBytes)
		c.tables = pebble.NewFileCache(fileCacheShards, c.openTables)
	}
	c.blocks.Ref()
	c.tables.Ref()
	return c.blocks, c.tables, nil
}

// addDemand changes the number of bytes that the stores would like to have cached.
func (c *Cache) addDemand(change int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.demand += change
	c.resize()
}

// grantFilter returns how many of the bytes that a store asks for its new filter may have. They count until
// releaseFilter. The filter that it replaces does not count against it, so both exceed the limit while it is built.
func (c *Cache) grantFilter(asked, replaced int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	limit := (c.maxBytes - minCacheBytes) / 100 * filterPercent
	granted := min(asked, limit-(c.filters-replaced))
	c.filters += granted
	c.resize()
	return granted
}

func (c *Cache) releaseFilter(bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.filters -= bytes
	c.resize()
}

// resize is called with mu held.
//
// The cache grows by a negative reservation. The other way, a large cache of which most is reserved, fails on machines
// with many cores: Pebble splits it into up to 64 parts, each then too small for the filter of one table.
func (c *Cache) resize() {
	growth := max(0, min(c.demand, c.maxBytes-minCacheBytes-c.filters)) / cacheStep * cacheStep
	if c.blocks == nil || growth == c.growth {
		return
	}
	undo := c.blocks.Reserve(int(-growth))
	c.undoGrowth() // second, or the cache would shrink for a moment and evict
	c.growth, c.undoGrowth = growth, undo
}
