package router

import (
	"context"
	"math"
	"slices"
	"sync"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/raftfsm"
)

// mergePages makes one page of the pages of the shards.
//
// Any shard could have the whole page, but to ask each for that much would read most timers many times. IDs are spread
// evenly as a rule, so each shard is asked for a little more than its share. Shards that may have more for the page are
// then asked to go on, with twice the share each round. Nothing is read twice, and a page costs in proportion to its bytes.
func (r *Router) mergePages(ctx context.Context, layout metadata.Layout, query raftfsm.ListQuery) (raftfsm.ListPage, error) {
	merged := &pageMerger{maxItems: query.Limit}
	share := firstShare(query, layout.Count)
	// resumeAfter has the last ID of each shard that has filled its share and has more.
	resumeAfter := make([]string, layout.Count)
	mustResume := func(id string) bool { return id != "" && merged.wantsAfter(id) }

	for round := 0; round == 0 || slices.ContainsFunc(resumeAfter, mustResume); round++ {
		err := eachShardOf(ctx, layout, query, func(ctx context.Context, s int) error {
			ask := share
			if round > 0 {
				if !mustResume(resumeAfter[s]) {
					return nil
				}
				ask.After = resumeAfter[s]
			}
			page, err := r.readPage(ctx, s, ask)
			if err != nil {
				return err
			}
			resumeAfter[s] = ""
			if page.More && page.Last > ask.After && filledShare(page, ask) {
				resumeAfter[s] = page.Last
				page.More = false // it does not end the merged page yet
			}
			merged.add(page)
			return nil
		})
		if err != nil {
			return raftfsm.ListPage{}, err
		}
		share.Limit = min(2*share.Limit, query.Limit)
		share.Bytes = min(2*share.Bytes, raftfsm.MaxPageBytes)
	}
	for _, id := range resumeAfter {
		if id != "" {
			merged.add(raftfsm.ListPage{More: true, Last: id})
		}
	}
	return merged.page(), nil
}

// firstShare is what each shard is asked for at first: its share of the page's timers and three standard deviations, and one
// and a half times its share of the bytes. With a filter, or among dead letters, the matches may be spread in any way, so
// only the bytes are shared.
func firstShare(query raftfsm.ListQuery, shards int) raftfsm.ListQuery {
	const spareItems = 4 // for the smallest shares
	if onOneShard(query) {
		return query
	}
	query.Bytes = 3 * raftfsm.MaxPageBytes / (2 * shards)
	if query.Filter == nil && !query.Dead {
		share := float64(query.Limit) / float64(shards)
		query.Limit = min(query.Limit, int(share+3*math.Sqrt(share))+spareItems)
	}
	return query
}

// filledShare reports that a shard's page has ended for its size, and not because the shard has looked at enough timers.
func filledShare(page raftfsm.ListPage, share raftfsm.ListQuery) bool {
	size := 0
	for _, timer := range page.Timers {
		size += recordBytes(timer.Record)
	}
	return share.Bytes > 0 && (len(page.Timers) >= share.Limit || size >= share.Bytes*3/4)
}

// pageMerger joins the pages of the shards in the order of the IDs. If a shard has more behind its page, what the others
// have behind that page's last ID may have gaps, so it is left for the next page.
type pageMerger struct {
	maxItems int // set before sharing

	mu    sync.Mutex
	items []raftfsm.Status // guarded by mu; sorted by ID, within maxItems and raftfsm.MaxPageBytes
	more  bool             // guarded by mu; something is left out
	end   string           // guarded by mu; the last ID up to which all timers are known, or empty if all are
}

func (m *pageMerger) add(page raftfsm.ListPage) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.items = mergeByID(m.items, page.Timers)
	if page.More {
		m.endAt(page.Last)
	}
	size := 0
	for i, timer := range m.items {
		size += recordBytes(timer.Record)
		if i == m.maxItems || (i > 0 && size > raftfsm.MaxPageBytes) {
			m.endAt(m.items[i-1].Record.ID)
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

// mergeByID adds timers to others, in place. Both are sorted by ID, and so is the result.
func mergeByID(into, added []raftfsm.Status) []raftfsm.Status {
	old := len(into)
	into = append(into, added...)
	for end := len(into) - 1; len(added) > 0; end-- {
		last := len(added) - 1
		if old > 0 && into[old-1].Record.ID > added[last].Record.ID {
			old--
			into[end] = into[old]
		} else {
			into[end], added = added[last], added[:last]
		}
	}
	return into
}

// endAt notes that nothing behind the ID belongs to this page. The caller holds mu.
func (m *pageMerger) endAt(id string) {
	m.more = true
	if m.end == "" || id < m.end {
		m.end = id
	}
}

// wantsAfter reports whether a timer behind the ID could still belong to the page.
func (m *pageMerger) wantsAfter(id string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.items) == m.maxItems {
		return id < m.items[m.maxItems-1].Record.ID
	}
	return m.end == "" || id < m.end
}

func (m *pageMerger) page() raftfsm.ListPage {
	m.mu.Lock()
	defer m.mu.Unlock()
	return raftfsm.ListPage{Timers: m.items, More: m.more, Last: m.end}
}

// recordBytes is about what a timer takes of a page.
func recordBytes(r *raftfsm.Record) int {
	const recordFraming, pairFraming = 96, 8
	size := recordFraming + len(r.Namespace) + len(r.ID) + len(r.Queue)
	size += len(r.Payload) + len(r.ContentType) + len(r.LastError)
	for _, pairs := range [][]*raftfsm.Pair{r.Headers, r.Labels} {
		for _, pair := range pairs {
			size += pairFraming + len(pair.Key) + len(pair.Value)
		}
	}
	if r.Extra != nil {
		size += r.Extra.SizeVT()
	}
	return size
}
