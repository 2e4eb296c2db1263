package raftfsm

import (
	"math"
	"math/bits"

	"github.com/cespare/xxhash/v2"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
)

// Prepare writes into each command what Apply cannot know: due times, next runs, and whether a consumer may have the
// timer. It also takes the delivery locks (leader_inflight.go). prepareCommand has the case of each command.

// prepare is FSM.Prepare.
func (l *leader) prepare(epoch uint64, nowMs int64, cmds []*Command) (clock int64, rejected []*Result) {
	l.setClocks(nowMs)
	if epoch > l.epoch && epoch >= l.s.epoch {
		l.enterEpoch(epoch)
	}
	l.spawns = spawns{}
	rejected = make([]*Result, len(cmds))
	l.prefetchForPrepare(cmds)
	for i, c := range cmds {
		rejected[i] = l.prepareCommand(epoch, c)
	}
	l.forgetPlaced()
	return l.entryClock, rejected
}

func (l *leader) prepareCommand(epoch uint64, c *Command) *Result {
	defer l.s.giveBack(l.s.borrow())
	if l.o.TestClock != nil {
		l.prepareTestClock(c)
	}
	if o := &l.s.ownership; o.Closed || o.Modulus != 0 { // of a timer that is elsewhere no token is known to be stale
		var named command
		named.setFrom(c)
		if r := l.s.refuseFenced(&named); r != nil {
			return r
		}
	}
	l.prepareKnownDue(epoch, c)
	c.Excepted = nil // an earlier leader may have set it
	switch k := c.Kind.(type) {
	case *logv1.Command_Schedule:
		return l.prepareSchedule(epoch, c, k.Schedule)
	case *logv1.Command_Reschedule:
		return l.prepareReschedule(epoch, c, k.Reschedule)
	case *logv1.Command_Cancel:
		t := l.s.find(namespaceOrDefault(k.Cancel.Namespace), k.Cancel.Id)
		k.Cancel.Firing = t.found && l.cancelIsLate(epoch, &t)
		k.Cancel.Hold = l.lockDelivery(epoch, &t)
	case *logv1.Command_Pause:
		t := l.s.find(namespaceOrDefault(k.Pause.Namespace), k.Pause.Id)
		k.Pause.Firing = t.found && l.mayBeInFlight(epoch, &t)
		k.Pause.Hold = l.lockDelivery(epoch, &t)
	case *logv1.Command_Undo:
		t := l.s.find(namespaceOrDefault(k.Undo.Namespace), k.Undo.Id)
		k.Undo.Firing = t.found && l.revisionMayBeInFlight(epoch, &t)
		k.Undo.Rearm = l.rearmOfCopy(k.Undo)
		k.Undo.Hold = l.lockDelivery(epoch, &t)
	case *logv1.Command_Resume:
		t := l.s.find(namespaceOrDefault(k.Resume.Namespace), k.Resume.Id)
		k.Resume.Next, k.Resume.Revision = l.withSkippedRuns(&t, l.nextAfterPause(&t), afterPause), t.record.revision
		c.Excepted = l.exceptedByResume(&t)
	case *logv1.Command_Complete:
		return l.prepareComplete(epoch, k.Complete)
	case *logv1.Command_Retry:
		return l.prepareRetry(epoch, k.Retry)
	case *logv1.Command_Advance:
		return l.prepareAdvance(epoch, k.Advance)
	case *logv1.Command_Expire:
		t := l.s.find(namespaceOrDefault(k.Expire.Namespace), k.Expire.Id)
		if r := l.staleVerdict(epoch, &t, k.Expire.Revision, k.Expire.Attempt); r != nil {
			return r
		}
		if l.awaitsEarlierAnswer(epoch, &t) {
			return &Result{Code: StaleEpoch, Detail: "an earlier leader may have delivered the run in time"}
		}
		k.Expire.Hold = l.lockDelivery(epoch, &t)
	case *logv1.Command_Atomic:
		return l.prepareAtomic(epoch, k.Atomic)
	}
	return nil
}

func (l *leader) prepareSchedule(epoch uint64, command *Command, c *logv1.Schedule) *Result {
	c.Firing = c.IfExists == ifExistsReplace && l.inFlightBefore(epoch, c.Namespace, c.Id)
	if r := l.prepareDue(&c.DueMs, &c.DelayMs, &c.IsDelay); r != nil {
		return r
	}
	if c.Touch != nil {
		l.prepareTouch(epoch, c)
	}
	if c.Apply != nil {
		return l.prepareApply(epoch, command, c)
	}
	return l.prepareSettings(c)
}

// prepareSettings finds the first run of a recurring timer, and places a due time in its window.
func (l *leader) prepareSettings(c *logv1.Schedule) *Result {
	x := c.Extra
	if x == nil {
		return nil
	}
	if x.Repeat != nil {
		if r := l.prepareFirstRun(c, x.Repeat); r != nil {
			return r
		}
	}
	if x.WindowMs > 0 && x.WindowMs <= MaxWindowMillis && c.DueMs >= minDueMillis && c.DueMs-l.now <= MaxAheadMillis+1 {
		t := target{namespace: namespaceOrDefault(c.Namespace), id: c.Id}
		c.DueMs = l.place(c.DueMs, x.WindowMs, x.ExpiryMs, t.hashOf(l.s.index))
	}
	return nil
}

// place is a due time from tick on, at most window later and before the expiry (0 for none), in the second with the
// fewest timers. It counts for the other commands of the same Prepare.
func (l *leader) place(tick, window, expiry int64, salt uint64) int64 {
	last := min(tick+window, maxDueMillis)
	if expiry != 0 {
		last = min(last, expiry-1)
	}
	if last <= tick {
		return tick
	}
	if l.s.load == nil {
		l.s.load = l.s.countLoad()
	}
	due := l.s.load.Place(tick, last, salt)
	l.s.load.Add(due, 1)
	l.placed = append(l.placed, due)
	return due
}

// forgetPlaced is called when a Prepare or an Answer is over: what becomes of its due times is for Apply to say.
func (l *leader) forgetPlaced() {
	for _, due := range l.placed {
		l.s.load.Add(due, -1)
	}
	l.placed = l.placed[:0]
}

func (l *leader) prepareReschedule(epoch uint64, c *Command, m *logv1.Reschedule) *Result {
	m.Firing = l.inFlightBefore(epoch, m.Namespace, m.Id)
	if m.Now {
		return nil
	}
	if r := l.prepareDue(&m.DueMs, &m.DelayMs, &m.IsDelay); r != nil {
		return r
	}
	c.Excepted = l.exceptedByMove(m)
	return nil
}

func (l *leader) prepareComplete(epoch uint64, c *logv1.Complete) *Result {
	t := l.s.find(namespaceOrDefault(c.Namespace), c.Id)
	if r := l.staleToken(epoch, &t, c.Revision, c.Attempt, c.TokenEpoch); r != nil {
		if !c.Ahead && l.s.awaitingAnswer(&t, c.Revision).found {
			return nil
		}
		return r
	}
	if c.Ahead {
		if r := l.staleVerdict(epoch, &t, c.Revision, c.Attempt); r != nil {
			return r
		}
		if c.TokenEpoch != epoch {
			return &Result{Code: StaleToken, Detail: "its epoch " + revisionText(c.TokenEpoch) + " is over"}
		}
	}
	l.prepareNote(&t, c)
	c.Next = nil
	if l.isRecurringAt(&t, c.Revision, c.Attempt) {
		c.Next = l.withSkippedRuns(&t, l.nextAfterDelivery(&t), afterDelivery)
		c.Next.Rule = l.s.appliedRule(&t)
		if c.Ahead && l.s.level >= answersLevel { // the answer to the run before may be applied first, and give it a token revision
			c.Next.Rule = ruleHash(l.s.edit(&t).extra.Repeat)
		}
	}
	c.Hold = l.lockDelivery(epoch, &t)
	return nil
}

// prepareNote drops the note of an ack if nothing would keep it.
func (l *leader) prepareNote(t *target, ack *logv1.Complete) {
	if ack.Note == "" {
		return
	}
	if l.s.level < ReportingLevel || t.found && l.s.table.reportingOf(&t.record).keepRuns == 0 {
		ack.Note = ""
	}
}

func (l *leader) prepareRetry(epoch uint64, c *logv1.Retry) *Result {
	t := l.s.find(namespaceOrDefault(c.Namespace), c.Id)
	if r := l.staleToken(epoch, &t, c.Revision, c.Attempt, c.TokenEpoch); r != nil {
		if !c.Returned && l.s.awaitingAnswer(&t, c.Revision).found {
			return nil
		}
		return r
	}
	if r := l.prepareNextAttempt(&t, c); r != nil {
		return r
	}
	c.Next = nil
	if l.isRecurringAt(&t, c.Revision, c.Attempt) {
		most := l.s.table.profiles[t.record.profile].retry.MaxAttempts
		if c.Dead || most > 0 && c.Attempt+1 >= most {
			c.Next = l.withSkippedRuns(&t, l.nextAfterDelivery(&t), afterDelivery)
			c.Next.Rule = l.s.appliedRule(&t)
		}
	}
	c.Hold = l.lockDelivery(epoch, &t)
	return nil
}

// prepareNextAttempt finds out when the next attempt is due.
func (l *leader) prepareNextAttempt(t *target, c *logv1.Retry) *Result {
	if c.Returned {
		c.DueMs = l.now // Apply leaves the due time as it is
		return nil
	}
	if c.HasDelay {
		at, r := l.dueAfter("retry delay", c.DelayMs)
		if r == nil {
			c.DueMs = at
		}
		return r
	}
	policy := policyOf(nil)
	if t.found {
		policy = l.s.table.profiles[t.record.profile].retry
	}
	c.DueMs = l.now + policy.backoff(c.Attempt, t.hashOf(c.Revision))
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

// prepareAtomic prepares the commands of a batch; one that is refused refuses all.
func (l *leader) prepareAtomic(epoch uint64, m *logv1.Atomic) *Result {
	for i, part := range m.Commands {
		if r := l.prepareCommand(epoch, part); r != nil {
			l.release(m.Commands[:i])
			r.FailedItem = uint32(i)
			return r
		}
	}
	return nil
}

// staleToken refuses what is certain to be refused by Apply, and an older epoch's token once the timer has been
// dispatched under this one. As long as the epoch's first entry is not applied the table may be behind, and nothing is
// certain.
func (l *leader) staleToken(epoch uint64, t *target, revision uint64, attempt uint32, tokenEpoch uint64) *Result {
	if epoch != l.s.epoch {
		return nil
	}
	if !l.s.tokenMatches(t, revision, attempt) {
		return stale(t)
	}
	if tokenEpoch > epoch {
		return futureEpoch(t, tokenEpoch, epoch)
	}
	if tokenEpoch < epoch && epoch == l.epoch && l.wasDispatched(t.slot) {
		r := Result{
			Code:     StaleToken,
			Revision: revision,
			Detail:   "it has been handed out again under epoch " + revisionText(epoch),
		}
		return &r
	}
	return nil
}

// staleVerdict refuses what follows from a verdict if the timer has changed or was dispatched since.
func (l *leader) staleVerdict(epoch uint64, t *target, revision uint64, attempt uint32) *Result {
	if epoch == l.s.epoch && (!t.found || l.s.table.tokenRevision(&t.record) != revision || t.record.attempt != attempt) {
		return stale(t)
	}
	if t.found && epoch == l.epoch && l.flags.At(t.slot)&inflight.InFlight != 0 {
		return &Result{Code: StaleToken, Revision: t.record.revision, Detail: "it has been handed out"}
	}
	return nil
}

// Two times go into an entry. The leader's own clock is what delays, recurring timers and back-offs count from. The
// clock of the entry is the log's: it stands still while the leader's is a little behind the entry before, as after a
// change of leaders, so that what is remembered stays in order.

// setClocks sets the two times for the commands that are prepared next.
func (l *leader) setClocks(now int64) {
	last := max(l.entryClock, l.lastEntryClock)
	l.now, l.entryClock = now, now
	l.latestClock = max(l.latestClock, now)
	if now < last && last-now <= stillMillis {
		l.entryClock = last
	}
}

// logClock is the clock of the log when the entry that is prepared is applied.
func (l *leader) logClock() int64 {
	if l.o.TestClock != nil {
		return l.now
	}
	if l.s.level == 0 {
		return max(l.s.clock, l.entryClock)
	}
	return l.entryClock
}

// prepareDue turns a delay into a due time.
func (l *leader) prepareDue(due, delay *int64, isDelay *bool) *Result {
	if !*isDelay {
		return nil
	}
	at, r := l.dueAfter("delay", *delay)
	if r == nil {
		*due = at
		*delay = 0
		*isDelay = false
	}
	return r
}

// dueAfter is the first millisecond that is the delay away from now by the leader's clock.
func (l *leader) dueAfter(field string, delay int64) (int64, *Result) {
	if delay < 0 || delay > MaxAheadMillis {
		return 0, invalid(field, "%d ms; 0 to %d are allowed", delay, int64(MaxAheadMillis))
	}
	return l.addDelay(l.now, delay), nil
}

// addDelay adds a delay to a reading of the clock. A clock that runs is a millisecond cut short, so unless there is
// nothing to wait for it takes one more not to be early.
func (l *leader) addDelay(now, delay int64) int64 {
	if delay == 0 || l.o.TestClock != nil {
		return now + delay
	}
	return now + delay + 1
}

// prefetchForPrepare loads the timers of the commands that Prepare and Answer look at most.
func (l *leader) prefetchForPrepare(cmds []*Command) {
	s, sum := l.s, uint64(0)
	hashes := l.hashes[:0]
	for _, c := range cmds {
		switch k := c.Kind.(type) {
		case *logv1.Command_Complete:
			hashes = append(hashes, s.hash(namespaceOrDefault(k.Complete.Namespace), k.Complete.Id))
		case *logv1.Command_Schedule:
			if k.Schedule.Touch != nil {
				hashes = append(hashes, s.hash(namespaceOrDefault(k.Schedule.Namespace), k.Schedule.Id))
			}
		case *logv1.Command_Cancel:
			hashes = append(hashes, s.hash(namespaceOrDefault(k.Cancel.Namespace), k.Cancel.Id))
		}
	}
	l.hashes = hashes
	for _, hash := range hashes {
		sum += s.byKey.Prefetch(hash)
	}
	slots := l.slots[:0]
	for _, hash := range hashes {
		if slot, ok := s.byKey.Guess(hash); ok {
			slots = append(slots, slot)
		}
	}
	l.slots = slots
	l.prefetched = sum + s.table.prefetchSlots(slots, (*view).prefetch)
}
