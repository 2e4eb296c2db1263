package group

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A snapshot with attached files may take hours to send, and Raft keeps only seconds of a busy log. A follower that was
// restarted would need such a transfer, and at its end the next one. So a group with attached files retains the entries
// that a follower lacks. The leader knows which these are, and tells the others in its joint heartbeats, since one of
// them may lead when the follower returns.

const (
	// The retained entries take at most one part in retainedParts of the attached bytes, or Config.TrailingBytes.
	retainedParts = 4
	// The log's index has 12 bytes of memory for each entry. So one is retained for each attachedPerEntry of the
	// attached bytes, within bounds that cost 768 KiB and 48 MiB.
	attachedPerEntry = 4 << 10
	minRetained      = 1 << 16
	maxRetained      = 1 << 22
	// leaderMinimumTTL is how long a follower goes by its leader's word. It outlasts an election.
	leaderMinimumTTL = time.Minute
)

// retention decides how much of the log's head stays for followers that lag.
type retention struct {
	r *replica // set before sharing

	mu sync.Mutex
	// What follows is guarded by mu. followers is what this replica has learnt as a leader.
	followers map[raft.ServerID]progress
	// leaderMinimum is the entry from which on a leader has asked to keep the log, at leaderMinimumAt.
	leaderMinimum   uint64
	leaderMinimumAt time.Time
	// retaining is true if the log may be longer than it would be without a follower that lags.
	retaining bool
	// measured spares adding up the same entries again and again while a follower is away.
	measured logSpan
}

// progress is the last entry that a follower has, or will have with the snapshot that it is sent, as of a term. Raft
// needs that entry, too, to go on from it.
type progress struct{ term, index uint64 }

// logSpan is the size of the entries from an index on and below another.
type logSpan struct {
	from, below uint64
	bytes       int64
}

func newRetention(r *replica) *retention {
	return &retention{r: r, followers: map[raft.ServerID]progress{}, retaining: true}
}

// recordProgress records how far a follower has come.
func (k *retention) recordProgress(id raft.ServerID, p progress) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if p.term >= k.followers[id].term {
		k.followers[id] = p
	}
}

// recordLeaderMinimum records from which entry on the leader keeps its log.
func (k *retention) recordLeaderMinimum(index uint64, now time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.leaderMinimum, k.leaderMinimumAt = index, now
}

func (k *retention) isRetaining() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.retaining
}

// oldestNeeded is the first entry that a follower needs of this log; false if there is none, or nothing is retained.
func (k *retention) oldestNeeded() (uint64, bool) {
	needs := k.neededIndexes()
	if len(needs) == 0 {
		return 0, false
	}
	return needs[0], true
}

// neededIndexes lists, in order, the entries from which on followers need the log. One that needs more than there is
// gets a snapshot anyway, and is left out.
func (k *retention) neededIndexes() (needs []uint64) {
	r, running := k.r, k.r.raft.Load()
	if running == nil || r.snapshots.attachedBytes() == 0 {
		return nil
	}
	first, err := r.disk.FirstIndex()
	if err != nil {
		return nil // whoever cuts the log gets the error, too
	}
	term, leads := leadsTerm(running)
	servers, now := r.servers(), r.d.Monotonic()
	k.mu.Lock()
	defer k.mu.Unlock()
	if !leads {
		if now.Sub(k.leaderMinimumAt) < leaderMinimumTTL && k.leaderMinimum >= first {
			return []uint64{k.leaderMinimum}
		}
		return nil
	}
	for _, server := range servers {
		switch p := k.followers[server.ID]; {
		case server.ID == raft.ServerID(r.c.Node):
		case p.term != term: // it has not answered this leader yet
			needs = append(needs, max(p.index, k.leaderMinimum, first))
		case p.index >= first:
			needs = append(needs, p.index)
		}
	}
	slices.Sort(needs)
	return needs
}

// limitCut returns up to which entry the log may be cut, if it would be cut up to an entry with all followers in sync.
// A follower for which too much would have to stay is given up: a part of what it lacks is of no use to it.
func (k *retention) limitCut(cut uint64) uint64 {
	lowered := cut
	for _, need := range k.neededIndexes() {
		if need <= cut && k.withinBudget(need, cut) {
			lowered = need - 1
			break
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.retaining = lowered < cut
	return lowered
}

// withinBudget reports whether the entries from an index to another may be retained.
func (k *retention) withinBudget(from, to uint64) bool {
	attached := k.r.snapshots.attachedBytes()
	if to-from >= uint64(min(max(attached/attachedPerEntry, minRetained), maxRetained)) {
		return false
	}
	k.mu.Lock()
	span := k.measured
	k.mu.Unlock()
	if span.from != from {
		span = logSpan{from: from, below: from}
	}
	limit := max(attached/retainedParts, k.r.c.TrailingBytes)
	for ; span.below <= to && span.bytes <= limit; span.below++ {
		size, err := entryBytes(k.r.stores.Log, span.below)
		if err != nil {
			if !errors.Is(err, raft.ErrLogNotFound) {
				k.r.log.Warn("failed to measure raft log", "index", span.below, "error", err)
			}
			return false
		}
		span.bytes += int64(size)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.measured = span
	return span.bytes <= limit
}
