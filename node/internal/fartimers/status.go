package fartimers

import (
	"strings"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/farmover"
)

const (
	// toleratedLag is how long a timer may be due on disk before that is a problem.
	toleratedLag = time.Second
	// failureLasts is for how long a failure is a problem. The mover tries again within that time.
	failureLasts = 2 * time.Minute
)

// Status adds up the open replicas of a node.
type Status struct {
	farmover.Stats
	// Timers are on disk, in DiskBytes. Tombstones stand for those that have changed or gone since they were written.
	Timers, Tombstones int
	DiskBytes          int64
	// SpillableBytes is the memory of far timers that have not spilled. They do beyond Budget, unless that is farmover.Off.
	SpillableBytes, Budget int64
	// HeldBytes is the memory of all timers that could move to disk. They do beyond TimerBudget.
	HeldBytes, TimerBudget int64
	CacheBytes             int64
	// LoadLag is for how long a timer on disk has been due although its lane has credit.
	LoadLag time.Duration
	// Failing is true if Failures has grown lately.
	Failing bool
}

// Status reads it. The replicas are read one after the other.
func (m *Manager) Status() Status {
	cache := m.cache.Stats()
	status := Status{Stats: m.mover.Stats(), Budget: m.budget, TimerBudget: m.timerBudget, CacheBytes: cache.Bytes + cache.FilterBytes}
	now := m.deps.Now() // before the replicas are read, so that a slow reader sees no lag that never was
	for _, replica := range m.deps.Shards {
		status.add(replica.State.Far, now)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	status.Failing = m.failures.observe(status.Failures, m.deps.Monotonic())
	return status
}

func (s *Status) add(replica raftfsm.FarStats, now time.Time) {
	s.Timers += replica.Timers
	s.Tombstones += replica.Tombstones
	s.DiskBytes += replica.DiskBytes
	s.SpillableBytes += replica.SpillableBytes
	s.HeldBytes += replica.HeldBytes
	if replica.NextWake != 0 && replica.NextWake < now.UnixMilli() {
		s.LoadLag = max(s.LoadLag, now.Sub(time.UnixMilli(replica.NextWake)))
	}
}

// Problem says why timers do not move in time; it is empty if they do. Damage is no part of it: the replica reports that
// until it is repaired.
func (s Status) Problem() string {
	var problems []string
	if s.LoadStalled {
		problems = append(problems, "has no memory to load far timers")
	}
	if s.LoadLag > toleratedLag {
		problems = append(problems, "has timers on disk that were due "+s.LoadLag.Round(time.Second).String()+" ago")
	}
	if s.Failing {
		problems = append(problems, "fails to move far timers to disk, and its log says why")
	}
	return strings.Join(problems, "; ")
}

// recentEvents tells from a counter whether it has grown lately. The status watcher has it read every few seconds.
type recentEvents struct {
	count  uint64
	grewAt time.Time
}

func (r *recentEvents) observe(count uint64, now time.Time) (recent bool) {
	if count > r.count {
		r.count = count
		r.grewAt = now
	}
	return r.count > 0 && now.Sub(r.grewAt) < failureLasts
}
