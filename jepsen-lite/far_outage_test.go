package main

import (
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
)

func TestJudgeOrder(t *testing.T) {
	t.Parallel()
	delivery := func(due, dispatched, epoch int64, attempt int) client.Delivery {
		var d client.Delivery
		d.Due, d.HandedOut = time.UnixMilli(due), time.UnixMilli(dispatched)
		d.Epoch, d.Attempt = epoch, attempt
		return d
	}
	first := delivery(20, 100, 1, 1)
	for name, c := range map[string]struct {
		next   client.Delivery
		broken bool
	}{
		"in order":                {next: delivery(30, 101, 1, 1)},
		"in the same millisecond": {next: delivery(10, 100, 1, 1)},
		"under the next leader":   {next: delivery(10, 101, 2, 1)},
		"a retry":                 {next: delivery(10, 101, 1, 2)},
		"overtaken":               {next: delivery(10, 101, 1, 1), broken: true},
		"early":                   {next: delivery(102, 101, 1, 1), broken: true},
	} {
		if err := judgeOrder([]client.Delivery{c.next, first}); (err != nil) != c.broken {
			t.Errorf("%s: got %v, want a violation: %v", name, err, c.broken)
		}
	}
}
