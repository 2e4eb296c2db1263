package farmover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/raftfsm/farstore/farstoretest"
	"github.com/carillon-timers/carillon/shard/pace"
)

// node is a running Mover.
type node struct {
	*Mover
	t        *testing.T
	noMemory atomic.Bool

	logMu sync.Mutex
	log   strings.Builder
}

// Write takes the lines of the log.
func (n *node) Write(line []byte) (int, error) {
	n.logMu.Lock()
	defer n.logMu.Unlock()
	return n.log.Write(line)
}

func (n *node) expectOneLogLine(want string) {
	n.t.Helper()
	n.logMu.Lock()
	defer n.logMu.Unlock()
	if got := n.log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, want) {
		n.t.Errorf("the log is %q, want one line with %q", got, want)
	}
}

func inBubble(t *testing.T, c Config, run func(*node)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := &node{t: t}
		n.Mover = New(c, Deps{
			Now:     time.Now,
			Logger:  slog.New(slog.NewTextHandler(n, nil)),
			MayLoad: func() bool { return !n.noMemory.Load() },
		})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { n.Run(ctx) })
		defer running.Wait()
		defer cancel()
		run(n)
	})
}

func withBudget(budget int64) Config {
	c := DefaultConfig()
	c.Budget = budget
	return c
}

// replica is a state machine in a Mover.
type replica struct {
	*raftfsm.FSM
	t         *testing.T
	member    *Member
	stores    *farstoretest.Stores
	index     uint64
	level     uint32
	snapshots atomic.Int32
	diskFull  atomic.Bool
}

func (n *node) newReplica() *replica {
	r := &replica{t: n.t, stores: &farstoretest.Stores{}, level: raftfsm.NewestLevel}
	r.stores.BeforeWrite = func() error {
		if r.diskFull.Load() {
			return errors.New("no space left on device")
		}
		return nil
	}
	r.FSM = raftfsm.New(raftfsm.Options{
		Now: func() int64 { return time.Now().UnixMilli() },
		Far: raftfsm.FarOptions{Stores: r.stores, Horizon: n.Horizon().Milliseconds(), WakeLoader: n.WakeLoader},
	})
	return r
}

func (n *node) add() *replica {
	r := n.newReplica()
	r.member = n.Add(0, r.FSM, func() { r.snapshots.Add(1) })
	return r
}

// schedule adds so many timers that take about a KiB each.
func (r *replica) schedule(timers int, in time.Duration) {
	r.t.Helper()
	for range timers {
		r.apply(&raftfsm.Command{Kind: &logv1.Command_Schedule{Schedule: &logv1.Schedule{
			Id:      fmt.Sprint(r.index + 1),
			Queue:   "q",
			DueMs:   time.Now().Add(in).UnixMilli(),
			Payload: make([]byte, 950),
		}}})
	}
}

func (r *replica) apply(c *raftfsm.Command) {
	r.t.Helper()
	r.index++
	entry := &logv1.Entry{Epoch: 1, Level: r.level, ClockMs: time.Now().UnixMilli(), Commands: []*raftfsm.Command{c}}
	if a, err := r.Apply(r.index, raftfsm.EncodeEntry(entry, nil)); err != nil || a.Results[0].Code != raftfsm.OK {
		r.t.Fatalf("apply: %+v, %v", a.Results, err)
	}
}

func wait(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (r *replica) expectOnDisk(when string, want int) {
	r.t.Helper()
	if stats := r.FarStats(); stats.Timers != want {
		r.t.Fatalf("%s: %d timers are on disk, want %d (%+v)", when, stats.Timers, want, stats)
	}
}

func TestANodeWithinItsBudgetOpensNoStore(t *testing.T) {
	inBubble(t, withBudget(100<<10), func(n *node) {
		r := n.add()
		r.schedule(90, 48*time.Hour)
		r.schedule(500, time.Minute)
		wait(time.Minute)
		if stores, _ := r.stores.InUse(); stores > 0 {
			t.Errorf("a store was opened: %+v", r.FarStats())
		}
	})
}

// The estimate of far timers does not fall when they come near.
func TestTimersThatHaveComeNearOpenNoStore(t *testing.T) {
	inBubble(t, withBudget(100<<10), func(n *node) {
		r := n.add()
		r.schedule(90, time.Hour+time.Minute)
		wait(2 * time.Minute)
		r.schedule(20, 48*time.Hour)
		wait(time.Minute)
		if stores, _ := r.stores.InUse(); stores > 0 || r.FarStats().SpillableBytes > 25<<10 {
			t.Errorf("%d stores were opened: %+v", stores, r.FarStats())
		}
	})
}

func TestTheLargestSpillsFirstAndTheOthersWhenCalm(t *testing.T) {
	inBubble(t, withBudget(100<<10), func(n *node) {
		small, large := n.add(), n.add()
		small.schedule(40, 48*time.Hour)
		large.schedule(70, 48*time.Hour)
		wait(time.Second)
		large.expectOnDisk("over the budget", 70)
		small.expectOnDisk("within the budget again", 0)
		wait(calmTime)
		small.expectOnDisk("calm", 40)
		n.expectOneLogLine("began to move timers to disk")
		wait(time.Minute)
		if stats := n.Stats(); stats.Spilled != 110 || small.snapshots.Load() != 1 || large.snapshots.Load() != 1 {
			t.Errorf("%+v, with %d and %d snapshots; want one each", stats, small.snapshots.Load(), large.snapshots.Load())
		}
	})
}

func TestTimersAreLoadedAtHalfTheHorizon(t *testing.T) {
	inBubble(t, Config{Horizon: time.Minute, ScrubEvery: time.Hour}, func(n *node) {
		r := n.add()
		r.schedule(600, 2*time.Minute)
		wait(89 * time.Second)
		r.expectOnDisk("before", 600)
		wait(2 * time.Second)
		r.expectOnDisk("after", 0)
		if stores, _ := r.stores.InUse(); stores > 0 || n.Stats().Loaded != 600 {
			t.Errorf("%d stores are left: %+v", stores, n.Stats())
		}
	})
}

// With a budget of 0, each round of the loader once caused a write for its tombstones, and compactions without end.
func TestAFewTombstonesWaitForCalm(t *testing.T) {
	inBubble(t, Config{Horizon: time.Minute, ScrubEvery: time.Hour}, func(n *node) {
		r := n.add()
		r.schedule(1, 48*time.Hour)
		for i := range 10 {
			r.schedule(1, 2*time.Minute+time.Duration(i)*time.Second)
		}
		wait(101 * time.Second)
		if stats := r.FarStats(); stats.Timers != 1 || stats.Tombstones != 10 {
			t.Errorf("while timers are loaded: %+v, want 1 timer and 10 tombstones", stats)
		}
		wait(calmTime)
		if stats := r.FarStats(); stats.Tombstones != 0 {
			t.Errorf("calm: %+v, want no tombstones", stats)
		}
	})
}

func TestSpillsAreBehindWellOverTheBudgetOrWithoutMemory(t *testing.T) {
	t.Parallel()
	n := &node{t: t}
	n.Mover = New(withBudget(100<<10), Deps{Now: time.Now, MayLoad: func() bool { return !n.noMemory.Load() }})
	r := n.add()
	r.schedule(200, 48*time.Hour)
	if n.spillsAreBehind() {
		t.Error("spills are behind just over the budget")
	}
	n.noMemory.Store(true)
	if !n.spillsAreBehind() {
		t.Error("spills are not behind without memory")
	}
	n.noMemory.Store(false)
	r.schedule(minSpillBytes>>10, 48*time.Hour)
	if !n.spillsAreBehind() {
		t.Errorf("spills are not behind with %+v", r.FarStats())
	}
}

// The budget of far timers must not come on top of a memory that is nearly gone.
func TestWithoutMemoryFarTimersGoToDiskWithinTheBudget(t *testing.T) {
	inBubble(t, withBudget(8<<20), func(n *node) {
		r := n.add()
		r.schedule(5000, 48*time.Hour)
		wait(time.Second)
		r.expectOnDisk("with memory", 0)
		n.noMemory.Store(true)
		wait(2 * calmTime)
		r.expectOnDisk("without memory", 5000)
		r.diskFull.Store(true)
		early := n.IsBehind()
		r.schedule(5000, 48*time.Hour)
		if late := n.IsBehind(); early || !late {
			t.Errorf("the mover is behind: %v after the spill and %v with a full disk, want only the second", early, late)
		}
	})
}

func TestTheLoaderIsBehindIfAnyReplicaIs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := &node{t: t, Mover: New(Config{Horizon: time.Minute}, Deps{Now: time.Now})}
		n.add()
		for _, in := range []time.Duration{48 * time.Hour, 2 * time.Minute} {
			r := n.add()
			r.schedule(1, in)
			quiet := progress{Pacer: pace.New(t.Context(), pace.Config{}), log: n.d.Logger}
			if moved, err := r.Spill(t.Context(), raftfsm.SpillLimits{Most: 1 << 30}, quiet); moved != 1 || err != nil {
				t.Fatalf("%d timers were spilled: %v", moved, err)
			}
		}
		wait(100 * time.Second)
		early := n.loaderIsBehind()
		wait(10 * time.Second)
		if late := n.loaderIsBehind(); early || !late {
			t.Errorf("the loader is behind: %v with 20 s to go and %v with 10 s, want only the second", early, late)
		}
	})
}

// levelWithoutLanes is the feature level whose stores have one order for all queues.
const levelWithoutLanes = 4

func (r *replica) cancel(first, last int) {
	for id := first; id <= last; id++ {
		r.apply(&raftfsm.Command{Kind: &logv1.Command_Cancel{Cancel: &logv1.Cancel{Id: fmt.Sprint(id)}}})
	}
}

// Without memory and without lanes, a backlog must not grow, and timers that workers take must still come.
func TestWithoutMemoryTheLoaderOnlyReplacesWhatHasGone(t *testing.T) {
	inBubble(t, Config{Horizon: time.Minute, ScrubEvery: time.Hour}, func(n *node) {
		r := n.add()
		r.level = levelWithoutLanes
		r.schedule(100, 2*time.Minute)
		r.schedule(500, 3*time.Minute)
		wait(100 * time.Second)
		n.noMemory.Store(true)
		wait(2 * time.Minute)
		r.expectOnDisk("with a backlog", 500)
		if !n.Stats().LoadStalled {
			t.Fatalf("with a backlog: %+v, want a stalled loader", n.Stats())
		}
		r.cancel(1, 60)
		wait(time.Second)
		r.expectOnDisk("after some have gone", 440)
		n.noMemory.Store(false)
		wait(time.Second)
		r.expectOnDisk("with memory", 0)
		if n.Stats().LoadStalled {
			t.Error("the loader is still said to be stalled")
		}
	})
}

func TestABacklogStaysWithinTheBudgetAndIsRefilledAtOnce(t *testing.T) {
	const budget = 200 << 10
	inBubble(t, Config{Budget: 1 << 20, TimerBudget: budget, Horizon: time.Minute, ScrubEvery: time.Hour}, func(n *node) {
		r := n.add()
		r.schedule(1000, 0)
		wait(time.Minute)
		before, moves := r.FarStats(), n.Stats()
		wait(time.Minute)
		if before.HeldBytes > budget || n.Stats().Spilled != moves.Spilled || n.Stats().Loaded != moves.Loaded {
			t.Fatalf("without a worker: %+v, and timers move: %+v, then %+v", before, moves, n.Stats())
		}
		for id := 1; id <= 1000; id++ {
			if r.FarStats().Timers > 1000-id {
				t.Fatalf("timer %d is on disk when its turn has come: %+v", id, r.FarStats())
			}
			r.cancel(id, id)
			wait(2 * time.Millisecond) // the loader may be resting
		}
	})
}

func TestAStoreWithoutLanesGetsThemWhenTheLevelRises(t *testing.T) {
	inBubble(t, withBudget(0), func(n *node) {
		r := n.add()
		r.level = levelWithoutLanes
		r.schedule(50, 2*time.Hour)
		wait(time.Minute)
		r.level = raftfsm.NewestLevel
		r.schedule(1, time.Hour)
		if !r.FarStats().NeedsIndex {
			t.Fatalf("after the level has risen: %+v", r.FarStats())
		}
		wait(time.Minute)
		if stats := r.FarStats(); stats.NeedsIndex || stats.Timers != 50 {
			t.Fatalf("a minute later: %+v", stats)
		}
		wait(90 * time.Minute)
		r.expectOnDisk("when they are near", 0)
	})
}

func TestASnapshotWithoutItsCheckpointHoldsUpNoOtherReplica(t *testing.T) {
	inBubble(t, withBudget(0), func(n *node) {
		pinned, other := n.add(), n.add()
		pinned.schedule(1, 48*time.Hour)
		wait(time.Second)
		snapshot, err := pinned.SnapshotToPersist()
		if err != nil {
			t.Fatal(err)
		}
		pinned.schedule(10, 48*time.Hour)
		other.schedule(5, 48*time.Hour)
		wait(2 * checkpointWait)
		pinned.expectOnDisk("pinned", 1)
		other.expectOnDisk("beside it", 5)
		snapshot.Release()
		wait(failureRetry)
		pinned.expectOnDisk("released", 11)
	})
}

func TestOffBringsEverythingBack(t *testing.T) {
	inBubble(t, withBudget(Off), func(n *node) {
		r := n.newReplica()
		r.schedule(300, 48*time.Hour)
		quiet := progress{Pacer: pace.New(t.Context(), pace.Config{}), log: n.d.Logger}
		if moved, err := r.Spill(t.Context(), raftfsm.SpillLimits{Most: 1 << 30}, quiet); moved != 300 || err != nil {
			t.Fatalf("%d timers were spilled: %v", moved, err)
		}
		n.Add(0, r.FSM, func() { r.snapshots.Add(1) })
		wait(time.Minute)
		r.expectOnDisk("off", 0)
		n.expectOneLogLine(`back in memory" timers=300`)
		if got := r.snapshots.Load(); got != 1 {
			t.Errorf("%d snapshots were asked for, want one that frees the store's files", got)
		}
		if stores, _ := r.stores.InUse(); stores > 0 || n.Stats().Spilled > 0 {
			t.Errorf("%d stores are left: %+v", stores, n.Stats())
		}
	})
}

func TestAFailedSpillIsTriedAgain(t *testing.T) {
	inBubble(t, withBudget(0), func(n *node) {
		r := n.add()
		r.diskFull.Store(true)
		r.schedule(5, 48*time.Hour)
		wait(failureRetry / 2)
		if stats := r.FarStats(); stats.Timers+stats.Tombstones > 0 || n.Stats().Failures != 1 || r.Err() != nil {
			t.Fatalf("with a full disk: %+v, %+v, %v", stats, n.Stats(), r.Err())
		}
		r.diskFull.Store(false)
		wait(failureRetry)
		r.expectOnDisk("with space", 5)
	})
}

func TestScrubsComeSoonAfterARestoreAndThenSeldom(t *testing.T) {
	inBubble(t, withBudget(0), func(n *node) {
		r := n.add()
		r.schedule(5, 480*time.Hour)
		wait(10 * firstScrub)
		first := n.Stats().Scrubs
		r.member.Restored()
		wait(2 * firstScrub)
		if first != 1 || n.Stats().Scrubs != 2 {
			t.Errorf("%d scrubs before the restore and %d after it, want 1 and 2", first, n.Stats().Scrubs)
		}
	})
}

func TestLeaveEndsAScrub(t *testing.T) {
	inBubble(t, withBudget(0), func(n *node) {
		r := n.add()
		r.schedule(500, 48*time.Hour)
		for views := 0; views == 0; _, views = r.stores.InUse() {
			wait(scrubRest)
		}
		r.member.Leave()
		if _, views := r.stores.InUse(); views > 0 || n.Stats().Scrubs > 0 {
			t.Errorf("%d views are open: %+v", views, n.Stats())
		}
	})
}

func TestOneDamageCountsOnce(t *testing.T) {
	inBubble(t, withBudget(0), func(n *node) {
		member := n.add().member
		member.CountDamage()
		member.CountDamage()
		first := n.Stats().Damaged
		member.Restored()
		member.CountDamage()
		if first != 1 || n.Stats().Damaged != 2 {
			t.Errorf("counted %d before the restore and %d after it, want 1 and 2", first, n.Stats().Damaged)
		}
	})
}

// What waited behind a backlog on disk stayed in memory up to the budget, and was read at every start.
func TestWhatWaitsBehindABacklogLeavesWithinTheBudget(t *testing.T) {
	const budget = 16 << 20
	inBubble(t, Config{Budget: 1 << 20, TimerBudget: budget, Horizon: time.Minute, ScrubEvery: time.Hour}, func(n *node) {
		r := n.add()
		r.schedule(10_000, -time.Minute)
		wait(time.Minute)
		r.expectOnDisk("within the budget", 0)
		r.schedule(8000, 0)
		wait(time.Minute)
		r.schedule(5000, 0)
		wait(time.Minute)
		if stats := r.FarStats(); stats.HeldBytes > budget/3 {
			t.Errorf("a minute after the backlog has stopped growing: %+v", stats)
		}
	})
}
