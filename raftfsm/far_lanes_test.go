package raftfsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// backlogLeader is a leader with a store whose clock the test sets. It notes which lanes are offered.
type backlogLeader struct {
	*fenced
	now     int64
	offered []Lane
}

func newBacklogLeader(t *testing.T, level uint32) *backlogLeader {
	b := &backlogLeader{fenced: newFarLeaderAt(t, 0, 1, level), now: 1000}
	b.f.o.Now = func() int64 { return b.now }
	b.f.o.Far.Offer = func(l Lane) { b.offered = append(b.offered, l) }
	return b
}

// fill schedules so many timers of 1 KB for a queue, one millisecond apart. Their IDs are the queue and a number.
func (b *backlogLeader) fill(queue string, timers int, first int64, x *logv1.Extra) {
	entry := &logv1.Entry{Epoch: b.epoch, ClockMs: b.now}
	for i := range timers {
		m := &logv1.Schedule{Id: fmt.Sprint(queue, i), Queue: queue, DueMs: first + int64(i), Payload: make([]byte, 1000), Extra: x}
		entry.Commands = append(entry.Commands, scheduleOf(m))
	}
	b.apply(entry)
}

func (b *backlogLeader) review(credit int64) int {
	b.t.Helper()
	return b.loadWithin(LoadLimits{Now: b.now, Until: b.now + 500, Credit: credit}, nil)
}

// take dispatches the first timer of a queue that may be dispatched, and returns it; nil if there is none.
func (b *backlogLeader) take(queue string) *Record {
	infos := b.f.Describe(slices.Collect(b.f.s.table.allSlots()), nil)
	infos = slices.DeleteFunc(infos, func(i DueInfo) bool { return !i.OK || i.Queue != queue || i.NextDue > b.now || i.Dispatched })
	if len(infos) == 0 {
		return nil
	}
	first := slices.MinFunc(infos, func(a, b DueInfo) int { return cmp.Compare(a.NextDue, b.NextDue) })
	return b.f.Dispatch(b.epoch, b.now, []Ref{first.Ref}, nil)[0].Record
}

func (b *backlogLeader) backlogs() map[string]int64 {
	timers := map[string]int64{}
	b.f.EachBacklog(func(backlog Backlog) { timers[backlog.Queue] = backlog.Timers })
	return timers
}

func laneOf(queue string) Lane { return Lane{Namespace: DefaultNamespace, Queue: queue} }

// All queues had one cursor, so a queue without workers stopped every other that had a timer on disk.
func TestABacklogHoldsUpNoOtherQueue(t *testing.T) {
	t.Parallel()
	const credit = 30_000
	b := newBacklogLeader(t, NewestLevel)
	b.fill("down", 300, 5000, nil)
	b.fill("well", 40, 9000, nil)
	b.spill(nil)
	b.now = 20_000
	b.review(credit)
	for i := range 40 {
		if r := b.take("well"); r == nil || r.ID != fmt.Sprint("well", i) {
			t.Fatalf("delivery %d is %+v", i, r)
		}
		b.loadMore(nil)
	}
	b.review(credit)
	inMemory := int64(b.f.s.table.count() - 40)
	if got := b.backlogs(); inMemory > credit/1000 || len(got) != 1 || got["down"] != 300-inMemory {
		t.Errorf("%d timers without a worker are in memory, and the backlogs are %v", inMemory, got)
	}
}

// With very many queues, not even one timer of each fits into memory.
func TestALaneWithoutCreditIsOfferedAndLoadedOnDemand(t *testing.T) {
	t.Parallel()
	b := newBacklogLeader(t, NewestLevel)
	for i := range 50 {
		b.fill(fmt.Sprint("q", i, "-"), 3, 1000, nil)
	}
	b.now = 9000
	b.trim(0)
	if loaded := b.review(20_000); loaded > 0 || b.f.s.table.count() > 0 || len(b.offered) != 50 {
		t.Fatalf("%d timers were loaded, %d are in memory, and %d lanes were offered", loaded, b.f.s.table.count(), len(b.offered))
	}
	b.offered = nil
	b.review(20_000)
	if !b.f.Demand(laneOf("q7-")) || b.f.Demand(laneOf("unknown")) {
		t.Fatal("Demand does not tell a backlog from none")
	}
	b.loadMore(nil)
	if r := b.take("q7-"); r == nil || r.ID != "q7-0" || !slices.Equal(b.offered, []Lane{laneOf("q7-")}) {
		t.Errorf("after the demand %+v is delivered, and %v was offered", r, b.offered)
	}
}

func TestATrimTakesTheTailsOfBacklogsFirst(t *testing.T) {
	t.Parallel()
	b := newBacklogLeader(t, NewestLevel)
	b.fill("down", 100, 1000, nil)
	b.now = 9000
	b.fill("well", 60, 9100, nil)
	inFlight := b.take("down")
	b.trim(100_000)
	var got []string
	b.f.s.table.each(func(r *record) { got = append(got, string(b.f.s.table.id(r))) })
	kept := len(got) - 60
	for i := range kept {
		if got[i] != fmt.Sprint("down", i) || kept > 25 || kept < 15 || got[0] != inFlight.ID {
			t.Fatalf("in memory are %v, want about 20 from down0 on and all 60 of the other queue", got)
		}
	}
}

// A timer may be in the executor's ready list when earlier ones of its queue leave.
func TestDispatchDoesNotOvertakeWhatWasSpilledMeanwhile(t *testing.T) {
	t.Parallel()
	b := newBacklogLeader(t, NewestLevel)
	b.fill("q", 3, 1000, nil)
	b.now = 9000
	ready := b.describe("q2").Ref
	locked, _ := b.prepared(1, b.now, cancel("q2"))
	b.trim(0)
	b.f.ReleaseLocks(locked.Commands)
	if got := b.f.Dispatch(1, b.now, []Ref{ready}, nil)[0]; got.Verdict != Refused || b.backlogs()["q"] < 2 {
		t.Fatalf("the last timer gets the verdict %d, and the backlogs are %v", got.Verdict, b.backlogs())
	}
	b.feed.take()
	b.review(1 << 20)
	if armed := b.feed.take(); len(armed) != 3 || armed[2].Slot != ready.Slot {
		t.Errorf("the loader arms %v, want slot %d last of three", armed, ready.Slot)
	}
}

func TestPrioritiesHaveLanesOfTheirOwn(t *testing.T) {
	t.Parallel()
	b := newBacklogLeader(t, NewestLevel)
	b.fill("q", 100, 5000, nil)
	b.must(OK, scheduleOf(&logv1.Schedule{Id: "urgent", Queue: "q", DueMs: 8000, Extra: &logv1.Extra{Priority: 9}}))
	b.spill(nil)
	b.now = 9000
	b.review(30_000)
	if !b.f.s.findInTable(DefaultNamespace, "urgent").found || !b.describe("urgent").OK {
		t.Error("a timer with a high priority waits behind the backlog of a low one")
	}
}

func TestAlarmsGoOffBehindABacklog(t *testing.T) {
	t.Parallel()
	b := newBacklogLeader(t, NewestLevel)
	b.fill("q", 100, 5000, nil)
	for id, x := range map[string]*logv1.Extra{
		"expires":  {ExpiryMs: 20_000},
		"deadline": {Reporting: &logv1.Reporting{SucceedWithinMs: 12_000}},
	} {
		b.must(OK, scheduleOf(&logv1.Schedule{Id: id, Queue: "q", DueMs: 8000, Extra: x}))
	}
	b.spill(nil)
	b.restart()
	b.f.Lead(1)
	b.now = 19_900
	b.review(30_000)
	b.trim(10_000)
	if info := b.describe("expires"); !info.OK || info.NextDue != 20_000 {
		t.Errorf("before its expiry the timer is %+v, want it looked at then", info)
	}
	b.now = 20_000
	if got := b.f.Dispatch(1, b.now, []Ref{b.describe("expires").Ref}, nil)[0].Verdict; got != PastExpiry {
		t.Errorf("at its expiry the verdict is %d", got)
	}
	if passed := b.f.PassedDeadlines(10); len(passed) != 1 || passed[0].ID != "deadline" {
		t.Errorf("the deadlines that have passed are %+v", passed)
	}
}

// Paused timers were loaded when their time came, and local times 27 hours before, and neither could leave again.
func TestPausedTimersAndLocalTimesStayOnDisk(t *testing.T) {
	t.Parallel()
	b := newBacklogLeader(t, NewestLevel)
	b.fill("paused", 2, 1500, nil)
	b.must(OK, pauseTimer("paused0", false))
	b.must(OK, pauseTimer("paused1", true))
	b.fill("local", 1, day, &logv1.Extra{Local: &logv1.Local{WallMs: day, DueMs: day}})
	b.spill(nil)
	b.now = day - 1000
	if loaded := b.review(1 << 20); loaded > 0 || b.f.s.table.count() > 0 {
		t.Errorf("%d timers were loaded, and %d are in memory", loaded, b.f.s.table.count())
	}
}

// rearmFar makes a pass over the store, and returns how many commands it has applied.
func (b *backlogLeader) rearmFar() (commands int) {
	for page := (OutdatedPage{More: true}); page.More; {
		page = b.f.OutdatedFar(page.NextFar, b.now)
		for _, c := range page.Commands {
			if r := b.one(b.epoch, b.now, c); r.Code != OK {
				b.t.Fatalf("%v: %+v", c, r)
			}
			commands++
		}
	}
	return commands
}

func TestALeaderWithOtherZoneRulesCorrectsLocalTimesOnDisk(t *testing.T) {
	t.Parallel()
	b, shift := newBacklogLeader(t, NewestLevel), int64(0)
	b.f.o.Rules = shiftedZone{shift: &shift}
	for i := range outdatedStep + 5 {
		b.fill(fmt.Sprint("q", i, "-"), 1, day, &logv1.Extra{Local: &logv1.Local{WallMs: day, DueMs: day, Zone: "Europe/Oslo"}})
	}
	b.spill(nil)
	shift = hourMillis
	want := b.f.o.Rules.Instant(&logv1.Local{WallMs: day})
	if first, second := b.rearmFar(), b.rearmFar(); first != outdatedStep+5 || second != 0 {
		t.Fatalf("the passes have corrected %d and %d timers", first, second)
	}
	b.spill(nil)
	if stats := b.f.FarStats(); stats.TableBytes > 0 || b.f.s.far.lanes[laneOf("q0-").key()].next.wake > want {
		t.Errorf("after the correction to %d: %+v", want, stats)
	}
	if b.f.leader.localTimesChecked != b.epoch {
		t.Error("each further pass would read all local times")
	}
}

func TestABackOffOnDiskIsRewoundWithTheClock(t *testing.T) {
	t.Parallel()
	b := newBacklogLeader(t, NewestLevel)
	failed := retry("a", b.must(OK, schedule("a", 0)).Revision, 0, 1)
	failed.GetRetry().HasDelay, failed.GetRetry().DelayMs = true, 9000
	b.one(1, day, failed)
	b.spill(nil)
	if got := b.rearmFar(); got != 1 || b.f.FarStats().Timers > 0 {
		t.Errorf("the pass has made %d commands, want 1 for a timer on disk: %+v", got, b.f.FarStats())
	}
}

// The migration is cut short at each of its steps, and timers change beside it.
func TestAStoreWithoutLanesIsIndexed(t *testing.T) {
	t.Parallel()
	b := newBacklogLeader(t, farLevel)
	b.fill("down", 200, 5000, nil)
	b.fill("well", 5, 9000, &logv1.Extra{ExpiryMs: day})
	b.fill("local", 1, 2*day, &logv1.Extra{Local: &logv1.Local{WallMs: 2 * day, DueMs: 2 * day}})
	b.must(OK, pauseTimer("down5", false))
	b.spill(nil)
	b.must(OK, cancel("down0"))
	b.restart()
	if len(b.f.s.far.lanes) > 0 || b.f.FarStats().NeedsIndex {
		t.Fatalf("below its level the store has lanes, or wants them: %+v", b.f.FarStats())
	}
	b.epoch++
	b.apply(beginAtNewestLevel(b.epoch, b.now))
	b.f.Lead(b.epoch)
	everything := func(int) bool { return true }
	cancelled := 0
	crash := func(string) {
		cancelled++
		b.must(OK, cancel(fmt.Sprint("down", 10+cancelled)))
		crashed := b.restored()
		err := errors.Join(crashed.f.Index(t.Context(), between(nil)), crashed.f.Scrub(everything))
		if crashed.loadAll(); err != nil || crashed.f.Hash() != b.f.Hash() || crashed.f.FarStats().HasRecords() {
			t.Fatalf("after a crash: %v, %+v", err, crashed.f.FarStats())
		}
	}
	if err := b.f.Index(t.Context(), between(crash)); err != nil || b.f.FarStats().NeedsIndex || cancelled < 3 {
		t.Fatalf("after %d crashes: %v, %+v", cancelled, err, b.f.FarStats())
	}
	b.spill(nil)
	b.now = 2*day - 1000
	b.review(30_000)
	if err := b.f.Scrub(everything); err != nil || !b.f.s.findInTable(DefaultNamespace, "well0").found || b.f.s.table.count() > 30 {
		t.Errorf("%v, with %d timers in memory", err, b.f.s.table.count())
	}
}

// A node that was rebuilt had to hold the whole table of its leader.
func TestASnapshotOverflowsIntoTheStore(t *testing.T) {
	t.Parallel()
	const room = 100_000
	b := newBacklogLeader(t, NewestLevel)
	b.fill("far", 10, 5000, nil)
	b.spill(nil)
	b.must(OK, reschedule("far3", 1900))
	b.must(OK, forJob("j", cancel("far4")))
	b.must(OK, scheduleOf(&logv1.Schedule{Id: "kept", Queue: "q", DueMs: 1, Extra: &logv1.Extra{
		Retention: &logv1.Retention{Ms: day, Count: 10, Bytes: 1 << 20},
	}}))
	b.must(OK, cancel("kept"))
	b.fill("q", 5000, -9000, nil)
	for _, diskIsFull := range []bool{false, true} {
		o := b.f.o
		o.Far.HasRoom = func(held int64) bool { return held < room }
		small := newReplica(t, o)
		b.stores().BeforeWrite = func() error {
			if diskIsFull {
				return errDiskFull
			}
			return nil
		}
		if err := small.f.Restore(persist(t, must(b.f.SnapshotToPersist()))); err != nil {
			t.Fatal(err)
		}
		small.check()
		stats, err := small.f.FarStats(), small.f.Scrub(func(int) bool { return true })
		if fits := stats.HeldBytes < 2*room; fits == diskIsFull || err != nil {
			t.Errorf("with a full disk: %v; %+v, %v", diskIsFull, stats, err)
		}
		if small.loadAll(); small.f.Hash() != b.f.Hash() || small.f.s.table.count() != b.f.s.records() {
			t.Errorf("with a full disk: %v; the state differs", diskIsFull)
		}
	}
}

// A worker that refused a whole backlog had it loaded faster than spills took the dead letters back.
func TestABacklogThatFailsWaitsWhileMemoryIsShort(t *testing.T) {
	t.Parallel()
	for _, fails := range []bool{false, true} {
		b := newBacklogLeader(t, NewestLevel)
		b.f.o.Far.IsShort = func() bool { return true }
		b.fill("q", 200, 5000, nil)
		b.spill(nil)
		b.now = 9000
		drain := func() (delivered int) {
			b.now += fadeMillis
			b.review(30_000)
			for r := b.take("q"); r != nil; r = b.take("q") {
				answer := complete(r.ID, r.Revision, 0, 1)
				if fails {
					answer = retry(r.ID, r.Revision, 0, 1)
					answer.GetRetry().Dead = true
				}
				b.one(1, b.now, answer)
				b.f.Demand(laneOf("q"))
				b.loadMore(nil)
				delivered++
			}
			return delivered
		}
		first, later := drain(), 0
		for range 8 {
			later += drain()
		}
		if !fails && first != 200 || fails && (first > 50 || later == 0) {
			t.Errorf("failing: %v; %d timers came at once, and %d after some reviews", fails, first, later)
		}
	}
}

// Each purged letter left a record in memory for ten minutes, however many there were.
func TestPurgedLettersLeaveFewRecords(t *testing.T) {
	t.Parallel()
	const maxFinished = 40
	g := &fenced{replica: newReplica(t, Options{MaxFinished: maxFinished}), epoch: 1}
	g.apply(beginAtNewestLevel(1, 1000))
	g.f.Lead(1)
	for i := range 3 * maxFinished {
		id := fmt.Sprint("t", i)
		refusal := retry(id, g.must(OK, schedule(id, 0)).Revision, 0, 1)
		refusal.GetRetry().Dead = true
		g.must(OK, refusal)
	}
	purged := g.must(OK, &Command{Kind: &logv1.Command_Purge{Purge: &logv1.Purge{}}}).Count
	if left := g.f.s.table.count(); purged != 3*maxFinished || left != maxFinished/goneShare {
		t.Errorf("%d letters were purged, and have left %d records", purged, left)
	}
}

// Beside many backlogs a head had one timer, and its key's limit held up the whole queue.
func TestALaneThatWaitsForKeysGetsABoundedHead(t *testing.T) {
	t.Parallel()
	b := newBacklogLeader(t, NewestLevel)
	b.fill("q", 2000, 5000, nil)
	b.spill(nil)
	b.now = 9000
	before := b.review(0)
	for range 3 {
		b.f.LookAhead(laneOf("q"))
		b.review(0)
		b.trim(0)
	}
	if held := b.f.FarStats().TableBytes; before > 0 || held < minLookAheadBytes/3 || held > minLookAheadBytes {
		t.Errorf("the head had %d timers, and now has %d bytes", before, held)
	}
}

// A follower whose loader had fallen behind found each acked timer by its ID, and the loader never caught up.
func TestAFollowerLoadsItsLaneForTheAcksOfABacklog(t *testing.T) {
	t.Parallel()
	const timers = 600
	b := newBacklogLeader(t, NewestLevel)
	b.fill("q", timers, 5000, nil)
	acks := make([]*Command, timers)
	for i := range acks {
		id := fmt.Sprint("q", i)
		acks[i] = complete(id, b.describe(id).Revision, 0, 1)
	}
	b.spill(nil)
	b.f.Follow()
	b.now = 9000
	b.f.ReviewLanes(LoadLimits{Now: b.now, Until: b.now + 1, Credit: 400_000})
	for batch := range slices.Chunk(acks, 20) {
		b.apply(&logv1.Entry{Epoch: 1, ClockMs: b.now, Commands: batch})
	}
	if loaded := b.loadMore(nil); loaded < timers*9/10 || b.f.Stats().Pending > 0 {
		t.Errorf("%d of %d timers came through their lane, and %d are left", loaded, timers, b.f.Stats().Pending)
	}
}
