package raftfsm

import (
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// With overlap allow, each run of a recurring timer becomes a timer of its own. No client schedules those timers, so
// nothing on a client's path could refuse them. The leader therefore asks its node before it creates any
// (Options.AdmitRuns). While the node says no, the recurring timer stays overdue, and its misfire policy decides about
// the runs afterwards.

// RunRequest asks whether runs of a recurring timer may become timers.
type RunRequest struct {
	Shard                uint32
	Namespace, ID, Queue string
	Revision             uint64
	Attempt              uint32
	// Runs is how many are due; each counts QuotaBytes against its namespace's limit of bytes.
	Runs       int
	QuotaBytes int64
}

// Command creates at most so many of the runs without asking again.
func (r RunRequest) Command(admitted int) *Command {
	return &Command{Kind: &logv1.Command_Advance{Advance: &logv1.Advance{
		Namespace: r.Namespace, Id: r.ID, Revision: r.Revision, Attempt: r.Attempt, Admitted: uint32(admitted),
	}}}
}

// prepareRuns decides which runs become timers in this entry, and where the recurring timer goes on.
func (l *leader) prepareRuns(t *target, e *edit, c *logv1.Advance, admitted int) *Result {
	r, now := e.extra.Repeat, e.lateness(l.now)
	turn := Turn{Fire: []int64{e.body.due}, Next: r.TickMs, Ended: r.HasEnd && r.TickMs > r.EndMs}
	if !e.firedByHand() {
		turn = l.o.Repeats.Turn(r, now)
	}
	runs := len(turn.Fire)
	if admitted > 0 {
		runs = min(runs, admitted)
	} else if runs > 0 && !l.admitsRuns(e, c, runs) {
		return &Result{Code: StaleEpoch, Detail: "its runs wait for their queue or their quota"}
	}
	runs = l.spawns.take(&e.body, runs)
	c.SpawnMs = turn.Fire[:runs]
	if runs < len(turn.Fire) {
		c.Next = &logv1.Next{TickMs: turn.Fire[runs], DueMs: turn.Fire[runs]} // it is due, and goes on there in the next entry
	} else {
		c.Next = l.nextAt(t, e, turn.Next, !turn.Ended)
	}
	if len(turn.Fire) > 0 {
		c.Next.Skipped = l.dropped(r, turn.Fire[0], now)
	} else {
		c.Next.Skipped = l.dropped(r, end(c.Next, now), now)
	}
	return nil
}

func (l *leader) admitsRuns(e *edit, c *logv1.Advance, runs int) bool {
	return l.o.AdmitRuns == nil || l.o.AdmitRuns(RunRequest{
		Shard:      l.o.Shard,
		Namespace:  e.profile.namespace,
		ID:         strings.Clone(c.Id),
		Queue:      e.profile.queue,
		Revision:   c.Revision,
		Attempt:    c.Attempt,
		Runs:       runs,
		QuotaBytes: e.body.runQuotaBytes(),
	})
}

// awaitsEarlierAnswer says that a run which is past its limit of lateness must not expire yet. The leader before may
// have delivered it in time and crashed, and the log does not show that. The run is too late to be delivered again, but
// its consumer gets one lease from the failover on to ack or nack it. The executor asks again every second.
func (l *leader) awaitsEarlierAnswer(epoch uint64, t *target) bool {
	if !t.pending || l.o.TestClock != nil || !l.mayBeInFlight(epoch, t) {
		return false
	}
	e := l.s.edit(t)
	expired := e.extra.ExpiryMs != 0 && l.now >= e.extra.ExpiryMs
	if e.extra.LateLimitMs == 0 || expired {
		return false
	}
	return epoch != l.s.epoch || l.now < l.s.epochClock+e.profile.retry.Lease
}

// spawns is what the due times of one entry that become timers take.
type spawns struct{ timers, bytes int }

// take is how many of so many due times may become timers in this entry: together no more than a batch may have, but of
// each recurring timer one at least.
func (s *spawns) take(c *body, most int) int {
	size := 1 + len(c.payload) + len(c.headers) + len(c.labels)
	n := min(most, max(1, min(MaxBatchItems-s.timers, (MaxBatchBytes-s.bytes)/size)))
	s.timers += n
	s.bytes += n * size
	return n
}
