package raftfsm

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// The model sorts all timers. Each call must return the first of those that it has looked at, and say where they end.
func TestListByTimeHasTheFirstTimers(t *testing.T) {
	t.Parallel()
	for seed := range uint64(10) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		r := newReplica(t, Options{})
		r.apply(beginAtNewestLevel(1, 1000))
		entry, due := &logv1.Entry{Epoch: 1, ClockMs: 1000}, map[string]int64{}
		var want []string
		for i := range 1 + rnd.IntN(3*scanStep) {
			id := fmt.Sprintf("{%s-%d}/expire", []string{"Order", "cart"}[rnd.IntN(2)], i)
			due[id] = 2000 + rnd.Int64N(40) // many share a millisecond
			entry.Commands = append(entry.Commands, schedule(id, due[id]))
			if strings.Contains(id, "Order") {
				want = append(want, id)
			}
		}
		r.apply(entry)
		slices.SortFunc(want, func(a, b string) int { return cmp.Or(cmp.Compare(due[a], due[b]), cmp.Compare(a, b)) })

		var got []string
		query := ListQuery{Filter: &logv1.Filter{Search: "oRDER-"}, Limit: 1 + rnd.IntN(60), ByTime: &logv1.ByTime{}}
		for first := true; first || query.ByTime.After != nil; first = false {
			page := r.f.List(query)
			if page.More || page.Count != int64(len(want)) || (page.End != nil && len(page.Timers) != query.Limit) {
				t.Fatalf("seed %d: more %v, count %d of %d, %d timers", seed, page.More, page.Count, len(want), len(page.Timers))
			}
			got = append(got, ids(page)...)
			query.ByTime.After = page.End
		}
		if !slices.Equal(got, want) {
			t.Errorf("seed %d: got %v, want %v", seed, got, want)
		}

		// A call that may look at few timers goes on where the one before has stopped.
		query.ScanLimit = 1 + rnd.IntN(2*scanStep)
		count, calls := int64(0), 0
		for page := (ListPage{More: true}); page.More; calls++ {
			page = r.f.List(query)
			count, query.After = count+page.Count, page.Last
		}
		if wantCalls := (len(due)-1)/query.ScanLimit + 1; count != int64(len(want)) || calls != wantCalls {
			t.Errorf("seed %d: %d timers in %d calls, want %d in %d", seed, count, calls, len(want), wantCalls)
		}
	}
}

// The due time of a frozen timer moves with the clock. Sorted by that, the timer would be on every page, without an end.
func TestFrozenTimersComeLastAndOnce(t *testing.T) {
	t.Parallel()
	now := int64(1000)
	r := newReplica(t, Options{Now: func() int64 { now++; return now }})
	r.apply(beginAtNewestLevel(1, 1000))
	r.one(1, 1000, schedule("far", 1_000_000))
	for _, id := range []string{"b", "a"} {
		r.one(1, 1000, schedule(id, 5000))
		r.one(1, 1000, &Command{Kind: &logv1.Command_Pause{Pause: &logv1.Pause{Namespace: "default", Id: id, Freeze: true}}})
	}
	var got []string
	query := ListQuery{Limit: 1, ByTime: &logv1.ByTime{}}
	for first := true; (first || query.ByTime.After != nil) && len(got) < 10; first = false {
		page := r.f.List(query)
		got, query.ByTime.After = append(got, ids(page)...), page.End
	}
	if want := []string{"far", "a", "b"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
