package group

import (
	"context"
	"fmt"
	"time"
)

// Read waits until what is read then is at least as new as all that was acknowledged before the call: so the read is
// linearizable. It ends with ctx. Only the leader can (*NotLeaderError).
//
// The proof is that a majority accepts a message that was sent after the call had come: so this replica led then. What
// it acknowledged itself it had applied, and all before that came with the entry that opened the epoch.
func (r *replica) Read(ctx context.Context) error {
	e := r.leadership.epoch.Load()
	if e == nil {
		return r.NotLeader()
	}
	from := r.d.Monotonic()
	signal(r.reads)
	return r.confirm(ctx, e, from)
}

// confirm waits until a majority has accepted a message of the term that was sent at from or later.
func (r *replica) confirm(ctx context.Context, e *epoch, from time.Time) error {
	limit := time.NewTimer(2 * r.c.ElectionTimeout)
	defer limit.Stop()
	for {
		since, changed := r.lease.lastQuorumContact(e.term)
		if !since.Before(from) {
			return nil
		}
		select {
		case <-changed:
		case <-e.ended:
			return r.NotLeader()
		case <-limit.C:
			return fmt.Errorf("%w: no majority answers", ErrUnavailable)
		case <-ctx.Done():
			return ctx.Err()
		case <-r.stopping:
			return ErrUnavailable
		}
	}
}

// confirmReads has Raft send heartbeats when there are readers, once for all that have come meanwhile, until quit is
// closed.
func (r *replica) confirmReads(quit <-chan struct{}) {
	for {
		select {
		case <-r.reads:
		case <-quit:
			return
		}
		if e := r.leadership.epoch.Load(); e != nil {
			from := r.d.Monotonic()
			r.liveness.forceHeartbeats()
			r.verifying.start(r.raft.Load())
			_ = r.confirm(context.Background(), e, from)
		}
	}
}

// signal never waits: a signal that is there already says it all.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
