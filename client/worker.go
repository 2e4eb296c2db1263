package client

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

const (
	// memberCheck is how often a worker looks for new members.
	memberCheck = 3 * time.Second
	// answerUse is how long the answer to a delivery without a lease is of use: it only tells the node that there is room.
	answerUse = 30 * time.Second
)

var errExited = errors.New("the handler's goroutine exited")

// worker is one call of Work. Its goroutines: one for each live member and queue (follow.go, with a sender each), and one per running handler.
// run waits for all of them.
type worker struct {
	c       *Client // set once, as all before mu
	queues  []string
	names   string // of the queues, for the log
	handler Handler
	options WorkOptions
	fatal   context.CancelCauseFunc // ends user with an error that cannot heal

	user     context.Context // the caller's; its end begins the drain
	handling context.Context // the handlers'; it ends with the time for the drain, or with the client
	working  context.Context // ends when all is answered, or the time for that is over
	life     context.Context // ends when the streams have ended

	followers sync.WaitGroup
	handlers  sync.WaitGroup // starts them; a deaf one is not waited for
	changed   chan struct{}  // holds a signal when what until waits for may have come

	mu        sync.Mutex
	waiting   []*job           // in the order of arrival; guarded by mu
	running   int              // handlers; guarded by mu
	following map[feed]bool    // those that have a follower; guarded by mu
	open      map[*stream]bool // on which the node has answered, and that take answers; guarded by mu
	loose     []*answer        // that no open stream can take yet; guarded by mu
}

// job is a delivery and the stream that it came on.
type job struct {
	delivery Delivery
	stream   *stream
	expires  time.Time // the lease's end by our clock: it ends a little late, by the time that the delivery travelled
	lease    lease     // of what is not at most once, once a handler has it
	answer   answer
}

// run works until the context ends, drains, and waits for everything.
func (w *worker) run(ctx context.Context) error {
	user, fatal := context.WithCancelCause(ctx)
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	handling, halt := context.WithCancel(life)
	working, finish := context.WithCancel(life)
	w.user, w.fatal, w.life, w.handling, w.working = user, fatal, life, handling, working
	defer context.AfterFunc(w.c.base, func() { fatal(ErrClosed); halt(); finish() })()
	w.manage()
	w.drain(halt, finish)
	end()
	w.followers.Wait()
	fatal(nil)
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(user)
}

// manage keeps a follower for each live member until the context ends.
func (w *worker) manage() {
	ticker := time.NewTicker(memberCheck)
	defer ticker.Stop()
	for {
		changed := w.c.router.wait()
		w.mu.Lock()
		for _, node := range w.c.router.alive() {
			for _, queue := range w.queues {
				w.ensure(feed{node, queue})
			}
		}
		w.mu.Unlock()
		select {
		case <-w.user.Done():
			return
		case <-changed:
		case <-ticker.C:
			w.c.hint()
		}
	}
}

// ensure starts a follower unless there is one. mu is held.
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
		w.tell()
	})
}

// opened notes that a node hands out to this worker, and takes answers.
func (w *worker) opened(s *stream) {
	w.mu.Lock()
	w.open[s] = true
	first := len(w.open) == 1
	loose := w.loose
	w.loose = nil
	for _, x := range loose {
		w.resend(x, nil)
	}
	w.mu.Unlock()
	if first {
		w.c.cfg.Logger.Info("carillon: connected, waits for timers", "queue", w.names, "namespace", w.c.cfg.Namespace)
	}
}

// ended takes back what a stream has not settled. What its deliveries are answered from now on goes to other nodes. kept says that the node stops,
// and leaves them with us; else it gives to others what was not answered.
func (w *worker) ended(s *stream, kept bool) {
	w.mu.Lock()
	last := w.open[s] && len(w.open) == 1
	delete(w.open, s)
	s.over, s.lost = true, !kept
	for _, x := range s.unconfirmed {
		w.resend(x, s)
	}
	s.unconfirmed, s.outbox = nil, nil
	w.tell()
	w.mu.Unlock()
	if last && w.user.Err() == nil {
		w.c.cfg.Logger.Warn("carillon: no node is connected, tries again", "queue", w.names)
	}
}

// resend sends an answer on another stream than the one that did not settle it (on that if there is no other), and so on until one has settled it.
// mu is held.
func (w *worker) resend(x *answer, before *stream) {
	var to *stream
	for s := range w.open { // in random order
		if to == nil || to == before {
			to = s
		}
	}
	x.tries++
	switch {
	case x.once || x.returned && x.from.lost || !w.c.cfg.Now().Before(x.expires): // of no use any more
	case to != nil:
		to.post(x)
		w.resendLater(x, to, otherAfter)
	case w.c.base.Err() == nil && (!x.returned || w.user.Err() == nil): // nobody waits at the end until a return can be told
		w.loose = append(w.loose, x)
	}
}

// resendLater is resend after a while, if the answer is not settled or sent again by then.
func (w *worker) resendLater(x *answer, s *stream, wait time.Duration) {
	tries := x.tries
	time.AfterFunc(wait, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if x.tries == tries && s.unconfirmed[string(x.token)] == x {
			delete(s.unconfirmed, string(x.token))
			w.resend(x, s)
			s.signal()
			w.tell()
		}
	})
}

// arrived takes a message from a stream.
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
			w.resendLater(x, s, callPause.after(x.tries))
		}
	}
	if len(m.GetSettled()) > 0 {
		s.credit(0) // it may have waited for this
		if s.leaves() {
			s.signal()
			w.tell()
		}
	}
	for _, pb := range m.GetDeliveries() {
		j := &job{delivery: deliveryOf(pb, now), stream: s}
		d := &j.delivery
		s.held++
		j.expires = now.Add(d.LeaseEnd.Sub(d.HandedOut))
		if d.AtMostOnce {
			j.expires = now.Add(answerUse)
		}
		switch {
		case (w.user.Err() != nil || s.over) && !d.AtMostOnce:
			w.answer(j, ErrGiveBack)
		case w.running < w.options.Concurrency:
			w.running++
			s.credit(1)
			w.handlers.Go(func() { w.handle(j) })
		default:
			w.waiting = append(w.waiting, j)
		}
	}
}

// handle runs the job, then one after the other what waits.
func (w *worker) handle(j *job) {
	ended := false
	defer func() {
		if !ended { // the handler called runtime.Goexit: another goroutine goes on
			w.handlers.Go(func() { w.handle(w.next()) })
		}
	}()
	for j != nil {
		w.call(j)
		j = w.next()
	}
	ended = true
}

// next takes the oldest job that is still worth it; nil ends the goroutine.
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
		case j.stream.lost || !w.c.cfg.Now().Before(j.expires): // the timer is, or will be, handed out again: to run it would only double it
			j.stream.outstanding--
			j.stream.held--
			j.stream.signal()
		case w.user.Err() != nil: // drain comes
			w.answer(j, ErrGiveBack)
		default:
			return j
		}
	}
	w.running--
	w.tell()
	return nil
}

// call runs the handler and settles the delivery, also if the handler panics or exits.
func (w *worker) call(j *job) {
	ctx, stop := w.context(j)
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
		w.answer(j, err)
		j.delivery = Delivery{} // the answer, which is a part of the job, waits for its confirmation
	}()
	defer w.keepExtending(j.delivery)()
	err = w.handler(ctx, j.delivery)
}

// context is what a handler gets: it ends with the lease, if there is one, and with the time for the drain.
func (w *worker) context(j *job) (ctx context.Context, stop func()) {
	if j.delivery.AtMostOnce {
		return w.handling, func() {}
	}
	l := &j.lease
	l.parent, l.c, l.end = w.handling, w.c, j.expires
	j.delivery.lease = l
	return l, l.stop
}

// answer acks, nacks or returns a delivery: nil acks it. mu is held.
func (w *worker) answer(j *job, err error) {
	x := &j.answer
	*x = answer{id: j.delivery.ID, token: j.delivery.Token, once: j.delivery.AtMostOnce, expires: j.expires, from: j.stream}
	if j.delivery.lease != nil {
		x.expires = j.delivery.lease.ends()
	}
	var after *retryAfterError
	var refused *refusedError
	if err != nil {
		x.nack = &carillonv1.Nack{Token: x.token, Error: errorText(err)}
	}
	switch {
	case err == nil:
	case errors.Is(err, ErrGiveBack):
		x.returned = true
	case errors.As(err, &refused):
		x.nack.Dead = true
	case errors.As(err, &after):
		x.nack.Delay = durationpb.New(after.delay)
	case w.handling.Err() != nil && errors.Is(err, context.Canceled): // we stopped it: it did not fail
		x.returned = true
	}
	j.stream.outstanding--
	j.stream.held--
	if j.stream.over {
		w.resend(x, j.stream)
	} else {
		j.stream.post(x)
	}
}

// drain stops in order: nothing starts, what waits is given back, handlers end, answers are settled, streams end.
func (w *worker) drain(halt, finish func()) {
	w.mu.Lock()
	w.waiting = slices.DeleteFunc(w.waiting, func(j *job) bool {
		if !j.delivery.AtMostOnce {
			w.answer(j, ErrGiveBack)
		}
		return !j.delivery.AtMostOnce
	})
	w.mu.Unlock()

	limit := time.NewTimer(w.options.DrainTimeout)
	defer limit.Stop()
	quiet := func() bool { return w.running == 0 }
	if soon := time.NewTimer(min(aboutToEnd, w.options.DrainTimeout/2)); !w.until(soon, quiet) {
		w.mu.Lock()
		running := w.running
		w.mu.Unlock()
		w.c.cfg.Logger.Info("carillon: stops, lets handlers finish", "queue", w.names, "handlers", running, "at_most", w.options.DrainTimeout)
	}
	if !w.until(limit, quiet) {
		w.mu.Lock()
		running, lost := w.running, len(w.waiting)
		w.mu.Unlock()
		w.c.cfg.Logger.Warn("carillon: handlers did not end in time", "queue", w.names, "handlers", running, "at_most_once_lost", lost)
		halt()
		limit.Reset(goodbye) // for those that heed it
		_ = w.until(limit, quiet)
		limit.Reset(goodbye) // for the answers
	}
	settled := w.until(limit, w.settled)
	finish()
	if !settled || !w.until(limit, func() bool { return len(w.following) == 0 && quiet() && w.settled() }) {
		w.c.cfg.Logger.Warn("carillon: acks were not confirmed in time", "queue", w.names)
	}
}

// settled says that no answer is open that is still of use. mu is held.
func (w *worker) settled() bool {
	now := w.c.cfg.Now()
	w.loose = slices.DeleteFunc(w.loose, func(x *answer) bool { return !now.Before(x.expires) })
	open := len(w.loose)
	for s := range w.open {
		open += len(s.unconfirmed)
	}
	return open == 0
}

// until waits until done, which is asked with mu held; false if the limit comes first.
func (w *worker) until(limit *time.Timer, done func() bool) bool {
	expired := time.NewTicker(time.Second) // nobody tells of a lease that has ended
	defer expired.Stop()
	for {
		w.mu.Lock()
		ok := done()
		w.mu.Unlock()
		if ok {
			return true
		}
		select {
		case <-w.changed:
		case <-expired.C:
		case <-limit.C:
			return false
		}
	}
}

// tell has until look again.
func (w *worker) tell() {
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

// errorText is the error's text as the contract takes it: UTF-8, at most 1 KiB.
func errorText(err error) string {
	text := strings.ToValidUTF8(err.Error(), "\uFFFD")
	if len(text) <= maxErrorBytes {
		return text
	}
	cut := maxErrorBytes
	for !utf8.RuneStart(text[cut]) {
		cut--
	}
	return text[:cut]
}
