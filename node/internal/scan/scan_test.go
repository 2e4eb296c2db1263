package scan

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
)

// fakeShards has the sorted IDs of each shard.
type fakeShards struct {
	ids [][]string
	err error
}

func (f *fakeShards) Shards() int { return len(f.ids) }

func (f *fakeShards) ListShard(_ context.Context, shard int, query raftfsm.ListQuery) (raftfsm.ListPage, error) {
	var page raftfsm.ListPage
	for _, id := range f.ids[shard] {
		if id <= query.After {
			continue
		}
		if len(page.Timers) == query.Limit {
			page.More = true
			break
		}
		page.Timers = append(page.Timers, raftfsm.Status{Record: &raftfsm.Record{ID: id}})
		page.Last = id
	}
	return page, f.err
}

var twoAtATime = raftfsm.ListQuery{Limit: 2}

func describe(piece Piece) string {
	text := fmt.Sprint(piece.Shard, ":")
	for _, timer := range piece.Timers {
		text += timer.Record.ID
	}
	return text
}

// checkPieces runs a scan, and compares the pieces that it visits.
func checkPieces(t *testing.T, shards *fakeShards, act func(Piece) Verdict, want ...string) {
	t.Helper()
	var got []string
	err := New(shards).Run(t.Context(), twoAtATime, func(_ context.Context, piece Piece) (Verdict, error) {
		got = append(got, describe(piece))
		return act(piece), nil
	})
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("visited %v (%v), want %v", got, err, want)
	}
}

func TestEachShardIsScannedFromItsBeginning(t *testing.T) {
	t.Parallel()
	shards := &fakeShards{ids: [][]string{{"x", "y", "z"}, {}, {"a"}}}
	checkPieces(t, shards, func(Piece) Verdict { return Next }, "0:xy", "0:z", "1:", "2:a")
}

func TestAgainReadsFromTheSamePlace(t *testing.T) {
	t.Parallel()
	shards := &fakeShards{ids: [][]string{{"a", "b", "c"}, {"d"}}}
	deleteAll := func(piece Piece) Verdict {
		if len(piece.Timers) == 0 {
			return Next
		}
		shards.ids[piece.Shard] = shards.ids[piece.Shard][len(piece.Timers):]
		return Again
	}
	checkPieces(t, shards, deleteAll, "0:ab", "0:c", "0:", "1:d", "1:")
}

func TestTimersThatASplitMovesAreFound(t *testing.T) {
	t.Parallel()
	shards := &fakeShards{ids: [][]string{{"a", "b", "c", "d"}}}
	split := func(Piece) Verdict {
		shards.ids = [][]string{{"a", "c"}, {"b", "d"}}
		return Next
	}
	checkPieces(t, shards, split, "0:ab", "0:c", "1:bd")
}

func TestErrorsLeaveTheCursor(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken")
	for name, c := range map[string]struct{ read, visit error }{"read": {read: broken}, "visit": {visit: broken}} {
		scanner := New(&fakeShards{ids: [][]string{{"a"}}, err: c.read})
		visit := func(context.Context, Piece) (Verdict, error) { return Next, c.visit }
		var cursor Cursor
		if err := scanner.Step(t.Context(), &cursor, twoAtATime, visit); !errors.Is(err, broken) || cursor != (Cursor{}) {
			t.Errorf("%s fails: got %v, cursor %+v", name, err, cursor)
		}
		if err := scanner.Run(t.Context(), twoAtATime, visit); !errors.Is(err, broken) {
			t.Errorf("%s fails: the scan ended with %v", name, err)
		}
	}
}

func TestAScanRestsAndEndsWithItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 29*time.Millisecond)
		defer cancel()
		pieces := 0
		err := New(&fakeShards{ids: [][]string{{}}}).Run(ctx, twoAtATime, func(context.Context, Piece) (Verdict, error) {
			pieces++
			time.Sleep(time.Millisecond)
			return Again, nil
		})
		// Each piece takes 1 ms, and is followed by a rest of 2 ms.
		if !errors.Is(err, context.DeadlineExceeded) || pieces != 10 {
			t.Errorf("%d pieces, %v", pieces, err)
		}
	})
}
