package judge

import (
	"slices"
	"time"
)

// leaderLease is how long a leader may go on dispatching after its successor was elected: the default, in milliseconds.
const leaderLease = 400

// overlaps reports whether a delivery may be that of a deposed leader within its lease: a leader of a later epoch began
// no more than a lease before the delivery, and by the given time in Unix nanoseconds. A webhook does not name its
// shard, so the leaders of all shards count.
func (s *story) overlaps(d Event, by int64) bool {
	const millisecond = int64(time.Millisecond)
	return slices.ContainsFunc(s.leads, func(lead Event) bool {
		// A leader logs that it leads only after it has begun to answer.
		const logDelay = 10 * millisecond
		return lead.Epoch > d.Epoch && lead.End <= by+logDelay && d.HandedOut <= lead.End/millisecond+leaderLease
	})
}
