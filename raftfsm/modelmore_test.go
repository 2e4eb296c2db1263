package raftfsm

import (
	"fmt"
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// The part of the model that is about deliveries, repeats, pauses, dead letters and batches.

func (m *model) pause(c *logv1.Pause) Result {
	t, refused, ok := m.change(c.Id, c.ExpectedRevision)
	switch {
	case !ok:
		return refused
	case t.paused:
		return Result{Revision: t.revision, Due: t.next}
	}
	answer := m.reportInFlight(c.Firing, t)
	t.paused, t.frozen = true, c.Freeze
	if c.Firing {
		t.out = t.tokenRevision()
	}
	m.freeze(&t)
	return m.put(c.Id, t).withReport(Result{Answer: answer})
}

func (m *model) resume(c *logv1.Resume) Result {
	t, refused, ok := m.change(c.Id, c.ExpectedRevision)
	switch {
	case !ok:
		return refused
	case !t.paused:
		return Result{Code: NotPaused, Revision: t.revision}
	}
	next := t.next
	if t.frozen {
		next = m.clock + t.left
	}
	if t.repeats && t.attempt == 0 {
		ended := false
		if t.frozen {
			t.repeat.tick, t.repeat.backlog = next, 0
			ended = t.repeat.hasEnd && next > t.repeat.end
		} else if t.due >= t.repeat.tick && t.due <= m.clock && t.repeat.tick > t.repeat.backlog {
			if c.Next == nil || c.Revision != t.revision {
				return Result{Code: StaleEpoch}
			}
			t.repeat.tick, t.repeat.backlog, next, ended = c.Next.TickMs, c.Next.BacklogMs, c.Next.DueMs, c.Next.Ended
		}
		if ended {
			m.end(c.Id, Fired, false, 0)
			return Result{Revision: m.revision}
		}
	}
	m.accepted++
	t.accepted, t.next = m.accepted, next
	if t.attempt == 0 {
		t.due = next
	}
	answer := m.reportInFlight(false, t)
	t.paused, t.frozen, t.left, t.out = false, false, 0, 0
	return m.put(c.Id, t).withReport(Result{Answer: answer})
}

// delivery finds the timer of a delivery.
func (m *model) delivery(id string, revision uint64, attempt uint32, epoch uint64) (modelTimer, bool) {
	t, ok := m.pending[id]
	good := t.tokenRevision()
	if t.paused {
		good = t.out
	}
	return t, ok && good != 0 && good == revision && t.attempt == attempt && epoch <= m.epoch
}

// parentOfRuns is what the runs of a recurring timer name as their parent: nothing below level 4.
func (m *model) parentOfRuns(id string, t modelTimer) modelParent {
	if m.level < ReportingLevel {
		return modelParent{}
	}
	return modelParent{id: id, created: t.created}
}

// tellParent counts the outcome of a run for the health of its recurring timer. That gets a new revision, and its
// tokens stay good. It returns false if there is none.
func (m *model) tellParent(run modelTimer) bool {
	parent, ok := m.pending[run.parent.id]
	if !ok || parent.created != run.parent.created {
		return false
	}
	m.putUnderToken(run.parent.id, parent)
	return true
}

func (m *model) putUnderToken(id string, t modelTimer) {
	if !t.paused {
		t.token = t.tokenRevision()
	}
	t.revision = m.revise()
	m.pending[id] = t
}

func (m *model) expire(c *logv1.Expire) Result {
	t, ok := m.pending[c.Id]
	if !ok || t.tokenRevision() != c.Revision || t.attempt != c.Attempt || t.paused || !t.hasExpired(m.clock) {
		return Result{Code: StaleToken, Revision: t.revision}
	}
	m.tellParent(t)
	m.end(c.Id, Expired, false, 0)
	return Result{Revision: m.revision}
}

func (m *model) complete(c *logv1.Complete) Result {
	t, ok := m.delivery(c.Id, c.Revision, c.Attempt, c.TokenEpoch)
	if !ok && !c.Ahead {
		return m.answerSent(c.Id, c.Revision, runSucceeded)
	}
	if !ok || c.Ahead && (!t.once || t.paused || c.TokenEpoch != m.epoch) {
		return Result{Code: StaleToken, Revision: t.revision}
	}
	if !t.repeats {
		if m.tellParent(t) && c.Ahead {
			m.leaveStandIn(c.Id, m.send(t, c.Revision))
		}
		m.end(c.Id, Fired, false, c.HandedMs)
		return Result{Revision: m.revision}
	}
	if c.Next == nil {
		return Result{Code: StaleEpoch}
	}
	t.repeat.fired++
	next := m.withExtraRun(&t, c.Next)
	if c.Ahead {
		t = m.send(t, c.Revision)
		if !t.lasts(next) {
			m.leaveStandIn(c.Id, t)
		}
	}
	return m.goOn(c.Id, t, next, Fired, c.HandedMs)
}

func (t *modelTimer) lasts(n *logv1.Next) bool {
	return !n.Ended && (t.repeat.count == 0 || t.repeat.fired < t.repeat.count) && (t.expiry == 0 || n.DueMs < t.expiry)
}

// goOn moves a recurring timer to its next due time, or ends it.
func (m *model) goOn(id string, t modelTimer, n *logv1.Next, how State, dispatched int64) Result {
	m.pending[id] = t
	if !t.lasts(n) {
		m.end(id, how, false, dispatched)
		return Result{Revision: m.revision}
	}
	m.accepted++
	t.repeat.tick, t.repeat.backlog = n.TickMs, n.BacklogMs
	t.due, t.next, t.accepted, t.attempt, t.failures, t.out = n.DueMs, n.DueMs, m.accepted, 0, 0, 0
	m.freeze(&t)
	return m.put(id, t)
}

func (m *model) retry(c *logv1.Retry) Result {
	t, ok := m.delivery(c.Id, c.Revision, c.Attempt, c.TokenEpoch)
	if !ok && !c.Returned {
		return m.answerSent(c.Id, c.Revision, runFailed)
	}
	if !ok {
		return Result{Code: StaleToken, Revision: t.revision}
	}
	t.out = 0
	if c.Returned {
		if m.level >= 2 && t.repeat.merges && t.due >= t.repeat.tick {
			t.repeat.backlog = max(t.repeat.backlog, t.repeat.tick)
		}
		return m.put(c.Id, t)
	}
	t.attempt++
	t.failures = min(maxFailures, t.failures+1)
	m.tellParent(t)
	if c.Dead || t.most > 0 && t.attempt >= t.most {
		return m.die(c, t)
	}
	if t.expiry != 0 && c.DueMs >= t.expiry {
		m.pending[c.Id] = t
		m.tellParent(t) // of the expiry, after the failure
		m.end(c.Id, Expired, false, c.HandedMs)
		return Result{Revision: m.revision}
	}
	t.next = c.DueMs
	m.freeze(&t)
	return m.put(c.Id, t)
}

func (m *model) die(c *logv1.Retry, t modelTimer) Result {
	letter := modelLetter{
		id:       c.Id,
		due:      t.due,
		attempts: t.attempt,
		reason:   deadAttempts,
		expiry:   t.expiry,
		once:     t.once,
		most:     t.most,
		parent:   t.parent,
	}
	if c.Dead {
		letter.reason = deadRefused
	}
	next := c.Next
	if t.repeats {
		if c.Next == nil {
			return Result{Code: StaleEpoch}
		}
		t.repeat.fired++
		next = m.withExtraRun(&t, next)
		letter.due, letter.child = t.repeat.tick, t.lasts(next)
		if m.level > 0 {
			letter.due = min(t.due, t.repeat.tick) // one that was fired by hand has its tick still to come
		}
	}
	if letter.child {
		letter.parent = m.parentOfRuns(c.Id, t)
	}
	m.deaths++
	m.accepted++
	letter.key = fmt.Sprintf("%016x%08x", m.revise(), m.deaths)
	m.letters = append(m.letters, letter)
	if t.repeats {
		return m.goOn(c.Id, t, next, Dead, c.HandedMs)
	}
	m.end(c.Id, Dead, false, c.HandedMs)
	return Result{Revision: m.revision}
}

func (m *model) advance(c *logv1.Advance) Result {
	t, ok := m.pending[c.Id]
	if !ok || t.tokenRevision() != c.Revision || t.attempt != c.Attempt || !t.repeats || t.paused {
		return Result{Code: StaleToken, Revision: t.revision}
	}
	if c.Next == nil {
		return Result{Code: StaleEpoch}
	}
	next := m.withExtraRun(&t, c.Next)
	var dues []int64
	for _, due := range c.SpawnMs {
		if t.repeat.count > 0 && t.repeat.fired >= t.repeat.count {
			break
		}
		t.repeat.fired++
		dues = append(dues, due)
	}
	for _, due := range dues {
		run := modelTimer{most: t.most, expiry: t.expiry, once: t.once}
		if child, free := m.placeForRun(c.Id, t, due); free {
			if t.late > 0 && m.level >= recurringLevel && t.due >= t.repeat.tick {
				run.late = t.late + t.due - t.repeat.tick
			}
			if t.lasts(next) {
				run.parent = m.parentOfRuns(c.Id, t)
			}
			m.add(child, run, due)
		}
	}
	return m.goOn(c.Id, t, next, Fired, 0)
}

// eachLetter redrives or purges letters: those with the keys, or the first.
func (m *model) eachLetter(keys []string, limit uint32, one func(modelLetter) (Result, bool)) Result {
	var out Result
	if len(keys) == 0 {
		for _, l := range m.letters {
			if len(keys) == int(limit) {
				out.Answer = AnswerMore
				break
			}
			keys = append(keys, l.key)
		}
	}
	for _, key := range keys {
		r := Result{Code: NotFound}
		if i := slices.IndexFunc(m.letters, func(l modelLetter) bool { return l.key == key }); i >= 0 {
			var gone bool
			if r, gone = one(m.letters[i]); gone {
				m.letters = slices.Delete(slices.Clone(m.letters), i, i+1)
				out.Count++
				if m.level >= recoveryLevel {
					m.accepted++ // of the record that remembers it
				}
			}
		}
		r.Key = key
		out.Items = append(out.Items, r)
	}
	out.Revision = m.revision
	return out
}

func (m *model) redrive(l modelLetter) (Result, bool) {
	id := l.id
	if l.child {
		id = fmt.Sprintf("{%s}@%d", l.id, l.due)
	}
	if l.expiry != 0 && l.expiry <= m.clock {
		return Result{Code: Invalid}, false
	}
	if t, ok := m.pending[id]; ok {
		return Result{Code: AlreadyExists, Revision: t.revision}, false
	}
	return m.add(id, modelTimer{most: l.most, expiry: l.expiry, once: l.once, parent: l.parent}, m.clock), true
}

// modelRequest names a part of an atomic batch as a remembered write.
func modelRequest(c *Command) (kind, id string, request []byte) {
	if s := c.GetSchedule(); s != nil {
		return "schedule", s.Id, s.RequestId
	}
	return "cancel", c.GetCancel().GetId(), c.GetCancel().GetRequestId()
}

func (m *model) atomic(cmds []*Command) Result {
	seen := map[string]bool{}
	var out Result
	for i, c := range cmds {
		if r, ok := m.remembered(modelRequest(c)); ok && r.Code != OK {
			r.FailedItem = uint32(i)
			return r
		}
	}
	for i, c := range cmds {
		kind, id, request := modelRequest(c)
		_, remembered := m.remembered(kind, id, request)
		r, valid := Result{}, true
		if s := c.GetSchedule(); s != nil {
			valid = m.validSchedule(s)
		}
		switch {
		case seen[id] || !valid:
			r = Result{Code: Invalid}
		case remembered:
		case kind == "schedule":
			r = m.schedule(c.GetSchedule(), true)
		default:
			r = m.cancel(c.GetCancel(), true)
		}
		if r.Code != OK && r.Code != Invalid {
			m.keep(kind, id, request, r)
		}
		if seen[id] = true; r.Code != OK {
			r.FailedItem = uint32(i)
			return r
		}
	}
	// What is remembered is looked up before the batch pushes it out of the window.
	kept := make([]*Result, len(cmds))
	for i, c := range cmds {
		if r, ok := m.remembered(modelRequest(c)); ok {
			kept[i] = &r
		}
	}
	for i, c := range cmds {
		if kept[i] != nil {
			out.Items = append(out.Items, *kept[i])
			continue
		}
		out.Items = append(out.Items, m.command(c))
		m.drop()
	}
	out.Revision = m.revision
	return out
}
