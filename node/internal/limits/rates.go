package limits

import (
	"context"
	"time"

	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard"
)

const (
	// demandEvery is how often a node tells the others which rates it is using.
	demandEvery = 250 * time.Millisecond
	// demandLasts is how long the others then leave it a share.
	demandLasts = time.Second
	// minRateRetry is the shortest wait that a caller is given when the schedule rate refuses it.
	minRateRetry = 100 * time.Millisecond
)

// spendRate takes schedules from this node's share of a namespace's rate, or refuses them.
func (l *Limiter) spendRate(ns *logv1.Namespace, schedules int64) error {
	if ns.ScheduleRate == 0 || schedules == 0 {
		return nil
	}
	spent, interval := l.accounts.spendSchedules(ns, len(l.deps.Metadata.State().Members), schedules)
	if spent {
		return nil
	}
	l.refusedRate.Add(schedules)
	return &shard.OverloadedError{
		Limit:      quotaText(ns, ns.ScheduleRate, "schedule", " a second"),
		RetryAfter: max(interval, minRateRetry),
	}
}

// refundRate undoes spendRate for schedules that were not admitted after all.
func (l *Limiter) refundRate(ns *logv1.Namespace, schedules int64) {
	if ns.ScheduleRate != 0 {
		l.accounts.refundSchedules(ns.Name, schedules)
	}
}

// Allow says how many timers of a namespace may be delivered now, if there is a limit.
func (l *Limiter) Allow(namespace string) (deliveries int, limited bool) {
	if !l.caughtUp.Load() {
		return 0, true
	}
	state := l.deps.Metadata.State()
	ns := state.Tenancy.Namespaces[namespace]
	if ns.GetDeleting() {
		return 0, true
	}
	if ns.GetDeliveryRate() == 0 {
		return 0, false
	}
	deliveries = l.accounts.availableDeliveries(ns, len(state.Members))
	if deliveries == 0 {
		l.held.Add(1)
	}
	return deliveries, true
}

// Spend records how many of the deliveries that Allow has granted were made.
func (l *Limiter) Spend(namespace string, deliveries int) {
	l.accounts.spendDeliveries(namespace, deliveries)
}

// announceDemand tells the other nodes which rates this node is using.
func (l *Limiter) announceDemand(ctx context.Context) {
	state := l.deps.Metadata.State()
	l.accounts.keepOnly(state.Tenancy.Namespaces)
	demand := l.accounts.demandSince(l.deps.Monotonic().Add(-2 * demandEvery))
	if demand.SizeVT() == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, demandEvery)
	defer cancel()
	others := stringset.Without(state.MemberIDs(), l.deps.Peers.Self())
	peerrpc.Demand.CallAll(ctx, l.deps.Peers, others, demand) // a node that is not reached takes more than its share
}

func (l *Limiter) onDemand(_ context.Context, from peerrpc.Caller, demand *logv1.Demand) (peerrpc.None, error) {
	l.accounts.noteDemand(from.Node, demand)
	return peerrpc.None{}, nil
}
