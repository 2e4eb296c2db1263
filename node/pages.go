package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// listParallel is how many shards one call that asks all of them asks at a time: it bounds the memory of a list at so
// many pages.
const listParallel = 8

// lookBudget is how many timers one list with a filter looks at, all shards together: it bounds the time of a call.
const lookBudget = 100_000

const (
	// listRest is how many times as long as a page took the next one is put off, listRestMax the most.
	listRest    = 2
	listRestMax = 20 * time.Millisecond
)

// List merges the pages of all shards in the order of the IDs.
func (r *router) List(ctx context.Context, q raftfsm.ListQuery) (raftfsm.ListPage, error) {
	if q.Limit <= 0 || q.Limit > raftfsm.MaxPageItems {
		q.Limit = raftfsm.MaxPageItems
	}
	var merged *pageMerge
	err := r.located(ctx, func(l layout) error {
		if q.Shards = l.count; q.Filter != nil {
			q.Look = min(raftfsm.MaxLook, lookBudget/l.count)
		}
		merged = &pageMerge{limit: q.Limit, bytes: raftfsm.MaxPageBytes}
		return l.each(ctx, q, func(ctx context.Context, s int) error {
			page, err := r.page(ctx, s, q)
			if err == nil {
				merged.add(page)
			}
			return err
		})
	})
	if err != nil {
		return raftfsm.ListPage{}, err
	}
	return merged.page(), nil
}

// Count adds up what all shards count. A shard looks at a bounded number of timers at a time, so it is asked again until
// it has seen all.
func (r *router) Count(ctx context.Context, q raftfsm.ListQuery) (int64, error) {
	var count atomic.Int64
	one := func(ctx context.Context, s int) error {
		q := q
		for more := true; more; {
			page, err := r.page(ctx, s, q)
			if err != nil {
				return err
			}
			if page.More && page.Last <= q.After {
				return fmt.Errorf("count shard %d: it does not come past %q", s, q.After)
			}
			count.Add(page.Count)
			more, q.After = page.More, page.Last
		}
		return nil
	}
	err := r.located(ctx, func(l layout) error {
		count.Store(0)
		q.Shards = l.count
		return l.each(ctx, q, one)
	})
	return count.Load(), err
}

// each calls do for each shard that the query is about, a few at a time. The first error ends it: one shard that cannot be read
// makes the answer wrong. To ask a shard costs it a round of Raft, which its timers wait for, so one that can have nothing is left alone: of
// IDs that begin with a whole part in braces, all are on one.
func (l layout) each(ctx context.Context, q raftfsm.ListQuery, do func(ctx context.Context, s int) error) error {
	shards := l.count
	switch {
	case shards == 0:
		return errNotFormed
	case !q.Dead && carillonv1.HashTag(q.Prefix) != q.Prefix:
		return do(ctx, l.shardOf(q.Namespace, q.Prefix))
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	next := make(chan int, shards)
	for s := range shards {
		next <- s
	}
	close(next)
	var all sync.WaitGroup
	for range min(listParallel, shards) {
		all.Go(func() {
			for s := range next {
				if err := do(ctx, s); err != nil {
					cancel(err)
					return
				}
			}
		})
	}
	all.Wait()
	return context.Cause(ctx)
}

// ListShard reads a page of one shard at its leader.
func (r *router) ListShard(ctx context.Context, s int, q raftfsm.ListQuery) (page raftfsm.ListPage, err error) {
	err = r.located(ctx, func(l layout) error {
		q.Shards = l.count
		page, err = r.page(ctx, s, q)
		return err
	})
	return page, err
}

// page is ListShard for a reader who knows of q.Shards. A page that goes on with a list is followed by a rest: lists in a loop leave most of
// the time of the processors to what is due.
func (r *router) page(ctx context.Context, s int, q raftfsm.ListQuery) (raftfsm.ListPage, error) {
	if q.After != "" {
		began := r.now()
		defer func() { sleep(ctx, min(listRest*r.now().Sub(began), listRestMax)) }()
	}
	return read(ctx, r, s, func(local localShard) (raftfsm.ListPage, error) { return local.List(ctx, q) }, methodList, queryToProto(q), pageFromProto)
}

// pageMerge joins the pages of the shards into one page in the order of the IDs. What lies behind the last ID of a page
// that has more behind it is not known to be complete, so it is left for the next page.
type pageMerge struct {
	limit, bytes int

	mu    sync.Mutex
	items []raftfsm.Status // guarded by mu; sorted by ID, within both limits
	more  bool             // guarded by mu: something is left out
	end   string           // guarded by mu: the last ID up to which all is known; "" means all
}

func (m *pageMerge) add(page raftfsm.ListPage) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.items = append(m.items, page.Timers...)
	slices.SortFunc(m.items, func(a, b raftfsm.Status) int { return cmp.Compare(a.Record.ID, b.Record.ID) })
	if page.More {
		m.cut(page.Last)
	}
	size := 0
	for i, s := range m.items {
		if size += recordBytes(s.Record); i == m.limit || i > 0 && size > m.bytes {
			m.cut(m.items[i-1].Record.ID)
			break
		}
	}
	if m.end == "" {
		return
	}
	keep := len(m.items)
	for keep > 0 && m.items[keep-1].Record.ID > m.end {
		keep--
	}
	clear(m.items[keep:])
	m.items = m.items[:keep]
}

// cut says that nothing behind the ID belongs to this page.
func (m *pageMerge) cut(id string) {
	m.more = true
	if m.end == "" || id < m.end {
		m.end = id
	}
}

func (m *pageMerge) page() raftfsm.ListPage {
	m.mu.Lock()
	defer m.mu.Unlock()
	return raftfsm.ListPage{Timers: m.items, More: m.more, Last: m.end}
}

// recordBytes is what a timer takes of a page, with some room for the framing.
func recordBytes(r *raftfsm.Record) int {
	n := 96 + len(r.Namespace) + len(r.ID) + len(r.Queue) + len(r.Payload) + len(r.ContentType) + len(r.LastError)
	for _, pairs := range [][]*raftfsm.Pair{r.Headers, r.Labels} {
		for _, p := range pairs {
			n += 8 + len(p.Key) + len(p.Value)
		}
	}
	if r.Extra != nil {
		n += r.Extra.SizeVT()
	}
	return n
}
