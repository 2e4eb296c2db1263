package raftfsm

import logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"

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
	// LoadedTimers are on disk, or may be on another replica, and a change may keep them in memory from then on. That
	// happens only at a feature level whose stores do not take timers in any state.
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
	mayStay := l.s.level < laneLevel && (onDisk || t.found && l.isSpillable(&t))
	switch {
	case l.s.remembers(c):
		return NoGrowth
	case cmd.Job != "" && mayStay && (onDisk || l.s.far.timers > 0):
		return NewTimers // its copy takes memory for hours that the timer has not taken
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
	case !c.keepsTimer():
		return NoGrowth
	case mayStay:
		return LoadedTimers
	case onDisk:
		return PassingTimers
	}
	return NoGrowth
}

// keepsTimer reports whether a command may leave a timer in memory that it has brought from disk.
func (c *command) keepsTimer() bool {
	switch m := c.message.(type) {
	case *logv1.Complete, *logv1.Retry, *logv1.Expire:
		return false // their timer was in memory when it was due
	case *logv1.Schedule:
		return m.Touch != nil || m.Apply != nil || m.IfExists == ifExistsReplace
	}
	return true
}

// isSpillable reports whether a timer is due so far ahead that any replica may have it on disk.
func (l *leader) isSpillable(t *target) bool {
	s := l.s
	return s.horizon > 0 && s.table.maySpill(&t.record, s.level) && s.table.wakeOf(&t.record) > l.nowIn(t.namespace)+s.horizon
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
