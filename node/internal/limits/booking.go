package limits

import (
	"context"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// The cluster also makes timers by itself: the runs of recurring timers, and the cancelled timers that the undo of a
// job brings back. These count against the quotas of timers and bytes, but not against the schedule rate.

// Booking books capacity for such timers in one namespace. It is for one goroutine.
type Booking struct {
	round     *round
	namespace *logv1.Namespace // nil if nobody has created it
}

// BeginBooking opens a Booking. The caller must End it.
func (l *Limiter) BeginBooking(namespace string) Booking {
	state := l.deps.Metadata.State()
	return Booking{round: l.beginRound(state), namespace: state.Tenancy.Namespaces[namespace]}
}

// Take books one new timer, or says why it does not fit.
func (b Booking) Take(ctx context.Context, quotaBytes int64) error {
	if b.namespace == nil {
		return nil
	}
	return b.round.take(ctx, b.namespace, raftfsm.Usage{Timers: 1, Bytes: quotaBytes}, 0)
}

// End releases the capacity, when the timers have been written or will not be.
func (b Booking) End() { b.round.end() }

// Reserve books capacity for the timers with the given IDs, in order, and returns how many fit. A timer that exists takes
// no more capacity. The caller calls release when the timers have been written or will not be.
func (l *Limiter) Reserve(ctx context.Context, namespace string, ids []string) (fit int, release func()) {
	b := l.BeginBooking(namespace)
	if b.namespace == nil {
		return len(ids), b.End
	}
	if limitsCapacity(b.namespace) {
		b.round.existing = map[string]existingTimers{namespace: l.findTimers(ctx, namespace, ids)}
	}
	for i, id := range ids {
		adds := b.round.growth(b.namespace, &logv1.Schedule{Namespace: namespace, Id: id})
		if err := b.round.take(ctx, b.namespace, adds, 0); err != nil {
			return i, b.End
		}
	}
	return len(ids), b.End
}
