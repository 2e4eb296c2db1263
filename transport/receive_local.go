package transport

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/hub"
)

const (
	// largestDeliveryBytes is the size of a delivery with the largest payload and all attributes.
	largestDeliveryBytes = raftfsm.DefaultPayloadBytes + 16<<10
	// completionWait bounds the wait for the commit of at-most-once timers, so that a node responds before the gathering
	// node gives up.
	completionWait = settleTimeout / 2
	// loadWait bounds the wait for due timers that are being read from disk, when a node has no others to give.
	loadWait = 500 * time.Millisecond
)

// receiveLocal serves partWatch or partTake for the shards that this node leads.
func (s *Server) receiveLocal(
	ctx context.Context, part string, r *carillonv1.ReceiveRequest,
) (*carillonv1.ReceiveResponse, error) {
	if s.stopping.Err() != nil {
		return nil, apierr.ErrStopping
	}
	if s.backend.Shards() == 0 {
		return nil, fmt.Errorf("%w: the node is in no cluster yet", shard.ErrUnavailable)
	}
	subs, unsubscribe := s.subscribeAll(r)
	defer unsubscribe()
	if part == partTake {
		return &carillonv1.ReceiveResponse{Deliveries: s.takeOrLoad(ctx, subs, r)}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestedWait(r))
	defer cancel()
	return &carillonv1.ReceiveResponse{Ready: s.hub.Loading(subs) || s.awaitReady(ctx, subs)}, nil
}

// takeOrLoad is takeReady. If all due timers are on disk it waits for their load, so that a caller that does not wait is
// not told that there are none.
func (s *Server) takeOrLoad(
	ctx context.Context, subs []*hub.Subscriber, r *carillonv1.ReceiveRequest,
) []*carillonv1.Delivery {
	taken := s.takeReady(ctx, subs, int(r.Max))
	if len(taken) > 0 {
		return taken
	}
	loadCtx, cancel := context.WithTimeout(ctx, loadWait)
	defer cancel()
	for len(taken) == 0 && loadCtx.Err() == nil && s.awaitLoad(loadCtx, r) {
		taken = s.takeReady(ctx, subs, int(r.Max))
	}
	return taken
}

// awaitLoad reports whether one of the queues may have ready timers, now or after a load that is under way.
func (s *Server) awaitLoad(ctx context.Context, r *carillonv1.ReceiveRequest) bool {
	watchers, unsubscribe := s.subscribeAll(r) // those that take must not keep the credit that a watch needs
	defer unsubscribe()
	var wait time.Duration
	if s.hub.Loading(watchers) {
		wait = loadWait
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	return s.awaitReady(ctx, watchers)
}

// subscribeAll subscribes to the queues of a request, in random order so that none is preferred. The subscribers share
// one Wake channel.
func (s *Server) subscribeAll(r *carillonv1.ReceiveRequest) (subs []*hub.Subscriber, unsubscribe func()) {
	wake := make(chan struct{}, 1)
	for _, i := range rand.Perm(len(r.Queues)) {
		subs = append(subs, s.hub.SubscribeWith(executor.Queue{Namespace: r.Namespace, Name: r.Queues[i]}, wake))
	}
	return subs, func() {
		for _, sub := range subs {
			s.hub.Unsubscribe(sub)
		}
	}
}

// awaitReady waits until one of the queues may have ready timers. It returns false if the context ends first.
func (s *Server) awaitReady(ctx context.Context, subs []*hub.Subscriber) bool {
	for _, sub := range subs {
		s.hub.Grant(sub, 1) // the hub wakes only subscribers with credit
	}
	for {
		for _, sub := range subs {
			if !s.hub.Await(sub) {
				return true
			}
		}
		select {
		case <-subs[0].Wake():
		case <-ctx.Done():
			return false
		}
	}
}

// takeReady takes up to limit ready timers from the queues in turn, and never more than is sure to fit. It waits for
// the at-most-once timers among them to be completed.
func (s *Server) takeReady(ctx context.Context, subs []*hub.Subscriber, limit int) []*carillonv1.Delivery {
	var taken []*carillonv1.Delivery
	takenBytes := 0
	signer := s.signer()
	add := func(batch []executor.Delivery) {
		for _, d := range batch {
			delivery := &carillonv1.Delivery{}
			s.fillDelivery(delivery, d, signer)
			taken = append(taken, delivery)
			takenBytes += delivery.SizeVT()
		}
	}
	for turns := slices.Clone(subs); len(turns) > 0; turns = turns[1:] {
		completing, completingBytes := s.hub.Completing(subs)
		wanted := limit - len(taken) - completing
		freeBytes := receiveFillBytes - takenBytes - completingBytes
		if wanted <= 0 || freeBytes <= 0 {
			break
		}
		fairShare := (wanted-1)/len(turns) + 1
		credits := min(fairShare, freeBytes/largestDeliveryBytes+1)
		batch, used := s.hub.TakeOnce(turns[0], credits)
		add(batch)
		if used == credits { // the queue may have more, so it gets another turn
			turns = append(turns, turns[0])
		}
	}
	ctx, cancel := context.WithTimeout(ctx, completionWait)
	defer cancel()
	add(s.hub.AwaitCompleted(ctx, subs))
	s.count(&s.counts.Sent, len(taken))
	return taken
}
