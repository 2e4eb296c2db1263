package transport

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/convert"
)

func pageOf(ids ...string) (page raftfsm.ListPage) {
	for _, id := range ids {
		page.Timers = append(page.Timers, raftfsm.Status{Record: &raftfsm.Record{ID: id}, State: raftfsm.Pending})
	}
	return page
}

// exportPages returns the IDs of each page of an export, and "error" for a call that fails and is repeated.
func exportPages(h *harness, request *carillonv1.ListRequest) (pages []string) {
	for len(pages) < 100 {
		resp, err := h.timers.List(h.t.Context(), request)
		if err != nil {
			pages = append(pages, "error")
			continue
		}
		var ids []string
		for _, timer := range resp.Timers {
			ids = append(ids, timer.Timer.Id)
		}
		pages = append(pages, strings.Join(ids, " "))
		request.Cursor = resp.NextCursor
		if request.Cursor == "" {
			break
		}
	}
	return pages
}

func TestExportReadsShardAfterShard(t *testing.T) {
	t.Parallel()
	failures := 2
	backend := &fakeBackend{onShard: func(s int, q raftfsm.ListQuery) (page raftfsm.ListPage, err error) {
		switch fmt.Sprint(s, " ", q.View, q.After) {
		case "0 ":
			page = pageOf("z")
			page.More, page.View = true, "VIEW"
		case "0 VIEW":
			page = pageOf("y")
		case "3 ":
			page = pageOf("a:1")
			page.More, page.Last = true, "a:1"
		case "3 a:1":
			page = pageOf("b")
		case "9 ":
			if failures > 0 {
				failures--
				return page, shard.ErrUnavailable
			}
			page = pageOf("c", "d", "e")
		case "15 ":
			page = pageOf("f")
		}
		return page, nil
	}}
	got := exportPages(serve(t, testConfig(), backend), &carillonv1.ListRequest{Export: true, Limit: 3})
	if want := []string{"z", "y a:1", "b", "error", "c d e", "f"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// splitBackend has a 17th shard, of which it hears only when it lists.
type splitBackend struct {
	fakeBackend
	heard atomic.Int32
}

func (b *splitBackend) Shards() int { return b.fakeBackend.Shards() + int(b.heard.Load()) }

func (b *splitBackend) List(context.Context, raftfsm.ListQuery) (raftfsm.ListPage, error) {
	b.heard.Store(1)
	return raftfsm.ListPage{}, nil
}

// A node that has not heard of a split must neither end an export before the new shard nor refuse to read that.
func TestExportGoesOnAtANodeThatHasNotHeardOfASplit(t *testing.T) {
	t.Parallel()
	request := &carillonv1.ListRequest{Export: true}
	request.Cursor = convert.ExportCursor(request, convert.ExportPosition{Shard: 15, Shards: 17, Parts: 1, FirstShards: 16})
	backend := &splitBackend{}
	backend.onShard = func(s int, _ raftfsm.ListQuery) (raftfsm.ListPage, error) { return pageOf(fmt.Sprint(s)), nil }
	if got, want := exportPages(serve(t, testConfig(), backend), request), []string{"15 16"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// An older node would refuse the cursor of an export, so one that begins during an upgrade stays a list by ID.
func TestExportIsAListByIDBelowItsLevel(t *testing.T) {
	t.Parallel()
	config, level := testConfig(), uint32(3)
	config.Level = func() uint32 { return level }
	backend := &fakeBackend{onList: func(q raftfsm.ListQuery) (raftfsm.ListPage, error) {
		level = 4
		if q.After == "a" {
			return pageOf("b"), nil
		}
		return raftfsm.ListPage{Timers: pageOf("a").Timers, More: true, Last: "a"}, nil
	}}
	got := exportPages(serve(t, config, backend), &carillonv1.ListRequest{Export: true})
	if want := []string{"a", "b"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestExportRefusesWhatItCannotDo(t *testing.T) {
	t.Parallel()
	h := serve(t, testConfig(), &fakeBackend{})
	cursorOf := func(prefix string, shard int) string {
		at := convert.ExportPosition{Shard: shard, Shards: 17, Parts: 1, FirstShards: 16}
		return convert.ExportCursor(&carillonv1.ListRequest{Prefix: prefix}, at)
	}
	for _, c := range []struct {
		field   string
		request *carillonv1.ListRequest
	}{
		{"filter", &carillonv1.ListRequest{Export: true, Filter: &carillonv1.Filter{Queue: "q"}}},
		{"parts", &carillonv1.ListRequest{Export: true, Parts: 17}},
		{"parts", &carillonv1.ListRequest{Parts: 2}},
		{"sort", &carillonv1.ListRequest{Export: true, Sort: carillonv1.Sort_SORT_ID}},
		{"cursor", &carillonv1.ListRequest{Export: true, Cursor: cursorOf("other", 1)}},
		{"cursor", &carillonv1.ListRequest{Export: true, Cursor: cursorOf("", -1)}},
		{"cursor", &carillonv1.ListRequest{Export: true, Cursor: cursorOf("", 16)}},
		{"cursor", &carillonv1.ListRequest{Cursor: cursorOf("", 1)}},
	} {
		_, err := h.timers.List(t.Context(), c.request)
		if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "invalid "+c.field) {
			t.Errorf("%v: got %v, want that the %s is refused", c.request, err, c.field)
		}
	}
}
