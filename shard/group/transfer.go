package group

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// ErrTransfer: leadership is not known to have been handed over. The leader goes on, unless it has lost its term.
var ErrTransfer = errors.New("leadership was not transferred")

// transferTimeouts is how many election time-outs a transfer may take.
const transferTimeouts = 4

// TransferLimit is how long a transfer may take.
func (r *replica) TransferLimit() time.Duration { return transferTimeouts * r.c.ElectionTimeout }

// Transfer hands leadership over to the node, or to the most up to date one if to is empty. It first stops to propose
// and to act as the leader: what comes waits, then is refused with *NotLeaderError, or goes on if the transfer fails
// (ErrTransfer). It ends with ctx, and within TransferLimit. For planned drains only: it is not a load balancer.
func (r *replica) Transfer(ctx context.Context, to string) error {
	l := r.leadership
	if !l.transfers.TryLock() {
		return fmt.Errorf("%w: another transfer is in progress", ErrTransfer)
	}
	defer l.transfers.Unlock()
	e := l.epoch.Load()
	if e == nil {
		return r.NotLeader()
	}
	if !r.mayLead(to) {
		return fmt.Errorf("%w: no other voter %q", ErrTransfer, to)
	}
	if !l.transferring.CompareAndSwap(false, true) {
		return fmt.Errorf("%w: the previous transfer has not ended", ErrTransfer)
	}
	limit, cancel := context.WithTimeout(ctx, r.TransferLimit())
	defer cancel()
	_ = r.waitUntil(limit, e, r.proposals.flushDeferred)
	if !r.proposals.pause(e.term) {
		l.transferring.Store(false)
		return r.NotLeader()
	}
	err := r.transferTo(limit, e, to)
	if err == nil {
		l.transferring.Store(false)
		return r.reportSuccessor(e, to)
	}
	// Raft may refuse entries for a while yet. An entry that is applied shows that it is over.
	l.appliedTerm.Store(0)
	l.resuming.Store(true)
	r.proposals.requestFirstEntry()
	signal(l.wake)
	if e.hasEnded() {
		l.endTransfer()
	}
	return fmt.Errorf("%w: %w", ErrTransfer, err)
}

// reportSuccessor judges a transfer whose term is over. A term also ends without a transfer, as when the leader is cut
// off from the others.
func (r *replica) reportSuccessor(e *epoch, wanted string) error {
	switch leader := r.Leader(); {
	case leader == "":
		return fmt.Errorf("%w: this node has stepped down, and knows of no new leader", ErrTransfer)
	case leader == r.c.Node || wanted != "" && leader != wanted:
		return fmt.Errorf("%w: an election has made %s the leader", ErrTransfer, leader)
	default:
		r.log.Info("leadership transferred", "epoch", e.term, "to", leader)
		return nil
	}
}

// mayLead reports whether leadership can be handed over to a node, or to any if it is empty.
func (r *replica) mayLead(node string) bool {
	return slices.ContainsFunc(r.servers(), func(s raft.Server) bool {
		return s.Suffrage == raft.Voter && string(s.ID) != r.c.Node && (node == "" || string(s.ID) == node)
	})
}

// transferTo empties the window, then asks Raft and waits until the term is over and the next leader is known.
func (r *replica) transferTo(ctx context.Context, e *epoch, to string) error {
	drained := func() bool {
		_, inFlight := r.proposals.oldestInFlight()
		return !inFlight
	}
	if err := r.waitUntil(ctx, e, drained); err != nil {
		return err
	}
	// The state tells others only now, when no entry can change it any more.
	if notify := r.state.Pause(e.term, to); notify != nil {
		limit, cancel := context.WithTimeout(ctx, r.c.ElectionTimeout/2)
		notify(limit)
		cancel()
	}
	refused := &r.leadership.transferErr
	refused.Store(nil)
	// The future is left alone: if Raft is shut down it may never resolve.
	if to == "" {
		r.raft.Load().LeadershipTransfer()
	} else {
		r.raft.Load().LeadershipTransferToServer(raft.ServerID(to), raft.ServerAddress(to))
	}
	if err := r.waitUntil(ctx, e, func() bool { return refused.Load() != nil }); err != nil {
		return err
	}
	if err := refused.Load(); err != nil && !e.hasEnded() {
		return *err
	}
	_ = r.waitUntil(ctx, nil, func() bool { return r.Leader() != "" })
	return nil
}

// waitUntil waits until the condition holds, or the epoch has ended.
func (r *replica) waitUntil(ctx context.Context, e *epoch, condition func() bool) error {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for !condition() && !e.hasEnded() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		case <-r.stopping:
			return ErrUnavailable
		}
	}
	return nil
}
