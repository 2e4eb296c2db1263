package webhook

import "time"

// A window must know how long a post takes that does not queue: the baseline. No node can measure that while other nodes
// keep the receiver's queue full, and a node that took the queue for normal would add to it. So all nodes drain the queue
// together. At the same instants of the wall clock, each lowers its limits for three latencies. In the first the queue
// empties, the posts of the second become the baseline, and the third covers nodes that are a little behind.

const (
	// drainPeriod is the time from one drain to the next. It is multiplied by periodFactor until it is baselinesPerPeriod
	// times the baseline, which bounds what the drains cost. The factor is large so that nodes seldom differ
	// in their periods. If they do, the drains of the longer period still coincide.
	drainPeriod        = 20 * time.Second
	periodFactor       = 4
	baselinesPerPeriod = 12
	// drainOffset keeps the drains away from full minutes, when many timers are due.
	drainOffset = 7 * time.Second
	// drainDivisor divides a limit during a drain. The queue must shrink by more than the windows let it grow again.
	drainDivisor = 3
	// drainPhases is how many phases a drain has. Each lasts a latency, and at least minDrainPhase, because clocks differ.
	drainPhases   = 3
	minDrainPhase = 50 * time.Millisecond
)

// drain is the last drain of a window. It is guarded by Poster.mu.
type drain struct {
	start time.Time
	phase time.Duration
	// underWay and measuring are about the instant of the last update.
	underWay, measuring bool
}

// update follows the wall clock. took is how long posts take at present.
func (d *drain) update(now time.Time, took, baseline time.Duration) {
	period := drainPeriod
	for period < baselinesPerPeriod*baseline {
		period *= periodFactor
	}
	if start := now.Add(-drainOffset).Truncate(period).Add(drainOffset); !start.Equal(d.start) {
		d.start, d.phase = start, max(took, minDrainPhase)
	}
	phase := now.Sub(d.start) / d.phase
	d.underWay, d.measuring = phase < drainPhases, phase == 1
}
