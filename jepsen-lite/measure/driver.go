package measure

import (
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

const (
	// farAhead is when timers are due that only stay.
	farAhead = 24 * time.Hour
	// fillCallers schedule at once, fillBatch in a call, what is prepared.
	fillCallers, fillBatch = 8, 500
	// callLimit bounds a call.
	callLimit = time.Minute
	// payloadBytes is the size of a payload.
	payloadBytes = 100
)

// driver puts the loads on a system.
type driver struct {
	System
	*Options
	note func(format string, args ...any) // what is to stand below the table

	stage  stage
	doubts []error // why the figures of the current step do not count; touched by the step's goroutine alone
}

// doubt says that the current step has gone wrong, though it can go on.
func (d *driver) doubt(format string, args ...any) {
	d.doubts = append(d.doubts, fmt.Errorf(format, args...))
}

// heldShare is the share of a rate that a system must reach to have held it.
const heldShare = 0.95

// expectRate doubts a load whose rate was not held.
func (d *driver) expectRate(got, want float64) {
	if got < heldShare*want {
		d.doubt("only %s of %s schedules a second were accepted", number(got), number(want))
	}
}

// ids are the IDs of a load, 24 bytes each: what is the same in all of them. None comes twice in all runs.
type ids string

func newIDs() ids { return ids("cmp-" + strings.ToLower(rand.Text()[:10]) + "-") }

func (s ids) of(i int64) string { return fmt.Sprintf("%s%09d", string(s), i) }

// number is that of an ID of this load: what a former one left may come, too.
func (s ids) number(id string) (int64, bool) {
	text, ok := strings.CutPrefix(id, string(s))
	if !ok {
		return 0, false
	}
	i, err := strconv.ParseInt(text, 10, 64)
	return i, err == nil
}

// load is callers that each do one call after the other.
type load struct {
	callers, batch int
	count          int64 // timers at most; 0: no limit
	end            time.Time
}

// run calls do with the numbers [first, first+n) until the end or the count; the first error ends it. Done is how many
// timers had their calls.
func (l load) run(ctx context.Context, do func(ctx context.Context, first, n int64) error) (done int64, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next, finished atomic.Int64
	var all sync.WaitGroup
	for range l.callers {
		all.Go(func() {
			for ctx.Err() == nil && time.Now().Before(l.end) {
				n := int64(l.batch)
				first := next.Add(n) - n
				if l.count > 0 {
					n = min(n, l.count-first)
				}
				if n <= 0 {
					return
				}
				call, stop := context.WithTimeout(ctx, callLimit)
				err := do(call, first, n)
				stop()
				if err != nil {
					cancel(err)
					return
				}
				finished.Add(n)
			}
		})
	}
	all.Wait()
	return finished.Load(), context.Cause(ctx)
}

// scheduler is System.Schedule, or what takes its place for webhooks.
type scheduler func(context.Context, []Timer) error

// schedule puts a load of schedules on the system; due gives each timer its due time.
func (d *driver) schedule(ctx context.Context, by scheduler, l load, ids ids, due func(i int64) time.Time) (int64, error) {
	return l.run(ctx, func(ctx context.Context, first, n int64) error {
		timers := make([]Timer, n)
		for k := range timers {
			i := first + int64(k)
			timers[k] = d.timer(ids, i, due(i))
		}
		return by(ctx, timers)
	})
}

// far spreads due times that do not come.
func far() func(i int64) time.Time {
	from := time.Now().Add(farAhead)
	return func(i int64) time.Time { return from.Add(time.Duration(i) * time.Millisecond) }
}

// fill schedules count timers as fast as it can before the end.
func (d *driver) fill(ctx context.Context, count int64, ids ids, end time.Time, due func(i int64) time.Time) error {
	return d.fillBy(ctx, d.Schedule, count, ids, end, due)
}

func (d *driver) fillBy(ctx context.Context, by scheduler, count int64, ids ids, end time.Time, due func(i int64) time.Time) error {
	done, err := d.schedule(ctx, by, load{fillCallers, fillBatch, count, end}, ids, due)
	if err == nil && done < count {
		err = fmt.Errorf("only %d of %d timers were accepted in time", done, count)
	}
	return err
}

// working runs a worker until stop is called, which returns how it ended.
func (d *driver) working(ctx context.Context, handle func(id string)) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	var worker sync.WaitGroup
	var err error
	worker.Go(func() { err = d.Work(ctx, handle) })
	return func() error {
		cancel()
		worker.Wait()
		return err
	}
}

// mark is what the servers had used of the processors at an instant.
type mark struct {
	at   time.Time
	used time.Duration
}

func (d *driver) mark() (m mark, err error) {
	for _, s := range d.Servers() {
		used, err := s.ProcessorTime()
		if err != nil {
			return m, err
		}
		m.used += used
	}
	m.at = time.Now()
	return m, nil
}

// cost is what a load took of the processors: how many on average, and microseconds for each timer.
type cost struct{ cores, micros float64 }

// since is the cost of a load of so many timers since the mark.
func (d *driver) since(from mark, timers int64) (cost, error) {
	to, err := d.mark()
	used := (to.used - from.used).Seconds()
	return cost{used / to.at.Sub(from.at).Seconds(), used * 1e6 / float64(max(timers, 1))}, err
}

// memory is that of a server, the mean of all, in bytes.
func (d *driver) memory() (sum float64, err error) {
	for _, s := range d.Servers() {
		bytes, err := s.Memory()
		if err != nil {
			return 0, err
		}
		sum += float64(bytes)
	}
	return sum / float64(len(d.Servers())), nil
}

// pause waits until the time.
func pause(ctx context.Context, until time.Time) error { return local.Pause(ctx, time.Until(until)) }
