package executor

import (
	"slices"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// The rate of a queue spaces deliveries as that of a key does, but a queue's timers are on all nodes. Equal shares would
// let each node start a delivery at the same instant, which is not one an hour. So the nodes take turns: a node that has
// timers reserves a window of time behind all others, and starts deliveries only in its windows.
//
// It reserves by a claim. The claim has a ticket that is higher than any the node has seen, and each other node answers
// with its own ticket and with how long its windows last. Only the lowest ticket may reserve. Of two nodes that claim at
// once each sees the other's ticket or window, so no windows overlap, and no node waits for ever.

const (
	// longestWindow bounds the turn of a node, unless a single gap is longer.
	longestWindow = 100 * time.Millisecond
	// reserveAhead is how soon a window must begin. It is longer than the pause between two rounds of claims.
	reserveAhead = ClaimLasts / 2
	// slotGrace is how late the last delivery of a window may start.
	slotGrace = 50 * time.Millisecond
)

// queueRate is one node's part of the rate of a queue. It is guarded by the Throttle's mu.
type queueRate struct {
	// last is when the last delivery was to start, here or under an earlier leader.
	last time.Time
	// windows are those that this node has reserved and that have not expired, in order.
	windows []rateWindow
	// backlog is the longest ready list that has waited since the last reservation; started counts the deliveries since.
	backlog, started int
	// ticket is this node's place in the queue, 0 if it wants no window. highest is the highest ticket that it has
	// seen, and informed says that the other nodes have told it theirs.
	ticket, highest uint64
	informed        bool
	// waiting are those to wake when there is a new window; refused is when a delivery last had to wait.
	waiting map[execList]bool
	refused time.Time
}

// rateWindow lets so many deliveries start from an instant on, one gap apart, until it expires.
type rateWindow struct {
	start, end, expires time.Time
	slots               int
}

// current is the window of the next delivery; nil if there is none.
func (r *queueRate) current(now time.Time) *rateWindow {
	r.windows = slices.DeleteFunc(r.windows, func(w rateWindow) bool { return now.After(w.expires) })
	for i := range r.windows {
		if r.windows[i].slots > 0 {
			return &r.windows[i]
		}
	}
	return nil
}

// nextSlot is when the next delivery of a window may start.
func (t *Throttle) nextSlot(w *rateWindow) time.Time {
	return latest(w.start, t.rate.last.Add(t.limits.Gap))
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// rateWait is how long a request must wait for the rate of the queue at least; 0 if it may start now. It has a window
// reserved if the ones that it has are too short for its list.
func (t *Throttle) rateWait(a permitRequest, now time.Time) time.Duration {
	r := &t.rate
	if t.limits.Gap == 0 {
		return 0
	}
	if t.limits.Gap < loggedGap { // the log does not say when the leader before has delivered
		r.last = latest(r.last, a.tookOver)
	}
	w, wait := r.current(now), recheckInterval
	if w != nil {
		wait = t.nextSlot(w).Sub(now)
	}
	if wait <= 0 {
		return 0
	}
	r.refused = now
	r.waiting[a.list] = true
	r.backlog = max(r.backlog, a.backlog)
	endsSoon := w != nil && w == &r.windows[len(r.windows)-1] && !w.start.After(now) && a.backlog > w.slots
	if r.ticket == 0 && (w == nil || endsSoon) {
		r.highest++
		r.ticket = r.highest
		t.requestClaim()
	}
	return min(wait, recheckInterval)
}

// useSlot counts a delivery that rateWait has let pass.
func (t *Throttle) useSlot(now time.Time) {
	if t.limits.Gap == 0 {
		return
	}
	r := &t.rate
	w := r.current(now)
	r.last = t.nextSlot(w)
	if now.Sub(r.last) > gapMadeUp {
		r.last = now
	}
	w.slots--
	r.started++
}

// refundSlot takes useSlot back for a timer that was not delivered after all.
func (t *Throttle) refundSlot() {
	if r := &t.rate; len(r.windows) > 0 {
		r.last = r.last.Add(-t.limits.Gap)
		r.windows[0].slots++
	}
}

// reservedUntil is when another node may start a delivery, for all that this node has started or reserved.
func (t *Throttle) reservedUntil(now time.Time) time.Time {
	r := &t.rate
	until := r.last.Add(t.limits.Gap)
	if r.current(now) != nil {
		until = latest(until, r.windows[len(r.windows)-1].end)
	}
	return latest(until, now)
}

// SlowRate reports whether the queue has a rate whose deliveries are recorded in the log.
func (t *Throttle) SlowRate() bool { return t.gaps().queue >= loggedGap }

// Recall counts a delivery that the log has recorded so long ago, perhaps on a node that has died since.
func (t *Throttle) Recall(ago time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rate.last = latest(t.rate.last, t.now().Add(-ago))
}

// AnswerRate adds this node's part of the rate to its answer to another node's claim.
func (t *Throttle) AnswerRate(claim, answer *logv1.Claim) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, now := &t.rate, t.now()
	r.highest = max(r.highest, claim.RateTicket)
	answer.RateTicket = r.ticket
	answer.LastTicket = r.highest
	answer.RateTakenNs = int64(t.reservedUntil(now).Sub(now))
}

// ClaimedRate ends a claim of the node self with the answers of the others, by node. It reserves a window if it is the
// node's turn, and reports whether another claim is needed soon.
func (t *Throttle) ClaimedRate(self string, claim *logv1.Claim, answers map[string]*logv1.Claim) (again bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, now := &t.rate, t.now()
	if r.ticket == 0 || r.ticket != claim.RateTicket {
		return false
	}
	start, first := t.reservedUntil(now), true
	for node, answer := range answers {
		r.highest = max(r.highest, answer.LastTicket)
		start = latest(start, now.Add(time.Duration(answer.RateTakenNs)))
		if ticket := answer.RateTicket; ticket != 0 && (ticket < r.ticket || ticket == r.ticket && node < self) {
			first = false
		}
	}
	if !r.informed && len(answers) > 0 { // its first ticket may be below one whose claim it has not seen
		r.informed = true
		r.highest++
		r.ticket = r.highest
		return true
	}
	soon := start.Sub(now) <= reserveAhead
	if !first || !soon {
		return soon
	}
	t.reserve(start)
	return false
}

// reserve adds a window that is long enough for what has waited, and grows while windows are used up.
func (t *Throttle) reserve(start time.Time) {
	r, gap := &t.rate, t.limits.Gap
	slots := max(1, min(max(r.backlog, 2*r.started), int(longestWindow/gap)))
	end := start.Add(time.Duration(slots) * gap)
	r.windows = append(r.windows, rateWindow{start: start, end: end, expires: end.Add(slotGrace - gap), slots: slots})
	r.ticket, r.backlog, r.started = 0, 0, 0
	r.wakeWaiting()
}

// forgetWindows is for a rate that has changed.
func (r *queueRate) forgetWindows() {
	r.windows, r.ticket = nil, 0
	r.wakeWaiting()
}

func (r *queueRate) wakeWaiting() {
	for list := range r.waiting {
		list.wake()
	}
	clear(r.waiting)
}
