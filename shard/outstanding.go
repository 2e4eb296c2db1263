package shard

import (
	"context"
	"time"

	"github.com/carillon-timers/carillon/shard/executor"
)

// Outstanding is what consumers have of a shard whose leadership is handed over, and have not answered.
type Outstanding struct {
	// Epoch is the one that ends.
	Epoch uint64
	executor.InFlight
	// FromParent is true if it is of the half that a split gives to this shard. It counts when the shard opens, however
	// late.
	FromParent bool
	// Final is true if the leader ended with it: no lease was moved since, so it does not grow old.
	Final bool
	// at is when it was told, on the monotonic clock.
	at time.Time
}

// Expect tells a replica what is in flight when it leads next: that stays in flight until it is answered or its leases
// end. If another leads in between, or none in the time that a leadership transfer takes and it is not Final, it is
// forgotten.
func (s *Shard) Expect(o Outstanding) {
	o.at = s.d.Monotonic()
	if o.FromParent {
		s.expectFromParent(&o)
		return
	}
	s.expected.Store(&o)
}

// Transfer is that of the Group. It first lets what the executor has proposed come to its end.
func (s *Shard) Transfer(ctx context.Context, to string) error {
	resume := s.quiesce(ctx)
	defer resume()
	return s.Group.Transfer(ctx, to)
}

// quiesce stops dispatching until resume is called, and waits for the outcome of what was dispatched last.
func (s *Shard) quiesce(ctx context.Context) (resume func()) {
	resume = s.exec.Suspend()
	ctx, cancel := context.WithTimeout(ctx, s.c.ElectionTimeout)
	defer cancel()
	s.exec.AwaitProposals(ctx)
	return resume
}

// Leave lists what is in flight for a replica that is about to stop while it leads, with nobody to lead after it:
// whoever leads next may be told (Expect). Nothing more is dispatched. It is empty if this replica does not lead.
func (s *Shard) Leave() Outstanding {
	epoch := s.Epoch()
	if epoch == 0 {
		return Outstanding{}
	}
	resume := s.quiesce(context.Background())
	defer resume()
	return Outstanding{Epoch: epoch, InFlight: s.exec.Freeze(), Final: true}
}

// outstanding is what is in flight as this replica begins to lead, after the table does.
func (s *Shard) outstanding() executor.InFlight {
	o := s.expected.Load()
	if o == nil || o.FromParent || !s.expected.CompareAndSwap(o, nil) {
		return executor.InFlight{}
	}
	passed := s.d.Monotonic().Sub(o.at)
	if !o.Final && passed > 2*s.TransferLimit() {
		return executor.InFlight{} // that leadership transfer has failed, and leases have been moved since
	}
	if !s.fsm.TakeOver(o.Epoch, o.Tokens()) {
		return executor.InFlight{}
	}
	o.Age(passed.Milliseconds())
	return o.InFlight
}

// Pause implements group.State: nothing more is dispatched, and the other replicas are told what is in flight.
func (m machine) Pause(epoch uint64, to string) (tell func(context.Context)) {
	inFlight := m.s.exec.Freeze()
	if inFlight.Empty() || m.s.d.SendInFlight == nil {
		return nil
	}
	return func(ctx context.Context) {
		if err := m.s.d.SendInFlight(ctx, to, Outstanding{Epoch: epoch, InFlight: inFlight}); err != nil {
			m.s.log.Info("failed to transfer deliveries in flight; the next leader delivers them again",
				"to", to, "count", len(inFlight.Deliveries), "error", err)
		}
	}
}

// Resume implements group.State.
func (m machine) Resume() { m.s.exec.Thaw() }
