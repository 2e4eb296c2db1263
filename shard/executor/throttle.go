package executor

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// Limits are those of a queue; 0 is none.
type Limits struct {
	// Concurrency is of the whole cluster.
	Concurrency, PerKeyConcurrency int
	// PerKeyGap is the time from one delivery of a key to the next, and Gap that for the queue in the whole cluster.
	PerKeyGap, Gap time.Duration
	// Paused says for how much longer the queue is; may be nil.
	Paused func() time.Duration
}

const (
	// ClaimLasts is for how long what a Claim has got, or told, counts.
	ClaimLasts = time.Second
	// maxClaimKeys bounds the keys of one.
	maxClaimKeys = 10_000
	// gapMadeUp is how much of the lateness of a delivery the gap to the next makes up for, so that a rate is reached.
	gapMadeUp = 5 * time.Millisecond
	// askSlack is how late a key queue may come to ask again, and still count as waiting.
	askSlack = 10 * time.Millisecond
)

// Throttle keeps the shards that one node leads within the limits of a queue. Its lock is a leaf.
//
// The concurrency is a limit of the whole cluster, so each node uses only the share that it has claimed. A claim first
// records what the node asks for, then learns what the other nodes hold or ask for, and takes no more than is left. If
// two nodes claim at once, at least one sees the other, so the shares never add up to more than the limit.
type Throttle struct {
	now func() time.Time // set before sharing, as requestClaim
	// requestClaim is called when a claim is due; it must not wait.
	requestClaim func()
	// counted lets CountInFlight run once; countedAll says that it has.
	counted    sync.Once
	countedAll atomic.Bool

	mu     sync.Mutex // guards what follows
	limits Limits
	// inFlight counts the permits. There may be share of them, until shareEnds; claiming is the share asked for.
	inFlight, share, claiming int
	shareEnds                 time.Time
	// leaving counts the permits that were handed over to another leader. They count here, too, until leavingEnds: a
	// claim that asks the next leader before it has them must not miss them.
	leaving     int
	leavingEnds time.Time
	// used is true if one was given since the last claim; starved are those who found none.
	used    bool
	starved map[execList]bool
	keys    map[raftfsm.Key]*keyUse
	rate    queueRate
}

// NewThrottle makes one without limits, on the monotonic clock of the loops.
func NewThrottle(now func() time.Time, requestClaim func()) *Throttle {
	return &Throttle{
		now:          now,
		requestClaim: requestClaim,
		starved:      map[execList]bool{},
		keys:         map[raftfsm.Key]*keyUse{},
		rate:         queueRate{waiting: map[execList]bool{}},
	}
}

// Set changes the limits.
func (t *Throttle) Set(l Limits) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l.Concurrency != t.limits.Concurrency {
		t.share, t.claiming = 0, 0
	}
	if l.Gap != t.limits.Gap {
		t.rate.forgetWindows()
	}
	t.limits = l
	t.wakeStarved()
}

func (t *Throttle) wakeStarved() {
	for list := range t.starved {
		list.wake()
	}
	clear(t.starved)
}

// admission is what a throttle says to a delivery.
type admission uint8

const (
	admitted admission = iota
	keyBlocks
	queueBlocks
)

// permitRequest is a timer that asks for a permit.
type permitRequest struct {
	list execList
	key  raftfsm.Key
	// hasMore is true if more timers of the key wait in the list's key queue.
	hasMore bool
	// earlierStart is when an earlier leader may have begun a delivery of the key; zero if that does not matter.
	earlierStart time.Time
	// tookOver is when its shard's leader did; backlog is how many timers its list has, with this one.
	tookOver time.Time
	backlog  int
}

// admit gives a permit to a delivery that bears an instant, or says when to ask again at the latest. A nil Throttle
// lets all pass.
func (t *Throttle) admit(a permitRequest, now time.Time) (admission, time.Duration) {
	if t == nil {
		return admitted, 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if wait := t.pauseWait(a); wait > 0 {
		return queueBlocks, wait
	}
	k := t.keys[a.key]
	if !a.earlierStart.IsZero() {
		k = t.useOf(a.key)
		if a.earlierStart.After(k.last) {
			k.last = a.earlierStart
		}
	}
	switch {
	case k != nil && t.nextStart(k).After(now):
		k.refused = now
		k.join(a.list)
		return keyBlocks, min(t.nextStart(k).Sub(now), recheckInterval)
	case t.keyFull(k):
		k.join(a.list)
		return keyBlocks, recheckInterval
	}
	if wait := t.permitWait(a, now); wait > 0 {
		return queueBlocks, wait
	}
	if k != nil && !k.takeTurn(a, now) {
		return keyBlocks, recheckInterval
	}
	t.useSlot(now)
	t.acquire(a.key, now)
	return admitted, 0
}

// queueWait is admit for a timer that is still on disk, and whose key is not known. It gives no permit. It says when to ask
// again at the latest; 0 if the queue would let a delivery start. The Throttle may be nil.
func (t *Throttle) queueWait(a permitRequest, now time.Time) time.Duration {
	if t == nil {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if wait := t.pauseWait(a); wait > 0 {
		return wait
	}
	return t.permitWait(a, now)
}

// pauseWait is when a request is to ask again because the queue is paused; 0 if it is not.
func (t *Throttle) pauseWait(a permitRequest) time.Duration {
	paused := t.paused()
	if paused <= 0 {
		return 0
	}
	t.starved[a.list] = true
	return min(paused, recheckInterval)
}

// permitWait is when a request is to ask again because of the queue's concurrency or rate; 0 if both let it start.
func (t *Throttle) permitWait(a permitRequest, now time.Time) time.Duration {
	if t.limits.Concurrency > 0 && (t.inFlight >= t.share || t.now().After(t.shareEnds)) {
		t.starved[a.list] = true
		t.requestClaim()
		return recheckInterval
	}
	return t.rateWait(a, now)
}

// leave notes that a ready list has no key queue for the key any more. The Throttle may be nil.
func (t *Throttle) leave(key raftfsm.Key, list execList) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if k := t.keys[key]; k != nil {
		k.remove(list)
		t.offer(key, k)
	}
}

// offer wakes the list whose turn it is at a key that is below its concurrency. If the rate holds it back, it learns
// for how long.
func (t *Throttle) offer(key raftfsm.Key, k *keyUse) {
	if len(k.waiters) > 0 && !t.keyFull(k) {
		k.wakeNext(key, t.now())
	}
}

func (t *Throttle) useOf(key raftfsm.Key) *keyUse {
	k := t.keys[key]
	if k == nil {
		k = &keyUse{}
		t.keys[key] = k
	}
	return k
}

// rateGaps are Limits.PerKeyGap and Limits.Gap.
type rateGaps struct{ key, queue time.Duration }

// gaps are 0 of a nil Throttle.
func (t *Throttle) gaps() rateGaps {
	if t == nil {
		return rateGaps{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return rateGaps{key: t.limits.PerKeyGap, queue: t.limits.Gap}
}

// Paused reports whether the queue is. The Throttle may be nil.
func (t *Throttle) Paused() bool {
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.paused() > 0
}

func (t *Throttle) paused() time.Duration {
	if t.limits.Paused == nil {
		return 0
	}
	return t.limits.Paused()
}

func (t *Throttle) keyFull(k *keyUse) bool {
	return k != nil && t.limits.PerKeyConcurrency > 0 && k.inFlight >= t.limits.PerKeyConcurrency
}

// nextStart is when the rate of a key allows one more: the nodes that wait for it have equal shares.
func (t *Throttle) nextStart(k *keyUse) time.Time {
	return k.last.Add(t.limits.PerKeyGap * time.Duration(1+len(k.others)))
}

// nearLimit reports whether the key, or the queue, is near a limit of concurrency.
func (t *Throttle) nearLimit(key raftfsm.Key) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.keyFull(t.keys[key]) || t.limits.Concurrency > 0 && 2*t.inFlight > t.share
}

// inherit counts a delivery that the leader before has dispatched.
func (t *Throttle) inherit(key raftfsm.Key) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.inFlight++
	if key != 0 {
		t.useOf(key).inFlight++
	}
}

// started counts the start of such a delivery for the rate of its key.
func (t *Throttle) started(key raftfsm.Key, at time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if k := t.keys[key]; k != nil && at.After(k.last) {
		k.last = at
	}
}

func (t *Throttle) acquire(key raftfsm.Key, now time.Time) {
	t.inFlight++
	t.used = true
	if key == 0 {
		return
	}
	k := t.useOf(key)
	k.inFlight++
	k.last = t.nextStart(k)
	if now.Sub(k.last).Abs() > gapMadeUp {
		k.last = now
	}
	t.offer(key, k)
}

func (t *Throttle) release(key raftfsm.Key, how permitEnd) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if k := t.keys[key]; k != nil {
		k.inFlight--
		if how == unused {
			k.last = time.Time{}
		}
		t.offer(key, k)
	}
	if how == unused {
		t.refundSlot()
	}
	t.inFlight--
	if how == transferred { // its part of the share goes with it
		t.share = max(0, t.share-1)
		t.leaving, t.leavingEnds = t.stillLeaving()+1, t.now().Add(ClaimLasts)
	}
	if t.inFlight < t.share {
		t.wakeStarved()
	}
}

func (t *Throttle) stillLeaving() int {
	if t.now().After(t.leavingEnds) {
		return 0
	}
	return t.leaving
}

// Holds says which limit a delivery of the key would wait for; empty if none.
func (t *Throttle) Holds(key raftfsm.Key) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch k := t.keys[key]; {
	case t.paused() > 0:
		return HoldPause
	case t.keyFull(k):
		return HoldKeyConcurrency
	case k != nil && t.nextStart(k).Add(askSlack).After(t.now()) && t.limits.PerKeyGap > 0:
		return HoldKeyRate
	case len(t.starved) > 0 && t.limits.Concurrency > 0:
		return HoldConcurrency
	case t.limits.Gap > 0 && t.now().Sub(t.rate.refused) < recheckInterval+askSlack:
		return HoldRate
	}
	return ""
}

// What Holds says.
const (
	HoldPause          = "pause"
	HoldConcurrency    = "concurrency"
	HoldRate           = "rate"
	HoldKeyConcurrency = "per-key concurrency"
	HoldKeyRate        = "per-key rate"
)

// Claim begins to claim a share, or to renew it, as one of so many nodes; nil if there is nothing to ask the others.
// With sweep it forgets the keys that are idle, and names those whose rates it wants to share. Claimed and
// ClaimedRate end it.
func (t *Throttle) Claim(nodes int, sweep bool) *logv1.Claim {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := &logv1.Claim{Starved: len(t.starved) > 0 && t.paused() <= 0, RateTicket: t.rate.ticket}
	if sweep {
		c.Keys = t.sweep(t.now())
	}
	switch {
	case c.Starved:
		t.claiming = min(t.limits.Concurrency, max(1, t.limits.Concurrency/nodes, 2*t.inFlight))
	case t.used && sweep:
		t.claiming, t.used = t.share, false
	}
	c.Permits = int64(t.claiming)
	if c.Permits == 0 && len(c.Keys) == 0 && c.RateTicket == 0 {
		return nil
	}
	return c
}

func (t *Throttle) sweep(now time.Time) (shared []uint64) {
	for key, k := range t.keys {
		maps.DeleteFunc(k.others, func(_ string, at time.Time) bool { return now.Sub(at) > ClaimLasts })
		switch waits := now.Sub(k.refused) < recheckInterval+askSlack; {
		case waits && !key.IsTag() && len(shared) < maxClaimKeys:
			shared = append(shared, uint64(key))
		case !waits && k.inFlight == 0 && len(k.waiters) == 0 && !t.nextStart(k).After(now):
			delete(t.keys, key)
		}
	}
	return shared
}

// Yield answers another node's claim with the number of permits that this node holds. If the other node is starved,
// this one gives up what it has beyond an equal share and, if that is not enough, what it does not use.
func (t *Throttle) Yield(from string, c *logv1.Claim, nodes int) (holds int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now, equal := t.now(), t.limits.Concurrency/nodes
	for _, key := range c.Keys {
		if k := t.keys[raftfsm.Key(key)]; k != nil {
			if k.others == nil {
				k.others = map[string]time.Time{}
			}
			k.others[from] = now
		}
	}
	switch {
	case now.After(t.shareEnds):
		t.share = 0
	case c.Starved && int(c.Permits) > equal && len(t.starved) == 0:
		t.share = min(t.share, equal, t.inFlight)
	case c.Starved:
		t.share = min(t.share, equal)
	}
	return int64(max(t.inFlight, t.share, t.claiming) + t.stillLeaving())
}

// Claimed ends a claim that began at an instant with what the others hold together. It reports whether another is needed
// soon.
func (t *Throttle) Claimed(began time.Time, others int64) (starved bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.claiming == 0 {
		return false
	}
	if t.now().After(t.shareEnds) {
		t.share = 0
	}
	left := t.limits.Concurrency - int(others) - t.stillLeaving()
	t.share = max(t.share, min(t.claiming, left))
	t.claiming, t.shareEnds = 0, began.Add(ClaimLasts)
	if t.inFlight < t.share {
		t.wakeStarved()
	}
	return len(t.starved) > 0
}
