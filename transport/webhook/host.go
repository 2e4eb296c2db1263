package webhook

import (
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/shard/executor"
)

// host is the state of one origin: a scheme, host and port. It is guarded by Poster.mu.
type host struct {
	name  string
	ready executor.Turns
	// active counts the posts in flight.
	active int
	rate   bucket
	// routes has its paths, and shares how they used its slots at the last dispatch.
	routes routeTree
	shares shares
	// turns counts the places that its routes have got.
	turns int
	// adaptive is nil without Config.AutoConcurrency.
	adaptive *hostControl
	// failures counts the posts without a response since the last with one. timedOut says that the last was a time-out.
	failures int
	timedOut bool
	// waiting is true if it is in Poster.waitingHosts.
	waiting bool
	// waitingToProbe is true if it is in Poster.failingHosts.
	waitingToProbe bool
	// timer is set while it waits for its rate or for pausedUntil.
	timer *time.Timer
	// reviewing is true if reviewShares has set a timer.
	reviewing bool
	lastUsed  time.Time

	// pausedUntil is the end of a Retry-After, and pauseReason is the response that asked for it.
	pausedUntil time.Time
	pauseReason string
	// probing limits the host to one post at a time after a pause, until it stops throttling.
	probing bool
	// lastAccepted is when it last responded without throttling, or when it became known.
	lastAccepted time.Time
}

func (p *Poster) newHost(name string) *host {
	h := &host{name: name, rate: newBucket(p.config.Rate), routes: newRouteTree(), lastAccepted: p.config.Monotonic()}
	if p.config.AutoConcurrency {
		h.adaptive = newHostControl()
	}
	return h
}

// countShares brings the shares of a host up to date. The caller holds p.mu.
func (p *Poster) countShares(h *host, now time.Time) {
	s := &h.shares
	s.now, s.limit, s.ceiling = now, p.config.Concurrency, p.config.maxPerHost()
	if h.adaptive != nil {
		s.limit = p.autoLimit(h)
	}
	switch failing := h.failing(); {
	case h.probing, failing && !h.timedOut:
		s.limit, s.ceiling = 1, 1
	case failing: // perhaps only one route hangs, so another may try a spare slot
		s.limit = 1
	}
	s.count(h.routes.all)
}

// applyRetryAfter pauses a host for as long as its response asks. It reports whether the attempt is not counted.
func (p *Poster) applyRetryAfter(h *host, res result) (free bool) {
	if res.outcome != Throttled || res.delay == 0 {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.config.Monotonic()
	if until := now.Add(min(res.delay, maxRetryAfterPause)); until.After(h.pausedUntil) {
		h.pausedUntil = until
	}
	h.probing = true
	h.pauseReason = res.text
	return now.Sub(h.lastAccepted) < maxThrottledTime
}

const (
	// maxRetryAfterPause bounds one pause of a host, whatever it asks for. Then one post probes it.
	maxRetryAfterPause = time.Hour
	// maxThrottledTime is how long a host may do nothing but throttle before its responses count as failed attempts.
	maxThrottledTime = 24 * time.Hour
)

// dispatchAfter calls dispatch for a host after a wait. The caller holds p.mu.
func (p *Poster) dispatchAfter(h *host, wait time.Duration) {
	if h.timer != nil {
		return // the dispatch that it triggers sets another if needed
	}
	h.timer = time.AfterFunc(wait, func() {
		p.mu.Lock()
		h.timer = nil
		p.mu.Unlock()
		p.dispatch(h)
	})
}

// reviewShares calls dispatch after a while for a host whose timers wait although it is below its ceiling. Its shares change
// with time alone, as when posts turn out to be slow. The caller holds p.mu.
func (p *Poster) reviewShares(h *host) {
	if h.reviewing || h.active >= h.shares.ceiling {
		return
	}
	h.reviewing = true
	time.AfterFunc(slowPost, func() {
		p.mu.Lock()
		h.reviewing = false
		p.mu.Unlock()
		p.dispatch(h)
	})
}

// sweep forgets hosts and routes that had nothing for a while, and what it has learned about their limits.
func (p *Poster) sweep() {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.config.Monotonic()
	for name, h := range p.hosts {
		idle := h.active == 0 && h.ready.Idle() && !h.waitsForOthers() && h.timer == nil
		if idle && now.After(h.pausedUntil) && now.Sub(h.lastUsed) > hostIdleTimeout {
			delete(p.hosts, name)
		}
		h.routes.sweep(now)
		for _, r := range h.routes.all {
			if r.active == 0 && now.Sub(r.lastEnd) > hostIdleTimeout {
				r.adaptive = routeControl{}
			}
		}
	}
}

// Why tells a person what the due timers of a queue are waiting for. It is empty if nothing here holds them up.
func (p *Poster) Why(q executor.Queue) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.hosts[hostOf(q)]
	if h == nil {
		return ""
	}
	now := p.config.Monotonic()
	switch {
	case now.Before(h.pausedUntil):
		return fmt.Sprintf("%s answers %s: by its Retry-After nothing is posted there until %s, which costs no attempt",
			h.name, h.pauseReason, p.config.Now().Add(h.pausedUntil.Sub(now)).UTC().Format(time.RFC3339))
	case h.probing:
		return fmt.Sprintf("%s answered %s: it gets one post at a time until it takes one", h.name, h.pauseReason)
	case h.waitingToProbe && h.failing():
		return fmt.Sprintf("%s has not answered %d times in a row: it takes turns with other such hosts at %d posts",
			h.name, h.failures, maxFailingTotal)
	case h.failing():
		return fmt.Sprintf("%s has not answered %d times in a row: it gets one post at a time until it does", h.name, h.failures)
	case h.waiting:
		return fmt.Sprintf("%d posts are under way from this node, the most that it makes", p.active)
	case h.timer != nil:
		return fmt.Sprintf("%s gets %d posts a second from this node (--webhook-rate)", h.name, p.config.Rate)
	case !h.full():
		return ""
	case h.adaptive != nil:
		return fmt.Sprintf("%d posts to %s are under way from this node, as many as the present limit "+
			"of the host or of the timer's path allows (--webhook-concurrency auto)", h.active, h.name)
	case h.active < p.config.Concurrency:
		return fmt.Sprintf("%d posts to %s are under way from this node, and the rest of its %d slots "+
			"is kept for other paths (--webhook-concurrency)", h.active, h.name, p.config.Concurrency)
	}
	return fmt.Sprintf("%d posts to %s are under way from this node (--webhook-concurrency)", h.active, h.name)
}

// failing reports whether the host has stopped responding.
func (h *host) failing() bool { return h.failures >= failingAfter }

// waitsForOthers reports whether the host waits for a limit that all hosts share.
func (h *host) waitsForOthers() bool { return h.waiting || h.waitingToProbe }

// full reports whether timers wait for a post of the host to end.
func (h *host) full() bool {
	return h.active > 0 && h.timer == nil && !h.waitsForOthers() && h.ready.Waiting()
}
