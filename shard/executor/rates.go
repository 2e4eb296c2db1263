package executor

import (
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
)

// A Throttle knows only the deliveries of its own node, so a new leader has to learn when each key was last delivered.
// For a slow rate the log says so (raftfsm/cmd_keyuse.go). For a fast one that would double the writes, so the new
// leader assumes the worst, a delivery of every key just before it took over, and waits for one gap. The same
// holds for the rate of a whole queue (queuerate.go).
//
// The caller of all that is here holds the Exec's mu.

// loggedGap is the shortest gap between two deliveries of a key for which each delivery is written into the log.
const loggedGap = time.Second

// earlierStart is the latest instant at which an earlier leader may have begun a delivery of the key of the timer in a
// slot. It is zero if that no longer matters.
func (e *Exec) earlierStart(slot uint32, gap time.Duration, now reading) time.Time {
	if now.since-e.tookOver >= gap {
		return time.Time{}
	}
	if gap < loggedGap {
		return e.loop.clock.instant(e.tookOver)
	}
	usedAt := e.o.Table.KeyUsedAt(slot)
	if usedAt == 0 {
		return time.Time{}
	}
	// A later use is this leader's own, which the Throttle knows, or was written by a clock that was ahead.
	return e.loop.clock.instant(min(e.tookOver, now.sinceAt(usedAt+1)))
}

// logUse has a delivery written into the log for the rate of its key, and for that of its queue, if they are slow.
func (e *Exec) logUse(r *raftfsm.Record, gaps rateGaps, now reading) {
	log := func(key string, gap time.Duration) {
		if cmd := e.o.Table.KeyUse(r, key, now.millis, gap.Milliseconds()+1); cmd != nil {
			e.buffers.commands = append(e.buffers.commands, verdictCommand{cmd: cmd})
		}
	}
	if key := r.Extra.GetKey(); key != "" && gaps.key >= loggedGap {
		log(key, gaps.key)
	}
	if gaps.queue >= loggedGap {
		log(raftfsm.WholeQueue, gaps.queue)
	}
}
