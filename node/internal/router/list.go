package router

import (
	"context"
	"fmt"
	"sync"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// scanBudget is how many timers one page of a list with a filter looks at, in all shards together. It bounds the time of
// a call; the cost is that a rare match takes many short pages.
const scanBudget = 100_000

// List returns one page of the timers of all shards, in the order of their IDs or by time.
func (r *Router) List(ctx context.Context, query raftfsm.ListQuery) (raftfsm.ListPage, error) {
	if query.Limit <= 0 || query.Limit > raftfsm.MaxPageItems {
		query.Limit = raftfsm.MaxPageItems
	}
	var page raftfsm.ListPage
	err := r.withLayout(ctx, func(layout metadata.Layout) (err error) {
		query.Shards = layout.Count
		if query.ByTime != nil {
			page, err = r.listByTime(ctx, layout, query)
			return err
		}
		if query.Filter != nil {
			query.ScanLimit = min(raftfsm.MaxScan, scanBudget/layout.Count)
		}
		page, err = r.mergePages(ctx, layout, query)
		return err
	})
	if err != nil {
		return raftfsm.ListPage{}, err
	}
	r.paceList(ctx, query, page)
	return page, nil
}

// ListShard reads a page of one shard at its leader.
func (r *Router) ListShard(ctx context.Context, s int, query raftfsm.ListQuery) (raftfsm.ListPage, error) {
	var page raftfsm.ListPage
	err := r.withLayout(ctx, func(layout metadata.Layout) (err error) {
		query.Shards = layout.Count
		page, err = r.readPage(ctx, s, query)
		return err
	})
	if err == nil && query.Export {
		r.paceList(ctx, query, page)
	}
	return page, err
}

// Count adds up what all shards count.
func (r *Router) Count(ctx context.Context, query raftfsm.ListQuery) (int64, error) {
	count, _, err := r.CountWithFirst(ctx, query)
	return count, err
}

// CountWithFirst is Count that also returns the timer which is due first, if the query sets First.
func (r *Router) CountWithFirst(ctx context.Context, query raftfsm.ListQuery) (int64, *raftfsm.Record, error) {
	total := &tally{}
	err := r.withLayout(ctx, func(layout metadata.Layout) error {
		total = &tally{}
		query.Shards = layout.Count
		return eachShardOf(ctx, layout, query, func(ctx context.Context, s int) error {
			return r.walkShard(ctx, s, func() raftfsm.ListQuery { return query }, total.add)
		})
	})
	return total.count, total.first, err
}

// walkShard passes all pages of one shard to add. A shard looks at a bounded number of timers at a time, so it is asked
// until it has seen all. nextQuery is called before each page.
func (r *Router) walkShard(ctx context.Context, s int, nextQuery func() raftfsm.ListQuery, add func(raftfsm.ListPage)) error {
	for after := ""; ; {
		query := nextQuery()
		query.After = after
		page, err := r.readPage(ctx, s, query)
		if err != nil {
			return err
		}
		if page.More && page.Last <= query.After {
			return fmt.Errorf("read shard %d: no progress after ID %q", s, query.After)
		}
		add(page)
		if !page.More {
			return nil
		}
		after = page.Last
	}
}

// tally adds up the pages of a count.
type tally struct {
	mu    sync.Mutex
	count int64           // guarded by mu
	first *raftfsm.Record // guarded by mu
}

func (t *tally) add(page raftfsm.ListPage) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.count += page.Count
	if len(page.Timers) == 0 {
		return
	}
	if record := page.Timers[0].Record; t.first == nil || record.NextDue < t.first.NextDue {
		t.first = record
	}
}

// readPage reads a page of one shard, for a query whose Shards is set. A page that continues a list is followed by a rest,
// unless it is for an export.
func (r *Router) readPage(ctx context.Context, s int, query raftfsm.ListQuery) (raftfsm.ListPage, error) {
	if err := checkListLevel(r.deps.Cluster.Level(), query); err != nil {
		return raftfsm.ListPage{}, err
	}
	list := shardRead[raftfsm.ListPage, *logv1.PageRead, *logv1.Page]{
		local:   func(local Shard) (raftfsm.ListPage, error) { return local.List(ctx, query) },
		method:  peerrpc.List,
		request: listQueryToProto(query),
		decode:  pageFromProto,
	}
	if query.After != "" && !query.Export {
		pacer := NewWalkPacer(ctx)
		defer pacer.Rest()
	}
	return list.run(ctx, r, s)
}

// checkListLevel refuses a query that the leader of some shard may not understand. An older node skips unknown fields, so
// it would answer with timers that were not asked for.
func checkListLevel(level uint32, query raftfsm.ListQuery) error {
	if field, value := query.Above(level); field != "" {
		return apierr.InvalidBecause(field, value, metadata.NeedsUpgrade)
	}
	return nil
}

// eachShardOf is eachShard for the shards that can have timers of a query. A read costs a shard a round of Raft, which its
// timers wait for, so the other shards are left alone.
func eachShardOf(
	ctx context.Context, layout metadata.Layout, query raftfsm.ListQuery, do func(ctx context.Context, s int) error,
) error {
	if onOneShard(query) {
		return do(ctx, layout.ShardOf(query.Namespace, query.Prefix))
	}
	return eachShard(ctx, layout, do)
}

// onOneShard reports whether one shard has all timers of a query, because its prefix has a whole hash tag.
func onOneShard(query raftfsm.ListQuery) bool {
	return !query.Dead && carillonv1.HasHashTag(query.Prefix)
}
