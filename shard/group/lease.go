package group

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// lease knows when a majority of the voters last answered this leader: for each the time at which the message that it
// answered was SENT. So a leader that was frozen, or cut off, knows at once that what it knows is old.
type lease struct {
	self    raft.ServerID
	timeout time.Duration
	// now is a clock with a wall and a monotonic reading. Both must agree that the lease is young: the monotonic clock
	// stops while a machine is suspended, the wall clock can be set back.
	now func() time.Time
	// voters lists the servers of the latest configuration.
	voters func() []raft.Server

	mu sync.Mutex
	// What follows is guarded by mu.
	term     uint64
	contacts map[raft.ServerID]time.Time
	// broken is when the connection to each server broke last: what was sent before counts no more.
	broken map[raft.ServerID]time.Time
	// majority is the time since which a majority, with this leader, has been in contact; zero if it has not.
	majority time.Time
	// changed is closed when majority moves on; nil until somebody waits for that.
	changed chan struct{}
	// laterTerm is the later term that was heard of last, laterTermSince when that was first.
	laterTerm      uint64
	laterTermSince time.Time
}

// selfContact is when a leader has last heard of itself.
var selfContact = time.Unix(1<<40, 0)

func newLease(self raft.ServerID, timeout time.Duration, now func() time.Time, voters func() []raft.Server) *lease {
	return &lease{self: self, timeout: timeout, now: now, voters: voters, broken: map[raft.ServerID]time.Time{}}
}

// enterTerm forgets the contacts of other terms.
func (l *lease) enterTerm(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.enterTermLocked(term)
	l.updateMajority()
}

func (l *lease) enterTermLocked(term uint64) {
	if term > l.term {
		l.term, l.contacts, l.majority = term, map[raft.ServerID]time.Time{}, time.Time{}
	}
}

// recordContact takes down that the server accepted a message of the term that was sent at sent.
func (l *lease) recordContact(server raft.ServerID, term uint64, sent time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.enterTermLocked(term)
	if term == l.term && sent.After(l.contacts[server]) && sent.After(l.broken[server]) {
		l.contacts[server] = sent
		l.updateMajority()
	}
}

// forget takes it that a server whose connection has just broken was not heard of yet. It may take this leader for
// dead, and help to elect another within 50 ms (PeerLost): long before the lease would end.
func (l *lease) forget(address raft.ServerAddress) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, server := range l.voters() {
		if server.Address == address {
			delete(l.contacts, server.ID)
			l.broken[server.ID] = l.now()
		}
	}
	l.updateMajority()
}

// observeTerm takes down the term of another replica's message. A later term than the leader's suspends the lease at
// once: a successor may be about to act, and Raft's loop may be waiting for the disk or the CPU.
//
// The lease is not ended for good, because Raft may ignore the message and go on leading, as when a removed replica asks
// for a vote. It is suspended for its own length, so that afterwards only newer answers count.
func (l *lease) observeTerm(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term > l.term && term != l.laterTerm {
		l.laterTerm, l.laterTermSince = term, l.now()
	}
}

// updateMajority computes majority. Called with mu held.
func (l *lease) updateMajority() {
	heard := make([]time.Time, 0, 8)
	for _, server := range l.voters() {
		switch {
		case server.Suffrage != raft.Voter:
		case server.ID == l.self:
			heard = append(heard, selfContact)
		default:
			heard = append(heard, l.contacts[server.ID])
		}
	}
	slices.SortFunc(heard, func(a, b time.Time) int { return b.Compare(a) })
	before := l.majority
	l.majority = time.Time{}
	if len(heard) > 0 {
		l.majority = heard[len(heard)/2]
	}
	if l.majority.After(before) && l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

// held reports whether a majority has been in contact, in the term, within the lease, and the lease is not suspended.
func (l *lease) held(term uint64) bool { return l.heldAt(term, l.now()) }

// heldAt is held at a time that was just read of the lease's clock.
func (l *lease) heldAt(term uint64, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.laterTerm > term && now.Sub(l.laterTermSince) < l.timeout {
		return false
	}
	since := l.majority
	return l.term == term && !since.IsZero() && now.Sub(since) < l.timeout && now.Round(0).Sub(since.Round(0)) < l.timeout
}

// lastQuorumContact is when a majority was last in contact, in the term; zero if it was not. changed is closed when
// that moves on.
func (l *lease) lastQuorumContact(term uint64) (at time.Time, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	if l.term != term {
		return time.Time{}, l.changed
	}
	return l.majority, l.changed
}
