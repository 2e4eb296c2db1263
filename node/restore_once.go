package node

import (
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// mayHaveFired says that a timer of a backup is at-most-once and that its cluster may have delivered it by an instant, in Unix
// milliseconds. A restore pauses such a timer. The stored due time does not decide it: a touched timer may have been due
// earlier by its slack, and a local-time timer by newer time-zone rules.
func (n *Node) mayHaveFired(r *logv1.Record, by int64) bool {
	x := r.Timer.Extra
	if !x.GetAtMostOnce() || x.Paused || x.Dead != nil {
		return false
	}
	due := raftfsm.EarliestDue(r)
	if local := x.Local; local != nil && local.DueMs == r.NextDueMs {
		at, err := n.zones.In(local.Zone, time.UnixMilli(local.WallMs).UTC())
		if err == nil { // in a zone that this node does not know, the stored due time counts
			due = min(due, at.UnixMilli())
		}
	}
	return due <= by
}
