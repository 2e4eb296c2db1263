package client

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

const (
	// memberCheck is how often a worker looks for new members.
	memberCheck = 3 * time.Second
	// atMostOnceAckWindow is how long the ack of an at-most-once delivery is worth sending. Such a delivery has no
	// lease, and its ack only tells the node that the worker has capacity.
	atMostOnceAckWindow = 30 * time.Second
)

var errExited = errors.New("the handler's goroutine exited")

// worker is one call of Work. It has a follower goroutine for each live member and queue (follow.go), a sender for each
// stream, and a goroutine for each running handler. run waits for all of them.
type worker struct {
	c       *Client // set once, as are all fields above mu
	queues  []string
	names   string // the queues, for the log
	handler Handler
	options WorkOptions
	fatal   context.CancelCauseFunc // cancels caller with an error that retrying cannot heal

	// These contexts end in this order during a stop.
	caller   context.Context // the caller's; its end starts the drain
	handling context.Context // the handlers' parent; it ends after DrainTimeout, or with the client
	working  context.Context // ends when all settlements are confirmed, or the time for that is over
	life     context.Context // ends when the streams have ended

	followers sync.WaitGroup
	handlers  sync.WaitGroup // never waited for, because a handler may ignore its context; see running
	changed   chan struct{}  // holds a signal when a condition of waitUntil may have changed

	mu        sync.Mutex
	waiting   []*job           // deliveries that wait for a handler, oldest first; guarded by mu
	running   int              // counts the running handlers; guarded by mu
	following map[feed]bool    // the feeds that have a follower; guarded by mu
	open      map[*stream]bool // the streams that are established and accept settlements; guarded by mu
	unsent    []*settlement    // settlements that wait for an open stream; guarded by mu
}

// job is a delivery and the stream that it came on.
type job struct {
	delivery Delivery
	stream   *stream
	// expires is the lease's end by this process's clock. It counts from the arrival, so the clocks need not agree, and
	// it is late by the delivery's travel time.
	expires    time.Time
	lease      lease // the handler's context, unless the delivery is at most once
	settlement settlement
}

// run works until the context ends, then drains and waits for its goroutines.
func (w *worker) run(ctx context.Context) error {
	var endStreams, cancelHandlers, finishWork context.CancelFunc
	w.caller, w.fatal = context.WithCancelCause(ctx)
	w.life, endStreams = context.WithCancel(context.WithoutCancel(ctx))
	w.handling, cancelHandlers = context.WithCancel(w.life)
	w.working, finishWork = context.WithCancel(w.life)
	stopWatchingClient := context.AfterFunc(w.c.base, func() {
		w.fatal(ErrClosed)
		cancelHandlers()
		finishWork()
	})
	defer stopWatchingClient()

	w.manage()
	w.drain(cancelHandlers, finishWork)
	endStreams()
	w.followers.Wait()
	w.fatal(nil)
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(w.caller)
}

// manage keeps a follower for each live member until the context ends.
func (w *worker) manage() {
	w.c.requestRefresh() // the map may be old, and lack a node that has come back
	ticker := time.NewTicker(memberCheck)
	defer ticker.Stop()
	for {
		changed := w.c.router.wait()
		w.mu.Lock()
		for _, node := range w.c.router.alive() {
			for _, queue := range w.queues {
				w.ensure(feed{node: node, queue: queue})
			}
		}
		w.mu.Unlock()
		select {
		case <-w.caller.Done():
			return
		case <-changed:
		case <-ticker.C:
			w.c.requestRefresh()
		}
	}
}

// ensure starts a follower for a feed that has none. The caller holds mu.
func (w *worker) ensure(f feed) {
	if w.following[f] {
		return
	}
	w.following[f] = true
	w.followers.Go(func() {
		w.follow(f)
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.following, f)
		w.notify()
	})
}

// opened records that a stream is established, and sends the settlements that waited for one.
func (w *worker) opened(s *stream) {
	w.mu.Lock()
	w.open[s] = true
	first := len(w.open) == 1
	unsent := w.unsent
	w.unsent = nil
	for _, x := range unsent {
		w.resend(x, nil)
	}
	w.mu.Unlock()
	if first {
		w.c.cfg.Logger.Info("carillon: connected; waiting for timers", "queue", w.names, "namespace", w.c.cfg.Namespace)
	}
}

// ended moves the unconfirmed settlements of a finished stream to other streams, where later ones go too. kept means
// that the node is stopping and leaves its deliveries with this worker. Otherwise the node delivers them to others.
func (w *worker) ended(s *stream, kept bool) {
	w.mu.Lock()
	last := w.open[s] && len(w.open) == 1
	delete(w.open, s)
	s.closed, s.lost = true, !kept
	for _, x := range s.unconfirmed {
		w.resend(x, s)
	}
	s.unconfirmed, s.outbox = nil, nil
	w.notify()
	w.mu.Unlock()
	if last && w.caller.Err() == nil {
		w.c.cfg.Logger.Warn("carillon: no node is connected; retrying", "queue", w.names)
	}
}

// arrived processes a message from a stream: confirmations of settlements, and new deliveries.
func (w *worker) arrived(s *stream, m *carillonv1.WorkResponse) {
	now := w.c.cfg.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, pb := range m.GetSettled() {
		x, ok := s.unconfirmed[string(pb.GetToken())]
		switch o := pb.GetOutcome(); {
		case !ok:
		case o == carillonv1.SettleOutcome_SETTLE_OUTCOME_STALE:
			w.logRefusal(x)
			delete(s.unconfirmed, string(pb.GetToken()))
		case o == carillonv1.SettleOutcome_SETTLE_OUTCOME_DONE:
			delete(s.unconfirmed, string(pb.GetToken()))
		default:
			w.resendLater(x, s, callBackoff.Delay(x.tries))
		}
	}
	if len(m.GetSettled()) > 0 {
		s.credit(0) // credit is withheld while too many settlements are unconfirmed
		if s.leaving() {
			s.signal()
			w.notify()
		}
	}
	for _, pb := range m.GetDeliveries() {
		j := &job{delivery: deliveryOf(pb, now), stream: s}
		d := &j.delivery
		s.held++
		j.expires = now.Add(d.LeaseEnd.Sub(d.HandedOut))
		if d.AtMostOnce {
			j.expires = now.Add(atMostOnceAckWindow)
		}
		switch {
		case (w.caller.Err() != nil || s.closed) && !d.AtMostOnce:
			w.settle(j, ErrGiveBack)
		case w.running < w.options.Concurrency:
			w.running++
			s.credit(1)
			w.handlers.Go(func() { w.handle(j) })
		default:
			w.waiting = append(w.waiting, j)
		}
	}
}

// handle runs the handler for a job, and then for the waiting jobs, one after the other.
func (w *worker) handle(j *job) {
	ended := false
	defer func() {
		if !ended { // the handler has called runtime.Goexit, so a new goroutine takes over
			w.handlers.Go(func() { w.handle(w.next()) })
		}
	}()
	for j != nil {
		w.runHandler(j)
		j = w.next()
	}
	ended = true
}

// next returns the oldest waiting job that should still run. If there is none it returns nil, and the goroutine must
// end.
func (w *worker) next() *job {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.waiting) > 0 {
		j := w.waiting[0]
		w.waiting[0] = nil
		w.waiting = w.waiting[1:]
		j.stream.credit(1)
		switch {
		case j.delivery.AtMostOnce:
			return j
		case j.stream.lost || !w.c.cfg.Now().Before(j.expires):
			// The timer is or will be delivered again, so running it here would only be a duplicate.
			j.stream.outstanding--
			j.stream.held--
			j.stream.signal()
		case w.caller.Err() != nil: // the worker is stopping
			w.settle(j, ErrGiveBack)
		default:
			return j
		}
	}
	w.running--
	w.notify()
	return nil
}

// runHandler calls the handler and settles the delivery, even if the handler panics or exits its goroutine.
func (w *worker) runHandler(j *job) {
	ctx, stop := w.handlerContext(j)
	defer stop()
	err := errExited
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
			w.c.cfg.Logger.Error("carillon: handler panicked", "queue", j.delivery.Queue, "timer", j.delivery.ID,
				"attempt", j.delivery.Attempt, "panic", p, "stack", string(debug.Stack()))
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.settle(j, err)
		j.delivery = Delivery{} // frees the payload while the settlement waits for its confirmation
	}()
	stopExtending := w.keepExtending(j.delivery)
	defer stopExtending()
	err = w.handler(ctx, j.delivery)
}

// handlerContext returns a handler's context. It ends with the lease, if there is one, and after DrainTimeout.
func (w *worker) handlerContext(j *job) (ctx context.Context, stop func()) {
	if j.delivery.AtMostOnce {
		return w.handling, func() {}
	}
	l := &j.lease
	l.parent = w.handling
	l.c = w.c
	l.end = j.expires
	j.delivery.lease = l
	return l, l.stop
}
