package raftfsm

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// This file is what reads are compared with: a look at each timer of a replica that has all in memory.

// scanned is the timers of a query by ID.
func scanned(f *FSM, q ListQuery) (all []Status) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fits := f.reader.filterFor(q)
	for slot := range f.s.table.allSlots() {
		if r := f.s.table.at(slot); f.s.table.namespace(&r) == namespaceOrDefault(q.Namespace) && fits(slot, &r) && f.s.owns(&r) {
			all = append(all, f.reader.statusOf(slot, &r))
		}
	}
	slices.SortFunc(all, func(a, b Status) int { return cmp.Compare(a.Record.ID, b.Record.ID) })
	return all
}

// readsLikeScan compares a count, the first timer, a list by ID and some pages by time with a scan of another replica.
func readsLikeScan(t testing.TB, f, plain *FSM, q ListQuery) {
	t.Helper()
	want := scanned(plain, q)
	same := func(what string, got ListPage, count int, timers []Status) {
		t.Helper()
		if wanted := ids(ListPage{Timers: timers}); got.Count != int64(count) || !slices.Equal(ids(got), wanted) {
			t.Fatalf("%s of %+v: %.200s of %d, want %.200s of %d", what, q, fmt.Sprint(ids(got)), got.Count, fmt.Sprint(wanted), count)
		}
	}
	same("list by ID", allCalls(f, ListQuery{Namespace: q.Namespace, Filter: q.Filter}, nil), 0, want)
	q.Count = true
	same("count", allCalls(f, q, nil), len(want), nil)
	q.First = true
	slices.SortStableFunc(want, func(a, b Status) int { return cmp.Compare(a.Record.NextDue, b.Record.NextDue) })
	same("count with first", f.List(q), len(want), want[:min(1, len(want))])

	q.Count, q.First = false, false
	slices.SortFunc(want, func(a, b Status) int { return q.Compare(a.Position(), b.Position()) })
	for _, skipped := range []int{0, len(want) / 2, len(want)} {
		q.ByTime = &logv1.ByTime{}
		if skipped > 0 {
			q.ByTime.After = want[skipped-1].Position()
		}
		rest := want[skipped:]
		page := f.List(q)
		same("page by time", page, len(want), rest[:min(q.Limit, len(rest))])
		if (page.End != nil) != (len(rest) > q.Limit) {
			t.Fatalf("%+v: the page ends at %v, with %d timers to go", q, page.End, len(rest))
		}
		if len(rest) > 2 && q.Limit > 2 {
			q.ByTime.Until = rest[1].Position()
			same("page by time with an end", f.List(q), len(want), rest[:2])
		}
	}
}

func forecastsLikeScan(t testing.TB, f, plain *FSM, q ForecastQuery) {
	t.Helper()
	want := map[string]*ForecastRow{}
	rowOf := func(queue string) *ForecastRow {
		if want[queue] == nil {
			want[queue] = &ForecastRow{Namespace: q.Namespace, Queue: queue, Counts: make([]int64, q.Steps)}
		}
		return want[queue]
	}
	for _, s := range scanned(plain, ListQuery{Namespace: q.Namespace, Filter: &logv1.Filter{Queue: q.Queue}}) {
		switch row, since := rowOf(s.Record.Queue), s.Record.NextDue-q.From; {
		case s.State == Paused:
			row.Paused++
		case since < 0:
			row.Before++
		case since/q.Step >= int64(q.Steps):
			row.After++
		default:
			row.Counts[since/q.Step]++
		}
	}
	rows := must(f.Forecast(q))
	for _, row := range rows {
		if !proto.Equal(row, rowOf(row.Queue)) {
			t.Fatalf("%+v: the forecast has %v, want %v", q, row, want[row.Queue])
		}
	}
	if len(rows) != len(want) {
		t.Fatalf("%+v: the forecast has %d rows, want %d", q, len(rows), len(want))
	}
}

// labelsFor makes labels of both shapes from a number.
func labelsFor(n int) (labels []*Pair) {
	if n%5 != 0 {
		labels = append(labels, &Pair{Key: "order", Value: fmt.Sprint(n / 3)})
	}
	if n%7 != 0 {
		labels = append(labels, &Pair{Key: "plan", Value: []string{"free", "free", "free", "free", "pro"}[n/2%5]})
	}
	return labels
}

// anyFilter makes a filter for timers that have labelsFor a number below some bound, and are due about within a range.
func anyFilter(random *rand.Rand, numbers int, from, length int64) *logv1.Filter {
	sometimes := func() bool { return random.IntN(6) == 0 }
	rarely := func() bool { return random.IntN(36) == 0 }
	filter := &logv1.Filter{
		Recurring: sometimes(),
		Failing:   rarely(),
		Missed:    rarely(),
		HasFrom:   sometimes(),
		FromMs:    from + random.Int64N(length),
		HasBefore: sometimes(),
		BeforeMs:  from + random.Int64N(length),
	}
	if sometimes() {
		filter.Queue = "q"
	}
	if rarely() {
		filter.Search = "1"
	}
	for _, state := range []State{Pending, Firing, Paused} {
		if sometimes() {
			filter.States = append(filter.States, uint32(state))
		}
	}
	for _, pair := range labelsFor(random.IntN(numbers)) {
		if random.IntN(3) == 0 {
			filter.Labels = append(filter.Labels, pair)
		}
	}
	return filter
}

// modelLabels is how many sets of labels the timers of the model have.
const modelLabels = 12

// compareReads compares some reads of a replica with a scan of one that has the same state, and no far timers. It
// leaves the model's own random numbers alone.
func (r *modelRun) compareReads(reader, plain *replica) {
	r.Helper()
	random := rand.New(rand.NewPCG(reader.next, uint64(r.now)))
	readsLikeScan(r.T, reader.f, plain.f, ListQuery{Filter: anyFilter(random, modelLabels, r.now-200, 600), Limit: 3})
	step := []int64{7, 60_000, hourMillis}[random.IntN(3)]
	forecastsLikeScan(r.T, reader.f, plain.f, ForecastQuery{Namespace: DefaultNamespace, From: r.now / step * step, Step: step, Steps: 20})
}
