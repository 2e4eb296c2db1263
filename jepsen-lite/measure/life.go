package measure

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

const (
	// Batches are scheduled, each due lifeAhead later, while fewer than lifeOpen timers are on their way. So what is measured can go on for
	// ever: a system that accepts faster than it fires is not asked for more than it fires.
	lifeAhead = 100 * time.Millisecond
	lifeOpen  = 20_000
	// lifeWarm is how long the load goes on before it counts.
	lifeWarm = 3 * time.Second
	// lifeWait bounds the wait for what is left afterwards.
	lifeWait = 30 * time.Second
)

// lives counts the timers that have come to the worker, each once.
type lives struct {
	ids        ids
	seen       [1 << 20]atomic.Uint32 // a bit for each number
	open       int64                  // how many may be on their way
	sent, came atomic.Int64
}

func (l *lives) handle(id string) {
	i, ok := l.ids.number(id)
	if !ok {
		return
	}
	if bit := uint32(1) << (i % 32); l.seen[i/32].Or(bit)&bit == 0 {
		l.came.Add(1)
	}
}

// life is T8: how many timers a second a system takes through their whole life, again and again: scheduled on a majority's disks, due
// lifeAhead later, delivered to a worker and acked.
func (d *driver) life(ctx context.Context) ([]Row, error) {
	l := &lives{ids: newIDs(), open: lifeOpen}
	stop := d.working(ctx, l.handle)
	rate, c, err := d.keepBusy(ctx, l, d.Schedule)
	if err == nil {
		err = l.awaitRest(ctx)
	}
	row := Row{"T8", "Whole lives per second, in batches", "10x NATS, 1.5x PostgreSQL", []float64{rate}}
	return withCost(row, c), errors.Join(err, stop())
}

// keepBusy schedules timers as fast as they are delivered, and returns how many a second that are.
func (d *driver) keepBusy(ctx context.Context, l *lives, schedule scheduler) (rate float64, c cost, err error) {
	from := time.Now().Add(lifeWarm)
	var watched error
	var watching sync.WaitGroup
	watching.Go(func() { rate, c, watched = d.watch(ctx, l, from) })
	end := from.Add(d.duration)
	_, err = load{fillCallers, fillBatch, 0, end}.run(ctx, func(ctx context.Context, first, n int64) error {
		for first+n-l.came.Load() > l.open {
			if err := local.Pause(ctx, time.Millisecond); err != nil || time.Now().After(end) {
				return err
			}
		}
		due, timers := time.Now().Add(lifeAhead), make([]Timer, n)
		for k := range timers {
			timers[k] = d.timer(l.ids, first+int64(k), due)
		}
		l.sent.Add(n)
		return schedule(ctx, timers)
	})
	watching.Wait()
	return rate, c, errors.Join(err, watched)
}

// awaitRest waits until all timers that were sent have come.
func (l *lives) awaitRest(ctx context.Context) error {
	for end := time.Now().Add(lifeWait); l.came.Load() < l.sent.Load(); {
		if time.Now().After(end) {
			return fmt.Errorf("%d timers never came", l.sent.Load()-l.came.Load())
		}
		if err := local.Pause(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// watch counts lives from an instant on.
func (d *driver) watch(ctx context.Context, l *lives, from time.Time) (rate float64, c cost, err error) {
	if err := pause(ctx, from); err != nil {
		return 0, c, err
	}
	m, err := d.mark()
	before := l.came.Load()
	if err == nil {
		err = pause(ctx, m.at.Add(d.duration))
	}
	if err != nil {
		return 0, c, err
	}
	came := l.came.Load() - before
	rate = float64(came) / time.Since(m.at).Seconds()
	c, err = d.since(m, came)
	return rate, c, err
}
