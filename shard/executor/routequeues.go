package executor

import (
	"maps"
	"slices"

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
	// Open says whether Enter would succeed. Turns calls it with the consumer's mutex held; the others are called without.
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
	// closed says that the gate has refused its head during the present Take.
	closed bool
}

// tie says in which route queue the timers of a hash tag or key wait. It ends when the last of them has left.
type tie struct {
	queue *routeQueue
	// entries are those that were put there. Some may have left, or have gone stale.
	entries []readyEntry
}

// holds says whether a timer of a tie, which may be nil, still waits in its queue. It forgets the entries before that one.
func (e *Exec) holds(t *tie) bool {
	if t == nil {
		return false
	}
	head, ok := t.queue.head()
	for ok && len(t.entries) > 0 {
		if first := t.entries[0]; !first.before(head) && e.live(first) {
			return true
		}
		t.entries = t.entries[1:]
	}
	return false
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
	if len(l.ties) > 2*tiesPerTimer*l.aside+endedTiesKept {
		maps.DeleteFunc(l.ties, func(_ raftfsm.Key, t *tie) bool { return !e.holds(t) })
	}
}

// next is the earliest entry of a list and of its route queues that are not closed. from is nil if it is the list's own.
func (e *Exec) next(l *readyList) (head readyEntry, from *routeQueue, found bool) {
	head, found = e.first(l, &l.entries)
	for _, q := range l.routeQueues {
		if q.closed {
			continue
		}
		if first, ok := e.first(l, &q.entries); ok && (!found || first.before(head)) {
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
	l.aside--
}

// enter asks the gate for the entry that next returned. If the entry passes, it has a place on the route. With keyBlocks
// it waits in a route queue, and with queueBlocks it holds up its list.
func (e *Exec) enter(l *readyList, entry readyEntry, from *routeQueue, gate Gate) (Route, passage) {
	webhook := e.o.Table.Webhook(entry.slot)
	route := gate.Route(webhook.URL)
	if from != nil {
		if gate.Enter(route) {
			return route, passes
		}
		from.closed = true
		e.taken.refused = append(e.taken.refused, route)
		return route, keyBlocks
	}

	own, byTag, byKey := l.routeQueueOf(route), e.tiedTo(l, webhook.Tag), e.tiedTo(l, webhook.Key)
	behind := own.hasBefore(entry) || byTag.hasBefore(entry) || byKey.hasBefore(entry)
	if !behind && gate.Enter(route) {
		return route, passes
	}
	queue := own
	switch {
	case byTag != nil && byKey != nil && byTag != byKey: // it cannot wait in both
		if !behind {
			e.taken.refused = append(e.taken.refused, route)
		}
		return route, queueBlocks
	case byTag != nil:
		queue = byTag
	case byKey != nil:
		queue = byKey
	case own == nil:
		queue = &routeQueue{route: route}
		l.routeQueues = append(l.routeQueues, queue)
	}
	l.pop()
	l.aside++
	queue.push(entry)
	l.tie(webhook.Tag, queue, entry)
	l.tie(webhook.Key, queue, entry)
	return route, keyBlocks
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

// hasBefore says whether an earlier entry waits in the queue, which may be nil.
func (q *routeQueue) hasBefore(entry readyEntry) bool {
	if q == nil {
		return false
	}
	head, ok := q.head()
	return ok && head.before(entry)
}

// tiedTo is the route queue in which timers of a hash tag or key wait; nil if none does.
func (e *Exec) tiedTo(l *readyList, key raftfsm.Key) *routeQueue {
	if t := l.ties[key]; e.holds(t) {
		return t.queue
	}
	return nil
}

// tie notes that a timer of a hash tag or key, if it has one, has been put into a route queue.
func (l *readyList) tie(key raftfsm.Key, queue *routeQueue, entry readyEntry) {
	if key == 0 {
		return
	}
	if l.ties == nil {
		l.ties = map[raftfsm.Key]*tie{}
	}
	t := l.ties[key]
	if t == nil || t.queue != queue {
		t = &tie{queue: queue}
		l.ties[key] = t
	}
	t.entries = append(t.entries, entry)
}
