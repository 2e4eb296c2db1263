package node

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
)

func collectAll[T any](items iter.Seq2[T, error]) (all []T) {
	for item, err := range items {
		all = append(all, must(item, err))
	}
	return all
}

// The lists by time, on three nodes, so that the queries and their pages travel between them.
func TestListsByTime(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := newTestCluster(t, 6), t.Context()
		c.startAll(3)
		shop := c.tenant("shop", client.NamespaceSettings{Retention: new(time.Hour)})

		// Of 90 timers, a third succeeds, and the others die of one of two causes.
		var timers []client.Timer
		for i := range 90 {
			timers = append(timers, client.Timer{
				ID:      fmt.Sprintf("{order-%d}/pay", i),
				Queue:   "pay",
				Payload: []byte{byte(i % 3)},
				Retry:   client.RetryPolicy{MaxAttempts: 1},
			})
		}
		must(shop.ScheduleBatch(ctx, timers))
		handler := func(_ context.Context, d client.Delivery) error {
			return []error{nil, fmt.Errorf("no card for %s", d.ID), errors.New("HTTP 503 Service Unavailable")}[d.Payload[0]]
		}
		stop := workUntil(t, shop, "pay", handler, func() error {
			if n := must(shop.Count(ctx, client.CountQuery{})); n > 0 {
				return fmt.Errorf("%d timers are left", n)
			}
			return nil
		})
		stop()

		testFinishedList(t, shop)
		testLetterList(t, shop)

		// The redriven timers are due already, so they come before these.
		must(shop.Schedule(ctx, client.Timer{ID: "a-later", After: 2 * time.Hour, Queue: "q"}))
		must(shop.Schedule(ctx, client.Timer{ID: "b-sooner", After: time.Hour, Queue: "q"}))
		byDue := collectAll(shop.List(ctx, client.ListQuery{Sort: client.SortByDue, Limit: 7}))
		if len(byDue) != 32 || byDue[30].ID != "b-sooner" || byDue[31].ID != "a-later" {
			t.Errorf("by due time: %d timers, ending with %v", len(byDue), byDue[len(byDue)-1].ID)
		}
		search := client.Filter{Search: "ORDER-"}
		if n := must(shop.Count(ctx, client.CountQuery{Filter: search})); n != 30 {
			t.Errorf("the search finds %d timers, want 30", n)
		}
		cursor := must(shop.ListPage(ctx, client.ListQuery{Sort: client.SortByDue, Limit: 1})).Next
		for _, other := range []client.ListQuery{{}, {Sort: client.SortByDue, Filter: search}} {
			other.Cursor = cursor
			_, err := shop.ListPage(ctx, other)
			if refused, ok := errors.AsType[*client.InvalidError](err); !ok || refused.Field != "cursor" {
				t.Errorf("the cursor of another query: %v", err)
			}
		}
	})
}

func testFinishedList(t *testing.T, shop *client.Client) {
	ctx := t.Context()
	all := collectAll(shop.Finished(ctx, client.FinishedQuery{Limit: 8}))
	newestFirst := func(a, b client.TimerStatus) int { return b.Finished.Compare(a.Finished) }
	if len(all) != 90 || !slices.IsSortedFunc(all, newestFirst) {
		t.Fatalf("%d finished timers, sorted: %v", len(all), slices.IsSortedFunc(all, newestFirst))
	}
	oldest := all[89].Finished
	for _, c := range []struct {
		query client.FinishedQuery
		want  int64
	}{
		{client.FinishedQuery{States: []client.State{client.Fired}, Queue: "pay"}, 30},
		{client.FinishedQuery{States: []client.State{client.Dead, client.Expired}}, 60},
		{client.FinishedQuery{Queue: "other"}, 0},
		{client.FinishedQuery{Search: "order-8"}, 11},
		{client.FinishedQuery{Prefix: "{order-8}"}, 1},
		{client.FinishedQuery{From: oldest}, 90},
		{client.FinishedQuery{Before: oldest}, 0},
	} {
		if page := must(shop.FinishedPage(ctx, c.query)); page.Total != c.want || page.Retention != time.Hour {
			t.Errorf("%+v: total %d, want %d; retention %v", c.query, page.Total, c.want, page.Retention)
		}
	}
}

// testLetterList leaves 30 redriven timers.
func testLetterList(t *testing.T, shop *client.Client) {
	ctx := t.Context()
	letters := collectAll(shop.DeadLetters(ctx, client.DeadQuery{NewestFirst: true, Limit: 7}))
	newestFirst := func(a, b client.DeadLetter) int { return b.Died.Compare(a.Died) }
	if len(letters) != 60 || !slices.IsSortedFunc(letters, newestFirst) {
		t.Fatalf("%d dead letters, sorted: %v", len(letters), slices.IsSortedFunc(letters, newestFirst))
	}
	var groups []string
	for _, group := range must(shop.ErrorGroups(ctx, client.DeadQuery{})) {
		groups = append(groups, fmt.Sprint(group.Count, " ", group.Name))
	}
	if want := []string{"30 HTTP 503 Service Unavailable", "30 no card for {*}/pay"}; !slices.Equal(groups, want) {
		t.Errorf("got the groups %q, want %q", groups, want)
	}

	// The keys of a sorted list name the right shards.
	i := slices.IndexFunc(letters, func(l client.DeadLetter) bool { return l.Timer.Payload[0] == 1 })
	for _, step := range []struct {
		call    func(context.Context, client.Letters) (int64, error)
		letters client.Letters
		want    int64
	}{
		{shop.Purge, client.Letters{Keys: []string{letters[i].Key}}, 1},
		{shop.Purge, client.Letters{All: true, Search: "no such text"}, 0},
		{shop.Purge, client.Letters{All: true, Search: "NO CARD"}, 29},
		{shop.Redrive, client.Letters{All: true, ErrorGroup: "HTTP 503 Service Unavailable", Queue: "other"}, 0},
		{shop.Redrive, client.Letters{All: true, ErrorGroup: "HTTP 503 Service Unavailable"}, 30},
	} {
		if got := must(step.call(ctx, step.letters)); got != step.want {
			t.Errorf("%+v: %d dead letters, want %d", step.letters, got, step.want)
		}
	}
}
