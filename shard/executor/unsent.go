package executor

import (
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"time"
)

// LossReason says why an at-most-once timer was completed and never delivered.
type LossReason string

// The reasons for a loss. They are the labels of a metric.
const (
	LostExpired          LossReason = "expired"
	LostNamespaceDeleted LossReason = "namespace_deleted"
	LostConsumerGone     LossReason = "consumer_gone"
	LostNodeStopped      LossReason = "node_stopped"
	// LostOutcomeUnknown: the leader lost its majority while the completion was in flight. If the next leader has not
	// committed it, the timer is delivered after all.
	LostOutcomeUnknown LossReason = "outcome_unknown"
)

// UnsentOptions are what Unsent needs of its node. All must be set, and none may wait.
type UnsentOptions struct {
	// Ready tells the Deliverer, as Deliverer.Ready.
	Ready func(src Source, q Queue)
	// Now is the wall clock. TimeOf is the time by which the timers of a namespace expire, in Unix milliseconds.
	Now    func() time.Time
	TimeOf func(namespace string) int64
	// Paused reports whether a queue is paused; Deleted whether a namespace is being deleted, or is gone.
	Paused  func(stream Queue) bool
	Deleted func(namespace string) bool
	Logger  *slog.Logger
}

// Unsent keeps the at-most-once timers that were completed and could not be sent: during the commit their consumer went
// away, or their queue was paused. It is a Source for the next consumer. It belongs to the node, not to a shard, so
// leadership transfers, moves and splits do not touch it. It also counts and logs each at-most-once timer that is lost.
//
// A nil Unsent keeps and counts nothing.
type Unsent struct {
	o UnsentOptions // set before sharing

	mu sync.Mutex
	// What follows is guarded by mu.
	lists  map[Queue][]Delivery
	lost   map[LossReason]uint64
	closed bool
}

// NewUnsent makes an empty one.
func NewUnsent(o UnsentOptions) *Unsent {
	return &Unsent{
		o:     o,
		lists: map[Queue][]Delivery{},
		lost: map[LossReason]uint64{
			LostExpired: 0, LostNamespaceDeleted: 0, LostConsumerGone: 0, LostNodeStopped: 0, LostOutcomeUnknown: 0,
		},
	}
}

// Shard implements Source with a number that no shard has.
func (u *Unsent) Shard() uint32 { return math.MaxUint32 }

// Add keeps timers for the next consumer. After Close they are lost.
func (u *Unsent) Add(deliveries []Delivery) {
	if u != nil && !u.TryAdd(deliveries) {
		u.Lose(LostNodeStopped, deliveries)
	}
}

// TryAdd is Add for a caller that has another place for the timers: after Close it says no.
func (u *Unsent) TryAdd(deliveries []Delivery) bool {
	queues := map[Queue]bool{}
	u.mu.Lock()
	if u.closed {
		u.mu.Unlock()
		return false
	}
	for _, d := range deliveries {
		q := queueOf(d.Record)
		u.lists[q] = append(u.lists[q], d)
		queues[q] = true
	}
	u.mu.Unlock()
	for q := range queues {
		u.o.Ready(u, q)
	}
	return true
}

// Take implements Source. The timers have passed the limits of their queue already.
func (u *Unsent) Take(q Queue, most int) Taken {
	if u.o.Paused(q.Stream()) {
		return Taken{} // Review reports them again
	}
	var taken Taken
	for len(taken.Deliveries) < most {
		next := u.pop(q, most-len(taken.Deliveries))
		if len(next) == 0 {
			break
		}
		taken.Deliveries = append(taken.Deliveries, u.dropUndeliverable(next)...)
	}
	now := u.o.Now().UnixMilli()
	for i := range taken.Deliveries {
		d := &taken.Deliveries[i]
		d.DispatchedAt, d.Token.DispatchedAt = now, now
	}
	return taken
}

func (u *Unsent) pop(q Queue, most int) []Delivery {
	u.mu.Lock()
	defer u.mu.Unlock()
	list := u.lists[q]
	if len(list) <= most {
		delete(u.lists, q)
		return list
	}
	u.lists[q] = list[most:]
	return slices.Clone(list[:most])
}

// Waiting reports whether the queue has any.
func (u *Unsent) Waiting(q Queue) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.lists[q]) > 0
}

// screen returns those timers of one queue that may be sent now. The others are kept, or lost.
func (u *Unsent) screen(deliveries []Delivery) []Delivery {
	if u == nil || len(deliveries) == 0 {
		return deliveries
	}
	deliveries = u.dropUndeliverable(deliveries)
	if len(deliveries) > 0 && u.o.Paused(queueOf(deliveries[0].Record).Stream()) {
		u.Add(deliveries)
		return nil
	}
	return deliveries
}

// dropUndeliverable takes out of some timers of one queue those that must never be sent.
func (u *Unsent) dropUndeliverable(deliveries []Delivery) []Delivery {
	namespace := deliveries[0].Record.Namespace
	if u.o.Deleted(namespace) {
		u.Lose(LostNamespaceDeleted, deliveries)
		return nil
	}
	var expired []Delivery
	now := u.o.TimeOf(namespace)
	deliveries = slices.DeleteFunc(deliveries, func(d Delivery) bool {
		expiry := d.Record.Extra.GetExpiryMs()
		if expiry == 0 || now < expiry {
			return false
		}
		expired = append(expired, d)
		return true
	})
	u.Lose(LostExpired, expired)
	return deliveries
}

// Review drops the timers that must never be sent, and reports the others as ready. The node calls it when settings
// change, and regularly while a queue is paused.
func (u *Unsent) Review() {
	u.mu.Lock()
	queues := slices.Collect(maps.Keys(u.lists))
	u.mu.Unlock()
	for _, q := range queues {
		if all := u.pop(q, math.MaxInt); len(all) > 0 {
			u.Add(u.dropUndeliverable(all))
		}
	}
}

// Close gives up all timers, for a node that stops and hands them over.
func (u *Unsent) Close() (all []Delivery) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, list := range u.lists {
		all = append(all, list...)
	}
	u.lists, u.closed = map[Queue][]Delivery{}, true
	return all
}

// Lose counts and logs timers that were completed and will not be delivered.
func (u *Unsent) Lose(reason LossReason, deliveries []Delivery) {
	for _, d := range deliveries {
		u.LoseOne(reason, d.Record.Namespace, d.Record.ID)
	}
}

// LoseOne is Lose for one timer. Each has its own log line, because no other trace of the loss remains.
func (u *Unsent) LoseOne(reason LossReason, namespace, id string) {
	if u == nil {
		return
	}
	u.mu.Lock()
	u.lost[reason]++
	u.mu.Unlock()
	u.o.Logger.Warn("at-most-once timer lost", "reason", string(reason), "namespace", namespace, "timer", id)
}

// UnsentStats is what an Unsent holds and has counted.
type UnsentStats struct {
	Waiting int
	// Lost has all reasons.
	Lost map[LossReason]uint64
}

// Stats counts.
func (u *Unsent) Stats() UnsentStats {
	u.mu.Lock()
	defer u.mu.Unlock()
	stats := UnsentStats{Lost: maps.Clone(u.lost)}
	for _, list := range u.lists {
		stats.Waiting += len(list)
	}
	return stats
}
