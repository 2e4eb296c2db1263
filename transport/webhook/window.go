package webhook

import (
	"math"
	"time"
)

// A window is a limit of posts in flight that adapts like TCP's congestion window. It works in rounds. A round waits until
// the last change has taken effect, measures some posts, and then changes the limit:
//
//   - If the posts have waited in a queue at the receiver, the limit falls by the share of their time that they waited.
//   - Otherwise it rises, if it was used. It doubles at first. After a cut it rises by 1, 2, 4 and so on, which is the same
//     on every node, so that nodes with different limits come to equal ones.
//   - It never rises so far that posts would come near their time-out if all the new ones had to wait.
//
// A refusal or a time-out does not wait for the end of the round, because each one costs an attempt.

const (
	// A round measures as many posts as the limit, but within these bounds.
	minMeasured, maxMeasured = 3, 32
	// Posts have queued if they have waited for queuedShare of their time, and for more than noticeableDelay. From
	// cautiousShare on, the limit rises by single steps.
	queuedShare, cautiousShare = 1.0 / 3, 1.0 / 8
	noticeableDelay            = 10 * time.Millisecond
	// safeTimeoutShare is how much of its time-out a post may take. From riskyTimeoutShare on, no queue is put up with.
	safeTimeoutShare, riskyTimeoutShare = 2.0 / 3, 0.5
	// A limit is used if usedShare of it was in flight at once. Below idleShare, it decays to usedShare of itself.
	usedShare, idleShare = 0.75, 0.25
	// overloadCut is what is left of the limit after a refusal or a time-out, deepestCut the least after queueing.
	overloadCut, deepestCut = 2.0 / 3, 0.5
	// patientRounds is after how many rounds a limit below the initial one rises although the time-out is near.
	patientRounds = 4
)

// window is guarded by Poster.mu.
type window struct {
	// limit lies between least and MaxAutoConcurrency. step is by how much it rises next.
	limit, least, step int
	// heldBack counts the rounds in a row in which only the time-out has kept the limit from rising.
	heldBack int
	// cuts counts how often it has fallen.
	cuts  uint64
	round round
	drain drain
}

// round is what a window has seen since it last decided.
type round struct {
	number uint64
	// skip is how many posts are still to start before the measured ones, and started counts those.
	skip, started int
	// peak is the most posts that were in flight.
	peak int
	// took and delay are about the measured posts that succeeded, timeoutShare is the most that one took of its time-out.
	took, delay  series
	timeoutShare float64
}

// ticket is what a post must tell a window when it ends.
type ticket struct {
	round, cuts uint64
	measured    bool
}

// sample is how a post went.
type sample struct {
	ok            bool
	took, timeout time.Duration
	// delay is how much longer it took than a post that does not queue.
	delay time.Duration
}

func newWindow(least int) window {
	return window{limit: InitialAutoConcurrency, least: least, step: MaxAutoConcurrency}
}

// allows is how many posts may be in flight now.
func (w *window) allows() int {
	if w.drain.underWay {
		return max(w.least, w.limit/drainDivisor)
	}
	return w.limit
}

func (w *window) toMeasure() int { return min(max(w.limit, minMeasured), maxMeasured) }

// started notes a post that is one of so many in flight.
func (w *window) started(inFlight int) ticket {
	t := ticket{round: w.round.number, cuts: w.cuts}
	w.round.peak = max(w.round.peak, inFlight)
	switch {
	case w.drain.underWay: // neither this post nor those that refill the window meet the usual queue
		w.round.skip = (drainDivisor - 1) * inFlight
	case w.round.skip > 0:
		w.round.skip--
	case w.round.started < w.toMeasure():
		w.round.started++
		t.measured = true
	}
	return t
}

// ended notes how a post went, and reports whether that has cut the limit.
func (w *window) ended(t ticket, s sample) (cut bool) {
	r := &w.round
	if !t.measured || t.round != r.number {
		return false
	}
	if !s.ok { // a failure says nothing about the latency, so another post is measured in its place
		r.started--
		return false
	}
	r.took.add(s.took)
	r.delay.add(s.delay)
	r.timeoutShare = max(r.timeoutShare, float64(s.took)/float64(s.timeout))
	if r.took.count < w.toMeasure() {
		return false
	}
	before := w.limit
	w.decide()
	return w.cuts != t.cuts && w.limit < before
}

// decide ends a round.
func (w *window) decide() {
	r, limit := &w.round, float64(w.limit)
	waited := 0.0
	if delay := r.delay.atLeast(); delay > noticeableDelay {
		waited = float64(delay) / float64(r.took.mean())
	}
	left := int(limit * max(deepestCut, 1-waited))
	switch {
	case waited > cautiousShare && r.timeoutShare > riskyTimeoutShare:
		w.cutTo(left)
	case waited > queuedShare && r.timeoutShare > riskyTimeoutShare/2:
		w.cutTo(left)
	case waited > queuedShare: // the receiver may just have become slower, and is in no danger
		w.cutTo(max(left, min(w.limit, InitialAutoConcurrency)))
	case float64(r.peak) < limit*idleShare && w.limit > InitialAutoConcurrency:
		w.set(max(int(limit*usedShare), InitialAutoConcurrency))
	case float64(r.peak) < limit*usedShare:
		w.set(w.limit)
	case waited > cautiousShare:
		w.step = 1
		w.grow()
	default:
		w.grow()
	}
}

// grow raises the limit by a step, as far as the time-out allows.
func (w *window) grow() {
	step := min(w.step, w.limit)
	if share := w.round.timeoutShare; share > 0 {
		// Half of the headroom is left to the other nodes, whose last steps may not have shown yet.
		headroom := float64(w.limit) * max(0, safeTimeoutShare/share-1)
		step = int(math.Round(min(float64(step), headroom/2)))
	}
	w.heldBack++
	if w.heldBack >= patientRounds && w.limit < InitialAutoConcurrency {
		step = max(step, 1)
	}
	if step > 0 {
		w.heldBack = 0
	}
	w.step = min(2*w.step, MaxAutoConcurrency)
	w.set(w.limit + step)
}

// overloaded cuts the limit because a post was refused or got no response while so many were in flight. It does nothing
// if the limit has been cut since that post started, and reports whether the limit has fallen.
func (w *window) overloaded(t ticket, inFlight int) (cut bool) {
	if t.cuts != w.cuts {
		return false
	}
	before := w.limit
	w.cutTo(int(float64(min(w.limit, inFlight)) * overloadCut))
	return w.limit < before
}

func (w *window) cutTo(limit int) {
	w.cuts++
	w.step, w.heldBack = 1, 0
	w.set(limit)
}

// set begins the next round with a limit.
func (w *window) set(limit int) {
	limit = min(max(limit, w.least), MaxAutoConcurrency)
	w.round = round{number: w.round.number + 1, skip: max(0, limit-w.limit)}
	w.limit = limit
}

// series estimates the mean of some durations.
type series struct {
	count        int
	sum, squares float64
}

func (s *series) add(d time.Duration) {
	s.count++
	s.sum += float64(d)
	s.squares += float64(d) * float64(d)
}

func (s *series) mean() time.Duration { return time.Duration(s.sum / float64(max(1, s.count))) }

// atLeast and atMost bound the true mean, so that a receiver whose latency varies does not seem to queue.
func (s *series) atLeast() time.Duration { return s.mean() - s.margin() }
func (s *series) atMost() time.Duration  { return s.mean() + s.margin() }

// margin is two standard errors of the mean.
func (s *series) margin() time.Duration {
	if s.count < 2 {
		return 0
	}
	n := float64(s.count)
	variance := max(0, s.squares-s.sum*s.sum/n) / (n - 1)
	return time.Duration(2 * math.Sqrt(variance/n))
}
