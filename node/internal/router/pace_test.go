package router

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// Lists in a loop took the processors from timers of other shards.
func TestListsGiveWay(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		firing         bool
		lists, page    int
		prefix         string
		deadline, want time.Duration
	}{
		"nothing fires":      {false, 1, 1000, "{a}", time.Hour, 0},
		"small pages":        {true, 1, smallPage, "{a}", time.Hour, 0},
		"one list":           {true, 1, 1000, "{a}", time.Hour, 1800 * time.Millisecond},
		"two share the rate": {true, 2, 1000, "{a}", time.Hour, 3800 * time.Millisecond},
		"of all shards":      {true, 1, 1000, "", time.Hour, 3600 * time.Millisecond},
		"a crowd":            {true, 50, 1000, "{a}", time.Hour, 10 * maxPageWait},
		"in a hurry":         {true, 1, 1000, "{a}", 20 * time.Millisecond, 90 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			page := raftfsm.ListPage{Timers: slices.Repeat([]raftfsm.Status{statusOf("a", 0)}, c.page)}
			r, began := routerOver(&fakeShard{page: page}), time.Now()
			var all sync.WaitGroup
			for range c.lists {
				all.Go(func() {
					for range 10 {
						if c.firing {
							r.TimerDelivered()
						}
						ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
						sure(r.List(ctx, raftfsm.ListQuery{Prefix: c.prefix}))
						cancel()
					}
				})
			}
			all.Wait()
			if time.Since(began) != c.want {
				t.Errorf("%s: ten pages took %v, want %v", name, time.Since(began), c.want)
			}
		})
	}
}

// Timers that fire every few seconds each met a list at full speed.
func TestListsGiveWayThroughAPause(t *testing.T) {
	t.Parallel()
	for pause, paced := range map[time.Duration]bool{5 * time.Second: true, pacedFor: false} {
		var p listPacer
		var fired time.Time
		p.delivered.Store(true)
		p.reserve(fired, raftfsm.ListQuery{}, 1000)
		p.reserve(fired.Add(pause), raftfsm.ListQuery{}, 1000)
		if wait := p.reserve(fired.Add(pause), raftfsm.ListQuery{}, 1000); (wait > 0) != paced {
			t.Errorf("%v after the last fire a page waits %v", pause, wait)
		}
	}
}

// The first page comes at once. One that goes on with a list is followed by a rest, which ends with its call. An
// export does not rest.
func TestListsRest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		slow := &slowLister{}
		r := routerOver(slow)
		for _, c := range []struct {
			query              raftfsm.ListQuery
			takes, limit, rest time.Duration
		}{
			{raftfsm.ListQuery{}, 5 * time.Millisecond, time.Minute, 0},
			{raftfsm.ListQuery{After: "a"}, 5 * time.Millisecond, time.Minute, 10 * time.Millisecond},
			{raftfsm.ListQuery{After: "a"}, time.Second, time.Minute, maxRest},
			{raftfsm.ListQuery{After: "a"}, 5 * time.Millisecond, 8 * time.Millisecond, 8 * time.Millisecond},
			{raftfsm.ListQuery{After: "a", Export: true}, 5 * time.Millisecond, time.Minute, 0},
		} {
			slow.takes = c.takes
			ctx, cancel := context.WithTimeout(t.Context(), c.takes+c.limit)
			defer cancel()
			began := time.Now()
			if _, err := r.ListShard(ctx, 0, c.query); err != nil || time.Since(began) != c.takes+c.rest {
				t.Errorf("%+v: it rested for %v, %v", c, time.Since(began)-c.takes, err)
			}
		}
	})
}

// While timers fired, an export got the 2,500 timers a second of any other list.
func TestExportsHaveAPaceOfTheirOwn(t *testing.T) {
	t.Parallel()
	const listed, exported = 400 * time.Millisecond, 4 * time.Millisecond
	var p listPacer
	var now time.Time
	p.delivered.Store(true)
	for i, page := range []struct {
		query raftfsm.ListQuery
		wait  time.Duration
	}{
		{query: raftfsm.ListQuery{}, wait: 0},
		{query: raftfsm.ListQuery{Export: true}, wait: 0},
		{query: raftfsm.ListQuery{Export: true}, wait: exported},
		{query: raftfsm.ListQuery{Export: true, Prefix: "{a}"}, wait: 2 * exported},
		{query: raftfsm.ListQuery{Filter: &logv1.Filter{Search: "a"}}, wait: listed},
		{query: raftfsm.ListQuery{ByTime: &logv1.ByTime{}}, wait: maxPageWait},
	} {
		if wait := p.reserve(now, page.query, 1000); wait != page.wait {
			t.Errorf("page %d waits %v, want %v", i, wait, page.wait)
		}
	}
}

// A page from a view has no ID to go on from, so a small one passed for a first page, which never waits.
func TestSmallPagesOfAnExportArePaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := routerOver(&listedShard{timers: []raftfsm.Status{statusOf("a", 0)}})
		r.TimerDelivered()
		began := time.Now()
		for range 2 {
			sure(r.ListShard(t.Context(), 0, raftfsm.ListQuery{Export: true, View: "view", Limit: 1}))
		}
		if waited, want := time.Since(began), time.Second/exportedTimersPerSecond; waited != want {
			t.Errorf("the second page waited for %v, want %v", waited, want)
		}
	})
}

// slowLister takes its time for a list.
type slowLister struct {
	fakeShard
	takes time.Duration
}

func (s *slowLister) List(ctx context.Context, query raftfsm.ListQuery) (raftfsm.ListPage, error) {
	loop.Sleep(ctx, s.takes)
	return s.fakeShard.List(ctx, query)
}
