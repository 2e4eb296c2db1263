package executor

import (
	"maps"
	"slices"
	"sort"

	"github.com/carillon-timers/carillon/raftfsm"
)

// All webhooks of a host wait in one ready list, so a backlog for a slow path would hold up every other path. The taker
// therefore brings a Gate, which may refuse the route of a timer. That timer steps aside into a queue for its route, where
// it is still ready: no lease runs, and no attempt is counted. Each Take looks at the heads of the list and of its route
// queues, and goes on with the earliest. So only a refused timer is overtaken, and never by a timer with its hash tag or
// key, because that one waits behind it.
//
// The caller of all that is not exported here holds the Exec's mu.

// Route is a comparable value by which a Gate names URLs that it treats alike.
type Route any

// Gate shares the credit of one Take among routes. It must be quick, call nothing of a Source, and know a bounded number
// of routes.
type Gate interface {
	// Route returns the route of a URL.
	Route(url string) Route
	// Enter reserves a place for one delivery, unless the route has all that it may have. Leave gives the place back.
	Enter(Route) bool
	Leave(Route)
	// Open reports whether Enter would succeed. Turns calls it with the consumer's mutex held; the others are called
	// without.
	Open(Route) bool
}

// GatedSource is a Source that can pass over timers.
type GatedSource interface {
	Source
	// TakeThrough is Take for the timers that the gate lets enter. It names the routes that were refused in Taken.Refused.
	TakeThrough(gate Gate, q Queue, max int) Taken
}

// routeQueue has the entries of one ready list that wait for one route, and those that must not overtake them.
type routeQueue struct {
	entries
	route Route
	// closed is true if the gate has refused its head during the present Take.
	closed bool
}

// tie has the timers of one hash tag or key that wait in route queues, in order. Some may have gone stale.
type tie struct{ members []member }

type member struct {
	entry readyEntry
	queue *routeQueue
}

// endedTiesKept is how many ties that have ended are put up with in any case.
const endedTiesKept = 64

// reopenRouteQueues begins a Take: it forgets what the last gate has refused, and what is of no more use.
func (e *Exec) reopenRouteQueues(l *readyList) {
	l.routeQueues = slices.DeleteFunc(l.routeQueues, func(q *routeQueue) bool { return q.len() == 0 })
	for _, q := range l.routeQueues {
		q.closed = false
	}
	const tiesPerTimer = 2
	if len(l.ties) > 2*tiesPerTimer*l.blocked+endedTiesKept {
		maps.DeleteFunc(l.ties, func(_ raftfsm.Key, t *tie) bool { return e.firstOf(t) == nil })
	}
}

// next is the earliest entry of a list and of its route queues that are not closed. from is nil if it is the list's own.
func (e *Exec) next(l *readyList) (head readyEntry, from *routeQueue, found bool) {
	head, found = e.first(l, &l.entries)
	for _, q := range l.routeQueues {
		if q.closed {
			continue
		}
		if first, ok := e.first(l, &q.entries); ok && (!found || first.Less(head)) {
			head, from, found = first, q, true
		}
	}
	return head, from, found
}

// popFrom takes the entry that next returned.
func (l *readyList) popFrom(from *routeQueue) {
	if from == nil {
		l.pop()
		return
	}
	from.pop()
	l.blocked--
}

// enter asks the gate for the entry that next returned, and reports whether it has a place on its route. If not, it has
// been moved into another route queue, or its own has been closed.
func (e *Exec) enter(l *readyList, entry readyEntry, from *routeQueue, gate Gate) (route Route, entered bool) {
	webhook := e.o.Table.Webhook(entry.slot)
	route = gate.Route(webhook.URL)
	own := l.routeQueueOf(route)
	to := e.tiedTo(l, webhook.Tag, entry)
	if to == nil {
		to = e.tiedTo(l, webhook.Key, entry)
	}
	switch {
	case to != nil:
	case !own.hasBefore(entry) && gate.Enter(route):
		l.untie(webhook.Tag, entry)
		l.untie(webhook.Key, entry)
		return route, true
	case from != nil && (from == own || !isOpen(gate, from.route)):
		// An entry that has followed its tie here moves on only if that lets others go.
		from.closed = true
		e.buffers.refused = append(e.buffers.refused, from.route)
		if from != own && !own.hasBefore(entry) {
			e.buffers.refused = append(e.buffers.refused, route)
		}
		return route, false
	case own != nil:
		to = own
	default:
		to = &routeQueue{route: route}
		l.routeQueues = append(l.routeQueues, to)
	}
	l.popFrom(from)
	l.blocked++
	to.push(entry)
	l.tie(webhook.Tag, member{entry: entry, queue: to})
	l.tie(webhook.Key, member{entry: entry, queue: to})
	return route, false
}

// isOpen is Gate.Open for a caller without the consumer's mutex.
func isOpen(gate Gate, route Route) bool {
	if !gate.Enter(route) {
		return false
	}
	gate.Leave(route)
	return true
}

// routeQueueOf is nil if the route has no queue.
func (l *readyList) routeQueueOf(route Route) *routeQueue {
	for _, q := range l.routeQueues {
		if q.route == route {
			return q
		}
	}
	return nil
}

// hasBefore reports whether an earlier entry waits in the queue, which may be nil.
func (q *routeQueue) hasBefore(entry readyEntry) bool {
	if q == nil {
		return false
	}
	head, ok := q.head()
	return ok && head.Less(entry)
}

// firstOf is the earliest member of a tie, which may be nil, that still waits; nil if none does.
func (e *Exec) firstOf(t *tie) *member {
	for t != nil && len(t.members) > 0 {
		first := &t.members[0]
		if head, ok := first.queue.head(); ok && !first.entry.Less(head) && e.live(first.entry) {
			return first
		}
		t.members = t.members[1:]
	}
	return nil
}

// tiedTo is the route queue in which an earlier timer of a hash tag or key waits; nil if none does.
func (e *Exec) tiedTo(l *readyList, key raftfsm.Key, entry readyEntry) *routeQueue {
	if first := e.firstOf(l.ties[key]); first != nil && first.entry.Less(entry) {
		return first.queue
	}
	return nil
}

// tie notes in which route queue a timer of a hash tag or key, if it has one, waits.
func (l *readyList) tie(key raftfsm.Key, m member) {
	if key == 0 {
		return
	}
	if l.ties == nil {
		l.ties = map[raftfsm.Key]*tie{}
	}
	t := l.ties[key]
	if t == nil {
		t = &tie{}
		l.ties[key] = t
	}
	at := sort.Search(len(t.members), func(i int) bool { return !t.members[i].entry.Less(m.entry) })
	if at < len(t.members) && t.members[at].entry == m.entry {
		t.members[at] = m
		return
	}
	t.members = slices.Insert(t.members, at, m)
}

// untie notes that the earliest timer of a hash tag or key goes on.
func (l *readyList) untie(key raftfsm.Key, entry readyEntry) {
	if t := l.ties[key]; t != nil && len(t.members) > 0 && t.members[0].entry == entry {
		t.members = t.members[1:]
	}
}
