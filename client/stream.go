package client

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Limits of a stream.
const (
	// silence is how long a node may send nothing: it sends a heartbeat each 5 s.
	silence = 15 * time.Second
	// heartbeatLimit is when one is overdue.
	heartbeatLimit = 5 * time.Second
	// maxOutstanding is how many deliveries a node allows to be on order or not answered.
	maxOutstanding = 10_000
	// maxAnswers is how many answers go into one message.
	maxAnswers = 1000
	// maxUnconfirmed stops the credit while so many answers wait for their confirmation.
	maxUnconfirmed = 4 * maxAnswers
	// goodbye is how long a node may take to end the stream after our half of it is closed.
	goodbye = time.Second
	// aboutToEnd is how long a stop waits for handlers before it says so.
	aboutToEnd = 50 * time.Millisecond
	// otherAfter is how long an answer whose own stream is over may be unconfirmed until another node gets it, too.
	otherAfter = time.Second
)

var (
	errSilent = &unavailableError{message: "the node has sent nothing for 15 s"}
	errNoWay  = &unavailableError{message: "the node is not connected"}
	errEnded  = &unavailableError{message: "the stream ended"}
)

// answer is an answer to a delivery: an ack, a nack, or a return.
type answer struct {
	id       string // of the timer, for the log
	token    []byte
	nack     *carillonv1.Nack
	returned bool      // the delivery was not begun
	once     bool      // it is settled already: the answer only tells its node that there is room
	expires  time.Time // of no use afterwards: the timer is handed out again
	from     *stream   // that of the delivery
	tries    int       // on other streams
}

// stream is one open Work stream to one node. Its follower's goroutine receives; one more sends. What is not set once is guarded by worker.mu.
type stream struct {
	w      *worker
	route  route
	rpc    carillonv1.Deliveries_WorkClient
	cancel context.CancelCauseFunc
	wake   chan struct{} // holds at most one signal

	credits     int                // to give
	outstanding int                // on order, or delivered and not answered; to the node also what is in the outbox
	held        int                // delivered and not answered
	outbox      []*answer          // to send
	unconfirmed map[string]*answer // by token: in the outbox, or sent and not settled
	left        bool               // the node was told to take back its credits
	over        bool               // no more answers go here
	lost        bool               // the node has given what came here to others
}

// stream works one stream until it breaks or is finished; good says that the node answered on it.
func (w *worker) stream(r route) (good bool, err error) {
	ctx, cancel := context.WithCancelCause(w.life)
	defer cancel(nil)
	stop := context.AfterFunc(w.working, func() { cancel(nil) }) // while there is nothing to finish
	rpc, err := r.via.Work(metadata.AppendToOutgoingContext(ctx, r.header...))
	if !stop() || err != nil {
		return false, err
	}
	s := &stream{
		w: w, route: r, rpc: rpc, cancel: cancel, wake: make(chan struct{}, 1),
		credits: w.options.Prefetch, unconfirmed: make(map[string]*answer),
	}
	defer context.AfterFunc(w.user, s.signal)()    // it takes its credits back
	defer context.AfterFunc(w.working, s.signal)() // it ends when all is settled
	defer context.AfterFunc(r.wanted, s.signal)()  // both
	var sender sync.WaitGroup
	sender.Go(func() { s.send(ctx) })
	good, err = s.receive(ctx)
	cancel(nil)
	sender.Wait()
	w.ended(s, slices.Contains(rpc.Trailer().Get("carillon-leases"), "kept"))
	return good, err
}

// receive takes messages until the stream ends.
func (s *stream) receive(ctx context.Context) (good bool, err error) {
	watchdog := time.AfterFunc(silence, func() { s.cancel(errSilent) })
	defer watchdog.Stop()
	var busy time.Time
	var heard atomic.Uint64
	probe := time.AfterFunc(probeAfter, func() {
		if before := heard.Load(); s.w.c.cutOff(ctx, s.route.via) && heard.Load() == before {
			s.cancel(errNoAnswer)
		}
	})
	defer probe.Stop()
	for {
		m, err := s.rpc.Recv()
		switch {
		case err == nil:
		case errors.Is(context.Cause(ctx), errSilent), errors.Is(context.Cause(ctx), errNoAnswer):
			return good, context.Cause(ctx)
		case err == io.EOF:
			return good, nil
		default:
			return good, err
		}
		watchdog.Reset(silence)
		heard.Add(1)
		if len(m.Deliveries)+len(m.Settled) > 0 {
			busy = s.w.c.cfg.Now()
		}
		if s.w.c.cfg.Now().Sub(busy) < probeAfter { // more is likely to follow
			probe.Reset(probeAfter)
		} else {
			probe.Reset(heartbeatLimit)
		}
		if !good {
			good = true
			s.route.opened()
			s.w.opened(s)
		}
		s.w.arrived(s, m)
	}
}

// leaves says that the stream asks for nothing more.
func (s *stream) leaves() bool { return s.w.user.Err() != nil || s.route.wanted.Err() != nil }

// post gives an answer to the sender.
func (s *stream) post(x *answer) {
	s.unconfirmed[string(x.token)] = x
	s.outbox = append(s.outbox, x)
	s.signal()
}

// credit lets the node send more. A little of it waits for more, or for an answer that goes anyway.
func (s *stream) credit(n int) {
	if s.credits += n; s.credits > 0 && 8*s.credits >= s.w.options.Prefetch {
		s.signal()
	}
}

func (s *stream) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// send is the one sender: each message takes all that has come together.
func (s *stream) send(ctx context.Context) {
	err := s.rpc.Send(&carillonv1.WorkRequest{
		Start: &carillonv1.WorkStart{Namespace: s.w.c.cfg.Namespace, Queue: s.route.queue, Worker: s.w.options.Name},
	})
	for err == nil {
		m, last := s.message()
		if last {
			_ = s.rpc.CloseSend()
			if s.w.c.sleep(ctx, goodbye, nil) == nil {
				s.cancel(nil)
			}
			return
		}
		if m != nil {
			err = s.rpc.Send(m)
			continue
		}
		select {
		case <-s.wake:
		case <-ctx.Done():
			return
		}
	}
	// Recv knows why the stream broke.
}

// message takes the next message; nil if there is nothing to say, last if nothing will ever be.
func (s *stream) message() (m *carillonv1.WorkRequest, last bool) {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	n := min(len(s.outbox), maxAnswers)
	m = &carillonv1.WorkRequest{Acks: make([][]byte, 0, n)}
	for _, x := range s.outbox[:n] {
		switch {
		case x.returned:
			m.Returns = append(m.Returns, x.token)
		case x.nack != nil:
			m.Nacks = append(m.Nacks, x.nack)
		default:
			m.Acks = append(m.Acks, x.token)
		}
	}
	if s.outbox = s.outbox[n:]; len(s.outbox) == 0 {
		s.outbox = nil
	}
	if s.leaves() {
		m.Leaving, s.left = !s.left, true
	} else if len(s.unconfirmed) <= maxUnconfirmed {
		credits := min(s.credits, maxOutstanding-s.outstanding-len(s.outbox))
		s.credits -= credits
		s.outstanding += credits
		m.Credits = int32(credits)
	}
	if n > 0 || m.Credits > 0 || m.Leaving {
		return m, false
	}
	if s.over = (s.w.working.Err() != nil || s.route.wanted.Err() != nil && s.held == 0) && len(s.unconfirmed) == 0; s.over {
		delete(s.w.open, s)
	}
	return nil, s.over
}
