package raftfsm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

// twins are two leaders with the same timers, of which only one spills. The clock stands at 1000.
type twins struct {
	t          *testing.T
	far, plain *replica
	// shift is by how much the time-zone rules have moved all local times.
	shift int64
	// keys counts those that were read from the store.
	keys int
}

func newTwins(t *testing.T) *twins {
	w := &twins{t: t}
	o := Options{Rules: shiftedZone{shift: &w.shift}}
	w.far, w.plain = newReplica(t, withStore(o, 1000)), newReplica(t, o)
	for _, r := range []*replica{w.far, w.plain} {
		r.apply(beginAtNewestLevel(1, 1000))
		r.f.Lead(1)
	}
	return w
}

// do applies commands to both, in one entry.
func (w *twins) do(cmds ...*Command) {
	w.t.Helper()
	for _, r := range []*replica{w.far, w.plain} {
		var copies []*Command
		for _, c := range cmds {
			copies = append(copies, proto.CloneOf(c))
		}
		entry, _ := r.prepared(1, 1000, copies...)
		results := r.apply(entry).Results
		if i := slices.IndexFunc(results, func(r Result) bool { return r.Code != OK }); i >= 0 || len(results) != len(cmds) {
			w.t.Fatalf("not all of %d commands were applied: %+v", len(cmds), results)
		}
	}
}

// spill spills all far timers, and counts the keys that are read from then on.
func (w *twins) spill() {
	w.far.spill(nil)
	c := &w.far.f.s.far
	if _, counts := c.store.(countingStore); !counts {
		c.store = countingStore{Store: c.store, keys: &w.keys}
	}
}

type countingStore struct {
	farstore.Store
	keys *int
}

func (s countingStore) View() farstore.View { return countingView{View: s.Store.View(), keys: s.keys} }

type countingView struct {
	farstore.View
	keys *int
}

func (v countingView) Get(key []byte) ([]byte, error) {
	*v.keys++
	return v.View.Get(key)
}

func (v countingView) Scan(from, below []byte, visit func(key, value []byte) bool) error {
	return v.View.Scan(from, below, func(key, value []byte) bool {
		*v.keys++
		return visit(key, value)
	})
}

func (w *twins) sameAnswers(q ListQuery, pace Pace) {
	w.t.Helper()
	got, want := answers(w.far.f, q, pace), answers(w.plain.f, q, nil)
	for i := range max(len(got), len(want)) {
		if i >= len(got) || i >= len(want) || got[i] != want[i] {
			w.t.Fatalf("%+v: from line %d on there is\n%.400q, want\n%.400q", q, i, got[i:min(i+2, len(got))], want[i:min(i+2, len(want))])
		}
	}
}

func (w *twins) sameForecast(q ForecastQuery) {
	w.t.Helper()
	got := slices.Collect(messageTexts(must(w.far.f.Forecast(q))))
	if want := slices.Collect(messageTexts(must(w.plain.f.Forecast(q)))); !slices.Equal(got, want) {
		w.t.Fatalf("%+v: the forecast is\n%q, want\n%q", q, got, want)
	}
}

// addMixed adds timers of all kinds that are due within 100 hours, many of them at the same instant.
func (w *twins) addMixed(random *rand.Rand, n int) {
	var schedules, pauses []*Command
	for i := range n {
		m := &logv1.Schedule{
			Namespace: []string{"default", "default", "default", "other"}[random.IntN(4)],
			Id:        fmt.Sprint("t", i),
			Queue:     "q",
			DueMs:     1500 + random.Int64N(100)*hourMillis,
			Payload:   fmt.Append(nil, "payload ", i),
			Labels:    []*Pair{{Key: "third", Value: fmt.Sprint(i % 3)}},
		}
		switch random.IntN(12) {
		case 0:
			m.Queue, m.Extra = "local", &logv1.Extra{Local: &logv1.Local{WallMs: m.DueMs, DueMs: m.DueMs}}
		case 1:
			m.Queue, m.Extra = "expiring", &logv1.Extra{ExpiryMs: m.DueMs + 1000}
		case 2:
			m.Queue, m.Touch = "touched", &logv1.Touch{SlackMs: 3 * hourMillis}
			m.IsDelay, m.DelayMs, m.DueMs = true, m.DueMs, 0
		case 3, 4:
			m.Extra = &logv1.Extra{Repeat: &logv1.Repeat{EveryMs: hourMillis, Overlap: overlapSkip, Misfire: misfireOne}}
		}
		schedules = append(schedules, scheduleOf(m))
		if m.Namespace == "default" && m.Queue == "q" && random.IntN(5) == 0 {
			pauses = append(pauses, pauseTimer(m.Id, m.Extra == nil && random.IntN(3) == 0))
		}
	}
	w.do(schedules...)
	w.do(pauses...)
}

func randomQuery(random *rand.Rand) ListQuery {
	sometimes := func() bool { return random.IntN(4) == 0 }
	filter := &logv1.Filter{
		Recurring: sometimes(),
		HasFrom:   sometimes(),
		FromMs:    1500 + random.Int64N(70)*hourMillis,
		HasBefore: sometimes(),
	}
	filter.BeforeMs = filter.FromMs + random.Int64N(30)*hourMillis
	if sometimes() {
		filter.Queue = []string{"q", "local", "expiring", "touched"}[random.IntN(4)]
	}
	if sometimes() {
		filter.States = []uint32{uint32([]State{Pending, Paused, Firing}[random.IntN(3)])}
	}
	if sometimes() {
		filter.Labels = []*Pair{{Key: "third", Value: "1"}}
	}
	q := ListQuery{Filter: filter, Limit: 10 + random.IntN(40), ScanLimit: 20 + random.IntN(100)}
	if sometimes() {
		q.Namespace = "other"
	}
	if sometimes() {
		q.Prefix = "t1"
	}
	return q
}

// A timer may wake long before it is due, the zone of a local time may have moved it either way, and after a split the
// counts include timers of another shard.
func TestReadsOfFarTimersAreExact(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	w := newTwins(t)
	w.addMixed(random, 200)
	w.spill()
	compare := func() {
		t.Helper()
		for range 40 {
			w.shift = (random.Int64N(3) - 1) * 26 * hourMillis
			q := randomQuery(random)
			w.sameAnswers(q, nil)
			w.sameForecast(ForecastQuery{
				Namespace: q.Namespace,
				Queue:     q.Filter.Queue,
				From:      random.Int64N(100) * hourMillis,
				Step:      hourMillis,
				Steps:     1 + random.IntN(60),
			})
		}
	}
	compare()

	w.far.load(20*hourMillis, nil)
	w.far.slot("t17")
	w.do(fenceOf(&logv1.Gate{Step: FenceCut, Modulus: 2, Shards: 2}))
	compare()

	snapshot := must(w.plain.f.Snapshot())
	defer snapshot.Release()
	for part := range snapshot.Leftovers(Part{Shard: 1, Modulus: 2}) {
		w.do(importOf(part))
	}
	compare()
	if w.far.f.s.far.strays {
		t.Error("the reads have not noticed that the other shard's timers are gone")
	}
}

// The lead of a queue cannot be found again without reading the store.
func TestRestartKeepsHowEarlyFarTimersWake(t *testing.T) {
	t.Parallel()
	g := newFarLeader(t, 0, 1)
	g.must(OK, touchOf("a", 8000, 0, &logv1.Touch{SlackMs: 500}))
	g.spill(nil)
	g.restart()
	page := g.f.List(ListQuery{Count: true, Filter: &logv1.Filter{HasFrom: true, FromMs: 9000}})
	if page.Count != 1 || g.f.FarStats().Timers != 1 {
		t.Errorf("%d timers are counted, want 1; %+v", page.Count, g.f.FarStats())
	}
}

// addPlain adds so many timers to a queue, a millisecond apart.
func (w *twins) addPlain(namespace, queue string, n int, firstDue int64) {
	var cmds []*Command
	for i := range n {
		id := fmt.Sprint(queue, (i*7919)%n) // the order of IDs is not that of time
		cmds = append(cmds, scheduleOf(&logv1.Schedule{Namespace: namespace, Id: id, Queue: queue, DueMs: firstDue + int64(i)}))
	}
	w.do(cmds...)
}

func TestTimersThatMoveDuringACountAreCountedOnce(t *testing.T) {
	t.Parallel()
	w := newTwins(t)
	w.addPlain("default", "q", 3*scanStep, 10_000)
	for _, filter := range []*logv1.Filter{nil, {HasFrom: true, FromMs: 10_005, HasBefore: true, BeforeMs: 20_000}} {
		w.spill()
		w.far.load(10_000+scanStep+50, nil)
		moves := 0
		w.sameAnswers(ListQuery{Filter: filter, Limit: 300}, paceFunc(func() bool {
			moves++
			w.spill()
			w.far.load(10_000+int64(moves%2)*2*scanStep, nil)
			return true
		}))
		if moves < 2 {
			t.Errorf("the timers were moved only %d times", moves)
		}
	}
}

func TestReadsOfFarTimersCostByTheirAnswer(t *testing.T) {
	t.Parallel()
	w := newTwins(t)
	w.addPlain("default", "q", 1000, 10_000)
	w.addPlain("default", "r", 1000, 10_000)
	w.addPlain("small", "q", 8, 20_000)
	w.do(repeating("nightly", 30_000, 0, &logv1.Repeat{EveryMs: hourMillis, Overlap: overlapSkip, Misfire: misfireOne}))
	w.do(pauseTimer("q0", false))
	w.spill()
	stats := w.far.f.FarStats()

	byTime := &logv1.ByTime{}
	narrow := &logv1.Filter{HasFrom: true, FromMs: 10_500, HasBefore: true, BeforeMs: 10_510}
	paused := &logv1.Filter{States: []uint32{uint32(Paused)}}
	// A timer on a page takes three keys beside its record: its summary, the one behind that, and the record again.
	for name, c := range map[string]struct {
		query ListQuery
		keys  int
	}{
		"count":              {ListQuery{Count: true}, 0},
		"count of a queue":   {ListQuery{Count: true, Filter: &logv1.Filter{Queue: "r"}}, 0},
		"count of a state":   {ListQuery{Count: true, Filter: paused}, 0},
		"count of schedules": {ListQuery{Count: true, Filter: &logv1.Filter{Recurring: true}}, 0},
		"count with first":   {ListQuery{Count: true, First: true}, 10},
		"count of a range":   {ListQuery{Count: true, Filter: narrow}, 20},
		"overdue":            {ListQuery{Filter: &logv1.Filter{HasBefore: true, BeforeMs: 1000}}, 0},
		"failing":            {ListQuery{ByTime: byTime, Filter: &logv1.Filter{Failing: true, Missed: true}}, 0},
		"firing":             {ListQuery{Filter: &logv1.Filter{States: []uint32{uint32(Firing)}}}, 0},
		"unknown queue":      {ListQuery{Filter: &logv1.Filter{Queue: "s"}}, 0},
		"schedules by ID":    {ListQuery{Filter: &logv1.Filter{Recurring: true}}, 2},
		"schedules by time":  {ListQuery{ByTime: byTime, Filter: &logv1.Filter{Recurring: true}}, 5},
		"first page":         {ListQuery{ByTime: byTime, Limit: 10}, 60},
		"later page":         {ListQuery{ByTime: &logv1.ByTime{After: &logv1.ListPosition{Ms: 10_700}}, Limit: 10}, 60},
		"the only paused":    {ListQuery{ByTime: byTime, Filter: paused, Limit: 10}, 20},
		"small namespace":    {ListQuery{Namespace: "small", ByTime: byTime}, 40},
		"range by ID":        {ListQuery{Filter: narrow, ScanLimit: 1000}, farStretch + 50},
	} {
		w.keys = 0
		got, want := allCalls(w.far.f, c.query, nil), allCalls(w.plain.f, c.query, nil)
		if w.keys > c.keys {
			t.Errorf("%s: %d keys were read, want at most %d", name, w.keys, c.keys)
		}
		if got.Count != want.Count || !slices.Equal(ids(got), ids(want)) {
			t.Errorf("%s: got %v of %d, want %v of %d", name, ids(got), got.Count, ids(want), want.Count)
		}
	}
	for query, keys := range map[ForecastQuery]int{
		{From: 1000, Step: 1000, Steps: 9}:                      0,
		{From: 10_000, Step: 10, Steps: 2}:                      40,
		{Namespace: "small", From: 1000, Step: 1000, Steps: 60}: 11,
	} {
		w.keys = 0
		w.sameForecast(query)
		if w.keys > keys {
			t.Errorf("%+v: %d keys were read, want at most %d", query, w.keys, keys)
		}
	}
	if after := w.far.f.FarStats(); after != stats {
		t.Errorf("reading has moved timers: %+v, before %+v", after, stats)
	}
}

func TestLongReadsOfFarTimersEnd(t *testing.T) {
	t.Parallel()
	w := newTwins(t)
	w.addPlain("default", "q", 1000, 10_000)
	w.spill()
	wide := ListQuery{Count: true, Filter: &logv1.Filter{HasBefore: true, BeforeMs: 20_000}}
	never := paceFunc(func() bool { return false })
	for name, read := range map[string]func(){
		"count":    func() { w.far.f.ListAtPace(wide, never) },
		"forecast": func() { must(w.far.f.ForecastAtPace(ForecastQuery{From: 10_000, Step: 7, Steps: 1000}, never)) },
	} {
		w.keys = 0
		read()
		if w.keys > 2*scanStep {
			t.Errorf("%s: %d keys were read, though the read was ended", name, w.keys)
		}
	}

	errUnreadable := errors.New("the disk cannot be read")
	w.far.stores().BeforeRead = func() error { return errUnreadable }
	w.far.f.List(wide)
	if _, views := w.far.stores().InUse(); !errors.Is(w.far.f.Err(), errUnreadable) || views > 0 || w.far.f.s.table.alive > 0 {
		t.Errorf("after a failed read the error is %v, and %d views are open", w.far.f.Err(), views)
	}
}

// A job that cancels a backlog must go on when memory is short. One that changes far timers must wait while its copies cannot
// be spilled.
func TestJobOverFarTimersIsRefusedWithNewTimers(t *testing.T) {
	t.Parallel()
	g := newFarLeaderAt(t, 0, 1, farLevel)
	g.spillTimers(2)
	g.must(OK, schedule("overdue", 500))
	for id, want := range map[string]Growth{"t0": NewTimers, "overdue": Byproducts} {
		if got := g.f.GrowthOf(forJob("cancel-1", cancel(id))); got != want {
			t.Errorf("%s: the growth is %d, want %d", id, got, want)
		}
	}
}
