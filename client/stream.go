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
	// silenceLimit is how long a node may send nothing before its stream is given up.
	silenceLimit = 15 * time.Second
	// heartbeatLimit is the interval of a node's heartbeats. After it, a heartbeat is overdue.
	heartbeatLimit = 5 * time.Second
	// maxOutstanding is a node's limit for unused credits and unsettled deliveries together.
	maxOutstanding = 10_000
	// maxSettlements is how many settlements go into one message.
	maxSettlements = 1000
	// maxUnconfirmed is how many settlements may wait for their confirmation before the stream grants no more credit.
	maxUnconfirmed = 4 * maxSettlements
	// closeGrace is how long a node may take to end a stream after the worker has closed its side.
	closeGrace = time.Second
	// drainLogDelay is how long a stop waits for handlers before it logs that it does.
	drainLogDelay = 50 * time.Millisecond
	// resendAfter is how long a resent settlement may stay unconfirmed before another node gets it too.
	resendAfter = time.Second
)

var (
	errSilent       = &unavailableError{message: "the node has sent nothing for 15 s"}
	errNotConnected = &unavailableError{message: "the node is not connected"}
	errEnded        = &unavailableError{message: "the stream ended"}
)

// stream is one open Work stream to one node. The follower's goroutine receives on it, and a second goroutine sends.
//
// Flow control uses credits: the node may send one delivery for each. The worker grants a new credit when a handler
// starts, so that the next delivery travels meanwhile.
type stream struct {
	w      *worker // set once, as are the next four
	route  route
	rpc    carillonv1.Deliveries_WorkClient
	cancel context.CancelCauseFunc
	wake   chan struct{} // holds at most one signal for the sender

	// These are guarded by worker.mu.
	credits     int                    // credits that are still to be granted
	outstanding int                    // unused credits and unsettled deliveries; the node also counts the outbox
	held        int                    // unsettled deliveries
	outbox      []*settlement          // settlements that are still to be sent
	unconfirmed map[string]*settlement // by token; those in the outbox, and those that are sent but not confirmed
	left        bool                   // the node was told to drop the unused credits
	closed      bool                   // the stream accepts no more settlements
	lost        bool                   // the node has given this stream's deliveries to other workers
}

// runStream runs one stream until it breaks or is finished. good reports whether the node has responded on it.
func (w *worker) runStream(r route) (good bool, err error) {
	ctx, cancel := context.WithCancelCause(w.life)
	defer cancel(nil)
	// Until the stream is open it has nothing to finish, so the end of the work simply cancels it.
	stop := context.AfterFunc(w.working, func() { cancel(nil) })
	rpc, err := r.via.Work(metadata.AppendToOutgoingContext(ctx, r.header...))
	cancelled := !stop()
	if cancelled || err != nil {
		return false, err
	}
	s := &stream{
		w:           w,
		route:       r,
		rpc:         rpc,
		cancel:      cancel,
		wake:        make(chan struct{}, 1),
		credits:     w.options.Prefetch,
		unconfirmed: make(map[string]*settlement),
	}
	defer context.AfterFunc(w.caller, s.signal)()  // the sender withdraws the credits
	defer context.AfterFunc(w.working, s.signal)() // the sender closes the stream once all is confirmed
	defer context.AfterFunc(r.wanted, s.signal)()  // the sender does both
	var sender sync.WaitGroup
	sender.Go(func() { s.send(ctx) })
	good, err = s.receive(ctx)
	cancel(nil)
	sender.Wait()
	w.ended(s, slices.Contains(rpc.Trailer().Get("carillon-leases"), "kept"))
	return good, err
}

// receive processes messages until the stream ends. If the stream falls silent, it checks whether the node is cut off:
// soon after a delivery, and otherwise when a heartbeat is overdue.
func (s *stream) receive(ctx context.Context) (good bool, err error) {
	watchdog := time.AfterFunc(silenceLimit, func() { s.cancel(errSilent) })
	defer watchdog.Stop()
	var busy time.Time
	var heard atomic.Uint64
	probe := time.AfterFunc(probeAfter, func() {
		before := heard.Load()
		if s.w.c.isCutOff(ctx, s.route.via) && heard.Load() == before {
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
		watchdog.Reset(silenceLimit)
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

// leaving reports whether the stream wants no more deliveries.
func (s *stream) leaving() bool { return s.w.caller.Err() != nil || s.route.wanted.Err() != nil }

// post queues a settlement for the sender.
func (s *stream) post(x *settlement) {
	s.unconfirmed[string(x.token)] = x
	s.outbox = append(s.outbox, x)
	s.signal()
}

// credit lets the node send n more deliveries. A few credits are not worth a message: they wait for more, or for a
// settlement that is sent anyway.
func (s *stream) credit(n int) {
	s.credits += n
	if s.credits > 0 && 8*s.credits >= s.w.options.Prefetch {
		s.signal()
	}
}

func (s *stream) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// send is the stream's only sender. Each message carries everything that has accumulated.
func (s *stream) send(ctx context.Context) {
	err := s.rpc.Send(&carillonv1.WorkRequest{
		Start: &carillonv1.WorkStart{
			Namespace: s.w.c.cfg.Namespace,
			Queue:     s.route.queue,
			Worker:    s.w.options.Name,
		},
	})
	for err == nil {
		m, last := s.nextMessage()
		if last {
			_ = s.rpc.CloseSend()
			if s.w.c.sleep(ctx, closeGrace, nil) == nil {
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
	// The error is dropped, because Recv reports why the stream broke.
}

// nextMessage returns the next message, or nil if there is nothing to send. last means that there never will be.
func (s *stream) nextMessage() (m *carillonv1.WorkRequest, last bool) {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	n := min(len(s.outbox), maxSettlements)
	m = &carillonv1.WorkRequest{Acks: make([][]byte, 0, n)}
	for _, x := range s.outbox[:n] {
		switch {
		case x.released:
			m.Returns = append(m.Returns, x.token)
		case x.nack != nil:
			m.Nacks = append(m.Nacks, x.nack)
		default:
			addAck(m, x)
		}
	}
	s.outbox = s.outbox[n:]
	if len(s.outbox) == 0 {
		s.outbox = nil
	}
	if s.leaving() {
		m.Leaving = !s.left
		s.left = true
	} else if len(s.unconfirmed) <= maxUnconfirmed {
		credits := min(s.credits, maxOutstanding-s.outstanding-len(s.outbox))
		s.credits -= credits
		s.outstanding += credits
		m.Credits = int32(credits)
	}
	if n > 0 || m.Credits > 0 || m.Leaving {
		return m, false
	}
	unwanted := s.w.working.Err() != nil || s.route.wanted.Err() != nil && s.held == 0
	s.closed = unwanted && len(s.unconfirmed) == 0
	if s.closed {
		delete(s.w.open, s)
	}
	return nil, s.closed
}
