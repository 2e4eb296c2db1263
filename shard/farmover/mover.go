// Package farmover decides when the far timers of a node move between memory and disk. raftfsm does the moving.
//
// All replicas of a node share two budgets of memory: one for the timers that nothing needs soon, and a larger one for all
// timers. While they are within both nothing is spilled and no store is opened. Beyond either the replica that has most is
// spilled, one at a time, which bounds the memory and the processor time that spills take.
//
// Spills and loads are paced (shard/pace), unless they are behind.
//
// Goroutines: Run starts three and waits for them. They spill, load and scrub; the loader has its own, so that it never
// waits for the others. Any goroutine may call any method.
package farmover

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/pace"
)

// Off is the Budget with which nothing is spilled, and what is on disk comes back.
const Off = -1

// Limits of a Config, which its maker checks.
const (
	MinHorizon    = 2 * time.Second
	MinScrubEvery = time.Second
)

// Config shapes a Mover.
type Config struct {
	// Budget is how many bytes of spillable timers the node keeps in memory, or Off. Default 128 MiB.
	Budget int64
	// TimerBudget is how many bytes of all timers the node keeps in memory, unless Budget is Off. Beyond it the tails of the
	// longest queues are spilled, whenever they are due. 0 means the default, 1 GiB.
	TimerBudget int64
	// Horizon says which timers are spillable: those that are due later than this. They are loaded at half of it.
	// Default 1 h.
	Horizon time.Duration
	// ScrubEvery is the time between two scrubs of a replica. Default 24 h.
	ScrubEvery time.Duration
}

// DefaultConfig returns the defaults.
func DefaultConfig() Config {
	return Config{Budget: 128 << 20, TimerBudget: 1 << 30, Horizon: time.Hour, ScrubEvery: 24 * time.Hour}
}

// Deps are what a Mover needs of its node.
type Deps struct {
	// Now is the clock by which timers fire. Monotonic times the mover's own work; it is Now if nil.
	Now, Monotonic func() time.Time
	// Logger is the default logger if nil.
	Logger *slog.Logger
	// MemoryIsLow is true while the node refuses new timers for its memory, and the budgets shrink. May be nil.
	MemoryIsLow func() bool
	// MayLoad is false while memory is nearly gone: nothing is then loaded beyond the credit of the lanes. May be nil.
	MayLoad func() bool
}

// Table is the state of one replica: *raftfsm.FSM.
type Table interface {
	FarStats() raftfsm.FarStats
	Spill(context.Context, raftfsm.SpillLimits, raftfsm.Progress) (int, error)
	Index(context.Context, raftfsm.Progress) error
	AbandonSnapshots()
	ReviewLanes(raftfsm.LoadLimits)
	Load(raftfsm.Progress) (loaded int, hasMore bool, err error)
	Scrub(pace func(bytes int) bool) error
}

// Stats count from the start of the process.
type Stats struct {
	// Spilled and Loaded count timers, Scrubs those that found a store whole.
	Spilled, Loaded, Scrubs uint64
	// Failures counts the spills that failed, Damaged the stores that were found damaged.
	Failures, Damaged uint64
	// LoadStalled is true if timers are overdue on disk, and there is no memory for them.
	LoadStalled bool
}

// Mover moves the far timers of a node's replicas.
type Mover struct {
	// These are set before sharing. A spill, a load or a review of the lanes is wanted while its channel is full.
	c                                     Config
	d                                     Deps
	spillWanted, loadWanted, reviewWanted chan struct{}

	spilled, loaded, scrubs, failures, damaged atomic.Uint64
	loadStalled                                atomic.Bool
	// isWriting is true during a spill or a step of indexing.
	isWriting atomic.Bool
	// returning is touched by the goroutine that loads.
	returning returning

	mu sync.Mutex
	// members is replaced, never written. Guarded by mu.
	members []*Member
	// restoring has the memory of the snapshots that are being read, by shard. Guarded by mu.
	restoring map[uint32]int64
}

// New returns a Mover without replicas. Call Run to start it.
func New(c Config, d Deps) *Mover {
	if d.Logger == nil {
		d.Logger = slog.Default()
	}
	if d.Monotonic == nil {
		d.Monotonic = d.Now
	}
	if d.MayLoad == nil {
		d.MayLoad = func() bool { return true }
	}
	if d.MemoryIsLow == nil {
		d.MemoryIsLow = func() bool { return !d.MayLoad() }
	}
	c.TimerBudget = cmp.Or(c.TimerBudget, DefaultConfig().TimerBudget)
	return &Mover{
		c:            c,
		d:            d,
		spillWanted:  make(chan struct{}, 1),
		loadWanted:   make(chan struct{}, 1),
		reviewWanted: make(chan struct{}, 1),
		restoring:    map[uint32]int64{},
	}
}

// Horizon is that of the Config.
func (mv *Mover) Horizon() time.Duration { return mv.c.Horizon }

// Stats reads the counters.
func (mv *Mover) Stats() Stats {
	return Stats{
		Spilled:     mv.spilled.Load(),
		Loaded:      mv.loaded.Load(),
		Scrubs:      mv.scrubs.Load(),
		Failures:    mv.failures.Load(),
		Damaged:     mv.damaged.Load(),
		LoadStalled: mv.loadStalled.Load(),
	}
}

// tick is how often the replicas are asked whether there is work. It is well below half of MinHorizon.
const tick = 250 * time.Millisecond

// Run moves timers until the context ends.
func (mv *Mover) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { repeat(ctx, tick, mv.spillWanted, mv.spillOnce) })
	loops.Go(func() { mv.runLoader(ctx) })
	loops.Go(func() { repeat(ctx, MinScrubEvery, nil, mv.scrubOnce) })
	loops.Wait()
}

// repeat calls work at an interval or when it is wanted, and at once again while it says that there is more.
func repeat(ctx context.Context, interval time.Duration, wanted <-chan struct{}, work func(context.Context) (hasMore bool)) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-wanted:
		case <-ctx.Done():
			return
		}
		for hasMore := true; hasMore && ctx.Err() == nil; {
			hasMore = work(ctx)
		}
	}
}

// Member is one replica in a Mover.
type Member struct {
	// These are set before sharing.
	mover           *Mover
	table           Table
	requestSnapshot func()
	log             *slog.Logger
	// writing is full during a write to the store, since no two may run at once.
	writing chan struct{}
	// present ends when the replica leaves; inUse counts the work on it that is under way.
	present context.Context
	leave   context.CancelFunc
	inUse   sync.WaitGroup

	// restored is true if the replica has a store from a snapshot, which no scrub has read.
	restored atomic.Bool
	// onDisk is true if it had timers on disk when it was last asked, or has a state that was not asked yet.
	onDisk atomic.Bool
	// isWaiting is true while the replica catches up and waits for a spill.
	isWaiting atomic.Bool
	// damaged is true if damage has been counted.
	damaged atomic.Bool
	// spills is touched by the goroutine that spills, scrubAt by the one that scrubs.
	spills  spillSchedule
	scrubAt time.Time
	catchUp catchUp
}

// Add has the timers of a replica moved until Leave. requestSnapshot must not wait.
func (mv *Mover) Add(shard uint32, table Table, requestSnapshot func()) *Member {
	m := &Member{mover: mv, table: table, requestSnapshot: requestSnapshot, log: mv.d.Logger.With("shard", shard)}
	m.writing = make(chan struct{}, 1)
	m.present, m.leave = context.WithCancel(context.Background())
	mv.mu.Lock()
	defer mv.mu.Unlock()
	mv.members = append(slices.Clone(mv.members), m)
	return m
}

func (mv *Mover) all() []*Member {
	mv.mu.Lock()
	defer mv.mu.Unlock()
	return mv.members
}

// Restored says that the replica's state was replaced by that of a snapshot.
func (m *Member) Restored() {
	m.restored.Store(true)
	m.onDisk.Store(true)
	m.damaged.Store(false)
	signal(m.mover.reviewWanted)
}

// HasTimersOnDisk takes no lock. It may be wrong about the timers of the spill that is under way.
func (m *Member) HasTimersOnDisk() bool { return m.onDisk.Load() }

// CountDamage counts that the replica's store was found damaged, by whatever read. A start tries each snapshot, and
// they share their files, so it counts once until a snapshot has been restored.
func (m *Member) CountDamage() {
	if m.damaged.CompareAndSwap(false, true) {
		m.mover.damaged.Add(1)
	}
}

// Leave takes the replica out, and waits for the work on it. It may be called again.
func (m *Member) Leave() {
	t := m.mover
	t.mu.Lock()
	t.members = slices.DeleteFunc(slices.Clone(t.members), func(other *Member) bool { return other == m })
	m.leave()
	t.mu.Unlock()
	m.inUse.Wait()
}

// enter counts work on the replica into inUse, unless the replica has left.
func (m *Member) enter() bool {
	m.mover.mu.Lock()
	defer m.mover.mu.Unlock()
	if m.present.Err() != nil {
		return false
	}
	m.inUse.Add(1)
	return true
}

// whilePresent does work on the replica, unless it has left. The work's context also ends when it leaves.
func (m *Member) whilePresent(ctx context.Context, work func(context.Context)) {
	if !m.enter() {
		return
	}
	defer m.inUse.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.present, cancel)()
	work(ctx)
}

// progress implements raftfsm.Progress.
type progress struct {
	*pace.Pacer
	log *slog.Logger
}

func (p progress) Step(name string) { p.log.Debug("far timer step", "step", name) }
