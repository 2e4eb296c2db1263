package transport

import (
	"context"
	"slices"
	"testing"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// A redrive by text names its letters by key. It must never send a command without keys, which would mean all letters.
func TestRedriveByTextTakesOnlyListedLetters(t *testing.T) {
	t.Parallel()
	d, backend := newDeadShards(3)
	backend.onShard = func(s int, q raftfsm.ListQuery) (raftfsm.ListPage, error) {
		if q.Filter.GetSearch() != "timeout" || s != 2 {
			return raftfsm.ListPage{}, nil
		}
		return d.list(s, q)
	}
	h := serve(t, testConfig(), backend)
	resp, err := h.deliveries.Redrive(t.Context(), &carillonv1.RedriveRequest{Search: "timeout"})
	if left := len(slices.Concat(d.letters...)); err != nil || resp.Redriven != 3 || resp.More || left != 45 {
		t.Errorf("got %v, %v; %d letters are left", resp, err, left)
	}
}

// The retry of a redrive by text lists other letters than the first try, and the shard answers from memory. The caller
// must learn that these letters are left.
func TestRetriedRedriveByTextReportsMore(t *testing.T) {
	t.Parallel()
	d, backend := newDeadShards(1)
	clear(d.letters[1:])
	backend.onApply = func(context.Context, *raftfsm.Command) Outcome {
		return Outcome{Result: raftfsm.Result{Count: 5}}
	}
	h := serve(t, testConfig(), backend)
	resp, err := h.deliveries.Redrive(t.Context(), &carillonv1.RedriveRequest{ErrorGroup: "no", RequestId: "again"})
	if err != nil || resp.Redriven != 5 || !resp.More {
		t.Errorf("got %v, %v", resp, err)
	}
}
