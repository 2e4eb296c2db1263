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
	ids  ids
	seen [1 << 20]atomic.Uint32 // a bit for each number
	came atomic.Int64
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
	l, began := &lives{ids: newIDs()}, time.Now()
	stop := d.working(ctx, l.handle)
	var rate float64
	var c cost
	var watched error
	var watching sync.WaitGroup
	watching.Go(func() { rate, c, watched = d.watch(ctx, l, began.Add(lifeWarm)) })
	done, err := load{fillCallers, fillBatch, 0, began.Add(lifeWarm + d.duration)}.run(ctx, func(ctx context.Context, first, n int64) error {
		for first+n-l.came.Load() > lifeOpen {
			if err := local.Pause(ctx, time.Millisecond); err != nil {
				return err
			}
		}
		due, timers := time.Now().Add(lifeAhead), make([]Timer, n)
		for k := range timers {
			timers[k] = d.timer(l.ids, first+int64(k), due)
		}
		return d.Schedule(ctx, timers)
	})
	watching.Wait()
	for end := time.Now().Add(lifeWait); err == nil && l.came.Load() < done; {
		if err = local.Pause(ctx, 10*time.Millisecond); time.Now().After(end) {
			err = fmt.Errorf("%d timers are left", done-l.came.Load())
		}
	}
	row := Row{"T8", "timers/s scheduled, fired, worked and acked", "10x NATS, 1.5x PostgreSQL", []float64{rate}}
	return withCost(row, c), errors.Join(err, watched, stop())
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
