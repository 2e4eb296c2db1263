package router

import (
	"context"
	"slices"
	"sync"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// listByTime walks all shards as a count does. Each call to a shard returns the first timers by time among those that it
// has looked at, so the first timers of all calls together are the page.
func (r *Router) listByTime(ctx context.Context, layout metadata.Layout, query raftfsm.ListQuery) (raftfsm.ListPage, error) {
	merged := &timeMerger{query: query}
	err := eachShardOf(ctx, layout, query, func(ctx context.Context, s int) error {
		return r.walkShard(ctx, s, merged.nextQuery, merged.add)
	})
	return merged.page, err
}

// timeMerger joins the pages of a list by time. A page that has left timers out ends the merged page at its own End.
type timeMerger struct {
	query raftfsm.ListQuery // set before sharing

	mu   sync.Mutex
	page raftfsm.ListPage // guarded by mu
}

// nextQuery asks only for timers that could still belong to the page, so later calls return few.
func (m *timeMerger) nextQuery() raftfsm.ListQuery {
	m.mu.Lock()
	defer m.mu.Unlock()
	query := m.query
	query.ByTime = &logv1.ByTime{After: query.ByTime.After, Until: m.page.End, GroupErrors: query.ByTime.GroupErrors}
	return query
}

func (m *timeMerger) add(page raftfsm.ListPage) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.page.Count += page.Count
	for _, group := range page.Groups.Sorted() {
		m.page.Groups.Add(group.Name, group.Count, group.LastDiedMs)
	}
	if page.End != nil && !m.isBehindEnd(page.End) {
		m.page.End = page.End
	}
	timers := append(m.page.Timers, page.Timers...)
	slices.SortFunc(timers, func(a, b raftfsm.Status) int { return m.query.Compare(a.Position(), b.Position()) })
	kept, size := 0, 0
	for kept < len(timers) && !m.isBehindEnd(timers[kept].Position()) {
		size += recordBytes(timers[kept].Record)
		if kept == m.query.Limit || (kept > 0 && size > raftfsm.MaxPageBytes) {
			m.page.End = timers[kept-1].Position()
			break
		}
		kept++
	}
	m.page.Timers = slices.Delete(timers, kept, len(timers))
}

// isBehindEnd reports whether a position is known to belong to a later page. The caller holds mu.
func (m *timeMerger) isBehindEnd(position *logv1.ListPosition) bool {
	return m.page.End != nil && m.query.Compare(position, m.page.End) > 0
}
