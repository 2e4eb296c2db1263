package fartimers

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/node/internal/memory"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/fardisk"
	"github.com/carillon-timers/carillon/shard/farmover"
)

// AutoBudget is the Config.Mover.Budget that follows the memory limit.
const AutoBudget = farmover.Off - 1

const (
	// By default far timers may take one part in budgetParts of the memory limit, up to the mover's own default.
	budgetParts = 8
	// By default all timers may take half of the memory limit but for baseBytes, and at least one part in timerParts of it.
	// A small node needs the rest: while it spills, the cache, the buffers and the node itself take about 60 MiB.
	timerParts = 8
	baseBytes  = 256 << 20
	// The cache may take one part in cacheParts of the memory limit at most. It grows only with the timers on disk.
	cacheParts    = 16
	minCacheBytes = 16 << 20
	// storesDir is where a replica's directory has its stores.
	storesDir = "cold"
)

// Config says what far timers may use.
type Config struct {
	// Mover may have AutoBudget, and a TimerBudget of 0 that follows the memory limit too.
	Mover farmover.Config
	// MemoryLimit is the node's, in bytes; 0 if it is not known.
	MemoryLimit int64
	// OpenFiles is how many files the stores of all replicas may keep open.
	OpenFiles int
}

// budget is how many bytes of far timers stay in memory.
func (c Config) budget() int64 {
	switch most := farmover.DefaultConfig().Budget; {
	case c.Mover.Budget != AutoBudget:
		return c.Mover.Budget
	case c.MemoryLimit == 0:
		return most
	default:
		return min(most, c.MemoryLimit/budgetParts)
	}
}

// timerBudget is how many bytes of all timers stay in memory.
func (c Config) timerBudget() int64 {
	byLimit := max(c.MemoryLimit/timerParts, c.MemoryLimit/2-baseBytes)
	return cmp.Or(c.Mover.TimerBudget, byLimit, farmover.DefaultConfig().TimerBudget)
}

// cacheBytes is the most that the stores' cache holds.
func (c Config) cacheBytes() int64 {
	if c.MemoryLimit == 0 {
		return fardisk.DefaultCacheBytes
	}
	return max(c.MemoryLimit/cacheParts, minCacheBytes)
}

// announce logs the settings, and warns of a budget that far timers cannot reach.
func (c Config) announce(log *slog.Logger) {
	budget := c.budget()
	if budget == farmover.Off {
		log.Info("all timers stay in memory", "far_timer_memory", "off")
		if c.Mover.TimerBudget != 0 {
			log.Warn("--timer-memory has no effect while --far-timer-memory is off")
		}
		return
	}
	log.Info("timers will move to disk if they exceed a memory budget",
		"budget_bytes", budget, "horizon", c.Mover.Horizon, "timer_budget_bytes", c.timerBudget())
	if c.MemoryLimit > 0 && c.timerBudget() >= c.MemoryLimit/100*memory.LowPercent {
		log.Warn("memory is full before backlogs move to disk; lower --timer-memory",
			"budget_mib", c.timerBudget()>>20, "limit_mib", c.MemoryLimit>>20)
	}
	if c.MemoryLimit > 0 && budget >= c.MemoryLimit/100*memory.LowPercent {
		log.Warn("memory is full before far timers reach their budget; lower --far-timer-memory",
			"budget_mib", budget>>20, "limit_mib", c.MemoryLimit>>20)
	}
}

// Deps are what a Manager needs from the rest of the node.
type Deps struct {
	// Shards yields the open replicas.
	Shards iter.Seq2[int, shard.Status]
	// Memory is how short the node's memory is.
	Memory    func() memory.Level
	Disk      disk.FS
	Now       func() time.Time
	Monotonic func() time.Time
	Logger    *slog.Logger
}

// Manager has the mover and the cache of a node.
type Manager struct {
	// These are set before sharing.
	deps                Deps
	budget, timerBudget int64
	mover               *farmover.Mover
	cache               *fardisk.Cache

	mu sync.Mutex
	// These are guarded by mu. stores has those of each shard, from Connect to Release.
	stores   map[uint32]*fardisk.Stores
	failures recentEvents
}

// New returns a Manager. It touches no disk, and takes no memory to speak of until timers spill.
func New(config Config, deps Deps) *Manager {
	config.announce(deps.Logger)
	config.Mover.Budget, config.Mover.TimerBudget = config.budget(), config.timerBudget()
	return &Manager{
		deps:        deps,
		budget:      config.Mover.Budget,
		timerBudget: config.Mover.TimerBudget,
		stores:      map[uint32]*fardisk.Stores{},
		mover: farmover.New(config.Mover, farmover.Deps{
			Now:         deps.Now,
			Monotonic:   deps.Monotonic,
			Logger:      deps.Logger,
			MemoryIsLow: func() bool { return deps.Memory() >= memory.Low },
			// Timers that stay on disk are late, so only the last stage before the kernel kills the process slows the loader.
			MayLoad: func() bool { return deps.Memory() < memory.Critical },
		}),
		// The rest of the files is for a compaction and for the reads in progress.
		cache: fardisk.NewCache(config.cacheBytes(), config.OpenFiles*3/4),
	}
}

// Run moves timers until the context ends.
func (m *Manager) Run(ctx context.Context) error {
	m.mover.Run(ctx)
	return nil
}

// Connect gives a shard that is being opened the mover and its stores. A shard that is opened again gets the same stores,
// so it need not wait for a backup that still reads the store of its last run.
func (m *Manager) Connect(config shard.Config, deps *shard.Deps) error {
	stores := m.storesOf(config)
	if err := stores.RemoveStale(); err != nil {
		return fmt.Errorf("remove the far-timer stores of an earlier process: %w", err)
	}
	deps.Mover = m.mover
	deps.FarStores = stores
	return nil
}

func (m *Manager) storesOf(config shard.Config) *fardisk.Stores {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stores[config.ID] == nil {
		log := m.deps.Logger.With("shard", config.ID)
		m.stores[config.ID] = fardisk.New(m.deps.Disk, filepath.Join(config.Dir, storesDir), m.cache, log)
	}
	return m.stores[config.ID]
}

// Release waits until the stores of a shard that has ended are gone. Its directory can then be deleted.
func (m *Manager) Release(id int) {
	m.mu.Lock()
	stores := m.stores[uint32(id)]
	delete(m.stores, uint32(id))
	m.mu.Unlock()
	if stores != nil {
		stores.Close()
	}
}

// CacheInHeap is how much of the Go heap the stores' cache holds.
func (m *Manager) CacheInHeap() int64 {
	stats := m.cache.Stats()
	if !fardisk.CacheInHeap {
		return stats.FilterBytes
	}
	return stats.FilterBytes + stats.Bytes
}

// CacheOutsideHeap is how much memory the cache holds of which the Go runtime does not know.
func (m *Manager) CacheOutsideHeap() int64 {
	if fardisk.CacheInHeap {
		return 0
	}
	return m.cache.Stats().Bytes
}

// Close frees the cache, as soon as all shards have been released.
func (m *Manager) Close() { m.cache.Close() }
