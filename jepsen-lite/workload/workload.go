package workload

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

const queue = "jepsen"

// Workload schedules timers at a steady rate, moves some, cancels some close to their due time, and works them off.
type Workload struct {
	Clients []*client.Client
	History *judge.History
	Random  *rand.Rand
	// Rate is timers a second; each falls due within Spread after its schedule.
	Rate   int
	Spread time.Duration
	// Of a hundred timers, so many are cancelled, moved, and, at their first delivery, nacked or not answered at all.
	Cancels, Moves, Nacks, Silent int
	// Far is how many of a hundred timers are due well beyond the horizon. They are read, cancelled and moved while they
	// are on disk.
	Far int
	// Horizon is that of the nodes. Far needs it.
	Horizon time.Duration
	// Webhooks is how many of a hundred timers are posted to the URL Webhook, which the caller serves with ServeHTTP.
	Webhooks int
	Webhook  string
	// Delays has every other timer scheduled by a delay.
	Delays bool
	// SameClock is true if the nodes have the clock of the caller, so a delay must not be short by a nanosecond.
	SameClock bool
	// Over is closed when nothing is judged any more; until then handlers that do not answer wait for it.
	Over chan struct{}
	// Calls is how many calls may be under way at once.
	Calls int
	// Concurrency is how many deliveries each worker takes at once. One that is not answered keeps its place until Over.
	Concurrency int
	// Special is the load of timers that are not plain; nil for none.
	Special *Special
}

// plan is what will be done with one timer.
type plan struct {
	id           string
	client       *client.Client
	webhook      bool
	delay        time.Duration // zero: scheduled by its due time
	due          time.Time
	cancelAt     time.Time // zero: not
	moveAt       time.Time // zero: not
	movedDue     time.Time
	getAt        time.Time // zero: not
	callDeadline time.Duration
}

// Load schedules until ctx ends, and returns how many timers. It finishes the calls that are under way then.
func (w *Workload) Load(ctx context.Context) int {
	var calls sync.WaitGroup
	defer calls.Wait()
	free := make(chan struct{}, w.Calls)
	tick := time.NewTicker(time.Second / time.Duration(w.Rate))
	defer tick.Stop()
	for i := 0; ; i++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return i
		}
		select {
		case free <- struct{}{}:
		case <-ctx.Done():
			return i
		}
		p := w.plan(i)
		calls.Go(func() {
			defer func() { <-free }()
			w.drive(p)
		})
	}
}

func (w *Workload) plan(i int) plan {
	from := time.Now()
	p := plan{
		id:           fmt.Sprintf("t%06d", i),
		client:       w.Clients[i%len(w.Clients)],
		due:          from.Add(time.Duration(w.Random.Int64N(int64(w.Spread)))),
		callDeadline: 30 * time.Second,
	}
	if w.Random.IntN(100) < w.Far {
		w.planFar(&p, from)
	} else {
		w.planNear(&p)
	}
	p.webhook = w.Webhooks > 0 && w.Random.IntN(100) < w.Webhooks
	if w.Delays && i%2 == 0 {
		p.delay = time.Until(p.due).Truncate(time.Millisecond)
	}
	return p
}

// planFar has the calls come at any time between the schedule and the load, so that some meet a spill and some the load.
func (w *Workload) planFar(p *plan, from time.Time) {
	between := func(first, last time.Time) time.Time {
		return first.Add(time.Duration(w.Random.Int64N(int64(last.Sub(first)))))
	}
	p.due = between(from.Add(2*w.Horizon), from.Add(4*w.Horizon))
	callAt := between(from, p.due.Add(-w.Horizon/4))
	p.getAt = between(callAt, p.due)
	switch w.Random.IntN(4) {
	case 0:
		p.cancelAt = callAt
	case 1:
		p.moveAt = callAt
		p.movedDue = between(callAt, callAt.Add(2*w.Horizon))
	}
}

func (w *Workload) planNear(p *plan) {
	switch roll := w.Random.IntN(100); {
	case roll < w.Cancels:
		// Around the due time: that is where a cancel and a dispatch meet.
		p.cancelAt = p.due.Add(time.Duration(w.Random.Int64N(int64(60*time.Millisecond))) - 40*time.Millisecond)
	case roll < w.Cancels+w.Moves:
		p.moveAt = p.due.Add(-time.Duration(w.Random.Int64N(int64(200 * time.Millisecond))))
		p.movedDue = p.due.Add(time.Duration(w.Random.Int64N(int64(w.Spread))))
	}
}

func (w *Workload) drive(p plan) {
	ctx, cancel := context.WithTimeout(context.Background(), p.callDeadline+time.Until(p.due)+w.Spread)
	defer cancel()
	if w.schedule(ctx, p) == judge.Failed {
		return
	}
	switch {
	case !p.cancelAt.IsZero():
		if pause(ctx, time.Until(p.cancelAt)) == nil {
			w.cancel(ctx, p)
		}
	case !p.moveAt.IsZero():
		if pause(ctx, time.Until(p.moveAt)) == nil {
			w.move(ctx, p)
		}
	}
	if !p.getAt.IsZero() && pause(ctx, time.Until(p.getAt)) == nil {
		w.get(ctx, p)
	}
}

func (w *Workload) schedule(ctx context.Context, p plan) judge.Outcome {
	e := judge.Event{Kind: judge.Schedule, ID: p.id, Start: time.Now().UnixNano()}
	due := p.due
	if p.delay > 0 {
		due = time.Time{}
	}
	timer := client.Timer{
		ID: p.id, Due: due, After: p.delay, Queue: queue, Payload: []byte(p.id),
		Retry: client.RetryPolicy{Lease: 2 * time.Second, InitialBackoff: 100 * time.Millisecond, MaxBackoff: time.Second},
	}
	if p.webhook {
		timer.Queue, timer.Webhook = "", w.Webhook
	}
	s, err := p.client.Schedule(ctx, timer)
	e.End, e.Due, e.SameClock = time.Now().UnixNano(), tickOf(p.due), w.SameClock
	e.Outcome, e.Error = OutcomeOf(err)
	if e.Delay = p.delay.Milliseconds(); e.Delay > 0 {
		if err == nil {
			e.Due = s.Due.UnixMilli()
		}
	} else if err == nil && s.Due.UnixMilli() != e.Due {
		e.Error = fmt.Sprintf("asked for %s, accepted for %s", judge.Clock(e.Due), judge.Clock(s.Due.UnixMilli()))
	}
	w.History.Add(e)
	return e.Outcome
}

// tickOf is the Unix millisecond at which a timer fires: due times round up.
func tickOf(due time.Time) int64 { return due.Add(time.Millisecond - 1).UnixMilli() }

func (w *Workload) cancel(ctx context.Context, p plan) {
	e := judge.Event{Kind: judge.Cancel, ID: p.id, Start: time.Now().UnixNano()}
	r, err := p.client.CancelDetail(ctx, client.Cancellation{ID: p.id})
	e.End = time.Now().UnixNano()
	e.Outcome, e.Error = OutcomeOf(err)
	switch {
	case err == nil:
		e.Answer = r.Outcome.String()
	case errors.Is(err, client.ErrNotFound):
		e.Outcome, e.Answer, e.Error = judge.OK, "not found", ""
	}
	w.History.Add(e)
}

func (w *Workload) move(ctx context.Context, p plan) {
	e := judge.Event{Kind: judge.Reschedule, ID: p.id, Start: time.Now().UnixNano(), Due: tickOf(p.movedDue)}
	_, err := p.client.Reschedule(ctx, p.id, client.Move{Due: p.movedDue})
	e.End = time.Now().UnixNano()
	e.Outcome, e.Error = OutcomeOf(err)
	w.History.Add(e)
}

func (w *Workload) get(ctx context.Context, p plan) (answer string) {
	e := judge.Event{Kind: judge.Get, ID: p.id, Start: time.Now().UnixNano()}
	status, err := p.client.Get(ctx, p.id)
	e.End = time.Now().UnixNano()
	e.Outcome, e.Error = OutcomeOf(err)
	switch {
	case err == nil:
		e.Answer = status.State.String()
	case errors.Is(err, client.ErrNotFound):
		e.Outcome, e.Answer, e.Error = judge.OK, "not found", ""
	}
	w.History.Add(e)
	return e.Answer
}

// OutcomeOf tells what a caller knows after err.
func OutcomeOf(err error) (judge.Outcome, string) {
	switch {
	case err == nil:
		return judge.OK, ""
	case errors.Is(err, client.ErrUnknown):
		return judge.Unknown, err.Error()
	default:
		return judge.Failed, err.Error()
	}
}

// Work takes deliveries with every client until ctx ends, and notes each.
func (w *Workload) Work(ctx context.Context) error {
	var workers sync.WaitGroup
	failures := make([]error, len(w.Clients))
	for i, c := range w.Clients {
		name := fmt.Sprintf("w%d", i+1)
		workers.Go(func() {
			handler := func(_ context.Context, d client.Delivery) error { return w.take(name, d) }
			options := client.WorkOptions{Concurrency: w.Concurrency, Name: name, DrainTimeout: 5 * time.Second}
			failures[i] = c.Work(ctx, queue, handler, options)
		})
	}
	workers.Wait()
	return errors.Join(failures...)
}

var errRefused = errors.New("refused on purpose")

// Delivered is the event of a delivery that a worker has in hand now.
func Delivered(worker string, d client.Delivery) judge.Event {
	return judge.Event{
		Kind:      judge.Deliver,
		ID:        d.ID,
		Start:     d.Received.UnixNano(),
		End:       time.Now().UnixNano(),
		Outcome:   judge.OK,
		Due:       d.Due.UnixMilli(),
		HandedOut: d.HandedOut.UnixMilli(),
		Epoch:     uint64(d.Epoch),
		Revision:  uint64(d.Revision),
		Attempt:   d.Attempt,
		Worker:    worker,
		Shard:     d.Shard,
	}
}

func (w *Workload) take(name string, d client.Delivery) error {
	e := Delivered(name, d)
	e.Untimed = name == webhookWorker
	if string(d.Payload) != judge.Parent(d.ID) {
		e.Error = fmt.Sprintf("payload is %q", d.Payload)
	}
	// The timer and its due time decide, so that a run is the same for the same seed.
	roll := rollOf(d.ID, d.Due)
	first := d.Attempt == 1 && !d.AtMostOnce
	doomed := w.Special.doomed(d.ID)
	// An attempt of a doomed timer now and then lapses; it counts, too.
	e.Silent = doomed && roll < 10*w.Silent && d.Attempt == 1+roll%judge.MaxAttempts ||
		!doomed && first && roll >= w.Nacks && roll < w.Nacks+w.Silent
	e.Nacked = !e.Silent && (doomed || first && roll < w.Nacks)
	w.History.Add(e)
	switch {
	case e.Nacked:
		return errRefused
	case e.Silent: // as a hung handler: even an answer after the lease would come too early
		<-w.Over
		return errRefused
	}
	return nil
}

// rollOf is a number from 0 to 99 that follows from a delivery.
func rollOf(id string, due time.Time) int {
	h := fnv.New32a()
	_, _ = fmt.Fprintf(h, "%s %d", id, due.UnixMilli())
	return int(h.Sum32() % 100)
}

// pause waits, or returns the context's error.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err()
}
