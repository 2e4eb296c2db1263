package clocksync

import (
	"slices"
	"time"
)

const (
	// sampleLasts is how long a reading of another node's clock counts.
	sampleLasts = 10 * time.Second
	// driftDivisor says that two clocks drift apart by less than a thousandth of the time that passes.
	driftDivisor = 1000
)

// sample is one reading of another node's wall clock. It refers to this node's uptime, so it survives a step here.
type sample struct {
	// gap is the other node's wall clock minus this node's uptime, give or take uncertainty.
	gap         time.Duration
	uncertainty time.Duration
	takenAt     time.Duration // as uptime
}

// roundTrip is the uptime at which a question was sent, and at which its answer came.
type roundTrip struct{ sent, received time.Duration }

// record notes what another node's wall clock showed during a round trip. A slow answer is less exact, so an earlier
// sample stays if it is more exact, agrees with the new one, and is not about to expire.
func (c *Clock) record(node string, trip roundTrip, wall time.Time) {
	fresh := sample{
		gap:         time.Duration(wall.UnixNano()) - (trip.sent+trip.received)/2,
		uncertainty: (trip.received - trip.sent) / 2,
		takenAt:     trip.received,
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	old, known := c.samples[node]
	age := fresh.takenAt - old.takenAt
	oldUncertainty := old.uncertainty + age/driftDivisor
	moreExact := oldUncertainty < fresh.uncertainty
	agrees := (old.gap - fresh.gap).Abs() <= oldUncertainty+fresh.uncertainty
	if known && moreExact && agrees && age <= sampleLasts/2 {
		return
	}
	c.samples[node] = fresh
}

// offsetOf is how far a node's wall clock is ahead of this node's. It is unknown if the sample is too old or too
// inexact. It is called with mu held.
func (c *Clock) offsetOf(node string, ownGap, uptime time.Duration) (offset time.Duration, known bool) {
	s, sampled := c.samples[node]
	known = sampled && uptime-s.takenAt < sampleLasts && s.uncertainty <= c.guard/2
	return s.gap - ownGap, known
}

// round is the outcome of asking the other nodes. An older version answers without its time.
type round struct{ asked, answered int }

// evaluate decides whether the wall clock is right, by these rules:
//
//   - The median of all known clocks, this one included, is right. Of an even number it is the middle one that is nearer
//     to this clock, so that no clock is skewed unless more than half say so.
//   - If exactly half differ, nobody can tell. A clock that was in sync stays so; one that was set, or has not been
//     compared yet, counts as skewed.
//   - A clock that cannot be compared with any other is right. But silence neither confirms a clock that was never
//     compared nor clears a skewed one.
func (c *Clock) evaluate(r round) {
	c.mu.Lock()
	defer c.mu.Unlock()
	base, gap := c.base.Load(), c.measureGap()
	if c.isStep(gap - base.gap) {
		return // it has just been set: Now will notice, and the other nodes are asked again
	}
	offsets, leastOffsets := c.knownOffsets(gap)
	near, far := medians(offsets)
	limit := c.guard
	if c.state == skewed {
		limit -= limit / 4 // hysteresis, so that a clock near the guard does not flap
	}
	nothingToCompare := len(offsets) == 1 && r.asked > 0
	stillUnchecked := c.state == unchecked && r.answered == 0

	next, correction, ahead := inSync, time.Duration(0), -far
	switch {
	case nothingToCompare && (stillUnchecked || c.state == skewed):
		next, correction, ahead = c.state, base.correction, c.ahead
	case near.Abs() > limit:
		next, ahead = skewed, -near
		correction, _ = medians(leastOffsets) // the node may still lead for a moment, and must not fire early
	case far.Abs() > limit && c.state != inSync:
		next, correction = skewed, base.correction
	}
	disputed := next == inSync && far.Abs() > limit
	c.logChange(next, disputed, ahead)
	c.state = next
	c.disputed = disputed
	c.ahead = ahead
	c.base.Store(&timeBase{gap: gap, correction: correction})
}

// knownOffsets lists how far each known clock is ahead of this one, which is among them: most likely, and at least. It
// is called with mu held.
func (c *Clock) knownOffsets(ownGap time.Duration) (likely, least []time.Duration) {
	_, uptime := c.read()
	likely, least = []time.Duration{0}, []time.Duration{0}
	for node, s := range c.samples {
		if offset, known := c.offsetOf(node, ownGap, uptime); known {
			likely = append(likely, offset)
			least = append(least, offset-s.uncertainty)
		}
	}
	return likely, least
}

// medians returns the middle two offsets, the one nearer to zero first. Of an odd number they are the same.
func medians(offsets []time.Duration) (near, far time.Duration) {
	slices.Sort(offsets)
	near, far = offsets[(len(offsets)-1)/2], offsets[len(offsets)/2]
	if near.Abs() > far.Abs() {
		return far, near
	}
	return near, far
}

// logChange is called with mu held, before the new state is stored.
func (c *Clock) logChange(next state, disputed bool, ahead time.Duration) {
	switch {
	case disputed && !c.disputed:
		c.logger.Warn("clocks disagree, and no majority says which is right", "ahead", ahead, "guard", c.guard)
	case next == c.state:
	case next == skewed:
		c.logger.Error("clock skew detected; transferring leaderships and using the other nodes' time",
			"ahead", ahead,
			"guard", c.guard)
	case c.state == skewed:
		c.logger.Info("clock is in sync again", "ahead", ahead)
	case c.state == stepped:
		c.logger.Info("clock step confirmed by other nodes", "ahead", ahead)
	}
}
