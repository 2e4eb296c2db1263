package raftfsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// model is what the state means, in the simplest words: maps and slices, no slots, no index. Namespaces are left out.
type model struct {
	retention             int64
	maxFinished, maxWrite int

	index, epoch, accepted, finishings uint64
	clock                              int64
	pending                            map[string]modelTimer
	finished                           map[string]modelEnd
	writes                             []modelWrite
	// letters are the dead letters in the order of their deaths; deaths counts those of this entry.
	letters []modelLetter
	deaths  int
	// standIns wait for the answers to at-most-once timers that have ended.
	standIns map[string]modelStandIn
	// ruleRuns are the timers that the rule of a recurring timer has made.
	ruleRuns map[modelRuleRun]bool
	// level and revision are as in state.
	level    uint32
	revision uint64
}

type modelTimer struct {
	due, next          int64
	accepted, revision uint64
	attempt, most      uint32
	expiry             int64
	once               bool
	repeats            bool
	repeat             modelRepeat
	paused, frozen     bool
	left               int64
	out                uint64
	failures           int
	// late is the limit of lateness: of a recurring timer for its runs, of such a run for itself.
	late int64
	// token is the revision in its tokens, if only its health has changed since; else 0.
	token   uint64
	created int64
	// parent is the recurring timer for whose health this run counts.
	parent modelParent
	sent   modelSent
}

// modelParent names a recurring timer, and none that has replaced it.
type modelParent struct {
	id      string
	created int64
}

func (t modelTimer) tokenRevision() uint64 { return cmp.Or(t.token, t.revision) }

func (t modelTimer) hasExpired(now int64) bool {
	tooLate := !t.repeats && t.late > 0 && t.attempt == 0 && now > t.next+t.late
	return tooLate || t.expiry != 0 && now >= t.expiry
}

type modelRepeat struct {
	tick, fired, backlog, end, count int64
	hasEnd, allow, merges            bool
	// afterwards is true if an extra run follows the present one.
	afterwards bool
}

type modelEnd struct {
	created  int64
	state    State
	at       int64
	revision uint64
	firing   bool
	sequence uint64
	fired    int64
	handed   int64
	failures int
}

type modelWrite struct {
	key    string
	at     int64
	result Result
}

type modelLetter struct {
	key, id  string
	due      int64
	attempts uint32
	reason   uint32
	child    bool
	expiry   int64
	once     bool
	most     uint32
	parent   modelParent
}

func newModel(o Options) *model {
	return &model{
		retention: o.Retention, maxFinished: o.MaxFinished, maxWrite: o.MaxRequests,
		pending: map[string]modelTimer{}, finished: map[string]modelEnd{},
	}
}

// apply returns the results without their details.
func (m *model) apply(index uint64, e *logv1.Entry) []Result {
	m.index, m.deaths = index, 0
	results := make([]Result, len(e.Commands))
	if e.Epoch < m.epoch {
		for i := range results {
			results[i] = Result{Code: StaleEpoch}
		}
		return results
	}
	m.epoch, m.level, m.revision = e.Epoch, max(m.level, e.Level), max(m.revision, index-1)
	if m.level == 0 {
		m.revision = index
	}
	m.turn(e.ClockMs)
	m.drop()
	for i, c := range e.Commands {
		results[i] = m.command(c)
		m.drop()
	}
	return results
}

// revise is the revision of one more change.
func (m *model) revise() uint64 {
	if m.level > 0 {
		m.revision++
	}
	return m.revision
}

// turn sets the clock of the log: one that is far ahead comes back, and what happened later than now happened now.
func (m *model) turn(clock int64) {
	if m.level == 0 || m.clock-clock <= stillMillis {
		m.clock = max(m.clock, clock)
		return
	}
	m.clock = clock
	for id, e := range m.finished {
		e.at = min(e.at, clock)
		m.finished[id] = e
	}
	for i := range m.writes {
		m.writes[i].at = min(m.writes[i].at, clock)
	}
}

// drop forgets what is old or too much.
func (m *model) drop() {
	maps.DeleteFunc(m.finished, func(_ string, e modelEnd) bool {
		return m.clock-e.at > m.retention || e.sequence+uint64(m.maxFinished) <= m.finishings
	})
	for len(m.writes) > 0 && (m.clock-m.writes[0].at > m.retention || len(m.writes) > m.maxWrite) {
		m.writes = m.writes[1:]
	}
}

func (m *model) command(c *Command) Result {
	switch k := c.Kind.(type) {
	case *logv1.Command_Schedule:
		if !m.validSchedule(k.Schedule) {
			return Result{Code: Invalid}
		}
		return m.once("schedule", k.Schedule.Id, k.Schedule.RequestId, func() Result { return m.schedule(k.Schedule, false) })
	case *logv1.Command_Cancel:
		return m.once("cancel", k.Cancel.Id, k.Cancel.RequestId, func() Result { return m.cancel(k.Cancel, false) })
	case *logv1.Command_Reschedule:
		kind := map[bool]string{false: "reschedule", true: "fire now"}[k.Reschedule.Now]
		return m.once(kind, k.Reschedule.Id, k.Reschedule.RequestId, func() Result { return m.reschedule(k.Reschedule) })
	case *logv1.Command_Pause:
		return m.once("pause", k.Pause.Id, k.Pause.RequestId, func() Result { return m.pause(k.Pause) })
	case *logv1.Command_Resume:
		return m.once("resume", k.Resume.Id, k.Resume.RequestId, func() Result { return m.resume(k.Resume) })
	case *logv1.Command_Complete:
		return m.complete(k.Complete)
	case *logv1.Command_Retry:
		return m.retry(k.Retry)
	case *logv1.Command_Advance:
		return m.advance(k.Advance)
	case *logv1.Command_Expire:
		return m.expire(k.Expire)
	case *logv1.Command_Redrive:
		return m.once("redrive", "", k.Redrive.RequestId, func() Result { return m.eachLetter(k.Redrive.Keys, k.Redrive.Limit, m.redrive) })
	case *logv1.Command_Purge:
		return m.once("purge", "", k.Purge.RequestId, func() Result {
			return m.eachLetter(k.Purge.Keys, k.Purge.Limit, func(modelLetter) (Result, bool) {
				return Result{Revision: m.revise()}, true
			})
		})
	case *logv1.Command_Atomic:
		return m.atomic(k.Atomic.Commands)
	}
	panic("unknown command")
}

func (m *model) once(kind, id string, request []byte, write func() Result) Result {
	if r, ok := m.remembered(kind, id, request); ok {
		return r
	}
	r := write()
	m.keep(kind, id, request, r)
	return r
}

// keep remembers an answer; from level 4 on also a refusal.
func (m *model) keep(kind, id string, request []byte, r Result) {
	if len(request) > 0 && (r.Code == OK || m.level >= 4 && r.Code != StaleEpoch) {
		r.Items = nil
		m.writes = append(m.writes, modelWrite{fmt.Sprintf("%s/%s/%s", kind, id, request), m.clock, r})
	}
}

func (m *model) remembered(kind, id string, request []byte) (Result, bool) {
	for _, w := range m.writes {
		if len(request) > 0 && w.key == fmt.Sprintf("%s/%s/%s", kind, id, request) {
			return w.result, true
		}
	}
	return Result{}, false
}

// validSchedule lets a repetition pass from level 4 on, even if it has no due time left: it gets its first answer.
func (m *model) validSchedule(c *logv1.Schedule) bool {
	expiry, repeat := c.Extra.GetExpiryMs(), c.Extra.GetRepeat()
	if c.First || expiry != 0 && expiry <= c.DueMs || repeat.GetHasEnd() && repeat.EndMs < repeat.TickMs {
		_, repeated := m.remembered("schedule", c.Id, c.RequestId)
		return repeated && m.level >= outlivedLevel
	}
	return !c.Extra.GetAtMostOnce() || c.Retry.GetMaxAttempts() <= 1
}

// schedule only says what it would come to if it is dry.
func (m *model) schedule(c *logv1.Schedule, dry bool) Result {
	old, exists := m.pending[c.Id]
	switch {
	case c.ExpectedRevision != 0 && c.ExpectedRevision != old.revision:
		return Result{Code: RevisionMismatch, Revision: old.revision}
	case exists && c.IfExists == ifExistsKeep:
		return Result{Revision: old.revision, Due: old.next, Answer: AnswerKept}
	case exists && c.IfExists == ifExistsFail:
		return Result{Code: AlreadyExists, Revision: old.revision}
	case dry:
		return Result{}
	}
	t := modelTimer{most: c.Retry.GetMaxAttempts(), expiry: c.Extra.GetExpiryMs(), once: c.Extra.GetAtMostOnce()}
	if r := c.Extra.GetRepeat(); r != nil {
		t.repeats = true
		t.late = lateLimit(r)
		t.repeat = modelRepeat{
			tick:   r.TickMs,
			end:    r.EndMs,
			count:  r.MaxCount,
			hasEnd: r.HasEnd,
			allow:  r.Overlap == overlapAllow,
			merges: r.Misfire == misfireOne && r.MaxLateMs == 0,
		}
	}
	r := m.add(c.Id, t, c.DueMs)
	if exists {
		r.Answer = m.reportInFlight(c.Firing, old)
	}
	return r
}

// reportInFlight is the answer to a change of a timer that may be out.
func (m *model) reportInFlight(firing bool, old modelTimer) uint32 {
	if m.level > 0 && (firing || old.out != 0) {
		return AnswerFiring
	}
	return 0
}

func (m *model) add(id string, t modelTimer, due int64) Result {
	delete(m.finished, id)
	m.accepted++
	t.due, t.next, t.accepted, t.created = due, due, m.accepted, m.clock
	return m.put(id, t)
}

func (m *model) put(id string, t modelTimer) Result {
	t.revision, t.token = m.revise(), 0
	m.pending[id] = t
	return Result{Revision: m.revision, Due: t.next}
}

// freeze notes the time that is left.
func (m *model) freeze(t *modelTimer) {
	if t.frozen {
		t.left = max(0, t.next-m.clock)
	}
}

func (m *model) cancel(c *logv1.Cancel, dry bool) Result {
	t, ok := m.pending[c.Id]
	if !ok {
		e, ok := m.knownEnd(c.Id)
		switch {
		case !ok:
			return Result{Code: NotFound}
		case e.state == Dead || e.state == Expired:
			return m.notPending(c.Id)
		case e.state == Fired:
			return Result{Revision: e.revision, Answer: AnswerFired}
		case e.firing:
			return Result{Revision: e.revision, Answer: AnswerFiring}
		}
		return Result{Revision: e.revision, Answer: AnswerCancelled}
	}
	if c.ExpectedRevision != 0 && c.ExpectedRevision != t.revision {
		return Result{Code: RevisionMismatch, Revision: t.revision}
	}
	if dry {
		return Result{}
	}
	firing := c.Firing || t.out != 0
	m.end(c.Id, Cancelled, firing, 0)
	if firing {
		return Result{Revision: m.revision, Answer: AnswerFiring}
	}
	return Result{Revision: m.revision, Answer: AnswerCancelled}
}

// change finds the timer of a change by a client; refused is the answer if it cannot be made.
func (m *model) change(id string, expected uint64) (t modelTimer, refused Result, ok bool) {
	t, ok = m.pending[id]
	switch {
	case !ok:
		return t, m.notPending(id), false
	case expected != 0 && expected != t.revision:
		return t, Result{Code: RevisionMismatch, Revision: t.revision}, false
	}
	return t, Result{}, true
}

func (m *model) reschedule(c *logv1.Reschedule) Result {
	t, refused, ok := m.change(c.Id, c.ExpectedRevision)
	answer := m.reportInFlight(c.Firing, t)
	switch {
	case !ok:
		return refused
	case c.Now && t.paused:
		return Result{Code: IsPaused, Revision: t.revision}
	case c.Now && t.next <= m.clock && t.repeats && m.level >= afterwardsLevel:
		return m.fireAfterwards(c.Id, t, c.Firing && !t.once).withReport(Result{Answer: answer})
	case c.Now && t.next <= m.clock:
		return Result{Revision: t.revision, Due: t.next, Answer: answer}
	case c.Now:
		m.accepted++
		t.accepted, t.next, t.due = m.accepted, m.clock, min(t.due, m.clock)
		return m.put(c.Id, t).withReport(Result{Answer: answer})
	case t.repeat.hasEnd && c.DueMs > t.repeat.end, t.expiry != 0 && c.DueMs >= t.expiry:
		return Result{Code: Invalid}
	}
	m.accepted++
	t.due, t.next, t.accepted, t.attempt, t.failures, t.out = c.DueMs, c.DueMs, m.accepted, 0, 0, 0
	if t.repeats {
		t.repeat.tick, t.repeat.backlog = c.DueMs, 0
	}
	m.freeze(&t)
	return m.put(c.Id, t).withReport(Result{Answer: answer})
}

// knownEnd is how a timer ended: within the retention, or by its newest dead letter.
func (m *model) knownEnd(id string) (modelEnd, bool) {
	if e, ok := m.finished[id]; ok || m.level < knownEndLevel {
		return e, ok
	}
	for _, letter := range slices.Backward(m.letters) {
		if letter.id == id {
			revision, _ := strconv.ParseUint(letter.key[:16], 16, 64) // a key begins with the revision
			return modelEnd{state: Dead, revision: revision}, true
		}
	}
	return modelEnd{}, false
}

func (m *model) notPending(id string) Result {
	if e, ok := m.knownEnd(id); ok {
		return Result{Code: NotPending, Revision: e.revision, State: e.state}
	}
	return Result{Code: NotFound}
}

func (m *model) end(id string, how State, firing bool, dispatched int64) {
	m.finishings++
	if how != Dead {
		m.revise()
	}
	t := m.pending[id]
	m.finished[id] = modelEnd{
		created:  t.created,
		state:    how,
		at:       m.clock,
		revision: m.revision,
		firing:   firing,
		sequence: m.finishings,
		fired:    t.repeat.fired,
		handed:   dispatched,
		failures: t.failures,
	}
	delete(m.pending, id)
}
