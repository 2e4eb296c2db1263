package webhook

import (
	"slices"

	"github.com/carillon-timers/carillon/shard/executor"
)

// gate holds one Take to the shares of a host. It implements executor.Gate, and is guarded by Poster.mu.
type gate struct {
	poster *Poster
	host   *host
	// beyondShares lets slow routes have more than their shares, because no other timer waits.
	beyondShares bool
	// entered has a route for each place that is reserved.
	entered []*route
}

// gateFor returns the gate for the next Take of a host; nil if every timer that waits would be refused. The caller holds
// p.mu.
func (p *Poster) gateFor(h *host) *gate {
	g := &gate{poster: p, host: h}
	if h.ready.WaitingAt(g) {
		return g
	}
	g.beyondShares = true
	if h.ready.WaitingAt(g) {
		return g
	}
	return nil
}

// Route implements executor.Gate.
func (g *gate) Route(url string) executor.Route {
	g.poster.mu.Lock()
	defer g.poster.mu.Unlock()
	return g.host.routes.find(url, g.host.shares.now)
}

// Open implements executor.Gate.
func (g *gate) Open(which executor.Route) bool {
	r, s := which.(*route), &g.host.shares
	if control := g.host.adaptive; control != nil && r.active >= control.windowOf(r).allows() {
		return false
	}
	return s.hasRoom(r) && (g.beyondShares || s.withinShare(r) && g.withinRate(r))
}

// withinRate reports whether a route may go before others for the host's rate. Each slow route has one post in turn,
// and all others together have one.
func (g *gate) withinRate(r *route) bool {
	h := g.host
	return g.poster.config.Rate == 0 || !r.slow(h.shares.now) || h.turns-r.lastTurn >= h.shares.slowRoutes
}

// Enter implements executor.Gate.
func (g *gate) Enter(which executor.Route) bool {
	g.poster.mu.Lock()
	defer g.poster.mu.Unlock()
	if !g.Open(which) {
		return false
	}
	r, h := which.(*route), g.host
	r.occupy(h.shares.now)
	h.turns++
	r.lastTurn = h.turns
	g.entered = append(g.entered, r)
	h.shares.count(h.routes.all)
	return true
}

// Leave implements executor.Gate.
func (g *gate) Leave(which executor.Route) {
	g.poster.mu.Lock()
	defer g.poster.mu.Unlock()
	r, h := which.(*route), g.host
	r.active--
	i := slices.Index(g.entered, r)
	g.entered = slices.Delete(g.entered, i, i+1)
	h.shares.count(h.routes.all)
}

// release gives back all places. The posts that start have places of their own. The caller holds Poster.mu.
func (g *gate) release() {
	for _, r := range g.entered {
		r.active--
	}
	g.entered = nil
}
