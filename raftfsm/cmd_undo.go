package raftfsm

import (
	"cmp"
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A job changes timers by ordinary commands that name it. Of each timer a copy is kept as it was before, with the
// revision of the change. The copy is a side record in a namespace of the job's, and expires by itself. So a job
// changes a timer once however often it asks, the copies count how far it has come, and Undo has what it needs.

// UndoMillis is how long an undo copy is kept.
const UndoMillis = 2 * 3600 * 1000

// applyForJob applies a command of a job, and keeps a copy of the timer if the command has changed it.
func (sm *machine) applyForJob(epoch uint64, c *command, result *Result) {
	s := sm.s
	before := &logv1.Before{}
	copies := JobNamespace(c.namespace, c.job)
	c.job, c.ofJob = "", true
	t, id := s.find(c.namespace, c.id), c.id
	if m, ok := c.message.(*logv1.Redrive); ok && len(m.Keys) == 1 {
		t, before.Key = s.find(deadLetterNamespace(c.namespace), m.Keys[0]), m.Keys[0]
	}
	if !t.found {
		result.Code = NotFound
		sm.observer.releaseLocks(epoch, c)
		return
	}
	e, revision := s.edit(&t), s.revision
	e.adoptDue(c.knownDue)
	if before.Key != "" {
		id, _ = e.redrivenID() // if there is none, the command says so
	}
	kept := s.find(copies, id)
	if kept.found {
		sm.observer.releaseLocks(epoch, c)
		return
	}
	sm.applyCommand(epoch, c, result)
	if s.revision == revision {
		return
	}
	_, before.Cancelled = c.message.(*logv1.Cancel)
	_, before.Resumed = c.message.(*logv1.Resume)
	before.Revision = e.record.revision
	before.NextDueMs = e.record.nextDue
	e.record.nextDue = s.clock + UndoMillis
	e.extra.Before = before
	if !before.Cancelled {
		e.body.payload = nil // the timer has it
	}
	s.refile(&kept, e, s.revision)
	s.insert(&kept, &e.record, &e.body)
}

// undo puts a job's copy back. It leaves a timer alone that has changed since, or may be with a consumer; but one that
// was resumed is paused again as it is.
func (sm *machine) undo(t *target, c *command, m *logv1.Undo) Result {
	s := sm.s
	kept := s.find(JobNamespace(t.namespace, m.Job), t.id)
	if !kept.found {
		return Result{Code: NotFound}
	}
	e := s.edit(&kept)
	before := e.extra.Before
	e.extra.Before = nil
	e.extra.OutRevision = 0
	e.record.nextDue = before.GetNextDueMs()
	if m.Rearm != nil {
		_ = s.setRearmedTimes(&kept, e, m.Rearm) // if the copy has changed since, the next pass over the table re-arms the timer
	}
	switch {
	case before.GetCancelled() && !t.found:
		sm.recordReturn(t, e)
		s.dropReceipt(t)
		s.refile(t, e, s.revise())
		sm.add(t, &e.record, &e.body)
	case t.found && t.record.revision == kept.record.revision && !m.Firing:
		if before.GetKey() == "" && (!before.GetResumed() || s.level >= ownChangesLevel) {
			sm.keepHealth(t, e)
		}
		sm.putBack(t, e, before.GetKey())
	case t.found && before.GetResumed() && s.table.body(&t.record).created == e.body.created:
		sm.applyPause(t, &logv1.Pause{Freeze: e.extra.Frozen, Firing: m.Firing}, c.knownDue)
		before.Revision = 0
	default:
		return Result{Code: RevisionMismatch, Revision: t.record.revision}
	}
	s.remove(&kept)
	if earlier := s.copyAt(t, before.GetRevision()); earlier.found && before.GetKey() == "" { // the timer is as that job left it
		e := s.edit(&earlier)
		s.refile(&earlier, e, s.revision)
		s.replace(&earlier, &e.record, &e.body)
	}
	return Result{Revision: s.revision}
}

// putBack puts a copy in the place of its timer; one with a key among the dead letters.
func (sm *machine) putBack(t *target, e *edit, key string) {
	s, revision := sm.s, sm.s.revise()
	e.body.payload = s.table.body(&t.record).payload
	if key == "" {
		s.refile(t, e, revision)
		sm.change(t, &e.record, &e.body)
		return
	}
	letter := s.find(deadLetterNamespace(t.namespace), letterKey(revision, 1))
	s.refile(&letter, e, revision)
	s.insert(&letter, &e.record, &e.body)
	sm.end(t, e, Dead, false, life{})
}

// keepHealth gives the copy that an undo puts back the health that its timer has now: a miss and its notice cannot be
// taken back. The deadline counts from the undo.
func (sm *machine) keepHealth(t *target, kept *edit) {
	present := sm.s.edit(t).extra
	kept.extra.Health, kept.extra.Sent = present.Health, present.Sent
	if present.Paused && !kept.extra.Paused {
		sm.recordResume(t, kept)
	}
	sm.recordReturn(t, kept)
}

// invalidateUndoCopies keeps any job from bringing back a timer that it has cancelled: a client has cancelled it, too,
// or a later one with its ID has ended.
func (s *state) invalidateUndoCopies(t *target, revision uint64) {
	var copies []target
	for job := range s.sideRecords.jobs[t.namespace] {
		if kept := s.find(job, t.id); kept.found && s.edit(&kept).extra.Before.Cancelled {
			copies = append(copies, kept)
		}
	}
	slices.SortFunc(copies, func(a, b target) int { return cmp.Compare(a.namespace, b.namespace) })
	for i := range copies {
		e := s.edit(&copies[i])
		e.extra.Before.Cancelled = false
		e.body.payload = nil
		s.revision = revision
		s.refile(&copies[i], e, revision)
		s.replace(&copies[i], &e.record, &e.body)
	}
}

// copyAt finds the copy of the job that gave a timer a revision.
func (s *state) copyAt(t *target, revision uint64) (found target) {
	jobs := JobNamespace(t.namespace, "")
	for namespace := range s.sideRecords.of {
		if !strings.HasPrefix(namespace, jobs) || found.found && found.namespace < namespace {
			continue
		}
		kept := s.find(namespace, t.id)
		if kept.found && kept.record.revision == revision && s.edit(&kept).extra.Before != nil {
			found = kept
		}
	}
	return found
}

// refreshLevel is the feature level from which refreshPauseCopy has an effect.
const refreshLevel = 4

// keepsJobPause reports whether the command is no client's change of a timer: an ack, a nack, the end of a lease, or a
// re-arming.
func (c *command) keepsJobPause() bool {
	switch m := c.message.(type) {
	case *logv1.Complete, *logv1.Retry:
		return true
	case *logv1.Advance:
		return m.Rearm != nil
	}
	return false
}

// refreshPauseCopy keeps a job's pause undoable when the delivery that was in flight at the pause has ended, or the
// timer was re-armed. That gave the timer a new revision, which an undo would take for a client's change. Nor may the
// old copy come back: it would repeat a run that was acked. So the copy becomes the timer as it is now, without the
// pause. The target is the timer as it was before.
func (s *state) refreshPauseCopy(was *target) {
	if s.level < refreshLevel {
		return
	}
	t := s.findHash(was.namespace, was.id, was.hash)
	if !t.found || t.record.revision == was.record.revision {
		return
	}
	kept := s.copyAt(&t, was.record.revision)
	if !kept.found || s.edit(&kept).extra.Paused { // the job has not paused the timer
		return
	}
	e := s.edit(&t)
	x := e.extra
	x.Paused = false
	x.PausedMs = 0
	x.Frozen = false
	x.LeftMs = 0
	x.OutRevision = 0
	x.Before = &logv1.Before{NextDueMs: e.record.nextDue} // without a revision: the copy of an earlier job is out of date
	e.record.nextDue, e.body.payload = kept.record.nextDue, nil
	s.refile(&kept, e, t.record.revision)
	s.replace(&kept, &e.record, &e.body)
}

// ownChangesLevel is the feature level from which no change that the cluster makes by itself stands in the way of an
// undo. Below it, that holds only for the health of a timer that a job has moved or paused.
const ownChangesLevel = 5

// firesNothing reports whether the command is the cluster's own, and starts no run: it re-arms a timer, corrects its
// due time, or skips runs.
func (c *command) firesNothing() bool {
	m, ok := c.message.(*logv1.Advance)
	return ok && len(m.SpawnMs) == 0
}

// keepUndoable is called after the cluster has changed a timer without firing it. An undo would take the timer's new
// revision for a client's change, so the copy of the last job gets it too. The target is the timer as it was before.
func (s *state) keepUndoable(was *target) {
	if !was.found || s.sideRecords.count == 0 {
		return
	}
	t, kept := s.find(was.namespace, was.id), s.copyAt(was, was.record.revision)
	if !t.found || !kept.found || t.record.revision == was.record.revision {
		return
	}
	e := s.edit(&kept)
	if before := e.extra.Before; s.level >= ownChangesLevel || !before.Resumed && before.Key == "" {
		s.refile(&kept, e, t.record.revision)
		s.replace(&kept, &e.record, &e.body)
	}
}
