package webhook

import "time"

// A post cannot be interrupted, so a slow route that had all of a host's slots would make every other route wait. Two
// rules prevent that:
//
//   - Some slots are spare. Routes that are not known to be quick leave them free, however many such routes there are. Only
//     a route without a post in flight may try one, if it is new or far quicker than the slowest.
//   - A slow route that has its fair share of the slots lets the timers of other routes go first. It gets more only if no
//     other timer waits.
//
// All that is here is guarded by Poster.mu.

const (
	// slowPost is how long the posts of a route must take for it to be slow.
	slowPost = 150 * time.Millisecond
	// farQuicker is by which factor a slow route must be quicker than the slowest to try a spare slot.
	farQuicker = 4
	// One slot in spareShare is spare. A host with fewer than alwaysSpareFrom slots keeps one only if it has several routes.
	spareShare      = 8
	alwaysSpareFrom = 4
	// contendsFor is how long after its last timer a slow route still counts when the slots are shared out.
	contendsFor = time.Minute
	// tookSmoothing is the inverse of the weight of one post in the moving average of their durations.
	tookSmoothing = 4
)

// usage is how a route uses the slots of its host.
type usage struct {
	// active counts its posts in flight, and the places that a Take has reserved.
	active int
	// took is the moving average of how long its posts have kept their slots. lastEnd is zero until one has ended.
	took    time.Duration
	lastEnd time.Time
	// progress is when a post last ended, or when it ceased to be idle.
	progress time.Time
	// lastTurn is host.turns when it last got a place.
	lastTurn int
	// adaptive is used only with Config.AutoConcurrency.
	adaptive routeControl
}

func (u *usage) occupy(now time.Time) {
	if u.active == 0 {
		u.progress = now
	}
	u.active++
}

// ended frees the slot of a post.
func (u *usage) ended(took time.Duration, outcome Outcome, now time.Time) {
	u.active--
	if u.lastEnd.IsZero() {
		u.took = took
	}
	u.took += (took - u.took) / tookSmoothing
	if outcome == TimedOut || outcome == Incomplete { // however short the time-out is
		u.took = max(u.took, slowPost)
	}
	u.lastEnd, u.progress = now, now
}

// latency is how long a post of the route is expected to take. It rises while none of those in flight ends.
func (u *usage) latency(now time.Time) time.Duration {
	if u.active == 0 {
		return u.took
	}
	return max(u.took, now.Sub(u.progress))
}

func (u *usage) slow(now time.Time) bool  { return u.latency(now) >= slowPost }
func (u *usage) quick(now time.Time) bool { return !u.lastEnd.IsZero() && !u.slow(now) }

// shares is how the slots of a host are in use at an instant.
type shares struct {
	now time.Time
	// limit is how many posts the host is to have. It may fall below what slow routes hold, and the others then still get
	// the spare slots, up to ceiling.
	limit, ceiling int

	// held counts all slots in use, notQuick those of routes that are slow or new, and settled those among the latter that
	// could not have been spare ones.
	held, notQuick, settled int
	// routes counts those that have had posts, slowRoutes the slow ones that contend for slots.
	routes, slowRoutes int
	anyQuick           bool
	slowest            time.Duration
}

// count fills in what follows from the routes.
func (s *shares) count(routes []*route) {
	*s = shares{now: s.now, limit: s.limit, ceiling: s.ceiling}
	for _, r := range routes {
		if r.active > 0 {
			s.slowest = max(s.slowest, r.latency(s.now))
		}
	}
	for _, r := range routes {
		if r.active == 0 && r.lastEnd.IsZero() {
			continue
		}
		s.routes++
		s.held += r.active
		if r.quick(s.now) {
			s.anyQuick = true
			continue
		}
		s.notQuick += r.active
		if r.active > 1 || !s.mayTrySpare(r) {
			s.settled += r.active
		}
		if r.slow(s.now) && (r.active > 0 || s.now.Sub(r.lastSeen) < contendsFor) {
			s.slowRoutes++
		}
	}
}

// spare is how many slots of the limit are kept from slow routes.
func (s *shares) spare() int {
	if s.limit >= alwaysSpareFrom || s.limit > 1 && s.routes > 1 {
		return max(1, s.limit/spareShare)
	}
	return 0
}

// withSpare is the limit, or more if that is needed for spare slots beside the slow routes.
func (s *shares) withSpare() int { return max(s.limit, s.settled+max(1, s.spare())) }

// keptForQuick is how many slots are kept even from the routes that may try a spare one.
func (s *shares) keptForQuick() int {
	if s.anyQuick {
		return 1
	}
	return 0
}

// slots is how many posts the host may have now.
func (s *shares) slots() int {
	return min(s.ceiling, max(s.withSpare(), s.notQuick+s.keptForQuick()))
}

// mayTrySpare reports whether a route that is not quick may have a spare slot for a single post.
func (s *shares) mayTrySpare(r *route) bool {
	return r.lastEnd.IsZero() || r.latency(s.now)*farQuicker <= s.slowest
}

// hasRoom reports whether a route may have one of the free slots.
func (s *shares) hasRoom(r *route) bool {
	switch {
	case r.quick(s.now):
		// It may hang at any time, so it leaves the last slot.
		return s.limit < alwaysSpareFrom || r.active < s.limit-1
	case s.held < s.limit && s.notQuick < s.limit-s.spare():
		return true
	case r.active > 0 || !s.mayTrySpare(r):
		return false
	}
	return s.notQuick < min(s.withSpare(), s.ceiling-s.keptForQuick())
}

// withinShare reports whether a route may go before others that wait. Each slow route has an equal share, and all others
// together have one. A share of less than one slot is a share of the time.
func (s *shares) withinShare(r *route) bool {
	if !r.slow(s.now) {
		return true
	}
	if share := s.limit / (s.slowRoutes + 1); share > 0 {
		return r.active < share
	}
	rest := r.took * time.Duration(s.slowRoutes) / time.Duration(s.limit)
	return r.active == 0 && s.now.Sub(r.lastEnd) >= rest
}
