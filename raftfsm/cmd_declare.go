package raftfsm

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// An apply (the client's call, a Schedule with the field apply) declares a recurring timer: its settings become those
// of the command, and its progress stays. The leader's part is in leader_declare.go; retime decides about the next run.

// recurringLevel is the feature level from which an apply places, ends and thaws as retime says, a leader re-arms
// recurring timers (leader_rearm.go), and a run that became a timer keeps its limit of lateness (cmd_advance.go).
const recurringLevel = 4

// Values of Repeat.start_by.
const (
	startByClient = 1
	startByLeader = 2
)

// declare applies an apply: it creates the timer, changes it, ends it or leaves it as it is.
func (sm *machine) declare(t *target, c *command, m *logv1.Schedule) Result {
	s := sm.s
	switch {
	case !t.found && m.Apply.Ended:
		return Result{Answer: AnswerEnded}
	case !t.found:
		return Result{Revision: sm.create(t, c, m), Due: m.DueMs, Answer: AnswerMade, Warning: firstRunWarning(m)}
	}
	e := s.edit(t)
	queue := e.profile.queue
	priority := e.extra.Priority
	key := e.extra.Key
	r := s.redeclare(e, m, s.now(), m.Apply.NextMs)
	switch repeat := e.extra.Repeat; {
	case r.Answer == AnswerEnded:
		r.Revision = sm.end(t, e, e.endState(), false, life{}).Revision
		return r
	case r.Answer != AnswerChanged:
		r.Revision = t.record.revision
	case countReached(repeat): // below level 4
		r.Revision = sm.end(t, e, Fired, false, life{}).Revision
	default:
		r.Warning = e.leaveExceptedDay(c.excepted, s.now())
		rerouted := queue != e.profile.queue || priority != e.extra.Priority || key != e.extra.Key || repeat.Overlap == overlapAllow
		waits := m.OutRevision != s.table.tokenRevision(&t.record)
		notDue := e.extra.Paused || e.record.nextDue != t.record.nextDue || t.record.nextDue > s.now()+stillMillis
		if notDue || waits && rerouted {
			r.Revision = sm.put(t, e).Revision
		} else {
			r.Revision = sm.putUnderToken(t, e)
		}
		sm.observer.timerDeclared(t.slot, r.Revision)
	}
	r.Due = e.record.nextDue
	return r
}

// countReached reports whether a recurring timer has had all its runs.
func countReached(r *logv1.Repeat) bool { return r.MaxCount > 0 && r.Fired >= r.MaxCount }

// endState is how a recurring timer ends to which an apply has left no run.
func (e *edit) endState() State {
	if expiry := e.extra.ExpiryMs; expiry != 0 && e.extra.Repeat.TickMs >= expiry {
		return Expired
	}
	return Fired
}

// appliedRule is the hash of a recurring timer whose tokens have outlived an apply, else 0: what the leader computes
// for a delivery fits only the rule that it saw.
func (s *state) appliedRule(t *target) uint64 {
	if s.table.header(&t.record).tokenRevision == 0 {
		return 0
	}
	return ruleHash(s.edit(t).extra.Repeat)
}

func ruleHash(r *logv1.Repeat) uint64 { return xxhash.Sum64(encodeExtra(&logv1.Extra{Repeat: r})) }

// redeclare edits a timer as an apply says; next is its next due time by the new rule.
func (s *state) redeclare(e *edit, m *logv1.Schedule, now, next int64) Result {
	old, r := e.extra.Repeat, proto.CloneOf(m.Extra.Repeat)
	if old == nil {
		return *invalid("id", "a timer that fires once has it; cancel that first")
	}
	keepsGrid := s.keepsGrid(old, m, now)
	if keepsGrid {
		keepStart(r, old)
	}
	sameStart := old.StartMs == r.StartMs && old.SkippedStartMs == r.SkippedStartMs ||
		m.Apply.Floating && (old.Cron == "" || r.Cron == "") && !s.dropsStart(old, m, now)
	rule := ruleDifferences(old, r, sameStart)
	all := slices.Concat(rule, s.differences(&e.record, &e.body, e.extra, m), policyDifferences(old, r))
	if len(all) == 0 {
		return Result{Answer: AnswerUnchanged}
	}
	change := timeChange{
		old:       old,
		rule:      len(rule) > 0,
		window:    e.extra.WindowMs != m.Extra.WindowMs,
		newPeriod: r.EveryMs > 0 && m.Apply.Floating && !keepsGrid,
		next:      next,
		offset:    m.Apply.OffsetMs,
	}
	hasCome := e.body.due <= now
	if s.level >= recurringLevel {
		hasCome = e.runHasCome(now) || e.firedByHand()
	}
	run, busy := e.event(), e.isBusy()
	keepProgress(r, old)
	if r.MaxCount > 0 && hasCome {
		r.MaxCount = max(r.MaxCount, r.Fired+1) // a run that has come is the last
	}
	s.adopt(e, m)
	e.extra.Repeat = r
	result := Result{Answer: AnswerChanged, Detail: strings.Join(all, ", ")}
	if s.level < recurringLevel {
		if !e.retimeBeforeLevel4(change, now) {
			return *invalid("repeat", "no due time after now, %d", now)
		}
	} else if countReached(r) || !e.retime(change, now) {
		result.Answer = AnswerEnded
	}
	if busy {
		s.keepEvent(e, run)
	}
	return result
}

// keepsGrid reports whether the period of an apply, which names no start, goes on from the start that the timer has.
func (s *state) keepsGrid(old *logv1.Repeat, m *logv1.Schedule, now int64) bool {
	r := m.Extra.Repeat
	samePeriod := old != nil && r.Cron == "" && old.Cron == "" && old.EveryMs == r.EveryMs
	return m.Apply.Floating && samePeriod && !s.dropsStart(old, m, now)
}

// dropsStart reports whether an apply takes away a start which the client gave and which still keeps the timer waiting. A
// start that has passed is only the anchor of the grid, and stays.
func (s *state) dropsStart(old *logv1.Repeat, m *logv1.Schedule, now int64) bool {
	return s.level >= recurringLevel && m.Apply.Floating && old.StartBy == startByClient && old.StartMs > now
}

func keepStart(r, old *logv1.Repeat) {
	r.StartMs = old.StartMs
	r.SkippedStartMs = old.SkippedStartMs
	r.StartBy = old.StartBy
}

// keepProgress gives a declared rule all that has become of the timer.
func keepProgress(r, old *logv1.Repeat) {
	r.TickMs, r.BacklogMs = old.TickMs, old.BacklogMs
	r.Fired = old.Fired
	r.DeadRuns = old.DeadRuns
	r.Skipped = old.Skipped
	r.SinceMs, r.DisplacedMs = old.SinceMs, old.DisplacedMs
	r.Armed, r.RewoundMs = old.Armed, old.RewoundMs
	r.ImportedBackoff, r.FireAfterwards = old.ImportedBackoff, old.FireAfterwards
}

// ruleDifferences names the settings that differ among those which say when the runs are due.
func ruleDifferences(old, r *logv1.Repeat, sameStart bool) []string {
	return differing(
		setting{"every", old.EveryMs == r.EveryMs},
		setting{"cron", old.Cron == r.Cron && old.CronStarStep == r.CronStarStep},
		setting{"period", old.Period == r.Period},
		setting{"zone", old.Zone == r.Zone},
		setting{"except", old.Except == r.Except},
		setting{"start", sameStart},
	)
}

// policyDifferences names the other settings of a recurring timer that differ.
func policyDifferences(old, r *logv1.Repeat) []string {
	return differing(
		setting{"end", old.EndMs == r.EndMs},
		setting{"fixed_delay", old.FixedDelay == r.FixedDelay},
		setting{"max_count", old.MaxCount == r.MaxCount},
		setting{"misfire", old.Misfire == r.Misfire && old.MaxCatchUp == r.MaxCatchUp},
		setting{"max_lateness", old.MaxLateMs == r.MaxLateMs},
		setting{"overlap", old.Overlap == r.Overlap},
	)
}

// setting names a setting of a timer, and says whether a command has the same.
type setting struct {
	name string
	same bool
}

func differing(settings ...setting) (names []string) {
	for _, s := range settings {
		if !s.same {
			names = append(names, s.name)
		}
	}
	return names
}

// differences names the settings of a timer that a schedule has otherwise, but for those of its rule.
func (s *state) differences(r *record, c *body, x *logv1.Extra, m *logv1.Schedule) []string {
	p, y := &s.table.profiles[r.profile], m.Extra
	headers, labels := s.encodePairs(m)
	return differing(
		setting{"target", p.queue == m.Queue && x.Webhook == y.GetWebhook()},
		setting{"payload", bytes.Equal(c.payload, m.Payload)},
		setting{"content_type", p.contentType == m.ContentType},
		setting{"headers", bytes.Equal(c.headers, headers)},
		setting{"labels", bytes.Equal(c.labels, labels)},
		setting{"retry", p.retry == policyOf(m.Retry)},
		setting{"window", x.WindowMs == y.GetWindowMs()},
		setting{"expiry", x.ExpiryMs == y.GetExpiryMs()},
		setting{"guarantee", x.AtMostOnce == y.GetAtMostOnce()},
		setting{"priority", x.Priority == y.GetPriority()},
		setting{"key", x.Key == y.GetKey()},
		setting{"keep_runs", x.Reporting.GetKeepRuns() == y.GetReporting().GetKeepRuns()},
		setting{"succeed_within", x.Reporting.GetSucceedWithinMs() == y.GetReporting().GetSucceedWithinMs()},
		setting{"notify", sameTarget(x.Reporting.GetNotify(), y.GetReporting().GetNotify())},
	)
}

func sameTarget(a, b *logv1.NoticeTarget) bool {
	return (a == nil) == (b == nil) && a.GetQueue() == b.GetQueue() && a.GetWebhook() == b.GetWebhook()
}

// adopt gives a timer the settings of a schedule.
func (s *state) adopt(e *edit, m *logv1.Schedule) {
	e.profile.queue = m.Queue
	e.profile.contentType = m.ContentType
	e.profile.retry = policyOf(m.Retry)
	e.body.payload = m.Payload
	e.body.headers, e.body.labels = s.encodePairs(m)
	x, was := cmp.Or(decodeExtra(encodeExtra(m.Extra)), &logv1.Extra{}), e.extra
	x.Paused = was.Paused
	x.PausedMs = was.PausedMs
	x.Frozen = was.Frozen
	x.LeftMs = was.LeftMs
	x.OutRevision = was.OutRevision
	x.Failures = was.Failures
	x.Event = was.Event
	x.Touched = was.Touched
	x.Health = was.Health
	x.RunOf = was.RunOf
	x.Sent = was.Sent
	x.FirstCreatedMs = was.FirstCreatedMs
	e.extra = x
	e.fitHealth()
}

// An apply that changes the rule, the end or the window of a recurring timer must decide what becomes of the next run.
// The change has to take effect, but it must not take away a run that has come. A run has come as soon as its time on
// the rule (the tick) has passed, wherever in its window it was placed.

// timeChange is what an apply changes about the times of a recurring timer.
type timeChange struct {
	// old is the rule before the apply, with its progress.
	old *logv1.Repeat
	// rule and window say which of the two differs. newPeriod says that the rule is a period which needs a new start.
	rule, window, newPeriod bool
	// next is the next run by the new rule, 0 if there is none; offset is its place in the window.
	next, offset int64
}

// ruleTime is the instant from which the next run of a timer is looked for. The time of a frozen timer stands still.
func (e *edit) ruleTime(now int64) int64 {
	if e.extra.Frozen {
		return e.record.nextDue - e.extra.LeftMs
	}
	return now
}

// firedByHand reports whether the timer is busy with an extra run that a client asked for. Its tick is the run after that.
func (e *edit) firedByHand() bool { return e.body.due < e.extra.Repeat.TickMs }

// hasFailed reports whether an attempt of the present run has failed, here or before an import. The timer is then due
// at the end of a back-off, which no rule, window or calendar may bring forward.
func (e *edit) hasFailed() bool { return e.record.attempt > 0 || e.extra.Repeat.ImportedBackoff }

// isBusy reports whether the present run stays, whatever becomes of the rule: it has failed, or a client has asked for it.
func (e *edit) isBusy() bool { return e.hasFailed() || e.firedByHand() }

// runHasCome reports whether the run at the tick has come, and only waits for its place in the window, a consumer or a
// retry.
func (e *edit) runHasCome(now int64) bool {
	return e.extra.Repeat.TickMs <= e.ruleTime(now) || e.hasFailed() && !e.firedByHand()
}

// lastInWindow is the latest due time that the run at the tick may have.
func (e *edit) lastInWindow() int64 {
	tick := e.extra.Repeat.TickMs
	last := tick + e.extra.WindowMs
	if expiry := e.extra.ExpiryMs; expiry != 0 {
		last = min(last, expiry-1)
	}
	return max(tick, last)
}

// retime brings the next run of a timer, which has its new settings, in line with them. It returns false if no run is
// left.
func (e *edit) retime(c timeChange, now int64) bool {
	r, from := e.extra.Repeat, e.ruleTime(now)
	if e.runHasCome(now) {
		if c.newPeriod {
			r.StartMs = r.TickMs
		}
		if last := max(from, e.lastInWindow()); !e.hasFailed() && e.body.due > last {
			e.setDue(last) // the window has shrunk
		}
		return true
	}
	byHand := e.firedByHand()
	if c.rule || r.HasEnd && r.TickMs > r.EndMs {
		if !e.followRule(c, from) {
			return byHand // that run is the last
		}
	}
	placeAnew := r.TickMs != c.old.TickMs || c.window && armedOf(r) != nil // a time that a client chose stays in a new window
	switch expiry := e.extra.ExpiryMs; {
	case byHand: // the ack of that run places the next one
	case expiry != 0 && max(r.TickMs, now) >= expiry:
		return false
	case r.TickMs <= from:
		e.setDue(r.TickMs)
	case placeAnew || e.body.due > e.lastInWindow():
		e.setDue(min(r.TickMs+c.offset, e.lastInWindow()))
	}
	return true
}

// followRule moves the tick to the next run of the new rule. It returns false, and moves nothing, if there is none.
func (e *edit) followRule(c timeChange, from int64) bool {
	r, next := e.extra.Repeat, c.next
	// A period counts from the last run. Otherwise programs that apply different periods in turn would put it off for
	// ever.
	since := cmp.Or(r.SinceMs, min(from, c.old.TickMs-c.old.EveryMs))
	if c.newPeriod {
		next = max(from, since+r.EveryMs)
	}
	if next == 0 || r.HasEnd && next > r.EndMs {
		return false
	}
	if c.newPeriod {
		r.StartMs = next
	}
	if !e.extra.Frozen { // a frozen timer misses nothing
		r.DisplacedMs = min(cmp.Or(r.DisplacedMs, c.old.TickMs), c.old.TickMs)
	}
	r.SinceMs = since
	r.TickMs = next
	r.BacklogMs = 0
	r.Armed = armedAt(next, from)
	return true
}

// retimeBeforeLevel4 is retime as replicas below level 4 do it; their logs are replayed by it. It takes away a run that
// waits in its window, and leaves the time left of a frozen timer as it is.
func (e *edit) retimeBeforeLevel4(c timeChange, now int64) bool {
	r, next := e.extra.Repeat, c.next
	switch {
	case !c.rule && (!r.HasEnd || r.TickMs <= r.EndMs):
	case e.body.due <= now:
		if c.newPeriod {
			r.StartMs = r.TickMs
		}
	case next == 0:
		return false
	default:
		r.SinceMs = cmp.Or(r.SinceMs, min(now, c.old.TickMs-c.old.EveryMs))
		if c.newPeriod {
			next = max(now, r.SinceMs+r.EveryMs)
			r.StartMs = next
		}
		r.DisplacedMs = min(cmp.Or(r.DisplacedMs, c.old.TickMs), c.old.TickMs)
		r.TickMs = next
		r.BacklogMs = 0
		e.record.nextDue = next
		e.body.due = next
	}
	return true
}
