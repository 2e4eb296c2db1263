package raftfsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A run that has failed for good becomes a dead letter. Redrive makes a timer of it again, and Purge drops it.

// deadRunsLevel is the feature level of Repeat.dead_runs.
const deadRunsLevel = 4

// endAsDeadLetter makes a dead letter of a timer whose last attempt has failed. One that recurs goes on without it.
func (sm *machine) endAsDeadLetter(t *target, e *edit, n *logv1.Next, reason uint32, l life) Result {
	r := e.extra.Repeat
	event, child := e.event(), false
	if r != nil {
		if refused := sm.s.checkNext(t, n); refused != nil {
			return *refused
		}
	}
	sm.recordLastFailure(t, e)
	if r != nil {
		r.Fired++
		if sm.s.level >= deadRunsLevel {
			r.DeadRuns++
		}
		sm.recordSkipped(t, e, n)
		n = sm.s.withExtraRun(e, n)
		child = e.continues(n)
	}
	sm.addDeadLetter(t, e, event, reason, child)
	if child {
		sm.s.setNextRun(e, n)
		return sm.put(t, e)
	}
	return sm.end(t, e, Dead, false, l)
}

// letterKey is the key of a dead letter: the order of the keys is that of the deaths.
func letterKey(revision uint64, place uint32) string {
	return fmt.Sprintf("%016x%08x", revision, place)
}

// addDeadLetter puts a dead letter of the edited timer into the table. Its key is in the order of the deaths.
func (sm *machine) addDeadLetter(t *target, e *edit, event *logv1.Event, reason uint32, child bool) {
	s := sm.s
	sm.lettersAdded++
	key := letterKey(s.revise(), sm.lettersAdded)
	x := e.body.settings()
	x.Failures = e.extra.Failures
	x.Dead = &logv1.Dead{Id: t.id, Reason: reason, AtMs: s.now(), Attempts: e.record.attempt, Child: child}
	s.keepWebhookEvent(x, event)
	if child {
		s.markRunOf(x, t, e)
	} else {
		x.Health = e.extra.Health
		x.RunOf = e.extra.RunOf
		x.FirstCreatedMs = e.extra.FirstCreatedMs
	}
	b := e.body
	b.id, b.extra = key, encodeExtra(x)
	if r := e.extra.Repeat; r != nil {
		b.due = r.TickMs
		if s.level >= 1 {
			b.due = EventTime(event) // of one that was fired by hand the tick is to come
		}
	}
	p := s.table.profiles[e.record.profile]
	p.namespace = deadLetterNamespace(t.namespace)
	p.mark(x)
	s.accepted++
	r := record{
		nextDue:  b.due,
		accepted: s.accepted,
		revision: s.revision,
		attempt:  e.record.attempt,
		profile:  s.table.intern(s.seed, &p),
	}
	letter := s.find(p.namespace, key)
	s.insert(&letter, &r, &b)
	sm.boundRunLetters(t.namespace, x.Dead)
}

const (
	// maxLettersBytes is how many bytes of payload one Redrive or Purge moves, at least one letter; maxLettersScanned
	// is how many letters the commands without keys look at in one entry. AnswerMore says that letters are left.
	maxLettersBytes   = MaxBatchBytes
	maxLettersScanned = 1 << 20
)

// letterSelector names dead letters: a Redrive, or a Purge.
type letterSelector interface {
	GetKeys() []string
	GetQueue() string
	GetLimit() uint32
}

// eachLetter redrives or purges dead letters.
func (sm *machine) eachLetter(c *command, m letterSelector, one func(letter *target, namespace string) Result) Result {
	if r := validLetters(c, m); r != nil {
		return *r
	}
	namespace := deadLetterNamespace(c.namespace)
	return sm.once(c, func() Result {
		keys, more := m.GetKeys(), false
		if len(keys) == 0 {
			keys, more = sm.lettersOf(namespace, m.GetQueue(), int(m.GetLimit()))
		}
		out, moved := Result{}, 0
		for i, key := range keys {
			t := sm.s.find(namespace, key)
			if t.found {
				moved += len(sm.s.table.body(&t.record).payload)
			}
			if i > 0 && moved > maxLettersBytes {
				more = true
				break
			}
			r := Result{Code: NotFound}
			if t.found && sm.s.owns(&t.record) {
				r = one(&t, c.namespace)
			}
			r.Key = strings.Clone(key)
			if r.Code == OK {
				out.Count++
			}
			out.Items = append(out.Items, r)
		}
		out.Revision = sm.s.revision
		if more {
			out.Answer = AnswerMore
		}
		return out
	})
}

func validLetters(c *command, m letterSelector) *Result {
	if r := validKey(c.namespace, "-"); r != nil {
		return r
	}
	keys, queue := m.GetKeys(), m.GetQueue()
	if len(keys) > MaxBatchItems {
		return invalid("keys", "%d; at most %d are allowed", len(keys), MaxBatchItems)
	}
	for _, key := range keys {
		if r := validName("keys", key, MaxIDBytes); r != nil {
			return r
		}
	}
	if len(queue) > MaxQueueBytes {
		return invalid("queue", "%d bytes; at most %d are allowed", len(queue), MaxQueueBytes)
	}
	return validRequestID(c.requestID)
}

// lettersOf is the keys of the first letters of a namespace, for a queue if it is not empty, and whether there are
// more.
func (sm *machine) lettersOf(namespace, queue string, limit int) (keys []string, more bool) {
	if limit <= 0 || limit > MaxBatchItems {
		limit = MaxBatchItems
	}
	s := sm.s
	if s.level < laneLevel {
		return sm.lettersBelowLaneLevel(namespace, queue, limit)
	}
	if sm.lettersScanned > maxLettersScanned {
		return nil, true
	}
	if all := s.usages.all[namespace]; all != nil && queue != "" {
		sm.lettersScanned += int(all.timers) // how many are in the table differs between replicas
	}
	s.order.from(namespace, "", func(slot uint32) bool {
		r := s.table.at(slot)
		p := &s.table.profiles[r.profile]
		if p.namespace == namespace && (queue == "" || p.queue == queue) && s.owns(&r) {
			keys = append(keys, string(s.table.id(&r)))
		}
		return p.namespace == namespace && len(keys) <= limit
	})
	keys = append(keys, s.firstFarLetters(namespace, queue, limit+1)...)
	slices.Sort(keys)
	return keys[:min(len(keys), limit)], len(keys) > limit
}

// lettersBelowLaneLevel is lettersOf while all letters are in the table. It says that there are more if any letter follows.
func (sm *machine) lettersBelowLaneLevel(namespace, queue string, limit int) (keys []string, more bool) {
	s := sm.s
	s.order.from(namespace, "", func(slot uint32) bool {
		in := s.table.inner(s.table.where(slot))
		p := &s.table.profiles[blobProfile(in)]
		if p.namespace != namespace {
			return false
		}
		sm.lettersScanned++
		if len(keys) == limit || sm.lettersScanned > maxLettersScanned {
			more = true
			return false
		}
		if r := s.table.at(slot); (queue == "" || p.queue == queue) && sm.s.owns(&r) {
			keys = append(keys, string(blobID(in)))
		}
		return true
	})
	return keys, more
}

// redriveOne makes a timer of a dead letter again.
func (sm *machine) redriveOne(letter *target, namespace string) Result {
	s := sm.s
	e := s.edit(letter)
	dead, x := e.extra.Dead, e.extra
	id, refused := e.redrivenID()
	if refused != nil {
		return *refused
	}
	if x.ExpiryMs != 0 && x.ExpiryMs <= s.now() {
		return *invalid("expiry", "%d has passed", x.ExpiryMs)
	}
	t := s.find(namespace, id)
	if t.found {
		return Result{Code: AlreadyExists, Revision: t.record.revision, Detail: revisionText(t.record.revision)}
	}
	s.keepWebhookEvent(x, eventOf(dead.GetId(), e.body.created, e.body.due, x)) // one from before the level has none
	x.Dead, x.Failures = nil, nil
	if x.Health != nil {
		reviveNotices(x.Health)
	}
	if s.level >= recoveryLevel {
		x.FirstCreatedMs = e.firstCreated()
	}
	s.dropReceipt(&t)
	b := e.body
	b.id = id
	b.due = s.now()
	b.created = s.now()
	b.lastError = ""
	b.extra = encodeExtra(x)
	r := sm.addLike(&t, e, &b, x, s.now())
	sm.s.remove(letter)
	s.rememberGone(redrivenNamespace(namespace), id, e)
	return r
}

// redrivenID is the ID that a dead letter had, or that one due time of a recurring timer has.
func (e *edit) redrivenID() (string, *Result) {
	if dead := e.extra.Dead; dead.GetChild() {
		return childID(dead.Id, e.body.due)
	}
	return e.extra.Dead.GetId(), nil
}

// firstCreated is when the timer of a dead letter was created, before any redrive. With the ID that a redrive gives, it
// tells the letter and all that becomes of it from other timers of that ID.
func (e *edit) firstCreated() int64 { return cmp.Or(e.extra.FirstCreatedMs, e.body.created) }

// purge is a Purge of dead letters or of receipts.
func (sm *machine) purge(c *command, m *logv1.Purge) Result {
	if !m.Receipts {
		return sm.eachLetter(c, m, sm.purgeOne)
	}
	dropped := 0
	for _, namespace := range slices.Sorted(maps.Keys(sm.s.sideRecords.of)) {
		if TenantOf(namespace) == c.namespace {
			n, _ := sm.s.dropSideRecords(namespace, int(min(m.Limit, MaxBatchItems))-dropped, func(Usage, int64) bool { return true })
			dropped += n
		}
	}
	return Result{Revision: sm.s.revision, Count: int64(dropped)}
}

func (sm *machine) purgeOne(letter *target, namespace string) Result {
	e, revision := sm.s.edit(letter), sm.s.revise()
	sm.s.remove(letter)
	sm.s.rememberGone(purgedNamespace(namespace), e.laterID(), e)
	return Result{Revision: revision}
}

// A recurring timer whose runs all fail leaves a dead letter with each run, for ever, until a quota or the memory
// refuses all new timers. So from feature level 4 on each further letter takes the place of the oldest. Dead letters of
// other timers are never dropped.

// MaxRunLetters is how many dead letters a recurring timer keeps.
const MaxRunLetters = 100

// runLettersLevel is the feature level from which MaxRunLetters holds.
const runLettersLevel = 4

// boundRunLetters drops the oldest dead letter of a recurring timer that has just got one too many.
func (sm *machine) boundRunLetters(namespace string, newest *logv1.Dead) {
	s := sm.s
	series, ok := seriesOf(deadLetterNamespace(namespace), newest)
	if !ok || s.level < runLettersLevel || series.children && !s.hasParent(namespace, series.id) {
		return
	}
	keys := s.firstOfSeries(series, MaxRunLetters+1)
	if len(keys) <= MaxRunLetters {
		return
	}
	oldest := s.find(series.namespace, keys[0])
	s.remove(&oldest)
	sm.observer.letterDropped()
}

// hasParent reports whether there is a recurring timer whose runs have IDs that begin so (childID).
func (s *state) hasParent(namespace, prefix string) bool {
	for _, id := range []string{prefix, strings.TrimSuffix(strings.TrimPrefix(prefix, "{"), "}")} {
		parent := s.find(namespace, id)
		if !parent.found || s.edit(&parent).extra.Repeat.GetOverlap() != overlapAllow {
			continue
		}
		if child, _ := childID(id, 0); child == prefix+"@0" {
			return true
		}
	}
	return false
}
