package fardisk

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/shard/pace"
)

// A pause follows each failure of background work. Pebble would try again at once, and spin on a full disk.
const (
	firstPause   = 10 * time.Second
	longestPause = 5 * time.Minute
)

// behindDepth is how many tables overlap in level 0 of a store whose compactions are overdue. One is due at 8.
const behindDepth = 12

// compactor decides when the compactions of one store run: one at a time in the whole node, not soon after a failure,
// and never after damage. They are paced unless a store of the node is behind, since that store waits for the same turn.
// It implements pebble.CompactionScheduler and pebble.CompactionGrantHandle.
// Pebble's own scheduler knows one store only, and polls ten times a second.
type compactor struct {
	node    *Cache
	health  *health
	wanted  chan struct{} // Pebble has a compaction waiting
	done    chan struct{} // the compaction that was granted has ended
	stopped chan struct{}
	running sync.WaitGroup
	// failure is the error of the last compaction; nil if it has succeeded.
	failure atomic.Pointer[error]
	// pacer is that of the compaction that was granted.
	pacer *pace.Pacer

	mu sync.Mutex
	// behind is true if the store counts in Cache.storesBehind. Guarded by mu.
	behind bool
}

func newCompactor(node *Cache, health *health) *compactor {
	return &compactor{
		node:    node,
		health:  health,
		wanted:  make(chan struct{}, 1),
		done:    make(chan struct{}, 1),
		stopped: make(chan struct{}),
	}
}

func (c *compactor) start(db *pebble.DB) {
	c.running.Go(func() {
		for {
			select {
			case <-c.wanted:
				c.compactAll(db)
			case <-c.stopped:
				return
			}
		}
	})
}

// stop waits for the compaction that is running.
func (c *compactor) stop() {
	close(c.stopped)
	c.running.Wait()
	c.setBehind(func() bool { return false })
}

// noteDepth is called after each change to the store's tables.
func (c *compactor) noteDepth(db *pebble.DB) {
	c.setBehind(func() bool { return db.Metrics().Levels[0].Sublevels >= behindDepth })
}

// setBehind asks under the lock, so that an older answer never replaces a newer one.
func (c *compactor) setBehind(isBehind func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	was := c.behind
	c.behind = isBehind()
	switch {
	case c.behind && !was:
		c.node.storesBehind.Add(1)
	case was && !c.behind:
		c.node.storesBehind.Add(-1)
	}
}

func (c *compactor) mustHurry() bool { return c.node.storesBehind.Load() > 0 || c.isStopped() }

func (c *compactor) isStopped() bool {
	select {
	case <-c.stopped:
		return true
	default:
		return false
	}
}

// compactAll grants compactions until Pebble declines one. Only then will Pebble call TrySchedule again.
func (c *compactor) compactAll(db *pebble.DB) {
	pause := firstPause
	for !c.isStopped() && c.health.damage() == nil {
		select {
		case c.node.compacting <- struct{}{}:
		case <-c.stopped:
			return
		}
		c.pacer = pace.New(context.Background(), pace.Config{IsBehind: c.mustHurry})
		accepted := db.Schedule(c)
		if accepted {
			<-c.done
			c.noteDepth(db)
		}
		<-c.node.compacting
		if !accepted {
			return
		}
		if c.failure.Load() == nil {
			pause = firstPause
			continue
		}
		c.sleep(pause)
		pause = min(2*pause, longestPause)
	}
}

func (c *compactor) sleep(duration time.Duration) {
	select {
	case <-time.After(duration):
	case <-c.stopped:
	}
}

func (c *compactor) listener(files *files) *pebble.EventListener {
	return &pebble.EventListener{
		CompactionEnd:   c.compactionEnded,
		BackgroundError: c.backgroundError,
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			_ = c.health.damaged(fmt.Errorf("table %s: %w", files.pathToShow(info.Path), info.Details))
		},
		TableDeleted: func(info pebble.TableDeleteInfo) {
			if info.Err != nil {
				c.health.Errorf("%s", info)
			}
		},
	}
}

func (c *compactor) compactionEnded(info pebble.CompactionInfo) {
	c.health.Infof("%s", info)
	if info.Err != nil {
		c.failure.Store(&info.Err)
	} else {
		c.failure.Store(nil)
	}
}

// backgroundError gets the failures of compactions, and of the job that reads the statistics of tables.
func (c *compactor) backgroundError(err error) {
	if c.isStopped() {
		return
	}
	if !errors.Is(c.health.classify(err), farstore.ErrDamaged) {
		c.health.logger.Warn("far-timer store maintenance failed; will retry", "err", err)
	}
	// A compaction holds Pebble's main mutex here, and pauses in compactAll. The other job holds no lock, and this is
	// the only place where it can be slowed.
	failure := c.failure.Load()
	if failure == nil || !errors.Is(err, *failure) {
		c.sleep(firstPause)
	}
}

// TrySchedule never grants a compaction at once. Pebble keeps it waiting until compactAll offers the turn.
func (c *compactor) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	select {
	case c.wanted <- struct{}{}:
	default:
	}
	return false, nil
}

// CumulativeStats is called by a compaction after every 128 keys, without a lock.
func (c *compactor) CumulativeStats(pebble.CompactionGrantHandleStats) { c.pacer.Rest() }

func (c *compactor) Done() { c.done <- struct{}{} }

func (*compactor) Register(int, pebble.DBForCompaction)      {}
func (*compactor) Unregister()                               {}
func (*compactor) UpdateGetAllowedWithoutPermission()        {}
func (*compactor) Started()                                  {}
func (*compactor) MeasureCPU(pebble.CompactionGoroutineKind) {}
