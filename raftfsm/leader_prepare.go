package raftfsm

import (
	"math"
	"math/bits"
	"slices"

	"github.com/cespare/xxhash/v2"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Prepare makes commands ready for one log entry. Apply reads no clock and none of the leader's memory, so the leader
// writes what it knows into the commands: a delay becomes a due time (rounded up, never early), Cancel and Pause learn
// whether the timer may have been dispatched, Retry gets the due time of its next attempt, a timer with a window gets
// its place in it, and a command that moves a recurring timer gets the next run. nowMs is the leader's clock, and the
// result is the clock for the entry, both Unix milliseconds.
//
// rejected has one place for each command; one that is not nil is the command's result, and the command is not to be
// proposed: a token that is known to be old (StaleToken), or a delay or a recurring timer out of range (Invalid).
//
// Cancel, Pause, Complete, Retry, Advance and Expire lock their timer's delivery until the command is applied or
// released, or another epoch begins. So the caller must either propose each command that was not rejected under this
// epoch, or give it to ReleaseLocks.
func (f *FSM) Prepare(epoch uint64, nowMs int64, cmds []*Command) (clock int64, rejected []*Result) {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.giveBack(f.fetchForLeader(cmds))
	f.setClocks(nowMs)
	if epoch > f.lead.epoch && epoch >= f.s.epoch {
		f.enter(epoch)
		f.push()
	}
	f.lead.spawns = spawns{}
	rejected = make([]*Result, len(cmds))
	f.prefetchForPrepare(cmds)
	for i, c := range cmds {
		rejected[i] = f.prepareCommand(epoch, c)
	}
	f.s.load.forgetPlaced()
	for i := 0; f.poison != nil && i < len(cmds); i++ { // a timer that was not found may exist
		rejected[i] = &Result{Code: StaleEpoch, Detail: "the replica has stopped"}
	}
	return f.lead.clock, rejected
}

func (f *FSM) prepareCommand(epoch uint64, c *Command) *Result {
	defer f.giveBack(f.borrow())
	if f.o.TestClock != nil {
		f.prepareTestClock(c)
	}
	if o := &f.s.owns; o.Closed || o.Modulus != 0 { // of a timer that is elsewhere no token is known to be stale
		var named command
		named.of(c)
		if r := f.refuseFenced(&named); r != nil {
			return r
		}
	}
	f.prepareKnownDue(epoch, c)
	c.Excepted = nil // an earlier leader may have set it
	switch k := c.Kind.(type) {
	case *logv1.Command_Schedule:
		return f.prepareSchedule(epoch, c, k.Schedule)
	case *logv1.Command_Reschedule:
		return f.prepareReschedule(epoch, c, k.Reschedule)
	case *logv1.Command_Cancel:
		t := f.s.find(space(k.Cancel.Namespace), k.Cancel.Id)
		k.Cancel.Firing = t.pending && f.cancelIsLate(epoch, &t)
		k.Cancel.Hold = f.lockDelivery(epoch, &t)
	case *logv1.Command_Pause:
		t := f.s.find(space(k.Pause.Namespace), k.Pause.Id)
		k.Pause.Firing = t.pending && f.mayBeInFlight(epoch, &t)
		k.Pause.Hold = f.lockDelivery(epoch, &t)
	case *logv1.Command_Undo:
		t := f.s.find(space(k.Undo.Namespace), k.Undo.Id)
		k.Undo.Firing = t.pending && f.revisionMayBeInFlight(epoch, &t)
		k.Undo.Rearm = f.rearmOfCopy(k.Undo)
		k.Undo.Hold = f.lockDelivery(epoch, &t)
	case *logv1.Command_Resume:
		t := f.s.find(space(k.Resume.Namespace), k.Resume.Id)
		k.Resume.Next, k.Resume.Revision = f.withSkippedRuns(&t, f.resumed(&t), afterPause), t.record.revision
		c.Excepted = f.exceptedByResume(&t)
	case *logv1.Command_Complete:
		return f.prepareComplete(epoch, k.Complete)
	case *logv1.Command_Retry:
		return f.prepareRetry(epoch, k.Retry)
	case *logv1.Command_Advance:
		return f.prepareAdvance(epoch, k.Advance)
	case *logv1.Command_Expire:
		t := f.s.find(space(k.Expire.Namespace), k.Expire.Id)
		if r := f.staleVerdict(epoch, &t, k.Expire.Revision, k.Expire.Attempt); r != nil {
			return r
		}
		if f.awaitsEarlierAnswer(epoch, &t) {
			return &Result{Code: StaleEpoch, Detail: "an earlier leader may have delivered the run in time"}
		}
		k.Expire.Hold = f.lockDelivery(epoch, &t)
	case *logv1.Command_Atomic:
		return f.prepareAtomic(epoch, k.Atomic)
	}
	return nil
}

func (f *FSM) prepareReschedule(epoch uint64, c *Command, m *logv1.Reschedule) *Result {
	m.Firing = f.inFlightBefore(epoch, m.Namespace, m.Id)
	if m.Now {
		return nil
	}
	if r := f.prepareDue(&m.DueMs, &m.DelayMs, &m.IsDelay); r != nil {
		return r
	}
	c.Excepted = f.exceptedByMove(m)
	return nil
}

// inFlightBefore says, for a change that takes no delivery lock, whether the timer may have been dispatched. Below
// level 1 the log has no field for the answer.
func (f *FSM) inFlightBefore(epoch uint64, namespace, id string) bool {
	if f.s.level == 0 {
		return false
	}
	t := f.s.find(space(namespace), id)
	return t.pending && f.mayBeInFlight(epoch, &t)
}

// prepareAtomic prepares the commands of a batch; one that is refused refuses all.
func (f *FSM) prepareAtomic(epoch uint64, m *logv1.Atomic) *Result {
	for i, part := range m.Commands {
		if r := f.prepareCommand(epoch, part); r != nil {
			f.release(m.Commands[:i])
			r.FailedItem = uint32(i)
			return r
		}
	}
	return nil
}

func (f *FSM) prepareComplete(epoch uint64, c *logv1.Complete) *Result {
	t := f.s.find(space(c.Namespace), c.Id)
	if r := f.staleToken(epoch, &t, c.Revision, c.Attempt, c.TokenEpoch); r != nil {
		if !c.Ahead && f.s.awaitingAnswer(&t, c.Revision).pending {
			return nil
		}
		return r
	}
	if c.Ahead {
		if r := f.staleVerdict(epoch, &t, c.Revision, c.Attempt); r != nil {
			return r
		}
		if c.TokenEpoch != epoch {
			return &Result{Code: StaleToken, Detail: "its epoch " + revisionText(c.TokenEpoch) + " is over"}
		}
	}
	f.prepareNote(&t, c)
	c.Next = nil
	if f.repeats(&t, c.Revision, c.Attempt) {
		c.Next = f.withSkippedRuns(&t, f.nextOf(&t), afterDelivery)
		c.Next.Rule = f.s.appliedRule(&t)
		if c.Ahead && f.s.level >= answersLevel { // the answer to the run before may be applied first, and give it a token revision
			c.Next.Rule = ruleHash(f.s.edit(&t).extra.Repeat)
		}
	}
	c.Hold = f.lockDelivery(epoch, &t)
	return nil
}

func (f *FSM) prepareRetry(epoch uint64, c *logv1.Retry) *Result {
	t := f.s.find(space(c.Namespace), c.Id)
	if r := f.staleToken(epoch, &t, c.Revision, c.Attempt, c.TokenEpoch); r != nil {
		if !c.Returned && f.s.awaitingAnswer(&t, c.Revision).pending {
			return nil
		}
		return r
	}
	if r := f.prepareNextAttempt(&t, c); r != nil {
		return r
	}
	c.Next = nil
	if f.repeats(&t, c.Revision, c.Attempt) {
		most := f.s.table.profiles[t.record.profile].retry.MaxAttempts
		if c.Dead || most > 0 && c.Attempt+1 >= most {
			c.Next = f.withSkippedRuns(&t, f.nextOf(&t), afterDelivery)
			c.Next.Rule = f.s.appliedRule(&t)
		}
	}
	c.Hold = f.lockDelivery(epoch, &t)
	return nil
}

// staleVerdict refuses what follows from a verdict if the timer has changed or was dispatched since.
func (f *FSM) staleVerdict(epoch uint64, t *target, revision uint64, attempt uint32) *Result {
	if epoch == f.s.epoch && (!t.pending || f.s.table.tokenRevision(&t.record) != revision || t.record.attempt != attempt) {
		return stale(t)
	}
	if t.pending && epoch == f.lead.epoch && f.lead.flags.at(t.slot)&slotInFlight != 0 {
		return &Result{Code: StaleToken, Revision: t.record.revision, Detail: "it has been handed out"}
	}
	return nil
}

// prepareDue turns a delay into a due time.
func (f *FSM) prepareDue(due, delay *int64, isDelay *bool) *Result {
	if !*isDelay {
		return nil
	}
	at, r := f.after("delay", *delay)
	if r == nil {
		*due, *delay, *isDelay = at, 0, false
	}
	return r
}

// after is the first millisecond that is the delay away from now by the leader's clock.
func (f *FSM) after(field string, delay int64) (int64, *Result) {
	if delay < 0 || delay > MaxAheadMillis {
		return 0, invalid(field, "%d ms; 0 to %d are allowed", delay, int64(MaxAheadMillis))
	}
	return f.later(f.lead.now, delay), nil
}

// later adds a delay to a reading of the clock. A clock that runs is a millisecond cut short, so unless there is
// nothing to wait for it takes one more not to be early.
func (f *FSM) later(now, delay int64) int64 {
	if delay == 0 || f.o.TestClock != nil {
		return now + delay
	}
	return now + delay + 1
}

// cancelIsLate says that a consumer may be at work on the timer, or may get it although it is cancelled.
func (f *FSM) cancelIsLate(epoch uint64, t *target) bool {
	return f.mayBeInFlight(epoch, t) || f.oldRevisionMayStart(t) || f.s.hasLapsed(t) || f.wasReturnedUnanswered(t)
}

// mayBeInFlight says that a consumer may have the timer's present revision, from this leader or an earlier one.
func (f *FSM) mayBeInFlight(epoch uint64, t *target) bool {
	return epoch == f.lead.epoch && f.lead.wasDispatched(t.slot) || f.earlierLeaderMayDispatch(epoch, t)
}

// earlierLeaderMayDispatch says that an earlier leader may have dispatched the timer, or still may: the revision is older
// than the epoch, and was due before the epoch began or within the margin after. For an at-most-once recurring timer the
// answer is about its previous run.
func (f *FSM) earlierLeaderMayDispatch(epoch uint64, t *target) bool {
	switch g := f.s.table.header(&t.record); {
	case g.Spawns:
		return false // it never is
	case g.AtMostOnce:
		// It is gone when it is dispatched. Of a recurring timer, the due time before may wait for a consumer still,
		// also by a leader before.
		return g.Fired
	}
	if epoch != f.s.epoch {
		// The entry that opens the epoch is not applied yet: its clock is at most the one given out now.
		return t.record.nextDue <= max(f.s.told, f.lead.clock)+f.failoverMargin()
	}
	return f.s.table.tokenRevision(&t.record) <= f.s.begun && t.record.nextDue <= f.s.reached+f.failoverMargin()
}

// hasLapsed says that an attempt got no answer in time: its consumer may have done the work, or still be at it.
func (s *state) hasLapsed(t *target) bool {
	if t.record.attempt == 0 {
		return false
	}
	c := s.table.body(&t.record)
	return slices.ContainsFunc(c.more().GetFailures(), (*logv1.Failure).GetLapsed)
}

// staleToken refuses what is certain to be refused by Apply, and an older epoch's token once the timer has been
// dispatched under this one. As long as the epoch's first entry is not applied the table may be behind, and nothing is
// certain.
func (f *FSM) staleToken(epoch uint64, t *target, revision uint64, attempt uint32, tokenEpoch uint64) *Result {
	if epoch != f.s.epoch {
		return nil
	}
	if !f.s.isAt(t, revision, attempt) {
		return stale(t)
	}
	if tokenEpoch > epoch {
		return forged(t, tokenEpoch, epoch)
	}
	if tokenEpoch < epoch && epoch == f.lead.epoch && f.lead.wasDispatched(t.slot) {
		r := Result{
			Code:     StaleToken,
			Revision: revision,
			Detail:   "it has been handed out again under epoch " + revisionText(epoch),
		}
		return &r
	}
	return nil
}

// prepareNextAttempt finds out when the next attempt is due.
func (f *FSM) prepareNextAttempt(t *target, c *logv1.Retry) *Result {
	if c.Returned {
		c.DueMs = f.lead.now // Apply leaves the due time as it is
		return nil
	}
	if c.HasDelay {
		at, r := f.after("retry delay", c.DelayMs)
		if r == nil {
			c.DueMs = at
		}
		return r
	}
	policy := policyOf(nil)
	if t.pending {
		policy = f.s.table.profiles[t.record.profile].retry
	}
	c.DueMs = f.lead.now + policy.backoff(c.Attempt, t.hashOf(c.Revision))
	return nil
}

// backoff is the wait after a failed delivery that had so many failures before it, spread over 90 to 110 % by salt;
// MaxBackoff is the longest of the spread.
func (p RetryPolicy) backoff(attempt uint32, salt uint64) int64 {
	const most = 1.1
	wait := min(float64(p.InitialBackoff)*math.Pow(p.Multiplier, float64(attempt)), float64(p.MaxBackoff)/most)
	spread := 0.9 + 0.2*float64(salt>>11)/float64(1<<53)
	return min(int64(math.Ceil(wait*spread)), p.MaxBackoff)
}

// hashOf spreads timers and their attempts; it is not replicated. It does not use the hash of the indexes, whose seed
// is random, so that a test with a seed does the same each time.
func (t *target) hashOf(revision uint64) uint64 {
	return (xxhash.Sum64String(t.id) ^ bits.RotateLeft64(xxhash.Sum64String(t.namespace), 32) ^ revision) * 0x9E3779B97F4A7C15
}

// lockDelivery locks a timer's delivery for a command that is proposed under the epoch. It returns 0 if the epoch is
// over, since the command will change nothing.
func (f *FSM) lockDelivery(epoch uint64, t *target) uint64 {
	if epoch != f.lead.epoch {
		return 0
	}
	return f.lead.lockDelivery(t)
}

// ReleaseLocks ends the delivery locks of prepared commands that will not be applied under their epoch, and arms their
// slots again. Do not release a command whose outcome is unknown while this replica still leads: its timer could be
// dispatched before a Cancel takes effect. Apply or the next epoch ends such a lock.
func (f *FSM) ReleaseLocks(cmds []*Command) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.release(cmds)
	f.push()
}

// release is ReleaseLocks, called with mu held.
func (f *FSM) release(cmds []*Command) {
	for _, m := range cmds {
		var c command
		c.of(m)
		c.hash = f.s.hash(c.namespace, c.id)
		f.unlockOnly(f.lead.epoch, &c)
	}
}
