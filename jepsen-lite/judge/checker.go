package judge

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Violation is a broken promise, with the timer or the shard that shows it.
type Violation struct {
	Promise, ID, Text string
	Story             []Event
}

// String is the violation and its story.
func (v Violation) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s: %s\n", v.Promise, v.ID, v.Text)
	for _, e := range v.Story {
		fmt.Fprintf(&b, "    %s\n", e)
	}
	return b.String()
}

// Report is the judgement of a run.
type Report struct {
	Scheduled, Unknown, Refused     int
	Cancelled, Firing, Fired        int
	Deliveries, Nacks, Duplicates   int
	LatenessP50, LatenessP99, Worst time.Duration
	WorstID                         string
	// Ticks are due times of recurring timers that were acked, Letters dead letters, Onces at-most-once timers and Undelivered those
	// of them that never arrived.
	Ticks, Letters, Onces, Undelivered int
	// Strikes are the faults to leaders, MostElections the leaders that were elected of one shard after one fault, InVain the terms in
	// which nobody was, Stalled the faults after which the machine stood still, so that they are not judged by that.
	Strikes, MostElections, InVain, Stalled int
	// Elections says how long after the fault each elected leader led, Transfers how long there was none when
	// leadership was transferred; sorted.
	Elections, Transfers []time.Duration
	Violations           []Violation
	// Arrivals are the first deliveries of plain timers.
	Arrivals []Arrival
}

// Arrival is when a timer was due and was accepted, in Unix nanoseconds, and how late it came.
type Arrival struct {
	ID            string
	Due, Accepted int64
	Late          time.Duration
}

// Judge checks the history of a run that has healed and drained:
//
//	P2  no delivery starts before its due time, by the leader's clock and by ours
//	P3  what was accepted and not cancelled was delivered until it was acked
//	P4  after CANCELLED nothing is dispatched; what was CANCELLED was not in flight; what is FIRED was acked
//	    what a get has shown as fired stays so
//	P6  the fence of one timer grows, except that a deposed leader dispatches until its lease ends
//	    what was refused is never delivered, and a due time is one that was asked for
//	P10 a timer that is at most once arrives once or not at all
//	    what sorts.go says of recurring timers and dead letters, and elections.go of leaders
//
// Deliveries beyond the first that follow neither a nack nor a lease without an answer are counted as duplicates; at-least-once
// allows them.
func Judge(events []Event) Report {
	stories := map[string][]Event{}
	var ids []string
	var leads []Event
	for _, e := range events {
		if e.Kind == Lead {
			leads = append(leads, e)
		}
		if e.ID == "" { // of no timer
			continue
		}
		id := Parent(e.ID)
		if stories[id] == nil {
			ids = append(ids, id)
		}
		stories[id] = append(stories[id], e)
	}
	var r Report
	judgeElections(events, &r)
	var lateness []time.Duration
	for _, id := range ids {
		s := newStory(id, stories[id])
		s.leads = leads
		s.count(&r)
		if s.schedule.Sort != Plain {
			s.judgeSort(&r)
			continue
		}
		s.judge(&r)
		if late, ok := s.lateness(); ok {
			lateness = append(lateness, late)
			r.Arrivals = append(r.Arrivals, Arrival{id, s.deliveries[0].Start - int64(late), s.schedule.End, late})
			if late > r.Worst {
				r.Worst, r.WorstID = late, id
			}
		}
	}
	slices.Sort(lateness)
	if n := len(lateness); n > 0 {
		r.LatenessP50, r.LatenessP99 = lateness[n/2], lateness[n*99/100]
	}
	return r
}

// story is all that happened to one timer, in order of time.
type story struct {
	id         string
	all        []Event
	schedule   Event
	moves      []Event // reschedules that did not fail
	cancel     Event   // zero if there was none
	deliveries []Event
	unanswered int // deliveries that were nacked or not answered
	letters    []Event
	redriven   bool
	leads      []Event // of all shards
}

func newStory(id string, events []Event) *story {
	slices.SortStableFunc(events, func(a, b Event) int { return cmp.Compare(a.Start, b.Start) })
	s := &story{id: id, all: events}
	for _, e := range events {
		switch e.Kind {
		case Schedule:
			s.schedule = e
		case Reschedule:
			if e.Outcome != Failed {
				s.moves = append(s.moves, e)
			}
		case Cancel:
			s.cancel = e
		case Letter:
			s.letters = append(s.letters, e)
		case Redrive:
			s.redriven = s.redriven || e.Outcome == OK
		case Deliver:
			s.deliveries = append(s.deliveries, e)
			if !e.acked() {
				s.unanswered++
			}
		}
	}
	slices.SortStableFunc(s.deliveries, func(a, b Event) int {
		return cmp.Or(cmp.Compare(a.HandedOut, b.HandedOut), cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Start, b.Start))
	})
	return s
}

func (s *story) count(r *Report) {
	switch s.schedule.Outcome {
	case OK:
		r.Scheduled++
	case Unknown:
		r.Unknown++
	default:
		r.Refused++
	}
	switch s.cancel.Answer {
	case "cancelled":
		r.Cancelled++
	case "firing":
		r.Firing++
	case "fired":
		r.Fired++
	}
	r.Deliveries += len(s.deliveries)
	r.Nacks += s.unanswered
	if extra := len(s.deliveries) - 1 - s.unanswered; extra > 0 && s.schedule.Sort == Plain {
		r.Duplicates += extra
	}
}

func (s *story) judge(r *Report) {
	fail := func(promise, format string, args ...any) {
		r.Violations = append(r.Violations, Violation{promise, s.id, fmt.Sprintf(format, args...), s.all})
	}
	if s.schedule.Outcome != OK && s.schedule.Outcome != Unknown && len(s.deliveries) > 0 {
		fail("P1 durable", "was refused and is delivered all the same")
	}
	if s.schedule.Outcome == OK && s.mustRing() {
		switch {
		case len(s.deliveries) == 0:
			fail("P3 at least once", "was accepted and never delivered")
		case !slices.ContainsFunc(s.deliveries, Event.acked):
			fail("P3 at least once", "was not delivered again until it was acked")
		}
	}
	s.judgeDelay(fail)
	s.judgeTimes(fail)
	s.judgeCancel(fail)
	s.judgeGets(fail)
	s.judgeFence(fail)
}

// mustRing is false if a cancel took the timer away, or may have.
func (s *story) mustRing() bool {
	if s.cancel.Kind == "" || s.cancel.Outcome == Failed {
		return true
	}
	return s.cancel.Outcome == OK && (s.cancel.Answer == "fired" || s.cancel.Answer == "not found")
}

type failFunc func(promise, format string, args ...any)

func (s *story) judgeTimes(fail failFunc) {
	for _, d := range s.deliveries {
		if d.HandedOut < d.Due {
			fail("P2 never early", "dispatched %d ms before it was due", d.Due-d.HandedOut)
		}
		if received := d.Start / int64(time.Millisecond); received < d.Due {
			fail("P2 never early", "received %d ms before it was due", d.Due-received)
		}
		if d.Error != "" {
			fail("P5 one timer, one state", "was delivered wrong: %s", d.Error)
		}
		if !s.wasAsked(d.Due) {
			fail("P5 one timer, one state", "fired for %s, which nobody asked for", Clock(d.Due))
		}
		for _, m := range s.moves {
			afterwards := m.Outcome == OK && d.HandedOut > m.End/int64(time.Millisecond)+1
			if afterwards && d.Due != m.Due && !s.movedAfter(m) && !s.overlaps(d, m.End) {
				fail("P5 one timer, one state", "fired for %s after it was moved to %s", Clock(d.Due), Clock(m.Due))
			}
		}
	}
}

// wasAsked tells whether some call asked for this due time; a call of unknown outcome may have asked for any.
func (s *story) wasAsked(due int64) bool {
	if s.schedule.Outcome == Unknown || s.schedule.Due == due {
		return true
	}
	return slices.ContainsFunc(s.moves, func(m Event) bool { return m.Outcome == Unknown || m.Due == due })
}

func (s *story) movedAfter(m Event) bool {
	return slices.ContainsFunc(s.moves, func(o Event) bool { return o.End > m.Start && (o.Start != m.Start || o.End != m.End) })
}

// judgeCancel: nothing is dispatched after CANCELLED. After another answer, only a deposed leader may dispatch.
func (s *story) judgeCancel(fail failFunc) {
	if s.cancel.Outcome != OK {
		return
	}
	switch s.cancel.Answer {
	case "cancelled":
		for _, d := range s.deliveries {
			if d.HandedOut > s.cancel.End/int64(time.Millisecond) {
				fail("P4 cancel is final", "dispatched after CANCELLED was answered")
			} else if s.unanswered == 0 {
				fail("P4 cancel is final", "answered CANCELLED though it had been dispatched")
			}
		}
	case "fired":
		if !slices.ContainsFunc(s.deliveries, Event.acked) {
			fail("P4 cancel is final", "answered FIRED though nobody acked it")
		}
	case "not found":
		if s.schedule.Outcome == OK && s.cancel.Start > s.schedule.End {
			fail("P1 durable", "was accepted, then not found")
		}
	}
	for _, d := range s.deliveries {
		afterwards := d.HandedOut > s.cancel.End/int64(time.Millisecond)
		if s.cancel.Answer != "cancelled" && afterwards && !s.overlaps(d, s.cancel.End) {
			fail("P4 cancel is final", "dispatched after %s was answered", strings.ToUpper(s.cancel.Answer))
		}
	}
}

// judgeGets: a pending timer is found wherever it lies, and a cancelled or fired one is not pending again.
func (s *story) judgeGets(fail failFunc) {
	for _, get := range s.all {
		if get.Kind != Get || get.Outcome != OK {
			continue
		}
		accepted := s.schedule.Outcome == OK && get.Start > s.schedule.End
		mayHaveEnded := slices.ContainsFunc(s.all, func(e Event) bool {
			return (e.Kind == Cancel || e.Kind == Deliver) && e.Start < get.End
		})
		if get.Answer == "not found" && accepted && !mayHaveEnded {
			fail("P1 durable", "was accepted, then not found by a get")
		}
		if get.Answer == "pending" && s.cancel.Answer == "cancelled" && get.Start > s.cancel.End {
			fail("P4 cancel is final", "is pending after CANCELLED was answered")
		}
		if get.Answer == "fired" {
			s.judgeFired(get, fail)
		}
	}
}

// judgeFired: an ack that a get has shown is never lost. Only a deposed leader may not know of it.
func (s *story) judgeFired(get Event, fail failFunc) {
	for _, e := range s.all {
		switch {
		case e.Start <= get.End:
		case e.Kind == Deliver && e.HandedOut > get.End/int64(time.Millisecond) && !s.overlaps(e, get.End):
			fail("acks are final", "dispatched after a get showed it as fired")
		case e.Kind == Get && (e.Answer == "pending" || e.Answer == "firing"):
			fail("acks are final", "is %s after a get showed it as fired", e.Answer)
		}
	}
}

// judgeFence puts the deliveries in the order of their tokens. No token occurs twice, and none names an earlier revision
// or attempt than a lower one. Each leader dispatches in that order, and stops within a lease of its successor's start.
// The order of arrival is free.
func (s *story) judgeFence(fail failFunc) {
	progress := func(a, b Event) int {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Attempt, b.Attempt))
	}
	byToken := slices.Clone(s.deliveries)
	slices.SortStableFunc(byToken, func(a, b Event) int { return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), progress(a, b)) })
	for i, a := range byToken {
		for _, b := range byToken[i+1:] {
			sameLeader, late := a.Epoch == b.Epoch, a.HandedOut-b.HandedOut
			if b.Untimed {
				late = 0
			}
			if progress(a, b) > 0 || sameLeader && (progress(a, b) == 0 || late > 0) {
				fail("P6 fenced", "the fence did not grow between (%d, %d, %d) and (%d, %d, %d)",
					a.Epoch, a.Revision, a.Attempt, b.Epoch, b.Revision, b.Attempt)
				return
			}
			if late > leaderLease {
				fail("P6 fenced", "dispatched under epoch %d, %d ms after epoch %d had dispatched it", a.Epoch, late, b.Epoch)
				return
			}
		}
	}
}

// lateness is how long after its due time the timer first reached a worker; only of timers that were due after they
// were accepted.
func (s *story) lateness() (time.Duration, bool) {
	if len(s.deliveries) == 0 {
		return 0, false
	}
	first := s.deliveries[0]
	for _, d := range s.deliveries {
		if d.Start < first.Start {
			first = d
		}
	}
	due := max(first.Due*int64(time.Millisecond), s.schedule.Start)
	for _, m := range s.moves {
		due = max(due, min(m.End, first.Start))
	}
	return time.Duration(first.Start - due), true
}

// clockBound is how far the clock of a leader may be off: the default clock guard of a node.
const clockBound = 500

// judgeDelay checks when a timer is due that was scheduled with a delay.
func (s *story) judgeDelay(fail failFunc) {
	e := &s.schedule
	if e.Delay == 0 || e.Outcome != OK {
		return
	}
	if short := time.Duration(e.Start + (e.Delay-e.Due)*int64(time.Millisecond)); e.SameClock && short > 0 {
		fail("P2 never early", "in %d ms is due %v too early", e.Delay, short)
	}
	first, last := e.Start/int64(time.Millisecond)+e.Delay, e.End/int64(time.Millisecond)+e.Delay
	if e.Due < first-clockBound || e.Due > last+clockBound {
		fail("delays count from now", "in %d ms is due at %s, not at %s", e.Delay, Clock(e.Due), Clock(first))
	}
}
