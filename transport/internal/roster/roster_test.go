package roster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

func expectListed(t *testing.T, r *Roster, queue string, want ...string) {
	t.Helper()
	var got []string
	for _, w := range r.List("shop", queue) {
		got = append(got, fmt.Sprint(w.Name, " ", w.Queue, " ", w.Deliveries))
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAStreamLeavesAtOnceAndAPollerLingers(t *testing.T) {
	t.Parallel()
	now := time.Unix(1e9, 0)
	r := New(func() time.Time { return now })
	poller := Worker{Namespace: "shop", Name: "poller", Polls: true}
	stream := r.Begin(Worker{Namespace: "shop", Name: "stream"}, "mail")
	r.Begin(Worker{Namespace: "bank", Name: "stranger"}, "mail")
	for range 2 {
		poll := r.Begin(poller, "mail", "orders")
		poll.Delivered([]*carillonv1.Delivery{{Queue: "orders"}})
		poll.End()
	}
	expectListed(t, r, "", "poller mail 0", "poller orders 2", "stream mail 0")

	now = now.Add(linger - time.Second)
	r.Renew(poller)
	now = now.Add(linger - time.Second)
	expectListed(t, r, "mail", "poller mail 0", "stream mail 0")

	stream.End()
	stream.Delivered([]*carillonv1.Delivery{{Queue: "mail"}})
	expectListed(t, r, "mail", "poller mail 0")
	now = now.Add(time.Second)
	expectListed(t, r, "")
	if r.idle != 0 || len(r.workers) != 1 {
		t.Errorf("%d idle entries and %d workers are left, want only the stranger", r.idle, len(r.workers))
	}
}

// A caller that takes a new name for each call must not fill the memory, and must not hide the running calls of others.
func TestEverNewNamesAreBounded(t *testing.T) {
	t.Parallel()
	now := time.Unix(1e9, 0)
	r := New(func() time.Time { return now })
	for i := range maxIdle + 100 {
		r.Begin(Worker{Namespace: "bank", Name: fmt.Sprint(i), Polls: true}, "mail").End()
	}
	if len(r.workers) != maxIdle {
		t.Errorf("got %d workers, want %d", len(r.workers), maxIdle)
	}
	r.Begin(Worker{Namespace: "shop", Name: "waiting", Polls: true}, "mail")
	expectListed(t, r, "", "waiting mail 0")

	now = now.Add(linger)
	r.Begin(Worker{Namespace: "shop", Name: "stream"}, "mail")
	if len(r.workers) != 2 {
		t.Errorf("got %d workers without anybody listing them, want the 2 that are running", len(r.workers))
	}
}
