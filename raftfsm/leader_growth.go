package raftfsm

import (
	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Growth says why a command may make the state larger. A node that is short of memory refuses one kind after the other.
type Growth int

// The kinds of growth.
const (
	// NoGrowth is that of acks, cancels, changes that add no bytes, and writes that are repeated.
	NoGrowth Growth = iota
	// NewTimers come from a client, or are made larger by one.
	NewTimers
	// RestoredTimers come from a backup.
	RestoredTimers
	// Byproducts come of timers that were accepted: the children and the dead letters of a recurring timer, notices,
	// and the copies that a job keeps for its undo.
	Byproducts
	// LoadedTimers are on disk, or may be on another replica, and a change keeps them in memory from then on.
	LoadedTimers
	// PassingTimers come from disk for a change, and go back with a later spill.
	PassingTimers
)

// sameSizeSlack is by how many bytes a timer may grow without being a new one, as when it is touched for the first
// time.
const sameSizeSlack = 64

// growthOf is FSM.GrowthOf for a command that is no batch. wasInTable is about its timer before that was fetched.
func (l *leader) growthOf(cmd *Command, c *command, wasInTable bool) Growth {
	t := l.s.find(c.namespace, c.id)
	onDisk := t.found && !wasInTable
	spillable := t.found && l.isSpillable(&t)
	switch {
	case l.s.remembers(c):
		return NoGrowth
	case cmd.Job != "" && (onDisk || spillable && l.s.far.timers > 0):
		// Its copy takes memory that the timer has not taken. As a byproduct, the copies of a large job would fill the
		// memory until the loader stops, and keep it full for hours.
		return NewTimers
	case cmd.Job != "":
		return Byproducts
	case cmd.GetImport().GetRestored(), cmd.GetMerge() != nil:
		return RestoredTimers
	case cmd.GetSchedule() != nil && l.enlarges(cmd.GetSchedule()):
		return NewTimers
	case cmd.GetRetry() != nil && l.leavesByproduct(cmd.GetRetry()), cmd.GetMiss() != nil:
		return Byproducts
	case cmd.GetAdvance() != nil && l.makesRuns(cmd.GetAdvance()):
		return Byproducts
	case !onDisk && !spillable:
		return NoGrowth
	}
	growth := l.growthOfSpillable(c, &t)
	if growth == PassingTimers && !onDisk {
		return NoGrowth
	}
	return growth
}

// isSpillable reports whether a timer could be spilled, so any replica may have it on disk.
func (l *leader) isSpillable(t *target) bool {
	table := &l.s.table
	return table.maySpill(&t.record) && l.isBeyondHorizon(t.namespace, table.positionOf(&t.record).wake)
}

func (l *leader) isBeyondHorizon(namespace string, wake int64) bool {
	horizon := l.s.horizon
	return horizon > 0 && wake > l.nowIn(namespace)+horizon
}

// growthOfSpillable says what a command does to the memory of a replica that has its timer on disk. A command that is not
// listed here counts as one that keeps the timer.
func (l *leader) growthOfSpillable(c *command, t *target) Growth {
	leeway := l.s.table.header(&t.record).leeway()
	wakesFar := func(due int64) bool { return l.isBeyondHorizon(t.namespace, due-leeway) }
	staysFar := false
	switch m := c.message.(type) {
	case *logv1.Complete, *logv1.Retry, *logv1.Expire:
		return NoGrowth // their timer was due, so they are stale
	case *logv1.Schedule:
		if m.Touch == nil && m.Apply == nil && m.IfExists != ifExistsReplace {
			return NoGrowth // it leaves the timer as it is
		}
		staysFar = l.staysSpillable(t, m)
	case *logv1.Reschedule:
		staysFar = !m.Now && wakesFar(l.askedDue(t.namespace, m))
	case *logv1.Pause:
		staysFar = !m.Freeze && l.isSpillable(t)
	case *logv1.Resume:
		staysFar = l.isSpillable(t)
	case *logv1.Advance:
		staysFar = m.Rearm != nil && wakesFar(m.Rearm.NextDueMs)
	case *logv1.Undo:
		kept := l.s.findInTable(JobNamespace(t.namespace, m.Job), t.id)
		if !kept.found {
			return NoGrowth
		}
		was := l.s.edit(&kept).extra
		staysFar = !was.Frozen && wakesFar(was.Before.GetNextDueMs())
	}
	if staysFar {
		return PassingTimers
	}
	return LoadedTimers
}

// timed is a command with a due time or a delay.
type timed interface {
	GetDueMs() int64
	GetDelayMs() int64
	GetIsDelay() bool
}

// askedDue is the due time of a command that is not prepared yet.
func (l *leader) askedDue(namespace string, m timed) int64 {
	if m.GetIsDelay() {
		return l.nowIn(namespace) + m.GetDelayMs()
	}
	return m.GetDueMs()
}

// staysSpillable reports whether a timer can be spilled after a schedule has replaced, touched or applied it.
func (l *leader) staysSpillable(t *target, m *logv1.Schedule) bool {
	x, now := m.Extra, l.nowIn(t.namespace)
	if x.GetWindowMs() > 0 || x.GetReporting().GetSucceedWithinMs() > 0 || x.GetFrozen() || m.Imported != nil {
		return false
	}
	wake := l.askedDue(t.namespace, m)
	if m.First {
		if x.GetRepeat() == nil || l.o.Rules == nil || validRule(m.Id, x.Repeat) != nil {
			return false
		}
		wake, _ = l.firstOf(proto.CloneOf(x.Repeat), now) // a rule without a run is refused, or ends the timer
	}
	if x.GetLocal() != nil {
		wake -= zoneShiftMillis
	}
	if m.Touch != nil {
		_, due, _ := writtenTouch(&logv1.Schedule{
			DueMs: wake,
			Touch: &logv1.Touch{AtMs: now, MaxWaitMs: m.Touch.MaxWaitMs},
		}, l.s.edit(t).extra.Touched)
		wake = due - correctAhead
	}
	// An apply may keep the due time that the timer has.
	return l.isBeyondHorizon(t.namespace, wake) && (m.Apply == nil || l.isSpillable(t))
}

// enlarges reports whether a schedule makes a timer, or a larger one.
func (l *leader) enlarges(m *logv1.Schedule) bool {
	t := l.s.find(namespaceOrDefault(m.Namespace), m.Id)
	if !t.found {
		return true
	}
	old := l.s.table.body(&t.record)
	return contentBytes(m)+int64(m.Extra.SizeVT()) > old.contentBytes()+int64(len(old.extra))+sameSizeSlack
}

// leavesByproduct reports whether a failed attempt creates a notice, or a dead letter of a recurring timer, which stays.
func (l *leader) leavesByproduct(m *logv1.Retry) bool {
	t := l.s.find(namespaceOrDefault(m.Namespace), m.Id)
	if !t.found || m.Returned {
		return false
	}
	e := l.s.edit(&t)
	most := e.profile.retry.MaxAttempts
	return e.mayRaiseNotice() || e.extra.Repeat != nil && (m.Dead || most > 0 && e.record.attempt+1 >= most)
}

// makesRuns reports whether an advance is that of a recurring timer whose runs become timers.
func (l *leader) makesRuns(m *logv1.Advance) bool {
	t := l.s.find(namespaceOrDefault(m.Namespace), m.Id)
	return t.found && l.s.edit(&t).extra.Repeat.GetOverlap() == overlapAllow
}
