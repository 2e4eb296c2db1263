package measure

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

const (
	// steadyAhead is how long after its schedule a timer of a steady flow is due.
	steadyAhead = time.Second
	// steadyWarm is how long the flow goes on before it counts. Timers are firing by then.
	steadyWarm = steadyAhead + 500*time.Millisecond
	// steadyCallers take turns. They are so many that a slow answer does not hold up the next schedule.
	steadyCallers = 1000
	// steadyWait is how long after the last due time deliveries are waited for.
	steadyWait = 10 * time.Second
)

// flow is a steady flow of single schedules. Each timer has its instant, whatever became of those before it.
type flow struct {
	*arrivals
	began time.Time
	rate  int64
	took  []time.Duration // the latency of each schedule; written by its caller
}

// slot is when a timer is to be scheduled.
func (f *flow) slot(i int64) time.Time {
	return f.began.Add(time.Duration(i) * time.Second / time.Duration(f.rate))
}

func (f *flow) due(i int64) time.Time { return f.slot(i).Add(steadyAhead).Truncate(time.Millisecond) }

// within is the number of slots in so much time.
func (f *flow) within(d time.Duration) int64 { return f.rate * int64(d) / int64(time.Second) }

// acceptedRate is how many schedules a second were answered between two instants.
func (f *flow) acceptedRate(from, to time.Time) float64 {
	accepted := 0
	for i, took := range f.took {
		if at := f.slot(int64(i)).Add(took); !at.Before(from) && at.Before(to) {
			accepted++
		}
	}
	return float64(accepted) / to.Sub(from).Seconds()
}

// steady is T19: timers are scheduled singly at a rate, fire a second later, and are acked.
func steady(rate int64, aim string) stepFunc {
	return func(d *driver, ctx context.Context) ([]Row, error) {
		f := &flow{began: time.Now().Add(100 * time.Millisecond), rate: rate} // the worker connects meanwhile
		count := f.within(steadyWarm + d.duration)
		f.arrivals, f.took = newArrivals(count), make([]time.Duration, count)
		from, to := f.began.Add(steadyWarm), f.slot(count)

		stop := d.working(ctx, f.handle)
		var c cost
		var watched error
		var watching sync.WaitGroup
		watching.Go(func() { c, watched = d.costBetween(ctx, from, to, f.within(d.duration)) })
		err := d.sendFlow(ctx, f)
		watching.Wait()
		if err == nil {
			err = f.wait(ctx, steadyAhead+steadyWait)
		}
		if err := errors.Join(err, watched, stop()); err != nil {
			return nil, err
		}

		fired, accepted := f.sum(f.due), f.acceptedRate(from, to)
		d.judge("T19", count, fired, lateLimit)
		d.expectRate(accepted, float64(rate))
		took := slices.Sorted(slices.Values(f.took[f.within(steadyWarm):]))
		at := number(float64(rate)) + " whole lives per second: "
		return []Row{
			{"T19", at + "cores of all servers", aim, []float64{c.cores}},
			{"T19", at + "rate achieved", "", []float64{accepted}},
			{"T19", at + "latency of a schedule, p50 / p99, ms", "", []float64{quantile(took, 0.5), quantile(took, 0.99)}},
			{"T19", at + "lateness, p50 / p99, ms", "", []float64{fired.p50, fired.p99}},
		}, nil
	}
}

// sendFlow schedules each timer in its slot. A schedule that finds no caller free has its latency counted from the slot.
func (d *driver) sendFlow(ctx context.Context, f *flow) error {
	count := int64(len(f.took))
	_, err := load{steadyCallers, 1, count, f.slot(count).Add(callLimit)}.run(ctx, func(ctx context.Context, i, _ int64) error {
		began := f.slot(i)
		if time.Now().Before(began) {
			if err := pause(ctx, began); err != nil {
				return err
			}
			began = time.Now()
		}
		err := d.Schedule(ctx, []Timer{d.timer(f.ids, i, f.due(i))})
		f.took[i] = time.Since(began)
		return err
	})
	return err
}

// costBetween waits for two instants, and returns the cost of the timers between them.
func (d *driver) costBetween(ctx context.Context, from, to time.Time, timers int64) (cost, error) {
	if err := pause(ctx, from); err != nil {
		return cost{}, err
	}
	m, err := d.mark()
	if err != nil {
		return cost{}, err
	}
	if err := pause(ctx, to); err != nil {
		return cost{}, err
	}
	return d.since(m, timers)
}
