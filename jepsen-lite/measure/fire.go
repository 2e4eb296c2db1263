package measure

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// fireAhead is how long the timers of a fire have to be scheduled before the first is due, with a second more for each fireFill.
	fireAhead = 5 * time.Second
	fireFill  = 5000
	// fireWait is how long after the last due time deliveries are waited for: a leader's death may take that long.
	fireWait = 45 * time.Second
	// soonAhead takes the place of fireAhead where nothing else happens between the schedules and the fires.
	soonAhead = 1500 * time.Millisecond
	// A load has gone wrong if a timer is later than lateLimit, or than strikeLateLimit when a leader is struck.
	lateLimit, strikeLateLimit = 3 * time.Second, 20 * time.Second
)

// arrivals are the first deliveries of a load, by the timers' numbers.
type arrivals struct {
	ids   ids
	at    []atomic.Int64 // nanoseconds since 1970; 0: it has not come
	twice atomic.Int64
	came  atomic.Int64
	all   chan struct{} // closed when all have come
}

func newArrivals(count int64) *arrivals {
	return &arrivals{ids: newIDs(), at: make([]atomic.Int64, count), all: make(chan struct{})}
}

func (a *arrivals) handle(id string) {
	now := time.Now().UnixNano()
	i, ok := a.ids.number(id)
	switch {
	case !ok:
	case !a.at[i].CompareAndSwap(0, now):
		a.twice.Add(1)
	case a.came.Add(1) == int64(len(a.at)):
		close(a.all)
	}
}

// fires is what became of timers that fell due; times are in milliseconds.
type fires struct {
	p50, p99, max      float64
	early, lost, twice int64
	cost               cost
}

func (a *arrivals) sum(due func(int64) time.Time) fires {
	f := fires{twice: a.twice.Load()}
	var late []time.Duration
	for i := range a.at {
		at := a.at[i].Load()
		if at == 0 {
			f.lost++
			continue
		}
		d := time.Duration(at - due(int64(i)).UnixNano())
		if d < 0 {
			f.early++
		}
		late = append(late, d)
	}
	slices.Sort(late)
	f.p50, f.p99, f.max = quantile(late, 0.5), quantile(late, 0.99), quantile(late, 1)
	return f
}

// fire has timers fall due at a rate, or all at one instant if that is 0, and measures how late the handler gets them. All are scheduled
// before. Strike, if there is one, is called after a third of the time.
func (d *driver) fire(ctx context.Context, target string, count int64, rate float64, strike func() error) (fires, error) {
	return d.fireInto(ctx, target, newArrivals(count), rate, strike)
}

// fireSoon is fire without a strike, and with less time to spare before the first timer is due.
func (d *driver) fireSoon(ctx context.Context, target string, count int64, rate float64) (fires, error) {
	base := time.Now().Add(soonAhead + time.Duration(count)*time.Second/fireFill)
	return d.fireFrom(ctx, target, newArrivals(count), base, rate, nil)
}

// fireInto is fire for a caller who chooses the IDs.
func (d *driver) fireInto(ctx context.Context, target string, a *arrivals, rate float64, strike func() error) (fires, error) {
	base := time.Now().Add(fireAhead + time.Duration(len(a.at))*time.Second/fireFill)
	return d.fireFrom(ctx, target, a, base, rate, strike)
}

// fireFrom is fireInto for a caller who also chooses the first due time.
func (d *driver) fireFrom(
	ctx context.Context, target string, a *arrivals, base time.Time, rate float64, strike func() error,
) (fires, error) {
	count := int64(len(a.at))
	due := func(i int64) time.Time { // whole milliseconds: nothing finer is promised by any of the systems
		if rate > 0 {
			return base.Add(time.Duration(float64(i) / rate * 1e9)).Truncate(time.Millisecond)
		}
		return base.Truncate(time.Millisecond)
	}
	if err := d.fill(ctx, count, a.ids, base.Add(-time.Second), due); err != nil {
		return fires{}, err
	}
	stop := d.working(ctx, a.handle)
	err := pause(ctx, base.Add(-time.Millisecond))
	from, failed := d.mark()
	if err = errors.Join(err, failed); err == nil && strike != nil {
		if err = pause(ctx, base.Add(due(count).Sub(base)/3)); err == nil {
			err = strike()
		}
	}
	if err == nil {
		err = a.wait(ctx, time.Until(due(count))+fireWait)
	}
	var c cost
	if err == nil && strike == nil { // a process that is down does not say what it has used
		c, err = d.since(from, count)
	}
	if err := errors.Join(err, stop()); err != nil {
		return fires{}, err
	}
	f := a.sum(due)
	f.cost = c
	if strike == nil {
		d.judge(target, count, f, lateLimit)
	} else {
		d.judge(target, count, f, strikeLateLimit)
	}
	return f, nil
}

// judge doubts a load whose timers came early, never, or later than the limit. Timers may come twice.
func (d *driver) judge(target string, count int64, f fires, limit time.Duration) {
	if f.early+f.lost+f.twice > 0 {
		d.note("%s: of %s timers %d came early, %d never, %d twice.", target, number(float64(count)), f.early, f.lost, f.twice)
	}
	if f.early+f.lost > 0 {
		d.doubt("of %s timers, %d came early and %d never", number(float64(count)), f.early, f.lost)
	}
	if f.max > float64(limit.Milliseconds()) {
		d.doubt("a timer was %s ms late", number(f.max))
	}
}

// wait waits for the last delivery, for at most the limit.
func (a *arrivals) wait(ctx context.Context, limit time.Duration) error {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-a.all:
	case <-timer.C:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return nil
}

// quantile of sorted durations, in milliseconds: the smallest that the share q of all do not exceed; 0 if there are none.
func quantile(sorted []time.Duration, q float64) float64 {
	if len(sorted) == 0 {
		return 0
	}
	rank := int(q * float64(len(sorted)))
	if float64(rank) < q*float64(len(sorted)) {
		rank++
	}
	return float64(sorted[max(rank, 1)-1].Microseconds()) / 1000
}
