package router

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
)

// timedShard lists by time as a shard does: the first timers among the few that one call looks at.
type timedShard struct {
	fakeShard
	timers []raftfsm.Status // sorted by ID
}

func (l *timedShard) List(_ context.Context, q raftfsm.ListQuery) (raftfsm.ListPage, error) {
	const look = 30
	var page raftfsm.ListPage
	for _, s := range l.timers {
		if s.Record.ID <= q.After {
			continue
		}
		if page.More = page.Count == look; page.More {
			break
		}
		page.Count++
		page.Last = s.Record.ID
		after, until := q.ByTime.After, q.ByTime.Until
		if (after == nil || q.Compare(s.Position(), after) > 0) && (until == nil || q.Compare(s.Position(), until) <= 0) {
			page.Timers = append(page.Timers, s)
		}
	}
	slices.SortFunc(page.Timers, func(a, b raftfsm.Status) int { return q.Compare(a.Position(), b.Position()) })
	if len(page.Timers) > q.Limit {
		page.Timers = page.Timers[:q.Limit]
		page.End = page.Timers[q.Limit-1].Position()
	}
	return page, nil
}

// Page by page, with random limits and payloads, a list by time has each timer once, in order, and always the same total.
func TestListByTimeIsTheSortedUnion(t *testing.T) {
	t.Parallel()
	for seed := range uint64(12) {
		rnd := rand.New(rand.NewPCG(seed, 9))
		query := raftfsm.ListQuery{Finished: seed%2 == 0, ByTime: &logv1.ByTime{}}
		local := make([]*timedShard, 1+rnd.IntN(10))
		for s := range local {
			local[s] = &timedShard{}
		}
		var want []raftfsm.Status
		for i := range rnd.IntN(300) {
			status, s := statusOf(fmt.Sprintf("t%04d", i), rnd.IntN(2)*rnd.IntN(100<<10)), local[rnd.IntN(len(local))]
			status.Record.NextDue = 1 + rnd.Int64N(50)
			want, s.timers = append(want, status), append(s.timers, status)
		}
		slices.SortFunc(want, func(a, b raftfsm.Status) int { return query.Compare(a.Position(), b.Position()) })

		var got []raftfsm.Status
		r := routerOver(local...)
		for first := true; first || query.ByTime.After != nil; first = false {
			query.Limit = 1 + rnd.IntN(80)
			page := sure(r.List(t.Context(), query))
			size := 0
			for _, timer := range page.Timers {
				size += recordBytes(timer.Record)
			}
			if page.Count != int64(len(want)) || len(page.Timers) > query.Limit || size > raftfsm.MaxPageBytes {
				t.Fatalf("seed %d: total %d of %d; %d timers, %d bytes", seed, page.Count, len(want), len(page.Timers), size)
			}
			got, query.ByTime.After = append(got, page.Timers...), page.End
		}
		if !slices.EqualFunc(got, want, func(a, b raftfsm.Status) bool { return a.Record == b.Record }) {
			t.Errorf("seed %d: got %d timers, want %d in order", seed, len(got), len(want))
		}
	}
}

// An older leader skips the fields of a query that it does not know, and would answer with other timers.
func TestNewQueriesNeedTheirFeatureLevel(t *testing.T) {
	t.Parallel()
	c := newTestCluster(1, "n1")
	c.set("n1", 0, &listedShard{})
	c.level = 3
	r := c.routers["n1"]
	for field, query := range map[string]raftfsm.ListQuery{
		"sort":         {ByTime: &logv1.ByTime{}},
		"newest_first": {ByTime: &logv1.ByTime{}, Dead: true},
		"call":         {ByTime: &logv1.ByTime{}, Finished: true},
		"search":       {Filter: &logv1.Filter{Search: "order"}},
		"error_group":  {Filter: &logv1.Filter{ErrorGroup: "timeout"}, Dead: true},
		"failing":      {Filter: &logv1.Filter{Failing: true}},
	} {
		_, listErr := r.List(t.Context(), query)
		_, countErr := r.Count(t.Context(), query)
		_, shardErr := r.ListShard(t.Context(), 0, query)
		for _, err := range []error{listErr, countErr, shardErr} {
			if refused, ok := errors.AsType[*shard.InvalidError](err); !ok || refused.Field != field {
				t.Errorf("%s: got %v", field, err)
			}
		}
	}
	sure(r.List(t.Context(), raftfsm.ListQuery{Filter: &logv1.Filter{Queue: "q"}}))
}
