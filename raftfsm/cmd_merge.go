package raftfsm

import (
	"cmp"
	"math"
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A merge adds the timers of a backup to a shard that is in use. The backup is older than whatever the shard knows
// about a timer, so the shard wins: a timer that exists stays as it is, and one that has ended since the backup stays
// ended for as long as the shard remembers that. So does a dead letter that was redriven or purged.
// A Merge that comes twice therefore adds nothing the second time.

// merge answers OK if it has added the record, and otherwise AlreadyExists, or NotPending with the state of the timer.
func (sm *machine) merge(c *command, m *logv1.Merge) Result {
	s := sm.s
	if r := validMerge(c, m); r != nil {
		return *r
	}
	if r := s.mergeDecided(c, m); r != nil {
		return *r
	}
	if s.epoch < m.Epoch {
		return Result{Code: StaleEpoch, Detail: "tokens would not grow under this epoch"}
	}

	timer := m.Record.Timer
	if x := timer.Extra; x != nil { // no token of the backup's cluster may settle the timer here
		x.OutRevision = 0
		endRevision(x)
		sm.recordReturn(&target{}, &edit{extra: x})
	}
	r, b := s.recordFromMessage(m.Record)
	s.accepted++
	s.revision = max(s.revision, m.Revision)
	r.accepted, r.revision = s.accepted, s.revise()
	if timer.Extra.GetDead() != nil {
		b.id = letterKey(r.revision, 1)
	}
	t := s.find(timer.Namespace, b.id)
	s.dropReceipt(&t)
	sm.add(&t, &r, &b)
	return Result{Revision: r.revision, Due: r.nextDue}
}

func validMerge(c *command, m *logv1.Merge) *Result {
	if r := validKey(c.namespace, c.id); r != nil {
		return r
	}
	if m.Record == nil {
		return invalid("record", "missing")
	}
	if err := CheckRecord(m.Record, math.MaxUint64); err != nil {
		return invalid("record", "%v", err)
	}
	if namespace, id := TimerOf(m.Record); namespace != c.namespace || id != c.id {
		return invalid("record", "not that of the timer which the command names")
	}
	if m.Revision > math.MaxInt64 {
		return invalid("revision", "%d leaves no room for later ones", m.Revision)
	}
	return nil
}

// mergeDecided is the result of a merge that changes nothing; nil if it does.
func (s *state) mergeDecided(c *command, m *logv1.Merge) *Result {
	fate := s.fateOfTimer
	if m.Record.Timer.Extra.GetDead() != nil {
		fate = s.fateOfLetter
	}
	switch state := fate(c, m); {
	case state == unknownFate, state == Cancelled && m.IncludeCancelled:
		return nil
	case state == Pending:
		return &Result{Code: AlreadyExists}
	default:
		return &Result{Code: NotPending, State: state, Detail: state.String()}
	}
}

// unknownFate is that of a record of which the shard knows nothing since the backup.
const unknownFate State = 0

// fateOfTimer says what has become of a timer since the backup. An earlier end does not count: it is that of an earlier
// timer with the same ID. The time of the backup comes from another node's clock, so the end of a timer that was created
// with the backup's counts whenever it was.
func (s *state) fateOfTimer(c *command, m *logv1.Merge) State {
	t := s.findHash(c.namespace, c.id, c.hash)
	if t.found {
		return Pending
	}
	if end := s.finishedOrReceipt(&t); end != nil && (end.at >= m.TakenMs || end.created == m.Record.CreatedMs) {
		return end.state
	}
	// Under a test clock only the comparison with the creation means something.
	diedSince := func(letter *body, d *logv1.Dead) bool {
		return !d.Child && d.AtMs > m.Record.CreatedMs && (d.AtMs >= m.TakenMs || letter.created == m.Record.CreatedMs)
	}
	if s.hasLetter(c.namespace, c.id, diedSince) {
		return Dead
	}
	return unknownFate
}

// fateOfLetter is fateOfTimer for a dead letter. It counts as pending while it is there, and as cancelled if it was
// purged. If it was redriven, its fate is that of the timer which it became. Other timers of that ID do not count.
func (s *state) fateOfLetter(c *command, m *logv1.Merge) State {
	timer := m.Record.Timer
	saved := &edit{body: body{due: timer.DueMs, created: m.Record.CreatedMs}, extra: timer.Extra}
	same := func(letter *body, d *logv1.Dead) bool {
		return d.AtMs == timer.Extra.Dead.AtMs && letter.due == saved.body.due && letter.created == saved.body.created
	}
	if s.hasLetter(c.namespace, c.id, same) {
		return Pending
	}
	if s.level < recoveryLevel {
		return unknownFate
	}
	t, first := s.find(c.namespace, saved.laterID()), saved.firstCreated()
	diedAgain := func(letter *body, _ *logv1.Dead) bool { return letter.decodedExtra().FirstCreatedMs == first }
	switch end := s.finishedOrReceipt(&t); {
	case t.found && s.edit(&t).extra.FirstCreatedMs == first:
		return Pending
	case s.hasLetter(t.namespace, t.id, diedAgain):
		return Dead
	case slices.Contains(s.goneLetters(purgedNamespace(t.namespace), t.id), first):
		return Cancelled
	case end != nil && end.decodeLife().firstCreated == first && end.state == Dead:
		return Cancelled // its letter is gone, and the deletion of its namespace has forgotten the purge
	case end != nil && end.decodeLife().firstCreated == first:
		return end.state
	case slices.Contains(s.goneLetters(redrivenNamespace(t.namespace), t.id), first): // another timer has its ID now
		return Fired
	}
	return unknownFate
}

// laterID is the ID under which the shard remembers what has become of a dead letter.
func (e *edit) laterID() string {
	id, _ := e.redrivenID()
	return cmp.Or(id, e.extra.Dead.Id) // a letter that cannot be redriven can still be purged
}

// goneLetters returns the firstCreated of the dead letters that purgedNamespace or redrivenNamespace remembers under an ID.
func (s *state) goneLetters(namespace, id string) []int64 {
	t := s.find(namespace, id)
	if !t.found || t.record.nextDue <= s.clock {
		return nil
	}
	return s.edit(&t).extra.GoneLetters
}

// Without a retention, a namespace remembers one purged or redriven letter for each goneShare of Options.MaxFinished. There may
// be far more letters than fit into memory.
const goneShare = 4

// rememberGone keeps a dead letter from coming back for as long as the end of its timer would be remembered. The
// record has the revision of the purge or the redrive.
func (s *state) rememberGone(namespace, id string, letter *edit) {
	if s.level < recoveryLevel {
		return
	}
	retention := letter.extra.Retention
	gone := append(s.goneLetters(namespace, id), letter.firstCreated())
	s.putSideRecord(sideRecord{
		namespace: namespace,
		id:        id,
		extra:     &logv1.Extra{GoneLetters: gone[max(0, len(gone)-MaxRunLetters):]},
		revision:  s.revision,
		since:     s.clock,
		until:     s.clock + max(s.retention, retention.GetMs()),
	})
	if retention == nil {
		retention = &logv1.Retention{Count: int64(max(s.maxFinished/goneShare, 1)), Bytes: math.MaxInt64}
	}
	s.trimSideRecords(namespace, retention)
}

// dropReceipt is for a timer that has ended and comes back: it is no longer among the finished ones.
func (s *state) dropReceipt(t *target) {
	if s.level >= recoveryLevel && s.sideRecords.count > 0 {
		s.dropSideRecord(receiptNamespace(t.namespace), t.id)
	}
}

// EarliestDue is the first instant at which a timer of a backup may have been delivered by the cluster that it comes
// from. The backup of a touched timer may hold a due time that is late by the slack.
func EarliestDue(r *logv1.Record) int64 {
	return r.NextDueMs - r.Timer.Extra.GetTouched().GetSlackMs()
}

// PauseRecord pauses a timer of a backup, at an instant in Unix milliseconds.
func PauseRecord(r *logv1.Record, at int64) {
	x := r.Timer.Extra
	x.Paused, x.PausedMs = true, at
	endRevision(x)
}
