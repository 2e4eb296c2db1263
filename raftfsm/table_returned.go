package raftfsm

import (
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Returned is the last delivery of a timer that came back without having failed. Each replica remembers it beside the
// state, since its start: nothing that is kept depends on it.
type Returned struct {
	// At is when it came back, DispatchedAt when it was dispatched, Unix milliseconds, and Epoch under which epoch.
	At, DispatchedAt int64
	Epoch            uint64
	// Attempt is the number of failed deliveries before it, Count how many of the timer have come back so.
	Attempt uint32
	Count   int
	Why     string
	created int64 // the timer
	// unansweredDue is the due time of the last delivery whose consumer was lost before it answered; 0 if there is none.
	unansweredDue int64
}

// maxReturned bounds what is remembered: then it begins anew.
const maxReturned = 4096

// deliveryReturned remembers a delivery that has come back.
func (l *leader) deliveryReturned(key timerKey, created, due int64, m *logv1.Retry) {
	if l.returned == nil || len(l.returned) >= maxReturned {
		l.returned = map[timerKey]Returned{}
	}
	r := Returned{
		At:           l.s.clock,
		DispatchedAt: m.HandedMs,
		Epoch:        m.TokenEpoch,
		Attempt:      m.Attempt,
		Count:        1,
		Why:          strings.Clone(m.Error),
		created:      created,
	}
	if before := l.returned[key]; before.created == r.created {
		r.Count += before.Count
		r.unansweredDue = before.unansweredDue
	}
	if m.Lapsed {
		r.unansweredDue = due
	}
	l.returned[key.clone()] = r
}

// returnedOf is what is remembered of a timer; nil if that is nothing.
func (l *leader) returnedOf(namespace, id string, created int64) *Returned {
	if r, ok := l.returned[timerKey{namespace, id}]; ok && r.created == created {
		return &r
	}
	return nil
}

// wasReturnedUnanswered says that the timer's present run was released because its consumer was lost. That consumer may
// have done the work, or still be at it.
func (l *leader) wasReturnedUnanswered(t *target) bool {
	r := l.returned[t.key()]
	if r.unansweredDue == 0 {
		return false
	}
	stored := l.s.table.body(&t.record)
	return r.created == stored.created && r.unansweredDue == stored.due
}
