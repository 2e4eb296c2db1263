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

// An apply declares a repeat: its settings become those of the command, and what has become of it stays. All methods here are called with mu held.

// stampApply notes what a timer needs whose rule changes.
func (f *FSM) stampApply(m *logv1.Schedule) {
	t := f.s.find(space(m.Namespace), m.Id)
	if m.OutRevision = f.outRevision(&t); m.Extra.GetRepeat() != nil && f.o.Repeats != nil {
		m.Apply.NextMs = f.nextByRule(&t, m, f.lead.now)
	}
}

// nextByRule is when the repeat of an apply is due next, on the grid that the timer has if that stays; 0 if never. A rule that comes back has missed
// the due time that it had, if nothing has fired meanwhile.
func (f *FSM) nextByRule(t *target, m *logv1.Schedule, now int64) int64 {
	r := proto.CloneOf(m.Extra.Repeat)
	if t.pending {
		old := f.s.edit(t).extra.Repeat
		if m.Apply.Floating && sameGrid(old, r) {
			r.StartMs = old.StartMs
		}
		if had := old.GetDisplacedMs(); had != 0 && had <= now {
			if due, ok := f.o.Repeats.Next(r, had-1); ok && due == had {
				return had
			}
		}
	}
	if due, ok := f.firstOf(r, now); ok {
		return due
	}
	return 0
}

// sameGrid says that a repeat without a start goes on from that of the one before.
func sameGrid(old, r *logv1.Repeat) bool {
	return old != nil && r.Cron == "" && old.Cron == "" && old.EveryMs == r.EveryMs
}

// plan is what an apply would answer.
func (f *FSM) plan(t *target, m *logv1.Schedule, now int64) *Result {
	if m.Extra.GetRepeat() == nil || f.o.Repeats == nil {
		return invalid("repeat", "an apply has one")
	}
	next := f.nextByRule(t, m, now)
	if !t.pending {
		return &Result{Due: next, Answer: AnswerMade}
	}
	e := f.s.edit(t)
	r := f.s.redeclare(e, m, now, next)
	r.Revision, r.Due = t.record.revision, e.record.nextDue
	return &r
}

func (f *FSM) declare(t *target, c *command, m *logv1.Schedule) Result {
	s := f.s
	if !t.pending {
		return Result{Revision: f.create(t, c, m), Due: m.DueMs, Answer: AnswerMade}
	}
	e, token, note := s.edit(t), s.table.tokenRevision(&t.record), f.lead.notes.at(t.slot)
	queue, priority, key := e.profile.queue, e.extra.Priority, e.extra.Key
	r := s.redeclare(e, m, s.now(), m.Apply.NextMs)
	switch repeat := e.extra.Repeat; {
	case r.Answer != AnswerChanged:
		r.Revision = t.record.revision
	case repeat.MaxCount > 0 && repeat.Fired >= repeat.MaxCount:
		r.Revision = f.end(t, e, Fired, false, life{}).Revision
	case e.extra.Paused || e.record.nextDue != t.record.nextDue || t.record.nextDue > s.now()+stillMillis,
		m.OutRevision != token && (queue != e.profile.queue || priority != e.extra.Priority || key != e.extra.Key || repeat.Overlap == overlapAllow):
		r.Revision = f.put(t, e).Revision
	default: // it may be ready or out, and stays so
		e.extra.TokenRevision = token
		handed := f.pending(t.slot, &t.record).HandedAt
		r.Revision = f.put(t, e).Revision
		if f.lead.notes.set(t.slot, note); note != 0 {
			f.lead.notes.handedAt(t.slot, handed)
		}
	}
	r.Due = e.record.nextDue
	return r
}

// appliedRule is the hash of a repeat whose tokens have outlived an apply, else 0: what the leader computes for a delivery fits only the rule that it saw.
func (s *state) appliedRule(t *target) uint64 {
	if s.table.glance(&t.record).tokenRevision == 0 {
		return 0
	}
	return xxhash.Sum64(encodeExtra(&logv1.Extra{Repeat: s.edit(t).extra.Repeat}))
}

// redeclare edits a timer as an apply says; next is its next due time by the new rule.
func (s *state) redeclare(e *edit, m *logv1.Schedule, now, next int64) Result {
	old, r := e.extra.Repeat, proto.CloneOf(m.Extra.Repeat)
	if old == nil {
		return *invalid("id", "a timer that fires once has it; cancel that first")
	}
	keepsGrid := m.Apply.Floating && sameGrid(old, r)
	if keepsGrid {
		r.StartMs = old.StartMs
	}
	rule := differing(
		setting{"every", old.EveryMs == r.EveryMs}, setting{"cron", old.Cron == r.Cron}, setting{"period", old.Period == r.Period},
		setting{"zone", old.Zone == r.Zone}, setting{"except", old.Except == r.Except},
		setting{"start", old.StartMs == r.StartMs || m.Apply.Floating && (old.Cron == "" || r.Cron == "")})
	all := slices.Concat(rule, s.differences(&e.record, &e.body, e.extra, m), differing(
		setting{"end", old.EndMs == r.EndMs}, setting{"fixed_delay", old.FixedDelay == r.FixedDelay}, setting{"max_count", old.MaxCount == r.MaxCount},
		setting{"misfire", old.Misfire == r.Misfire && old.MaxCatchUp == r.MaxCatchUp}, setting{"max_lateness", old.MaxLateMs == r.MaxLateMs},
		setting{"overlap", old.Overlap == r.Overlap}))
	if len(all) == 0 {
		return Result{Answer: AnswerUnchanged}
	}
	r.TickMs, r.Fired, r.BacklogMs, r.Skipped, r.SinceMs, r.DisplacedMs = old.TickMs, old.Fired, old.BacklogMs, old.Skipped, old.SinceMs, old.DisplacedMs
	if r.MaxCount > 0 && e.body.due <= now {
		r.MaxCount = max(r.MaxCount, r.Fired+1) // a due time that has come is the last
	}
	s.adopt(e, m)
	e.extra.Repeat = r
	newPeriod := r.EveryMs > 0 && m.Apply.Floating && !keepsGrid
	switch {
	case len(rule) == 0 && (!r.HasEnd || r.TickMs <= r.EndMs):
	case e.body.due <= now: // it has come, and is not taken away
		if newPeriod {
			r.StartMs = r.TickMs
		}
	case next == 0:
		return *invalid("repeat", "no due time after now, %d", now)
	default:
		// A period counts from the last due time: else programs that apply different ones in turn would put it off for ever.
		if r.SinceMs = cmp.Or(r.SinceMs, min(now, old.TickMs-old.EveryMs)); newPeriod {
			next = max(now, r.SinceMs+r.EveryMs)
			r.StartMs = next
		}
		r.DisplacedMs = min(cmp.Or(r.DisplacedMs, old.TickMs), old.TickMs)
		r.TickMs, r.BacklogMs, e.record.nextDue, e.body.due = next, 0, next, next
	}
	return Result{Answer: AnswerChanged, Detail: strings.Join(all, ", ")}
}

// setting is one of a timer, and whether a command has the same.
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

// differences names the settings of a timer that a schedule has otherwise, but for those of a repeat.
func (s *state) differences(r *record, c *body, x *logv1.Extra, m *logv1.Schedule) []string {
	p, y := &s.table.profiles[r.profile], m.Extra
	headers, labels := s.pairsOf(m)
	return differing(
		setting{"target", p.queue == m.Queue && x.Webhook == y.GetWebhook()}, setting{"payload", bytes.Equal(c.payload, m.Payload)},
		setting{"content_type", p.contentType == m.ContentType}, setting{"headers", bytes.Equal(c.headers, headers)},
		setting{"labels", bytes.Equal(c.labels, labels)}, setting{"retry", p.retry == policyOf(m.Retry)},
		setting{"window", x.WindowMs == y.GetWindowMs()}, setting{"expiry", x.ExpiryMs == y.GetExpiryMs()},
		setting{"guarantee", x.AtMostOnce == y.GetAtMostOnce()}, setting{"priority", x.Priority == y.GetPriority()}, setting{"key", x.Key == y.GetKey()})
}

// adopt gives a timer the settings of a schedule.
func (s *state) adopt(e *edit, m *logv1.Schedule) {
	e.profile.queue, e.profile.contentType, e.profile.retry, e.body.payload = m.Queue, m.ContentType, policyOf(m.Retry), m.Payload
	e.body.headers, e.body.labels = s.pairsOf(m)
	x, was := cmp.Or(decodeExtra(encodeExtra(m.Extra)), &logv1.Extra{}), e.extra
	x.Paused, x.PausedMs, x.Frozen, x.LeftMs = was.Paused, was.PausedMs, was.Frozen, was.LeftMs
	x.OutRevision, x.Failures, x.Event, x.Touched = was.OutRevision, was.Failures, was.Event, was.Touched
	e.extra = x
}
