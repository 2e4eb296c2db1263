package raftfsm

import (
	"cmp"
	"fmt"
	"slices"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

const largePayload = 60_000

// spillLarge schedules so many far timers with a large payload, t0 first, and spills them.
func (g *fenced) spillLarge(n int) {
	g.t.Helper()
	entry := &logv1.Entry{Epoch: g.epoch, ClockMs: 1000}
	for i := range n {
		m := &logv1.Schedule{Id: fmt.Sprint("t", i), Queue: "q", DueMs: 5000, Payload: make([]byte, largePayload)}
		entry.Commands = append(entry.Commands, scheduleOf(m))
	}
	g.apply(entry)
	if moved := g.spill(nil); moved != n {
		g.t.Fatalf("%d timers were spilled, want %d", moved, n)
	}
}

// watchTable returns the largest size that the table has at any read of the store from now on.
func (g *fenced) watchTable() *int64 {
	most := new(int64)
	g.stores().BeforeRead = func() error {
		*most = max(*most, g.f.s.table.heap.used) // the test has one goroutine, which may hold the lock
		return nil
	}
	return most
}

// farChange is a command about a timer on disk, after some others.
type farChange struct {
	before  []*Command
	overdue bool
	command *Command
	// want is the growth of a command that does not keep its timer.
	want *Growth
}

func farChanges() map[string]farChange {
	replace := func(due int64, x *logv1.Extra) *Command {
		return scheduleOf(&logv1.Schedule{Id: "t0", Queue: "q", DueMs: due, IfExists: ifExistsReplace, Extra: x})
	}
	fire := &Command{Kind: &logv1.Command_Reschedule{Reschedule: &logv1.Reschedule{Id: "t0", Now: true}}}
	deadline := &logv1.Extra{Reporting: &logv1.Reporting{SucceedWithinMs: day}}
	daily := func() *Command { return applyOf("r", 1, &logv1.Repeat{EveryMs: day, StartMs: day}) }
	return map[string]farChange{
		"reschedule to near":     {command: reschedule("t0", 1500)},
		"reschedule to far":      {command: reschedule("t0", day)},
		"postpone overdue":       {overdue: true, command: reschedule("t0", day)},
		"fire":                   {command: fire},
		"freeze":                 {command: pauseTimer("t0", true)},
		"pause":                  {command: pauseTimer("t0", false)},
		"pause overdue":          {overdue: true, command: pauseTimer("t0", false)},
		"touch to near":          {command: touchOf("t0", 500, 0, &logv1.Touch{KeepFirst: true})},
		"touch to far":           {command: touchOf("t0", day, 0, &logv1.Touch{KeepFirst: true})},
		"touch to a near bound":  {command: touchOf("t0", day, 0, &logv1.Touch{MaxWaitMs: 500})},
		"replace by near":        {command: replace(1500, nil)},
		"replace by far":         {command: replace(day, nil)},
		"replace with window":    {command: replace(day, &logv1.Extra{WindowMs: 100})},
		"replace with deadline":  {command: replace(day, deadline)},
		"cancel":                 {command: cancel("t0"), want: new(NoGrowth)},
		"cancel overdue":         {overdue: true, command: cancel("t0"), want: new(NoGrowth)},
		"job over overdue timer": {overdue: true, command: forJob("j", cancel("t0")), want: new(Byproducts)},
		"resume": {
			before:  []*Command{pauseTimer("t0", false)},
			command: resumeTimer("t0"),
		},
		"resume overdue": {
			before:  []*Command{pauseTimer("t0", false)},
			overdue: true,
			command: resumeTimer("t0"),
		},
		"apply a near rule": {
			before:  []*Command{daily()},
			command: applyOf("r", 1, &logv1.Repeat{EveryMs: 500, StartMs: 500}),
		},
		"apply a far rule": {
			before:  []*Command{daily()},
			command: applyOf("r", 1, &logv1.Repeat{EveryMs: 2 * day, StartMs: 2 * day}),
		},
		"undo to near": {
			before:  []*Command{reschedule("t0", 1500), forJob("j", reschedule("t0", day))},
			command: undoOf("j", "t0"),
		},
		"undo to far": {
			before:  []*Command{forJob("j", reschedule("t0", day))},
			command: undoOf("j", "t0"),
		},
	}
}

// Timers on disk were rescheduled or frozen while memory was short, and nothing was refused. Whatever the change, a spill can
// take the timer out of memory again.
func TestAChangeThatKeepsAFarTimerIsGrowth(t *testing.T) {
	t.Parallel()
	for name, c := range farChanges() {
		g, now := newFarLeader(t, 0, 1), int64(1000)
		g.f.o.Now = func() int64 { return now }
		g.spillLarge(2)
		for _, before := range c.before {
			g.must(OK, before)
		}
		g.spill(nil)
		if c.overdue {
			now = 9000
		}
		if got, want := g.f.GrowthOf(c.command), *cmp.Or(c.want, new(PassingTimers)); got != want {
			t.Errorf("%s: the growth is %d, want %d", name, got, want)
		}
		if stats := g.f.FarStats(); stats.TableBytes >= largePayload || stats.Tombstones > 0 {
			t.Errorf("%s: the question has kept its timer: %+v", name, stats)
		}
		r := g.one(1, now, c.command)
		now += 6000
		g.trim(0)
		if stats := g.f.FarStats(); r.Code != OK || stats.TableBytes > 0 {
			t.Errorf("%s: the result is %+v, and a trim leaves %+v", name, r, stats)
		}
	}
}

// The leader may have a timer in memory that a follower with less memory has on disk, and cannot spill again once it is near.
func TestAFarTimerInMemoryMayBeFarElsewhere(t *testing.T) {
	t.Parallel()
	g := newFarLeaderAt(t, 0, 1, farLevel)
	g.must(OK, schedule("far", 5000))
	g.must(OK, schedule("near", 1500))
	var got []Growth
	for _, c := range []*Command{reschedule("far", 1500), reschedule("far", day), reschedule("near", 1200)} {
		got = append(got, g.f.GrowthOf(c))
	}
	if want := []Growth{LoadedTimers, LoadedTimers, NoGrowth}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestCommandsCountTheFarTimersThatTheyRead(t *testing.T) {
	t.Parallel()
	g := newFarLeader(t, 0, 1)
	g.spillLarge(4)
	batch := &Command{Kind: &logv1.Command_Atomic{Atomic: &logv1.Atomic{Commands: []*Command{cancel("t2"), cancel("t3")}}}}
	sizes := g.f.ReadSizes([]*Command{reschedule("t0", 1), cancel("t1"), batch, cancel("unknown"), nil})
	for i, want := range []int{largePayload, largePayload / freedShare, 2 * largePayload, 0, 0} {
		if sizes[i] < want || sizes[i] > want+want/100 {
			t.Errorf("command %d counts %d bytes, want about %d", i, sizes[i], want)
		}
	}
}

// The entry that deleted the half of a split was bounded by its names, and Apply read all their payloads at once.
func TestDeletingAHalfReadsLittleAtATime(t *testing.T) {
	t.Parallel()
	g := newFarLeader(t, 0, 1)
	g.spillLarge(120)
	g.must(OK, fenceOf(&logv1.Gate{Step: FenceCut, Modulus: 2, Shards: 2}))
	all := &logv1.Import{} // as an earlier version has written it
	for m := range g.snapshot().Leftovers(Part{Shard: 1, Modulus: 2}) {
		if reads := len(m.Gone) * largePayload; reads > maxFetchBytes+largePayload {
			t.Errorf("one entry reads %d bytes", reads)
		}
		all.Gone = append(all.Gone, m.Gone...)
	}
	most := g.watchTable()
	g.must(OK, importOf(all))
	if *most > maxFetchBytes+2*largePayload || g.f.FarStats().TableBytes > 0 {
		t.Errorf("the table had %d bytes, and is left with %+v", *most, g.f.FarStats())
	}
	if left := g.f.Stats().Pending; len(all.Gone) < 40 || left != 120-len(all.Gone) {
		t.Errorf("%d timers are left after %d have gone", left, len(all.Gone))
	}
}
