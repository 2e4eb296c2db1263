package webhook

import "time"

// With Config.AutoConcurrency, a host and each of its routes have a window, and a post needs room in both. The host's
// protects workers that all routes share. A route's keeps it from inheriting what another route has earned, and its
// failures from slowing the others.
//
// All that is here is guarded by Poster.mu.

const (
	// maxAutoBytes is about how much payload may be in flight before hosts get no more than defaultConcurrency posts.
	maxAutoBytes = 64 << 20
	// payloadSmoothing is the inverse of the weight of one post in the moving average of their payloads.
	payloadSmoothing = 32
)

// hostControl adapts the limits of a host and its routes.
type hostControl struct {
	window window
	// now is the wall clock at the last dispatch.
	now time.Time
	// took and baseline are moving averages over the posts of all routes.
	took, baseline time.Duration
	// lastOverloaded is the route of the last post that was refused or got no response.
	lastOverloaded *route
}

// routeControl is what a hostControl keeps for each route.
type routeControl struct {
	// window is zero until the route needs it.
	window window
	// baseline has the durations of its first posts, or of those that were measured in the drain that began at drained.
	baseline series
	drained  time.Time
}

// tickets is what a post must tell a hostControl when it ends.
type tickets struct {
	host, route ticket
	// drain is the start of the drain that measures the post; zero if none does.
	drain time.Time
}

func newHostControl() *hostControl { return &hostControl{window: newWindow(InitialAutoConcurrency)} }

// limitAt is how many posts the host may have at an instant of the wall clock, which holds until the next call.
func (c *hostControl) limitAt(now time.Time) int {
	c.now = now
	c.window.drain.update(now, c.took, c.baseline)
	return c.window.allows()
}

// windowOf returns the window of a route, brought up to date.
func (c *hostControl) windowOf(r *route) *window {
	w := &r.adaptive.window
	if w.limit == 0 {
		*w = newWindow(1)
	}
	w.drain.update(c.now, r.took, r.adaptive.baseline.mean())
	return w
}

// started notes a post that has its slot among so many of the host.
func (c *hostControl) started(r *route, inFlight int) tickets {
	w := c.windowOf(r)
	t := tickets{host: c.window.started(inFlight), route: w.started(r.active)}
	if w.drain.measuring {
		t.drain = w.drain.start
	}
	return t
}

// ended notes how a post went that still has its slot, and counts the cuts that follow.
func (c *hostControl) ended(j *job, outcome Outcome, took time.Duration, stats *Stats) {
	r, t := j.route, j.tickets
	w := c.windowOf(r)
	s := sample{ok: outcome == OK, took: took, timeout: j.timeout}
	if s.ok {
		s.delay = r.adaptive.delayOf(took, t.drain)
		c.took += (took - c.took) / tookSmoothing
		c.baseline += (r.adaptive.baseline.mean() - c.baseline) / tookSmoothing
	}
	if outcome == Throttled || outcome == Incomplete || outcome.unreachable() {
		cut := w.overloaded(t.route, r.active)
		if c.lastOverloaded != nil && c.lastOverloaded != r { // it is not the fault of one route
			cut = c.window.overloaded(t.host, j.host.active) || cut
		}
		c.lastOverloaded = r
		if cut {
			stats.OverloadCuts++
		}
	}
	routeCut, hostCut := w.ended(t.route, s), c.window.ended(t.host, s)
	if routeCut || hostCut {
		stats.LatencyCuts++
	}
}

// delayOf is how much longer than the baseline a post has taken. If a drain has measured it, it becomes part of that.
func (c *routeControl) delayOf(took time.Duration, drain time.Time) time.Duration {
	if !drain.IsZero() && !drain.Equal(c.drained) {
		c.baseline, c.drained = series{}, drain
	}
	if !drain.IsZero() || c.drained.IsZero() && c.baseline.count < InitialAutoConcurrency {
		c.baseline.add(took)
	}
	return took - c.baseline.atMost()
}

// autoLimit is the limit of a host within the node's budgets of connections and memory. Whatever those are, a host may
// have as many posts as by default. The caller holds p.mu.
func (p *Poster) autoLimit(h *host) int {
	room := min(p.config.AutoTotal, maxAutoBytes/max(1, p.payloadBytes)) - p.active
	return min(h.adaptive.limitAt(p.config.Now()), max(defaultConcurrency, h.active+room))
}
