package limits

import (
	"context"
	"math"
	"math/rand/v2"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard/executor"
)

const (
	// claimEvery is how often a node renews its shares of the queues' concurrency.
	claimEvery = executor.ClaimLasts / 4
	// claimRetry is how soon, on average, a node that got no share asks again.
	claimRetry = 20 * time.Millisecond
)

// runClaims claims and renews this node's shares, and reviews the unsent timers, until the context ends.
func (l *Limiter) runClaims(ctx context.Context) {
	var lastSweep time.Time
	for ctx.Err() == nil {
		_, changed := l.deps.Metadata.Watch()
		l.unsent.Review()
		sweep := l.deps.Monotonic().Sub(lastSweep) >= claimEvery
		if sweep {
			lastSweep = l.deps.Monotonic()
		}
		starved := l.claimRound(ctx, sweep)
		if starved {
			loop.Sleep(ctx, claimRetry/2+rand.N(claimRetry)) // random, so that no node is always the first
			continue
		}
		var nextSweep <-chan time.Time
		if len(l.throttles.current()) > 0 || l.unsent.Stats().Waiting > 0 {
			nextSweep = time.After(claimEvery - l.deps.Monotonic().Sub(lastSweep))
		}
		select {
		case <-nextSweep:
		case <-l.wake:
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// claimRound makes the claims of all throttles in one call to each node. It reports whether any is still starved.
func (l *Limiter) claimRound(ctx context.Context, sweep bool) (starved bool) {
	throttles := l.countedThrottles()
	began := l.deps.Monotonic()
	nodes := l.deps.Liveness.RunningMembers()
	request := &logv1.Claims{}
	for name, throttle := range throttles {
		claim := throttle.Claim(max(1, len(nodes)), sweep)
		if claim == nil {
			continue
		}
		claim.Namespace = name.Namespace
		claim.Queue = name.Name
		request.Claims = append(request.Claims, claim)
	}
	if len(request.Claims) == 0 {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, 2*claimEvery)
	defer cancel()
	answers, errs := peerrpc.Claim.CallAll(ctx, l.deps.Peers, stringset.Without(nodes, l.deps.Peers.Self()), request)
	late := len(errs) > 0 && ctx.Err() != nil
	unheard := l.permitsOfSilentNodes(late)
	for i, claim := range request.Claims {
		throttle, heldByOthers := throttles[queueOf(claim)], unheard
		ofQueue := map[string]*logv1.Claim{}
		for node, answer := range answers {
			ofQueue[node] = answer.Claims[i]
			heldByOthers += answer.Claims[i].Permits
		}
		if throttle.Claimed(began, heldByOthers) {
			starved = true
		}
		if claim.RateTicket != 0 {
			l.recallRate(throttle, claim)
			if unheard > 0 || throttle.ClaimedRate(l.deps.Peers.Self(), claim, ofQueue) {
				starved = true
			}
		}
	}
	return starved
}

// recallRate tells a throttle of the last delivery under a slow rate that any replica on this node has recorded. The node
// that made it may have died or restarted since.
func (l *Limiter) recallRate(throttle *executor.Throttle, claim *logv1.Claim) {
	if !throttle.SlowRate() {
		return
	}
	for _, replica := range l.deps.Shards.All() {
		usedAt := replica.QueueUsedAt(claim.Namespace, claim.Queue)
		ago := l.deps.Now().Sub(time.UnixMilli(usedAt + 1))
		if usedAt != 0 && ago > -executor.ClaimLasts { // a use that is further ahead was written by a wrong clock
			throttle.Recall(max(0, ago))
		}
	}
}

// permitsOfSilentNodes is how many permits the nodes that did not answer a round are assumed to hold. That is none, or
// a dead node would stop the queue. But when a round first runs out of time, it may be this process that was frozen:
// then they are assumed to hold all.
func (l *Limiter) permitsOfSilentNodes(late bool) int64 {
	firstLate := late && !l.lastRoundLate
	l.lastRoundLate = late
	if firstLate {
		return math.MaxInt32
	}
	return 0
}

// onClaim answers each claim of another node with the permits that this node keeps, and its part of the rate.
func (l *Limiter) onClaim(_ context.Context, from peerrpc.Caller, request *logv1.Claims) (*logv1.Claims, error) {
	throttles := l.countedThrottles()
	nodes := max(1, len(l.deps.Liveness.RunningMembers()))
	answer := &logv1.Claims{Claims: make([]*logv1.Claim, len(request.Claims))}
	for i, claim := range request.Claims {
		answer.Claims[i] = &logv1.Claim{}
		throttle := throttles[queueOf(claim)]
		if throttle == nil {
			continue
		}
		answer.Claims[i].Permits = throttle.Yield(from.Node, claim, nodes)
		if claim.RateTicket != 0 {
			l.recallRate(throttle, claim)
			throttle.AnswerRate(claim, answer.Claims[i])
		}
	}
	return answer, nil
}

// countedThrottles returns the current throttles, after each new one has counted the deliveries that were in flight
// before it existed.
func (l *Limiter) countedThrottles() throttlesByQueue {
	throttles := l.throttles.current()
	for name, throttle := range throttles {
		throttle.CountInFlight(executor.Queue{Namespace: name.Namespace, Name: name.Name}, l.deps.Loops)
	}
	return throttles
}

func queueOf(claim *logv1.Claim) metadata.RecordName {
	return metadata.RecordName{Namespace: claim.Namespace, Name: claim.Queue}
}
