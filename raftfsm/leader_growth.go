package raftfsm

import (
	"fmt"
	"io"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// NoCapacity is the Code of a command that the leader has refused because memory or disk space is short. Nothing was
// changed, and no entry was written. Detail names the limit, and RetryAfterMillis says when to try again.
const NoCapacity Code = 64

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

// GrowthOf says how a command that is not prepared yet may make the state larger.
func (f *FSM) GrowthOf(cmd *Command) Growth {
	if cmd.GetAtomic() == nil {
		return f.growthOfOne(cmd)
	}
	growth := NoGrowth
	for _, part := range cmd.GetAtomic().Commands {
		switch own := f.growthOfOne(part); {
		case own == NewTimers:
			return own
		case own != NoGrowth && growth != LoadedTimers:
			growth = own
		}
	}
	return growth
}

func (f *FSM) growthOfOne(cmd *Command) Growth {
	if cmd.GetCancel() != nil && cmd.Job == "" {
		return NoGrowth // wherever its timer lies
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	var c command
	c.of(cmd)
	wasInTable := f.s.findInTable(c.namespace, c.id).pending
	defer f.giveBack(f.fetchTimer(c.namespace, c.id))
	t := f.s.find(c.namespace, c.id)
	onDisk := t.pending && !wasInTable
	isFar := t.pending && f.isFar(&t)
	switch {
	case f.remembers(&c):
		return NoGrowth
	case cmd.Job != "" && (onDisk || isFar && f.s.cold.timers > 0):
		// Its copy takes memory that the timer has not taken. As a byproduct, the copies of a large job would fill the
		// memory until the loader stops, and keep it full for hours.
		return NewTimers
	case cmd.Job != "":
		return Byproducts
	case cmd.GetImport().GetRestored(), cmd.GetMerge() != nil:
		return RestoredTimers
	case cmd.GetSchedule() != nil && f.enlarges(cmd.GetSchedule()):
		return NewTimers
	case cmd.GetRetry() != nil && f.leavesByproduct(cmd.GetRetry()), cmd.GetMiss() != nil:
		return Byproducts
	case cmd.GetAdvance() != nil && f.spawns(cmd.GetAdvance()):
		return Byproducts
	case !onDisk && !isFar:
		return NoGrowth
	}
	growth := f.growthOfFar(&c, &t)
	if growth == PassingTimers && !onDisk {
		return NoGrowth
	}
	return growth
}

// isFar says that a timer could be spilled, so any replica may have it on disk. Called with mu held.
func (f *FSM) isFar(t *target) bool {
	table := &f.s.table
	return table.maySpill(&t.record) && f.isBeyondHorizon(t.namespace, table.positionOf(&t.record).wake)
}

// isBeyondHorizon is called with mu held.
func (f *FSM) isBeyondHorizon(namespace string, wake int64) bool {
	horizon := f.s.cold.horizon
	return horizon > 0 && wake > f.readerNow(namespace)+horizon
}

// growthOfFar says what a command does to the memory of a replica that has its timer on disk. A command that is not
// listed here counts as one that keeps the timer. Called with mu held.
func (f *FSM) growthOfFar(c *command, t *target) Growth {
	leeway := f.s.table.header(&t.record).leeway()
	wakesFar := func(due int64) bool { return f.isBeyondHorizon(t.namespace, due-leeway) }
	staysFar := false
	switch m := c.message.(type) {
	case *logv1.Complete, *logv1.Retry, *logv1.Expire:
		return NoGrowth // their timer was due, so they are stale
	case *logv1.Schedule:
		if m.Touch == nil && m.Apply == nil && m.IfExists != ifExistsReplace {
			return NoGrowth // it leaves the timer as it is
		}
		staysFar = f.schedulesFar(t, m)
	case *logv1.Reschedule:
		staysFar = !m.Now && wakesFar(f.askedDue(t.namespace, m))
	case *logv1.Pause:
		staysFar = !m.Freeze && f.isFar(t)
	case *logv1.Resume:
		staysFar = f.isFar(t)
	case *logv1.Advance:
		staysFar = m.Rearm != nil && wakesFar(m.Rearm.NextDueMs)
	case *logv1.Undo:
		kept := f.s.findInTable(JobNamespace(t.namespace, m.Job), t.id)
		if !kept.pending {
			return NoGrowth
		}
		was := f.s.edit(&kept).extra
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

// askedDue is the due time of a command that is not prepared yet. Called with mu held.
func (f *FSM) askedDue(namespace string, m timed) int64 {
	if m.GetIsDelay() {
		return f.readerNow(namespace) + m.GetDelayMs()
	}
	return m.GetDueMs()
}

// schedulesFar says that a timer can be spilled after a schedule has replaced, touched or applied it. Called with mu held.
func (f *FSM) schedulesFar(t *target, m *logv1.Schedule) bool {
	x, now := m.Extra, f.readerNow(t.namespace)
	if x.GetWindowMs() > 0 || x.GetReporting().GetSucceedWithinMs() > 0 || x.GetFrozen() || m.Imported != nil {
		return false
	}
	wake := f.askedDue(t.namespace, m)
	if m.First {
		if x.GetRepeat() == nil || f.o.Repeats == nil || validRule(m.Id, x.Repeat) != nil {
			return false
		}
		wake, _ = f.firstOf(proto.CloneOf(x.Repeat), now) // a rule without a run is refused, or ends the timer
	}
	if x.GetLocal() != nil {
		wake -= zoneShiftMillis
	}
	if m.Touch != nil {
		_, due, _ := touched(&logv1.Schedule{
			DueMs: wake,
			Touch: &logv1.Touch{AtMs: now, MaxWaitMs: m.Touch.MaxWaitMs},
		}, f.s.edit(t).extra.Touched)
		wake = due - correctAhead
	}
	// An apply may keep the due time that the timer has.
	return f.isBeyondHorizon(t.namespace, wake) && (m.Apply == nil || f.isFar(t))
}

// enlarges says whether a schedule makes a timer, or a larger one. Called with mu held.
func (f *FSM) enlarges(m *logv1.Schedule) bool {
	t := f.s.find(space(m.Namespace), m.Id)
	if !t.pending {
		return true
	}
	old := f.s.table.body(&t.record)
	return contentBytes(m)+int64(m.Extra.SizeVT()) > old.contentBytes()+int64(len(old.extra))+sameSizeSlack
}

// leavesByproduct says whether a failed attempt creates a notice, or a dead letter of a recurring timer, which stays.
// Called with mu held.
func (f *FSM) leavesByproduct(m *logv1.Retry) bool {
	t := f.s.find(space(m.Namespace), m.Id)
	if !t.pending || m.Returned {
		return false
	}
	e := f.s.edit(&t)
	most := e.profile.retry.MaxAttempts
	return e.mayRaiseNotice() || e.extra.Repeat != nil && (m.Dead || most > 0 && e.record.attempt+1 >= most)
}

// spawns says whether an advance is that of a recurring timer whose runs become timers. Called with mu held.
func (f *FSM) spawns(m *logv1.Advance) bool {
	t := f.s.find(space(m.Namespace), m.Id)
	return t.pending && f.s.edit(&t).extra.Repeat.GetOverlap() == overlapAllow
}

// contentBytes is the size of a timer's payload, headers and labels as they are stored.
func contentBytes(m *logv1.Schedule) int64 {
	return int64(len(m.Payload) + pairsBytes(m.Headers) + pairsBytes(m.Labels))
}

// contentBytes is the same for a timer in the table.
func (c *body) contentBytes() int64 { return int64(len(c.payload) + len(c.headers) + len(c.labels)) }

// pairsBytes is the length of what appendPairs writes.
func pairsBytes(pairs []*logv1.Pair) int {
	if len(pairs) == 0 {
		return 0
	}
	n := protowire.SizeVarint(uint64(len(pairs)))
	for _, p := range pairs {
		n += protowire.SizeBytes(len(p.Key)) + protowire.SizeBytes(len(p.Value))
	}
	return n
}

// What a snapshot takes for a finished timer and for a remembered write, about.
const finishedBytes, requestBytes = 80, 40

// SnapshotBytes is about the size of a snapshot that is taken now.
func (f *FSM) SnapshotBytes() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.s
	return s.table.heap.used - s.table.heap.dead + int64(s.finished.live*finishedBytes+s.requests.live*requestBytes)
}

// HasExpired says whether an entry with this clock would drop finished timers, remembered writes or receipts. Only
// entries drop them, so a shard that refuses all writes has to write empty ones.
func (f *FSM) HasExpired(now int64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.s
	return s.finished.live > 0 && now-s.finishedAt(s.finished.first).at > s.retention ||
		s.requests.live > 0 && now-requestOf(s.requests.at(s.requests.first)).at > s.retention ||
		s.receipts.count > 0 && now >= s.receipts.notBefore
}

// Replace is Restore for a process that has no memory for two states: it drops the old one first. If the snapshot
// cannot be read there is no state left, so the replica stops.
func (f *FSM) Replace(r io.Reader) error {
	f.mu.Lock()
	if f.poison == nil {
		f.setState(newState(f.o))
		f.ops = append(f.ops[:0], Op{Kind: Reset})
		f.push()
	}
	f.mu.Unlock()
	err := f.Restore(r)
	if err != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.poison == nil {
			f.poison = fmt.Errorf("the state was dropped for a snapshot that cannot be read: %w", err)
		}
	}
	return err
}
