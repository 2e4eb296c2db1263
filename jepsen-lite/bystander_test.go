package main

import (
	"errors"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

func TestBystanderJudge(t *testing.T) {
	t.Parallel()
	seconds := func(from, to int64) interval { return interval{from: time.Unix(from, 0), to: time.Unix(to, 0)} }
	failovers, prompt := []interval{seconds(100, 110)}, wait{interval: seconds(1, 1)}
	down := errors.New("connection refused")
	for name, c := range map[string]struct {
		write wait
		green bool
	}{
		"slow":                    {write: wait{interval: seconds(10, 12)}},
		"failed":                  {write: wait{interval: seconds(10, 10), err: down}},
		"slow in a failover":      {write: wait{interval: seconds(101, 104)}, green: true},
		"failed in a failover":    {write: wait{interval: seconds(101, 101), err: down}, green: true},
		"refused in a failover":   {write: wait{interval: seconds(101, 101), err: local.ErrRefused}},
		"too slow for a failover": {write: wait{interval: seconds(101, 120)}},
	} {
		b := &bystander{writes: []wait{prompt, c.write}, deliveries: []wait{prompt}}
		if _, err := b.judge(failovers); (err == nil) != c.green {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// A recurring timer that was held back skips to its newest run, which looks punctual.
func TestBystanderCountsSkippedRunsAsLate(t *testing.T) {
	t.Parallel()
	b := &bystander{delivered: map[string]bool{}}
	for _, second := range []int64{1, 2, 9} {
		at := time.Unix(second, 0)
		if err := b.handle(t.Context(), client.Delivery{ID: tickID, Due: at, Received: at}); err != nil {
			t.Fatal(err)
		}
	}
	if got := b.deliveries[2].length(); got != 6*time.Second {
		t.Errorf("got a wait of %v, want 6s", got)
	}
	if b.checkDelivered(time.Unix(20, 0)) == nil {
		t.Error("a recurring timer that has stopped is no error")
	}
}
