package raftfsm

import (
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// The public methods for a replica that leads. Each takes the lock, and leaves most of its work to the leader.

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
	clock, rejected = f.leader.prepare(epoch, nowMs, cmds)
	f.push()
	for i := 0; f.poison != nil && i < len(cmds); i++ { // a timer that was not found may exist
		rejected[i] = &Result{Code: StaleEpoch, Detail: "the replica has stopped"}
	}
	return clock, rejected
}

// ReleaseLocks ends the delivery locks of prepared commands that will not be applied under their epoch, and arms their
// slots again. Do not release a command whose outcome is unknown while this replica still leads: its timer could be
// dispatched before a Cancel takes effect. Apply or the next epoch ends such a lock.
func (f *FSM) ReleaseLocks(cmds []*Command) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leader.release(cmds)
	f.push()
}

// Answer answers, at an instant of the leader's clock, what needs no entry: touches within their slack, applies that
// change nothing, and plans. It has a place for each command, nil for those that are to be proposed. The caller must
// find afterwards that it still leads under the epoch. It is not ok if the table does not lead under it.
func (f *FSM) Answer(epoch uint64, now int64, cmds []*Command) (answers []*Result, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.giveBack(f.fetchForLeader(cmds))
	if !f.leader.leads() || epoch != f.s.epoch {
		return nil, false
	}
	answers = f.leader.answer(now, cmds)
	f.push()
	return answers, f.poison == nil
}

// Yields reports whether commands should wait a moment: a touch locks its timer's delivery, and one after the other would
// keep it from firing at its bound. The same goes for applies.
func (f *FSM) Yields(now int64, cmds []*Command) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.o.TestClock == nil && slices.ContainsFunc(cmds, func(c *Command) bool { return f.leader.yields(c, now) })
}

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
	c.setFrom(cmd)
	wasInTable := f.s.findInTable(c.namespace, c.id).found
	defer f.giveBack(f.fetchTimer(c.namespace, c.id))
	return f.leader.growthOf(cmd, &c, wasInTable)
}

// Lead allows dispatching under the epoch. The flags and locks of another epoch are forgotten, and their slots are
// armed again. Commands that were prepared under this epoch before Lead keep their locks.
func (f *FSM) Lead(epoch uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leader.enterEpoch(epoch)
	f.leader.dispatchEpoch = epoch
	f.push()
}

// TakeOver marks the deliveries that the previous leader had in flight at a leadership transfer, so that they are not
// dispatched again and their tokens stay valid. It returns false, and marks nothing, if another epoch lies between from
// and the present one.
func (f *FSM) TakeOver(from uint64, tokens []Token) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := len(f.s.epochs)
	if f.leader.dispatchEpoch == 0 || n < 2 || f.s.epochs[n-1].Epoch != f.leader.dispatchEpoch || f.s.epochs[n-2].Epoch != from {
		return false
	}
	f.leader.markInFlight(tokens)
	return true
}

// TakeOverFromParent is TakeOver for the new shard of a split that has just opened: the tokens are those of the shard
// that was split. It returns false if this replica does not lead.
func (f *FSM) TakeOverFromParent(tokens []Token) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.leader.dispatchEpoch == 0 {
		return false
	}
	f.leader.markInFlight(tokens)
	return true
}

// Follow ends dispatching. Timers that were in flight count as due again and are armed. A delivery lock stays until its
// command is applied or released, or another epoch begins.
func (f *FSM) Follow() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leader.dispatchEpoch = 0
	f.leader.resetFlags(func(n inflight.Flags) inflight.Flags { return n &^ inflight.InFlight })
	f.push()
}

// Describe appends one DueInfo for each slot to out.
func (f *FSM) Describe(slots []uint32, out []DueInfo) []DueInfo {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.leader.describe(slots, out)
}

// Dispatch decides about each ref at an instant in Unix milliseconds, appends the Decision to out, and marks the timers
// that it delivers as in flight. The records belong to the caller. All refs are Refused unless this replica leads under
// the epoch.
func (f *FSM) Dispatch(epoch uint64, now int64, refs []Ref, out []Decision) []Decision {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.poison != nil {
		return append(out, make([]Decision, len(refs))...)
	}
	return f.leader.dispatch(epoch, now, refs, out)
}

// Outdated looks for timers to re-arm, from a slot on, at an instant of the leader's clock.
func (f *FSM) Outdated(from uint32, now int64) (page OutdatedPage) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.leader.outdated(from, now)
}

// ClockWentBack reports whether the clock is far behind a time by which this replica has armed timers. It returns true
// only once for each step back.
func (f *FSM) ClockWentBack(now int64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.leader.latestClock-now <= ClockBackMillis {
		return false
	}
	f.leader.latestClock = now
	return true
}

// ScanTestClock has the executor look at the timers of a namespace that are due by its test clock, and adds what it
// finds to o. None is due before its queue opens, and the clock does not wait for runs that the capacity left by the
// quotas has no place for. It takes as long as the namespace is large.
func (f *FSM) ScanTestClock(namespace string, opens func(queue string) int64, quotaLeft Usage, o *TestClockScan) {
	f.needOrder()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leader.scanTestClock(namespace, opens, quotaLeft, o)
	f.push()
}

// MayWait reports whether it makes no difference to anybody if these answers are proposed a little later: they complete
// deliveries whose leases last for so many milliseconds at least, of timers that end with them. Whatever is asked about
// a recurring timer meanwhile would find it in flight.
func (f *FSM) MayWait(lease int64, answers []*Command) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.leader.mayWait(lease, answers)
}

// Record returns the timer in a slot; nil if the slot is free.
func (f *FSM) Record(slot uint32) *Record {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r := f.s.table.at(slot); r.where != 0 {
		return f.s.table.deliverable(&r)
	}
	return nil
}

// Locate appends one Ref for each token to out: where the timer lies, if it is still at the delivery that the token is
// of. Else the Ref's Revision is 0.
func (f *FSM) Locate(tokens []Token, out []Ref) []Ref {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range tokens {
		k := &tokens[i]
		t := f.s.find(namespaceOrDefault(k.Namespace), k.ID)
		ref := Ref{}
		if t.found && f.s.table.tokenRevision(&t.record) == k.Revision && t.record.attempt == k.Attempt {
			ref = Ref{Slot: t.slot, Revision: k.Revision, Accepted: t.record.accepted}
		}
		out = append(out, ref)
	}
	return out
}

// Key returns the key of the timer in a slot; 0 if it has none, or the slot is free.
func (f *FSM) Key(slot uint32) (key Key) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r := f.s.table.at(slot); r.where != 0 {
		c := f.s.table.body(&r)
		key = KeyOf(c.id, wire.AsText(wire.BytesField(c.extra, extraKeyField)))
	}
	return key
}

// Webhook returns the webhook of the timer in a slot; empty if the slot is free.
func (f *FSM) Webhook(slot uint32) (w Webhook) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := f.s.table.at(slot)
	if r.where == 0 {
		return w
	}
	c := f.s.table.body(&r)
	if tag := hashTag(c.id); tag != c.id {
		w.Tag = KeyOf(c.id, tag)
	}
	wire.EachField(c.extra, func(field, _ uint64, text []byte) {
		switch field {
		case extraWebhookField:
			w.URL = string(text)
		case extraKeyField:
			w.Key = KeyOf(c.id, wire.AsText(text))
		}
	})
	return w
}

// KeyUse makes the command that records a timer's delivery for a key at an instant, for a rate with the given gap
// between deliveries; both are milliseconds. It returns nil while the shard's feature level has no such command.
func (f *FSM) KeyUse(r *Record, key string, at, gap int64) *Command {
	if f.Level() < keyUseLevel {
		return nil
	}
	queue := r.Queue
	if key == WholeQueue {
		queue, key = "", PublicQueue(queue)
	}
	return &Command{Kind: &logv1.Command_KeyUse{KeyUse: &logv1.KeyUse{
		Namespace: r.Namespace,
		Queue:     queue,
		Key:       key,
		AtMs:      at,
		UntilMs:   at + gap + f.o.ClocksApart,
	}}}
}

// KeyUsedAt is when a delivery last began for the key of the timer in a slot, in Unix milliseconds; 0 if none is
// recorded.
func (f *FSM) KeyUsedAt(slot uint32) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	table := &f.s.table
	timer := table.at(slot)
	if timer.where == 0 {
		return 0
	}
	p, timerBody := &table.profiles[timer.profile], table.body(&timer)
	return f.s.keyUsedAt(p.namespace, p.queue, timerBody.decodedExtra().GetKey())
}

// QueueUsedAt is KeyUsedAt for the rate of a whole queue.
func (f *FSM) QueueUsedAt(namespace, queue string) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.s.keyUsedAt(namespace, "", PublicQueue(queue))
}
