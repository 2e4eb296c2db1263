package raftfsm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

// labelledTimer is timer n of a kind and with a due time by chance. Many are due at the same instant.
func labelledTimer(random *rand.Rand, n int) *Command {
	m := &logv1.Schedule{
		Namespace: DefaultNamespace,
		Id:        fmt.Sprint("t", n),
		Queue:     "q",
		DueMs:     1500 + random.Int64N(60)*random.Int64N(50)*60_000,
		Labels:    labelsFor(random.IntN(1000)),
		IfExists:  ifExistsReplace,
	}
	switch random.IntN(40) {
	case 0:
		m.Extra = &logv1.Extra{Local: &logv1.Local{WallMs: m.DueMs, DueMs: m.DueMs}}
	case 1:
		m.Queue, m.Extra = "expiring", &logv1.Extra{ExpiryMs: m.DueMs + 1000}
	case 2:
		m.Id, m.Touch = "touched-"+m.Id, &logv1.Touch{SlackMs: 3 * hourMillis}
		m.IsDelay, m.DelayMs, m.DueMs = true, m.DueMs, 0
	case 3:
		m.Extra = &logv1.Extra{Repeat: &logv1.Repeat{EveryMs: hourMillis, Overlap: overlapSkip, Misfire: misfireOne}}
	case 4:
		m.Id, m.Namespace = "other-"+m.Id, "other"
	}
	return scheduleOf(m)
}

// addLabelled schedules or replaces the timers with some numbers, and pauses a few.
func (w *twins) addLabelled(random *rand.Rand, first, end int) {
	var schedules, pauses []*Command
	for n := first; n < end; n++ {
		c := labelledTimer(random, n)
		schedules = append(schedules, c)
		if m := c.GetSchedule(); m.Namespace == DefaultNamespace && m.Queue == "q" && m.Touch == nil && random.IntN(30) == 0 {
			pauses = append(pauses, pauseTimer(m.Id, m.Extra == nil && random.IntN(2) == 0))
		}
	}
	for cmds := range slices.Chunk(append(schedules, pauses...), MaxEntryCommands) {
		w.do(cmds...)
	}
}

func (w *twins) compareWithScan(random *rand.Rand, times int) {
	w.t.Helper()
	for range times {
		w.shift = (random.Int64N(3) - 1) * 26 * hourMillis
		q := ListQuery{Filter: anyFilter(random, 1000, 0, 50*hourMillis), Limit: 1 + random.IntN(60)}
		step := []int64{1000, 60_000, hourMillis}[random.IntN(3)]
		forecast := ForecastQuery{Namespace: DefaultNamespace, From: step * random.Int64N(3), Step: step, Steps: 1 + random.IntN(100)}
		for _, r := range []*replica{w.plain, w.far} {
			readsLikeScan(w.t, r.f, w.plain.f, q)
			forecastsLikeScan(w.t, r.f, w.plain.f, forecast)
		}
	}
	w.plain.checkState()
	w.far.checkState()
}

// The model has too few timers to fill a leaf or to run out of counters.
func TestIndexedReadsAgreeWithAScan(t *testing.T) {
	t.Parallel()
	const timers = 1200
	random := rand.New(rand.NewPCG(3, 4))
	w := newTwins(t)
	w.addLabelled(random, 0, timers)
	w.spill()
	w.compareWithScan(random, 15)

	w.addLabelled(random, timers/3, timers/2)
	w.far.load(20*60_000, nil)
	w.shift = 0
	for _, s := range w.plain.f.List(ListQuery{ByTime: &logv1.ByTime{}, Limit: 20}).Timers {
		if w.plain.dispatch(1, s.Record.ID) != w.far.dispatch(1, s.Record.ID) {
			t.Fatalf("only one of the replicas dispatches %s", statusText(s))
		}
	}
	if firing := scanned(w.plain.f, ListQuery{Filter: &logv1.Filter{States: []uint32{uint32(Firing)}}}); len(firing) < 10 {
		t.Fatalf("only %d timers are in flight", len(firing))
	}
	w.compareWithScan(random, 25)

	for _, r := range []*replica{w.plain, w.far} {
		r.restart()
		r.f.Lead(1)
	}
	w.spill()
	w.compareWithScan(random, 15)

	w.do(fenceOf(&logv1.Gate{Step: FenceCut, Modulus: 2, Shards: 2}))
	w.compareWithScan(random, 15)
	snapshot := must(w.plain.f.Snapshot())
	defer snapshot.Release()
	for part := range snapshot.Leftovers(Part{Shard: 1, Modulus: 2}) {
		w.do(importOf(part))
	}
	w.spill()
	w.compareWithScan(random, 15)
	if !w.plain.f.s.ownsAll() || !w.far.f.s.ownsAll() {
		t.Error("the reads have not noticed that the other shard's timers are gone")
	}
	if err := w.far.f.Scrub(func(int) bool { return true }); err != nil {
		t.Error(err)
	}
}

// timersWith are so many timers, a millisecond apart, with the labels that a function gives them.
func timersWith(n int, firstDue int64, labels func(i int) []*Pair) (cmds []*Command) {
	for i := range n {
		m := &logv1.Schedule{Namespace: DefaultNamespace, Id: fmt.Sprint("t", i), Queue: "q", DueMs: firstDue + int64(i)}
		m.Labels = labels(i)
		cmds = append(cmds, scheduleOf(m))
	}
	return cmds
}

func withLabels(labels ...*Pair) *logv1.Filter { return &logv1.Filter{Labels: labels} }

// holding returns a state with the timers of some schedules, without the checks after each entry.
func holding(cmds []*Command) *FSM {
	f := New(Options{})
	f.s.level = NewestLevel
	for cmds := range slices.Chunk(cmds, MaxEntryCommands) {
		must(f.Apply(f.Stats().AppliedIndex+1, EncodeEntry(&logv1.Entry{Epoch: 1, ClockMs: 1000, Commands: cmds}, nil)))
	}
	return f
}

// copiedUnderLock is how many timers a list by time notes while it holds the lock.
func copiedUnderLock(f *FSM, q ListQuery) int {
	q.ByTime = &logv1.ByTime{}
	s := &survey{timeScan: &timeScan{walk: f.newWalk(q)}, pace: &stepCounter{}}
	s.prepare()
	f.locked(s.begin)
	defer f.locked(s.end)
	return len(s.lookup.unseen) + len(s.lookup.uncounted)
}

// A page of a shared label goes through the index by due time, where the timers of the label may all come late. It
// copied all of the rest under the lock, during which no timer fires.
func TestPageOfASharedLabelThatComesLate(t *testing.T) {
	t.Parallel()
	late := &Pair{Key: "plan", Value: "late"}
	for _, early := range []int{maxLockedLooks + 300, maxLockedCopies} {
		f := holding(timersWith(early+maxRareLabel+1, 10_000, func(i int) []*Pair {
			if i < early {
				return nil
			}
			return []*Pair{late}
		}))
		q := ListQuery{Filter: withLabels(late), Limit: 10}
		readsLikeScan(t, f, f, q)
		if copied := copiedUnderLock(f, q); copied > maxLockedCopies {
			t.Errorf("behind %d other timers, %d were copied under the lock", early, copied)
		}
	}
}

func TestReadsOfManyShiftingTimersCopyFew(t *testing.T) {
	t.Parallel()
	cmds := timersWith(maxLockedCopies+100, 10_000, labelsFor)
	for _, c := range cmds[20:] {
		m := c.GetSchedule()
		m.Extra = &logv1.Extra{Local: &logv1.Local{WallMs: m.DueMs, DueMs: m.DueMs}}
	}
	f := holding(cmds)
	if got := f.Stats().Pending; got != len(cmds) {
		t.Fatalf("%d of %d timers are pending", got, len(cmds))
	}
	forecastsLikeScan(t, f, f, ForecastQuery{Namespace: DefaultNamespace, Step: 1000, Steps: 15})
	for _, filter := range []*logv1.Filter{nil, {HasBefore: true, BeforeMs: 12_000}} {
		q := ListQuery{Filter: filter, Limit: 10}
		readsLikeScan(t, f, f, q)
		if copied := copiedUnderLock(f, q); copied > maxLockedCopies {
			t.Errorf("%v: %d timers were copied under the lock", filter, copied)
		}
	}
}

// Timers change between the steps that build the index, a read may give up half way, and an index that nobody reads is
// dropped.
func TestDueIndexComesAndGoes(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(5, 6))
	w := newTwins(t)
	w.addLabelled(random, 0, 3*scanStep+10)
	f, byTime := w.plain.f, ListQuery{ByTime: &logv1.ByTime{}}
	if f.List(ListQuery{Count: true}); f.s.due != nil {
		t.Error("a plain count has built the index")
	}
	if f.ListAtPace(byTime, paceFunc(func() bool { return false })); f.s.hasDueIndex() {
		t.Error("a read that was ended has built all of the index")
	}
	f.ListAtPace(byTime, paceFunc(func() bool {
		if !f.s.hasDueIndex() {
			w.addLabelled(random, scanStep-20, 3*scanStep+20)
		}
		return true
	}))
	readsLikeScan(t, f, f, ListQuery{Limit: 10})

	var cancels []*Command
	for _, s := range scanned(f, ListQuery{})[5:] {
		cancels = append(cancels, cancel(s.Record.ID))
	}
	w.do(cancels...)
	readsLikeScan(t, f, f, ListQuery{Limit: 2})

	for _, c := range []struct {
		clock int64
		kept  bool
	}{{clock: 1000 + dueIndexKeptMillis, kept: true}, {clock: 1001 + dueIndexKeptMillis}} {
		w.plain.one(1, c.clock, schedule(fmt.Sprint("at", c.clock), c.clock))
		if f.s.hasDueIndex() != c.kept {
			t.Errorf("at %d the index is there: %v", c.clock, !c.kept)
		}
	}
}

// A read calls its pace once for every scanStep timers that it looks at outside the indexes.
func TestReadsCostByTheirAnswerInTableAndStore(t *testing.T) {
	t.Parallel()
	w := newTwins(t)
	order, plan := &Pair{Key: "order", Value: "77"}, &Pair{Key: "plan", Value: "1"}
	w.do(timersWith(1000, 10_000, func(i int) []*Pair {
		return []*Pair{{Key: "order", Value: fmt.Sprint(i / 10)}, {Key: "plan", Value: fmt.Sprint(i % 2)}}
	})...)
	w.do(touchOf("touched", 8000, 0, &logv1.Touch{SlackMs: 500}))
	w.spill()
	w.far.restart()
	w.far.f.Lead(1)
	w.spill()
	steps := 0
	pace := paceFunc(func() bool { steps++; return true })
	byHour := ForecastQuery{Namespace: DefaultNamespace, Step: hourMillis, Steps: 720}
	byMinute := ForecastQuery{Namespace: DefaultNamespace, Step: 60_000, Steps: 60}
	for _, r := range []*replica{w.plain, w.far} {
		forecastsLikeScan(t, r.f, w.plain.f, byMinute) // makes the index and the counters by the minute
	}
	list := func(q ListQuery) func(*FSM) { return func(f *FSM) { f.ListAtPace(q, pace) } }
	for name, c := range map[string]struct {
		read func(*FSM)
		keys int
	}{
		"count":                   {list(ListQuery{Count: true}), 0},
		"count of a shared label": {list(ListQuery{Count: true, Filter: withLabels(plan)}), 0},
		"count of an absent one":  {list(ListQuery{Count: true, Filter: withLabels(&Pair{Key: "plan", Value: "2"})}), 0},
		"count of a rare label":   {list(ListQuery{Count: true, Filter: withLabels(order)}), 100},
		"list of a rare label":    {list(ListQuery{Filter: withLabels(order)}), 30},
		"list of both":            {list(ListQuery{Filter: withLabels(order, plan)}), 30},
		"rare label by time":      {list(ListQuery{ByTime: &logv1.ByTime{}, Filter: withLabels(order)}), 130},
		"page by time":            {list(ListQuery{ByTime: &logv1.ByTime{}, Limit: 10}), 60},
		"forecast by hours":       {func(f *FSM) { must(f.ForecastAtPace(byHour, pace)) }, 5},
		"forecast by minutes":     {func(f *FSM) { must(f.ForecastAtPace(byMinute, pace)) }, 5},
	} {
		w.keys, steps = 0, 0
		c.read(w.plain.f)
		c.read(w.far.f)
		if w.keys > c.keys || steps > 0 {
			t.Errorf("%s: %d keys were read, want at most %d; it took %d steps", name, w.keys, c.keys, steps)
		}
	}
	if page := w.plain.f.List(ListQuery{Filter: withLabels(order), ScanLimit: 20}); len(page.Timers) != 10 || page.More {
		t.Errorf("a call that may look at 20 timers finds %v, more %v", ids(page), page.More)
	}
}

// Labels that get no counter or no tag must still be found and counted.
func TestLabelsBeyondTheLimitsOfCountersAndTags(t *testing.T) {
	t.Parallel()
	w := newTwins(t)
	long := &Pair{Key: "long", Value: strings.Repeat("x", maxCountedLabelBytes)}
	w.do(timersWith(400, 10_000, func(i int) []*Pair {
		labels := []*Pair{{Key: fmt.Sprint("key", i%(2*maxCountedKeys)), Value: "v"}}
		if i%100 == 0 {
			labels = append(labels, long)
		}
		return labels
	})...)
	compare := func() {
		t.Helper()
		w.spill()
		for _, pair := range []*Pair{long, {Key: "key1", Value: "v"}, {Key: "key60", Value: "v"}, {Key: "key99", Value: "v"}} {
			readsLikeScan(t, w.far.f, w.plain.f, ListQuery{Filter: withLabels(pair), Limit: 3})
		}
	}
	compare()
	crowded := schedule("crowded", 20_000)
	for i := range maxTaggedLabels + 1 {
		crowded.GetSchedule().Labels = append(crowded.GetSchedule().Labels, &Pair{Key: fmt.Sprint("key", 60+i), Value: "v"})
	}
	w.do(crowded)
	compare()

	w.far.f.s.far.counters.shrinkTo(0)
	w.far.restart()
	compare()
	forecastsLikeScan(t, w.far.f, w.plain.f, ForecastQuery{Namespace: DefaultNamespace, Step: hourMillis, Steps: 2})
}

func TestFarCountersAreBounded(t *testing.T) {
	t.Parallel()
	var c farCounters
	count := func(queue string, hour int64) {
		due := hour * hourMillis
		c.count(&farRecord{profile: profile{namespace: "n", queue: queue}, record: record{nextDue: due}, at: position{wake: due}}, 1)
	}
	for i := range int64(maxCountersSize) {
		count("sparse", i)
		count("dense", i%1000)
	}
	sparse, dense := c.queues[queueKey{namespace: "n", queue: "sparse"}], c.queues[queueKey{namespace: "n", queue: "dense"}]
	if !sparse.isGivenUp() || len(dense.hours) != 1000 || c.size != 1000 {
		t.Errorf("the sparse queue has %d counters, the dense one %d, and the size is %d", len(sparse.hours), len(dense.hours), c.size)
	}
}

// Timers that move while the minutes are read from the store must count once.
func TestMinutesAreCountedBesideMoves(t *testing.T) {
	t.Parallel()
	w := newTwins(t)
	w.addPlain("default", "q", 3*scanStep, 59_700)
	w.spill()
	q, moves := ForecastQuery{Namespace: DefaultNamespace, Step: 60_000, Steps: 60}, 0
	must(w.far.f.ForecastAtPace(q, paceFunc(func() bool { return false })))
	must(w.far.f.ForecastAtPace(q, paceFunc(func() bool {
		moves++
		if moves == 1 {
			w.far.load(59_700+scanStep+100, nil)
			w.addPlain("default", "r", 10, 130_000)
		} else {
			w.spill()
		}
		return true
	})))
	w.far.checkState()
	if minutes := w.far.f.s.far.counters.minutes; moves < 2 || minutes == nil || !minutes.complete {
		t.Fatalf("after %d moves the minutes are %+v", moves, minutes)
	}
	forecastsLikeScan(t, w.far.f, w.plain.f, q)
}

func TestScrubFindsDamagedTags(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(items []farstore.Change) []farstore.Change{
		"lost": func(items []farstore.Change) []farstore.Change { return items[:len(items)-1] },
		"of no timer": func(items []farstore.Change) []farstore.Change {
			return append(items, farstore.Change{Key: slices.Concat(items[len(items)-1].Key, []byte("x")), Value: []byte{}})
		},
	} {
		w := newTwins(t)
		w.do(timersWith(10, 10_000, labelsFor)...)
		w.far.spill(nil)
		w.far.stores().Damage(damage) // the tags are the last keys
		if err := w.far.f.Scrub(func(int) bool { return true }); !errors.Is(err, farstore.ErrDamaged) {
			t.Errorf("a tag is %s: the scrub says %v", name, err)
		}
	}
}
