package webhook

import "github.com/carillon-timers/carillon/shard/histogram"

// Stats is what a Poster has done since its start, and what it is at.
type Stats struct {
	// Took is how long the posts took that came to each Outcome, from the start to the end of the response.
	Took [outcomes]histogram.Snapshot
	// Settled answers are on a majority; Stale ones came too late; Unsettled ones were given up at the end of their
	// leases or at a stop. Lost counts posts of at-most-once timers that failed.
	Settled, Stale, Unsettled, Lost uint64
	Panics                          uint64
	// Hosts are known, Failing ones have not answered three times in a row, Waiting ones wait for others because
	// MaxTotal is reached, Limited ones because of their rate; Held ones have asked by Retry-After to be left alone.
	Hosts, Failing, Waiting, Limited, Held int
	// Full hosts have timers that wait for a slot. SlowRoutes counts the paths that are held to a share of the slots.
	Full, SlowRoutes int
	// Concurrency is the highest limit that a host has. With AutoConcurrency, OverloadCuts counts how often a limit was
	// lowered because a post was refused or got no response, and LatencyCuts how often because posts had queued.
	Concurrency               int
	OverloadCuts, LatencyCuts uint64
	// Active deliveries are being posted or settled.
	Active int
}

// count counts one more of what Stats counts.
func (p *Poster) count(n *uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	*n++
}

// Stats reads what was counted.
func (p *Poster) Stats() Stats {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.stats
	for o := range outcomes {
		s.Took[o] = p.took[o].Snapshot()
	}
	s.Hosts, s.Waiting, s.Active = len(p.hosts), len(p.waitingHosts)+len(p.failingHosts), p.active
	for _, h := range p.hosts {
		p.countShares(h, p.config.Monotonic())
		s.Concurrency = max(s.Concurrency, h.shares.limit)
		s.SlowRoutes += h.shares.slowRoutes
		if h.full() {
			s.Full++
		}
		if h.failing() {
			s.Failing++
		}
		switch {
		case p.config.Monotonic().Before(h.pausedUntil):
			s.Held++
		case h.timer != nil:
			s.Limited++
		}
	}
	return s
}
