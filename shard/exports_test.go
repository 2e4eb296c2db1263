package shard

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
)

// reversedTimers schedules timers so that the order in the table is not that of their IDs. It returns the IDs, sorted.
func reversedTimers(c *cluster, n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprintf("t%02d", i))
	}
	for _, id := range slices.Backward(ids) {
		c.propose(after(id, 24*time.Hour))
	}
	return ids
}

// exporter reads an export, three timers at a time.
type exporter struct {
	t     *testing.T
	query raftfsm.ListQuery
	ids   []string
}

func newExporter(t *testing.T) *exporter {
	return &exporter{t: t, query: raftfsm.ListQuery{Export: true, Limit: 3}}
}

func (e *exporter) next(from *node) (more bool) {
	e.t.Helper()
	page, err := from.shard.List(e.t.Context(), e.query)
	if err != nil {
		e.t.Fatal(err)
	}
	for _, timer := range page.Timers {
		e.ids = append(e.ids, timer.Record.ID)
	}
	e.query.View, e.query.After = page.View, page.Last
	return page.More
}

// rest returns the IDs of the pages that are left.
func (e *exporter) rest(from *node) []string {
	e.t.Helper()
	e.ids = nil
	for e.next(from) {
	}
	return e.ids
}

func openExports(n *node) int {
	n.shard.exports.mu.Lock()
	defer n.shard.exports.mu.Unlock()
	return n.shard.exports.open
}

func TestExportGoesOnInItsView(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		want, leader, e := reversedTimers(c, 10), c.leader(), newExporter(t)
		e.next(leader)
		first := e.ids
		c.propose(cancelOf("t00"), after("new", time.Hour))
		got := slices.Sorted(slices.Values(append(first, e.rest(leader)...)))
		if !slices.Equal(got, want) || openExports(leader) != 0 {
			t.Errorf("got %v, want %v; %d exports are open", got, want, openExports(leader))
		}
	})
}

// An export whose view is gone must not go on behind timers that it has never given.
func TestExportWithoutItsViewListsByID(t *testing.T) {
	t.Parallel()
	for _, loss := range []string{"idle", "old", "lost answer", "other prefix", "restart"} {
		t.Run(loss, func(t *testing.T) {
			t.Parallel()
			inBubble(t, 3, func(t *testing.T, c *cluster) {
				want, e := reversedTimers(c, 90), newExporter(t)
				first := c.leader()
				e.next(first)
				if e.query.View == "" {
					t.Fatal("the export has no view")
				}
				switch loss {
				case "idle":
					time.Sleep(exportIdleTimeout + time.Second)
				case "old":
					const pause = exportIdleTimeout - time.Second
					e.query.Limit = 1
					for range exportLifetime / pause {
						time.Sleep(pause)
						e.next(first)
					}
					time.Sleep(pause)
				case "lost answer":
					query := e.query
					e.next(first)
					e.query = query
				case "other prefix":
					e.query.Prefix = "t"
				case "restart":
					_ = first.stop()
					first.restart()
				}
				if got := e.rest(c.leader()); !slices.Equal(got, want) {
					t.Errorf("got %v, want %v", got, want)
				}
				time.Sleep(exportIdleTimeout + time.Second)
				if open := openExports(first); open != 0 {
					t.Errorf("%d exports are open", open)
				}
			})
		})
	}
}

func TestFewExportsHaveViews(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		want, leader := reversedTimers(c, 10), c.leader()
		for range maxExports {
			newExporter(t).next(leader)
		}
		if got := newExporter(t).rest(leader); !slices.Equal(got, want) || openExports(leader) != maxExports {
			t.Errorf("got %v, want %v; %d exports are open", got, want, openExports(leader))
		}
		if err := leader.stop(); err != nil || openExports(leader) != 0 {
			t.Errorf("%d exports are open after the stop, %v", openExports(leader), err)
		}
	})
}
