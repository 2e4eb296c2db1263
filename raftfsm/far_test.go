package raftfsm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

// newFarLeader is the leader of a shard with a store. The clock stands at 1000, and what is due after 2000 is far.
func newFarLeader(t *testing.T, shard uint32, epoch uint64) *fenced {
	return newFarLeaderAt(t, shard, epoch, NewestLevel)
}

// newFarLeaderAt is newFarLeader at a feature level.
func newFarLeaderAt(t *testing.T, shard uint32, epoch uint64, level uint32) *fenced {
	o := withStore(Options{Shard: shard, Rules: grid{}}, 1000)
	g := &fenced{replica: newReplica(t, o), epoch: epoch}
	first := begin(epoch, 1000)
	first.Level = level
	g.apply(first)
	g.f.Lead(epoch)
	return g
}

// spillTimers schedules so many far timers, t0 first, and spills them.
func (g *fenced) spillTimers(n int) {
	g.t.Helper()
	var cmds []*Command
	for i := range n {
		cmds = append(cmds, scheduleOf(&logv1.Schedule{
			Id:      fmt.Sprint("t", i),
			Queue:   "q",
			DueMs:   5000 + int64(i),
			Payload: fmt.Append(nil, "payload ", i),
			Headers: []*Pair{{Key: "number", Value: fmt.Sprint(i)}},
		}))
	}
	entry, _ := g.prepared(g.epoch, 1000, cmds...)
	g.apply(entry)
	if moved := g.spill(nil); moved != n {
		g.t.Fatalf("%d timers were spilled, want %d", moved, n)
	}
}

func TestOnlyFarTimersThatNothingNeedsAreSpilled(t *testing.T) {
	t.Parallel()
	spillEachKind(newFarLeaderAt(t, 0, 1, farLevel), []string{"near", "frozen", "window", "deadline", "local", "back-off", "locked"})
	spillEachKind(newFarLeader(t, 0, 1), []string{"near", "locked"})
}

// spillEachKind spills a timer of each kind, and verifies which stay in memory.
func spillEachKind(g *fenced, want []string) {
	add := func(id string, due int64, x *logv1.Extra) Result {
		return g.must(OK, scheduleOf(&logv1.Schedule{Id: id, Queue: "q", DueMs: due, Extra: x}))
	}
	add("near", 2000, nil)
	add("far", 2001, nil)
	add("paused", 9000, nil)
	g.must(OK, pauseTimer("paused", false))
	add("frozen", 9000, nil)
	g.must(OK, pauseTimer("frozen", true))
	add("window", 9000, &logv1.Extra{WindowMs: 100})
	add("deadline", 9000, &logv1.Extra{Reporting: &logv1.Reporting{SucceedWithinMs: 60_000}})
	add("local", 9000, &logv1.Extra{Local: &logv1.Local{WallMs: 9000, Zone: "Europe/Oslo"}})
	failed := retry("back-off", add("back-off", 0, nil).Revision, 0, 1)
	failed.GetRetry().HasDelay, failed.GetRetry().DelayMs = true, 9000
	g.must(OK, failed)
	add("locked", 9000, nil)
	g.prepared(1, 1000, cancel("locked"))

	g.spill(nil)
	var inMemory []string
	g.f.s.table.each(func(r *record) { inMemory = append(inMemory, string(g.f.s.table.id(r))) })
	if stats := g.f.Stats(); !slices.Equal(inMemory, want) || stats.Far.Timers != 9-len(want) || stats.Pending != 7 || stats.Paused != 2 {
		g.t.Errorf("in memory are %v, want %v; %+v", inMemory, want, stats)
	}
}

// A version that knows only level 3 could not read a snapshot with far timers.
func TestNothingIsSpilledBelowItsLevel(t *testing.T) {
	t.Parallel()
	r := newReplica(t, withStore(Options{}, 1000))
	first := begin(1, 1000)
	first.Level = farLevel - 1
	r.apply(first)
	r.one(1, 1000, schedule("far", 9000))
	if moved := r.spill(nil); moved != 0 {
		t.Fatalf("%d timers were spilled at level %d", moved, first.Level)
	}
	r.apply(beginAtNewestLevel(2, 1000))
	if moved := r.spill(nil); moved != 1 {
		t.Fatalf("%d timers were spilled after the level rose, want 1", moved)
	}
}

func TestChangesBesideASpillAreKept(t *testing.T) {
	t.Parallel()
	for _, step := range []string{StepSpillPlanned, StepSpillWritten} {
		g := newFarLeader(t, 0, 1)
		for _, id := range []string{"cancelled", "moved", "unchanged"} {
			g.must(OK, schedule(id, 5000))
		}
		g.spill(at(step, func() {
			g.must(OK, cancel("cancelled"))
			g.must(OK, reschedule("moved", 7000))
			g.restored().loadAll() // which checks what a crash here would leave
		}))
		g.restart()
		g.loadAll()
		timers := g.f.List(ListQuery{})
		if !slices.Equal(ids(timers), []string{"moved", "unchanged"}) || timers.Timers[0].Record.NextDue != 7000 {
			t.Errorf("after changes at %s there are %v", step, ids(timers))
		}
	}
}

func TestCallsReadTheStoreWithoutTheLock(t *testing.T) {
	t.Parallel()
	g := newFarLeader(t, 0, 1)
	g.spillTimers(10)
	g.stores().BeforeRead = func() error {
		if !g.f.mu.TryLock() {
			return errors.New("the store is read under the lock")
		}
		g.f.mu.Unlock()
		return nil
	}
	batch := &logv1.Atomic{Commands: []*Command{cancel("t4"), cancel("t5")}}
	cmds := []*Command{
		schedule("new", 5000), schedule("t0", 5000), cancel("t1"), cancel("unknown"), reschedule("t2", 6000),
		touchOf("t3", 7000, 0, &logv1.Touch{}), {Kind: &logv1.Command_Atomic{Atomic: batch}},
	}
	g.f.Answer(1, 1000, cmds[5:6])
	clock, _ := g.f.Prepare(1, 1000, cmds)
	_, err := g.f.Apply(g.next, EncodeEntry(&logv1.Entry{Epoch: 1, ClockMs: clock, Commands: cmds}, nil))
	g.f.Get("", "t6")
	g.f.UsageOf(DefaultNamespace, "t7")
	g.f.List(ListQuery{})
	g.f.List(ListQuery{ByTime: &logv1.ByTime{}})
	if err = errors.Join(err, g.f.Err()); err != nil {
		t.Fatal(err)
	}
}

func TestListsLeaveTimersOnDisk(t *testing.T) {
	t.Parallel()
	g, plain := newFarLeader(t, 0, 1), newFarLeader(t, 0, 1)
	for _, leader := range []*fenced{g, plain} {
		leader.spillTimers(farStretch + 100)
		leader.must(OK, cancel("t17"))
		leader.must(OK, schedule("t300a", 1500))
	}
	plain.loadAll()
	g.looksLike(plain.replica, 5000)
	if stats := g.f.FarStats(); stats.Timers != farStretch+99 {
		t.Errorf("after lists, a forecast and a backup: %+v", stats)
	}
}

func TestAFailedReadIsNeverNotFound(t *testing.T) {
	t.Parallel()
	broken := errors.New("input/output error")
	calls := map[string]func(g *fenced) error{
		"apply": func(g *fenced) error {
			_, err := g.f.Apply(g.next, EncodeEntry(&logv1.Entry{Epoch: 1, Commands: []*Command{schedule("t0", 1)}}, nil))
			return err
		},
		"prepare": func(g *fenced) error {
			if _, rejected := g.f.Prepare(1, 1000, []*Command{cancel("t0")}); rejected[0] == nil {
				return nil
			}
			return g.f.Err()
		},
		"get":  func(g *fenced) error { g.f.Get("", "t0"); return g.f.Err() },
		"list": func(g *fenced) error { g.f.List(ListQuery{}); return g.f.Err() },
		"forecast": func(g *fenced) error {
			_, err := g.f.Forecast(ForecastQuery{Step: 1000, Steps: 10})
			return err
		},
		"load": func(g *fenced) error {
			g.f.ReviewLanes(LoadLimits{All: true})
			_, _, err := g.f.Load(between(nil))
			return err
		},
		"backup": func(g *fenced) error {
			s := g.snapshot()
			_ = slices.Collect(s.Records())
			return s.Err()
		},
		"split": func(g *fenced) error {
			s := g.snapshot()
			_ = slices.Collect(s.Changes(nil, Part{Modulus: 2}))
			return s.Err()
		},
	}
	for name, call := range calls {
		g := newFarLeader(t, 0, 1)
		g.spillTimers(3)
		g.must(OK, schedule("due", 0))
		due := g.describe("due").Ref
		var told error
		g.f.o.Far.Failed = func(err error) { told = err }
		g.stores().BeforeRead = func() error { return broken }
		if err := call(g); !errors.Is(err, broken) || !errors.Is(told, broken) {
			t.Errorf("%s: the error is %v, and the owner was told %v", name, err, told)
		}
		if verdict := g.f.Dispatch(1, 1000, []Ref{due}, nil)[0].Verdict; verdict != Refused {
			t.Errorf("%s: a replica that has stopped still dispatches", name)
		}
	}
}

func TestScrubFindsDamage(t *testing.T) {
	t.Parallel()
	first := func(items []farstore.Change, prefix string) int {
		return slices.IndexFunc(items, func(c farstore.Change) bool { return bytes.HasPrefix(c.Key, []byte(prefix)) })
	}
	damages := map[string]func(items []farstore.Change, i int) []farstore.Change{
		"lost": func(items []farstore.Change, i int) []farstore.Change { return slices.Delete(items, i, i+1) },
		"cut short": func(items []farstore.Change, i int) []farstore.Change {
			items[i].Value = items[i].Value[:3]
			return items
		},
		"changed": func(items []farstore.Change, i int) []farstore.Change {
			items[i].Value = append(slices.Clone(items[i].Value), 'x')
			return items
		},
	}
	for _, prefix := range []string{recordPrefix, summaryPrefix, recurringPrefix} {
		for name, damage := range damages {
			g := newFarLeader(t, 0, 1)
			g.must(OK, declared(&logv1.Repeat{EveryMs: day, StartMs: day}))
			g.spill(nil)
			g.spillTimers(3)
			everything := func(int) bool { return true }
			if err := g.f.Scrub(everything); err != nil {
				t.Fatal(err)
			}
			g.stores().Damage(func(items []farstore.Change) []farstore.Change { return damage(items, first(items, prefix)) })
			if err := g.f.Scrub(everything); !errors.Is(err, farstore.ErrDamaged) || g.f.Err() == nil {
				t.Errorf("a key %q was %s: the scrub says %v", prefix, name, err)
			}
		}
	}
}

// After an outage, a timer in memory must not overtake those of its queue that are still on disk.
func TestTimersWaitForTheLoader(t *testing.T) {
	t.Parallel()
	g := newFarLeader(t, 0, 1)
	g.spillTimers(4)
	g.must(OK, schedule("before", 4999))
	g.must(OK, schedule("between", 5001))
	g.must(OK, scheduleOf(&logv1.Schedule{Id: "elsewhere", Queue: "other", DueMs: 5002}))
	local := &logv1.Extra{Local: &logv1.Local{WallMs: 5002, Zone: "Europe/Oslo"}} // it woke a day ago
	g.must(OK, scheduleOf(&logv1.Schedule{Id: "local", Queue: "q", DueMs: 5002, Extra: local}))
	for id, want := range map[string]bool{"before": true, "between": false, "local": false, "elsewhere": true} {
		if got := g.describe(id).OK; got != want {
			t.Errorf("%s may fire: %v, want %v", id, got, want)
		}
	}
	g.feed.take()
	g.load(9000, nil)
	var armed []string
	for _, op := range g.feed.take() {
		armed = append(armed, g.f.Record(op.Slot).ID)
	}
	if want := []string{"t0", "t1", "between", "t2", "local", "t3"}; !slices.Equal(armed, want) || !g.describe("between").OK {
		t.Errorf("the loader arms %v, want %v", armed, want)
	}
}

// A restore gives timers that are due together their order by their place in the backup. A timer at a local time wakes a
// day before the others.
func TestBackupKeepsTheOrderOfAcceptance(t *testing.T) {
	t.Parallel()
	g := newFarLeader(t, 0, 1)
	const due = 3 * day
	want := []string{"plain", "local", "in memory", "plain again"}
	for _, id := range want {
		m := &logv1.Schedule{Id: id, Queue: "q", DueMs: due}
		if id == "local" {
			m.Extra = &logv1.Extra{Local: &logv1.Local{WallMs: due, Zone: "Europe/Oslo"}}
		}
		g.must(OK, scheduleOf(m))
	}
	if moved := g.spill(nil); moved != len(want) {
		t.Fatalf("%d timers were spilled", moved)
	}
	g.slot("in memory")
	var got []string
	for part := range g.snapshot().Records() {
		for _, r := range part.Records {
			got = append(got, r.Timer.Id)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the backup has %q, want %q", got, want)
	}
}

func TestCalendarChangesMoveFarTimers(t *testing.T) {
	t.Parallel()
	g, h := newFarLeader(t, 0, 1), &holidays{}
	g.f.o.Rules = h
	g.must(OK, declared(daily(day)))
	before := g.f.RearmableSpilled()
	g.spill(nil)
	if page := g.f.OutdatedFar("", 1000); len(page.Commands) > 0 || g.f.RearmableSpilled() == before {
		t.Fatalf("before the calendar changes: %+v", page)
	}
	h.from, h.to = day, 3*day
	for _, c := range g.f.OutdatedFar("", 1000).Commands {
		g.must(OK, c)
	}
	if s, _ := g.f.Get("", "a"); s.Record.NextDue != 3*day {
		t.Errorf("after the calendar has changed it is %s", statusText(s))
	}
}

// stir changes timers, and moves them between table and store.
func (g *fenced) stir(random *rand.Rand) {
	g.churn(random)
	g.spill(nil)
	g.load(random.Int64N(5000), nil)
	if random.IntN(4) == 0 {
		g.restart()
	}
}

func TestSplitOfFarTimers(t *testing.T) {
	t.Parallel()
	for seed := range uint64(8) {
		random, half := rand.New(rand.NewPCG(seed, 0)), Part{Shard: 1, Modulus: 2}
		parent, child := newFarLeader(t, 0, 2), newFarLeader(t, 1, 3)
		attempt := child.must(OK, fenceOf(&logv1.Gate{Step: FenceAdopt, Modulus: 2, Shards: 2})).Revision
		var copied *Snapshot
		copyChanges := func() {
			next := must(parent.f.SnapshotToCopy())
			t.Cleanup(next.Release)
			child.fill(attempt, next.Changes(copied, half))
			child.spill(nil)
			copied = next
		}
		for range 3 {
			parent.stir(random)
			copyChanges()
		}
		parent.stir(random)
		want := describeTimers(parent)
		parent.must(OK, fenceOf(&logv1.Gate{Step: FenceCut, Modulus: 2, Shards: 2}))
		copyChanges()
		child.must(OK, fenceOf(&logv1.Gate{Step: FenceOpen, Copy: attempt, Epoch: 2, Revision: copied.Revision()}))
		for range 2 { // with the leftovers, and without
			if got := describeTimers(parent, child); !slices.Equal(got, want) {
				t.Fatalf("seed %d: the shards have\n%q, want\n%q", seed, got, want)
			}
			parent.fill(0, copied.Leftovers(half))
		}
		if got := parent.snapshot().Timers() + child.snapshot().Timers(); got != copied.Timers() || copied.far.timers == 0 {
			t.Errorf("seed %d: %d records of %d, of which %d were on disk", seed, got, copied.Timers(), copied.far.timers)
		}
	}
}

// describeTimers is the timers of some shards together, and their forecast.
func describeTimers(shards ...*fenced) (lines []string) {
	var counts [5]int64
	for _, g := range shards {
		for _, s := range g.f.List(ListQuery{}).Timers {
			lines = append(lines, statusText(s))
		}
		for _, row := range must(g.f.Forecast(ForecastQuery{From: 2000, Step: 2000, Steps: 2})) {
			for i, n := range []int64{row.Before, row.Counts[0], row.Counts[1], row.After, row.Paused} {
				counts[i] += n
			}
		}
	}
	slices.Sort(lines)
	return append(lines, fmt.Sprint(counts))
}

func TestAShardWithOnlyFarTimersIsNotEmpty(t *testing.T) {
	t.Parallel()
	g := newFarLeader(t, 0, 1)
	g.spillTimers(1)
	g.must(AlreadyExists, fenceOf(&logv1.Gate{Step: FenceClose, Copy: 1}))
}

func TestAnEmptyStoreIsDiscarded(t *testing.T) {
	t.Parallel()
	g := newFarLeader(t, 0, 1)
	g.spillTimers(3)
	g.load(9000, nil)
	if _, err := g.f.Spill(context.Background(), SpillLimits{}, between(nil)); err != nil {
		t.Fatal(err)
	}
	g.check()
	if stores, _ := g.stores().InUse(); stores != 0 || g.f.FarStats().Tombstones != 0 {
		t.Errorf("%d stores are open: %+v", stores, g.f.FarStats())
	}
}

func TestASnapshotNeedsItsCheckpoint(t *testing.T) {
	t.Parallel()
	g := newFarLeader(t, 0, 1)
	g.spillTimers(3)
	state := snapshotBytes(t, g.f)
	for name, c := range map[string]struct {
		o    Options
		from persisted
		want error
	}{
		"lost":     {o: g.f.o, from: persisted{Reader: bytes.NewReader(state), dir: "lost"}, want: farstore.ErrDamaged},
		"no store": {from: persisted{Reader: bytes.NewReader(state)}, want: ErrUnsupported},
	} {
		if err := New(c.o).Restore(c.from); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
	if err := New(g.f.o).Restore(bytes.NewReader(state)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("without attached files: got %v, want %v", err, ErrCorrupt)
	}
}

func TestInspectFarLeavesOutWhatIsHidden(t *testing.T) {
	t.Parallel()
	g := newFarLeader(t, 0, 1)
	g.spillTimers(3)
	g.must(OK, cancel("t1"))
	snapshot := persist(t, must(g.f.SnapshotToPersist()))
	var got []string
	err := InspectFar(snapshot, must(g.stores().Open(snapshot.dir)), func(m proto.Message) error {
		got = append(got, string(m.(*logv1.Record).Timer.Payload))
		return nil
	})
	if want := []string{"payload 0", "payload 2"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
