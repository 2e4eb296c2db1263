package router

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/pace"
)

// To build, send and read a page takes processors for milliseconds, so a client that lists in a loop would make due timers
// late. Two brakes prevent that. A rest follows every further page of one shard, at all times. The listPacer limits what
// all clients of a node list together, but only while timers fire.
//
// An export of millions would take hours that way. It is a rare job that somebody waits for, as a backup is, so it does not
// rest and has a much higher limit. The cost: it delays timers about as much as a backup does.

const (
	// restFactor is how many times as long as a piece of work took its rest lasts, up to maxRest.
	restFactor = 2
	maxRest    = 20 * time.Millisecond

	// pacedTimersPerSecond is what all long lists of a node get together while they are paced.
	pacedTimersPerSecond = 5_000
	// exportedTimersPerSecond is the same for all its exports.
	exportedTimersPerSecond = 250_000
	// pacedFor is how long lists are paced after a timer has fired. It is long, so that the first timers after a pause do
	// not meet a list at full speed.
	pacedFor = 10 * time.Second
	// allShardsCost is how many times a timer counts in a list of all shards, which loads every node.
	allShardsCost = 2
	// maxPageWait bounds the wait of one page, however many lists there are.
	maxPageWait = 500 * time.Millisecond
	// smallPage is the largest first page that never waits.
	smallPage = 128
)

// NewWalkPacer returns the pacer for a piece of a long walk over timers that begins now. Its rests leave most of the
// processors' time to the timers that are due.
func NewWalkPacer(ctx context.Context) *pace.Pacer {
	return pace.New(ctx, pace.Config{Rule: pace.Proportional(restFactor, maxRest)})
}

// TimerDelivered tells the router that a timer of one of this node's replicas was delivered. Followers call it too, for
// the acks in their logs: a list at any node loads the leaders.
func (r *Router) TimerDelivered() { r.lists.delivered.Store(true) }

// PacesLists reports whether a timer was delivered since the last long page, so that the next one will be paced.
func (r *Router) PacesLists() bool { return r.lists.delivered.Load() }

// paceList holds a page back until it is its turn, but for no more than half of the time that the call has left.
func (r *Router) paceList(ctx context.Context, query raftfsm.ListQuery, page raftfsm.ListPage) {
	if query.After == "" && query.View == "" && len(page.Timers) <= smallPage {
		return
	}
	now := r.deps.Monotonic()
	wait := r.lists.reserve(now, query, len(page.Timers))
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, deadline.Sub(now)/2)
	}
	loop.Sleep(ctx, wait)
}

// listPacer spaces the pages of long lists. It is no token bucket: a page waits for the cost of the pages before it, not
// for its own, and debt beyond maxPageWait is forgiven.
type listPacer struct {
	delivered atomic.Bool // a timer was delivered since the last page

	mu         sync.Mutex
	pacedUntil time.Time // guarded by mu
	// nextList and nextExport are when the next page of each kind may go. Guarded by mu.
	nextList, nextExport time.Time
}

// reserve books a page of so many timers, and returns how long it must wait.
func (p *listPacer) reserve(now time.Time, query raftfsm.ListQuery, timers int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	delivered := p.delivered.Swap(false)
	if delivered {
		p.pacedUntil = now.Add(pacedFor)
	}
	if !now.Before(p.pacedUntil) {
		return 0
	}
	next, perTimer := &p.nextList, time.Second/pacedTimersPerSecond
	switch {
	case query.Export:
		next, perTimer = &p.nextExport, time.Second/exportedTimersPerSecond
	case !onOneShard(query):
		perTimer *= allShardsCost
	}
	wait := min(max(next.Sub(now), 0), maxPageWait)
	*next = now.Add(wait + time.Duration(timers)*perTimer)
	return wait
}
