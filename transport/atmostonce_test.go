package transport

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
)

const commitTakes = 10 * time.Millisecond

// onceSource is a shard with at-most-once timers without end.
type onceSource struct {
	shard     uint32
	unsent    *executor.Unsent
	completed *atomic.Int64
}

func (s *onceSource) Shard() uint32 { return s.shard }

func (s *onceSource) Take(q executor.Queue, most int) executor.Taken {
	var deliveries []executor.Delivery
	for range min(most, 2) {
		id := fmt.Sprint("once", s.completed.Add(1))
		deliveries = append(deliveries, executor.Delivery{
			Record: &raftfsm.Record{Namespace: q.Namespace, ID: id, Queue: q.Name, Extra: &logv1.Extra{AtMostOnce: true}},
			Token:  raftfsm.Token{Shard: s.shard, Namespace: q.Namespace, ID: id},
		})
	}
	c := executor.NewCompletion(len(deliveries), s.unsent)
	time.AfterFunc(commitTakes, func() { c.Finish(deliveries) })
	return executor.Taken{Completion: c}
}

// Each shard of each node was offered the whole credit of a Receive, and what was completed beyond it stayed in memory.
func TestReceiveCompletesNoMoreThanItsMax(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		far := serve(t, testConfig(), &fakeBackend{})
		near := beside(t, far.tunnel, &fakeBackend{})
		var completed atomic.Int64
		for _, most := range []int32{1, 5, 50} {
			for shard := range uint32(16) {
				h := []*harness{near, far}[shard%2]
				h.server.hub.Ready(&onceSource{shard: shard, completed: &completed}, queueNamed("q"))
			}
			got, err := near.receive(t.Context(), most, 0, "q")
			if n := completed.Swap(0); len(got) != int(most) || n != int64(most) {
				t.Errorf("max %d: %d were completed and %d delivered, %v", most, n, len(got), err)
			}
		}
	})
}

// A timer that is completed for a worker who leaves during the commit would be lost if it did not go to the next one.
func TestCompletedTimerOutlivesItsSubscriber(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h, q := NewHub(), queueNamed("q")
		unsent := executor.NewUnsent(executor.UnsentOptions{
			Ready:   h.Ready,
			Now:     time.Now,
			TimeOf:  func(string) int64 { return 0 },
			Paused:  func(executor.Queue) bool { return false },
			Deleted: func(string) bool { return false },
			Logger:  slog.New(slog.DiscardHandler),
		})
		var completed atomic.Int64
		h.Ready(&onceSource{unsent: unsent, completed: &completed}, q)
		leaves := h.subscribe(q)
		h.grant(leaves, 3)
		if got := h.take(leaves, nil); len(got) != 0 || h.outstanding(leaves) != 3 {
			t.Errorf("before the commit: got %v, %d are outstanding", ids(got), h.outstanding(leaves))
		}
		h.unsubscribe(leaves)
		time.Sleep(2 * commitTakes)
		next := h.subscribe(q)
		h.grant(next, 3)
		if got := fmt.Sprint(ids(h.take(next, nil))); got != "[once1 once2]" || completed.Load() != 2 {
			t.Errorf("the next worker got %s of %d", got, completed.Load())
		}
	})
}
