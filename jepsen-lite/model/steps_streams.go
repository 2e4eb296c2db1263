package model

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/carillon-timers/carillon/jepsen-lite/poll"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// A node delivers on a Work stream only the timers of the shards that it leads, and the end of a stream releases what it
// has in flight. So the run opens a stream to one node after the other, each with one credit, and answers on the stream
// before it closes it.

const (
	// streamWait is how long a stream waits for a delivery before the run goes on to the next node.
	streamWait = 100 * time.Millisecond
	// commitWait takes its place while an at-most-once timer is due. That is sent after a commit, and if the stream closes
	// meanwhile, the node keeps it for its next consumer, which the run cannot see.
	commitWait = time.Second
)

// stream is the run's end of one Work stream.
type stream struct {
	grpc.BidiStreamingClient[carillonv1.WorkRequest, carillonv1.WorkResponse]
}

// work takes one delivery on a stream, and acks, nacks or releases it there. If the model has one to deliver, one must
// come.
func work(ctx context.Context, r *run, t *tenant) error {
	queue := pick(r, queueNames...)
	if t.queues[queue].oncePerKey || t.queues[queue].spacing == hour {
		return nil // a delivery that is taken as the stream closes would use up the rate unseen
	}
	return poller.Retry(ctx, func() error {
		owed := t.owed(queue, now())
		if len(owed) == 0 {
			return nil
		}
		wait := streamWait
		if slices.ContainsFunc(owed, func(tm *timer) bool { return tm.atMostOnce }) {
			wait = commitWait
		}
		for _, node := range r.cluster.up() {
			got, err := r.workAt(ctx, t, queue, r.cluster.conns[node], wait)
			if err != nil {
				return poll.Final(fmt.Errorf("on a stream to %s: %w", node.Name, err))
			}
			if got {
				return nil
			}
		}
		return notDelivered(owed)
	})
}

// workAt opens one stream, and says whether a delivery came on it.
func (r *run) workAt(
	ctx context.Context, t *tenant, queue string, conn *grpc.ClientConn, wait time.Duration,
) (got bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	start := now()
	opened, err := carillonv1.NewDeliveriesClient(conn).Work(ctx, grpc.WaitForReady(true))
	if err != nil {
		return false, err
	}
	s := &stream{opened}
	first := &carillonv1.WorkRequest{Start: &carillonv1.WorkStart{Namespace: t.namespace, Queue: queue}, Credits: 1}
	if err := s.Send(first); err != nil {
		return false, err
	}
	deliveries, open, err := s.await(wait)
	if err != nil {
		return false, err
	}
	r.note("a stream of %s in %s -> %d deliveries", queue, t.namespace, len(deliveries))
	if len(deliveries) > 1 {
		return true, errors.New("there are more deliveries than credits")
	}
	before := len(t.inFlight)
	if err := r.accept(ctx, t, queue, deliveries, since(start)); err != nil {
		return true, err
	}
	switch {
	case len(t.inFlight) == before: // there was none, or it needs no answer
	case open:
		err = r.answerOn(ctx, s, t, t.inFlight[before])
	default:
		t.inFlight[before].inDoubt = true // it came as the stream closed, which releases it
	}
	return len(deliveries) > 0, errors.Join(err, s.end())
}

// await returns the first deliveries of a stream. If none come in time it closes the stream, and returns what was on
// its way.
func (s *stream) await(wait time.Duration) (deliveries []*carillonv1.Delivery, open bool, err error) {
	closed := make(chan struct{})
	timeout := time.AfterFunc(wait, func() {
		_ = s.CloseSend() // it never fails
		close(closed)
	})
	for len(deliveries) == 0 && err == nil {
		var response *carillonv1.WorkResponse
		response, err = s.Recv()
		deliveries = response.GetDeliveries()
	}
	open = timeout.Stop()
	if !open {
		<-closed
	}
	if errors.Is(err, io.EOF) && !open {
		err = nil
	}
	return deliveries, open, err
}

// end closes the stream and waits until the node has ended it, too.
func (s *stream) end() error {
	_ = s.CloseSend() // it never fails
	for {
		response, err := s.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case len(response.Deliveries) > 0:
			return fmt.Errorf("%s was delivered without credit", response.Deliveries[0].Id)
		}
	}
}

// answerOn settles a delivery on its stream, or releases it. A released timer is due as before, without a failed attempt.
func (r *run) answerOn(ctx context.Context, s *stream, t *tenant, d *delivery) error {
	d.stream = s
	tm := t.timer(d.id)
	plain := !tm.rule.recurs() && tm.firstTouch.empty() && tm.expiry == 0
	if !plain || r.chance(0.7) {
		return r.settle(ctx, t, d, r.drawNack(d))
	}
	done, at, err := s.answer(&carillonv1.WorkRequest{Returns: [][]byte{d.token}})
	r.note("release of %s -> counted %v", d.id, done)
	if err == nil && !done {
		err = fmt.Errorf("the release of %s was stale, but it is %v", d.id, tm)
	}
	t.inFlight = slices.DeleteFunc(t.inFlight, func(other *delivery) bool { return other == d })
	tm.delivery = nil
	tm.noteChange(at)
	return err
}

// answer sends one answer, again while its outcome is unknown, and reports whether it has counted.
func (s *stream) answer(request *carillonv1.WorkRequest) (done bool, at interval, err error) {
	start := now()
	for repeated := false; ; repeated = true {
		if err := s.Send(request); err != nil {
			return false, since(start), err
		}
		var response *carillonv1.WorkResponse
		for len(response.GetSettled()) == 0 {
			response, err = s.Recv()
			if err != nil {
				return false, since(start), err
			}
		}
		outcome := response.Settled[0].Outcome
		if outcome != carillonv1.SettleOutcome_SETTLE_OUTCOME_FAILED {
			// If it was repeated, an earlier try may have counted.
			return outcome == carillonv1.SettleOutcome_SETTLE_OUTCOME_DONE || repeated, since(start), nil
		}
	}
}
