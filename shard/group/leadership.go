package group

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/raftlib"
)

// wedgedAfter is how many election time-outs an entry may be in flight, while the lease is held, until the group counts
// as wedged: 6 s by default. Slow disks of followers can hold an entry up for seconds, and a restart would not make
// them faster.
const wedgedAfter = 12

// silentAfter is how many election time-outs a write of the leader may take until it is silent, so that the others
// elect one whose disk works: 1 s by default.
const silentAfter = 2

// epoch is a term in which this replica is the established leader: from when it has applied the term's first entry
// until the term ends.
type epoch struct {
	term uint64
	// ended is closed when it is over.
	ended chan struct{}
}

func (e *epoch) hasEnded() bool {
	if e == nil {
		return false
	}
	select {
	case <-e.ended:
		return true
	default:
		return false
	}
}

// leadership follows what Raft decides: it proposes the first entry of a term, begins the epoch, and ends it.
type leadership struct {
	r *replica // set before sharing
	// wake holds at most one signal. Any signal means: the term may have changed.
	wake chan struct{}
	// appliedTerm is the term whose first entry was applied here last. Written by the goroutine that applies.
	appliedTerm atomic.Uint64
	// epoch is nil unless this replica leads.
	epoch atomic.Pointer[epoch]

	// silent is true if a write of this leader hangs.
	silent atomic.Bool
	// transferring is true if leadership is being handed over, or if this has failed and proposing is not resumed yet.
	transferring atomic.Bool
	// resuming is true if a transfer has failed: when another first entry is applied, proposing goes on.
	resuming atomic.Bool
	// transferErr is why the successor could not be asked.
	transferErr atomic.Pointer[error]
	// transfers lets one transfer happen at a time.
	transfers sync.Mutex

	// wonTerm is the term that this replica has won last, firstEntrySentAt when its first entry was sent last. Touched
	// by run alone.
	wonTerm          uint64
	firstEntrySentAt time.Time
	// heldAt is when the lease was last seen held, progressAt when the replica was last seen to apply something, up to
	// lastApplied. Touched by run alone.
	heldAt, progressAt time.Time
	lastApplied        uint64
}

func newLeadership(r *replica) *leadership {
	return &leadership{r: r, wake: make(chan struct{}, 1)}
}

// firstEntryApplied is called when the first entry of a term, which this replica proposed in that same term, is applied
// here.
func (l *leadership) firstEntryApplied(term uint64) {
	l.appliedTerm.Store(term)
	signal(l.wake)
}

// run looks at Raft whenever it is told to, and a few times per time-out, a follower less often, until the context
// ends.
func (l *leadership) run(ctx context.Context) {
	tick := time.NewTimer(raftlib.Never)
	defer tick.Stop()
	changed := l.r.raft.Load().LeaderCh() // Raft waits for nobody to read it
	for {
		l.reconcile()
		every := l.r.c.HeartbeatTimeout * 2 / 5
		if l.wonTerm == 0 {
			every *= 5
		}
		tick.Reset(untilGrid(l.r.d.Monotonic(), every))
		select {
		case <-changed:
		case <-l.wake:
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// reconcile compares what Raft says with what this replica does.
func (l *leadership) reconcile() {
	l.r.proposals.expire()
	l.silent.Store(l.r.disk.checkWriteAge(l.r.c.WriteTimeout) > silentAfter*l.r.c.ElectionTimeout)
	term, leads := leadsTerm(l.r.raft.Load())
	switch {
	case !leads:
		if l.wonTerm != 0 {
			resigned := term == l.wonTerm
			l.follow()
			if resigned && l.r.d.Resigned != nil {
				l.r.d.Resigned()
			}
		}
	case term != l.wonTerm:
		if l.wonTerm != 0 {
			l.follow()
		}
		l.proposeFirstEntry(term)
	case l.epoch.Load() == nil:
		if l.appliedTerm.Load() == term {
			l.lead(term)
		} else {
			l.retryFirstEntry()
		}
	case l.resuming.Load():
		if l.appliedTerm.Load() == term {
			l.endTransfer()
			l.r.proposals.setRole(leading, term, nil)
		} else {
			l.retryFirstEntry()
		}
	}
	if l.epoch.Load() != nil {
		l.checkProgress(term)
	}
}

// leadsTerm reads the term and whether this replica leads in it. The two are read at different times, so the term is
// read again: it only grows, and if it is the same the replica was leader in it.
func leadsTerm(r *raft.Raft) (term uint64, leads bool) {
	for {
		term = r.CurrentTerm()
		leads = r.State() == raft.Leader
		if r.CurrentTerm() == term {
			return term, leads
		}
	}
}

// proposeFirstEntry proposes the first entry of the term. It is the barrier: when it is applied here, so is all that
// was committed before.
func (l *leadership) proposeFirstEntry(term uint64) {
	l.wonTerm, l.firstEntrySentAt = term, l.r.d.Monotonic()
	l.r.lease.enterTerm(term)
	l.r.proposals.setRole(opening, term, nil)
	l.r.log.Debug("election won; committing the term's first entry", "epoch", term)
}

// retryFirstEntry proposes the first entry again if the one before may have been refused.
func (l *leadership) retryFirstEntry() {
	if now := l.r.d.Monotonic(); now.Sub(l.firstEntrySentAt) > l.r.c.ElectionTimeout {
		l.firstEntrySentAt = now
		l.r.proposals.requestFirstEntry()
	}
}

// lead makes the term an epoch: the replica starts to lead and to propose.
func (l *leadership) lead(term uint64) {
	l.heldAt = l.r.d.Monotonic()
	l.epoch.Store(&epoch{term: term, ended: make(chan struct{})})
	l.r.state.Lead(term)
	l.r.proposals.setRole(leading, term, nil)
	l.r.log.Info("leadership acquired", "epoch", term)
}

// follow stops both.
func (l *leadership) follow() {
	l.r.state.Follow()
	if old := l.epoch.Swap(nil); old != nil {
		close(old.ended)
		l.r.log.Info("leadership ended", "epoch", old.term)
	}
	l.endTransfer()
	l.wonTerm = 0
	l.r.proposals.setRole(following, 0, l.r.NotLeader())
}

// endTransfer ends a transfer that has failed, once.
func (l *leadership) endTransfer() {
	if l.resuming.Swap(false) {
		l.r.state.Resume()
		l.transferring.Store(false)
	}
}

// checkProgress looks after what is in flight. If no majority has answered for an election time-out (and Raft has not
// noticed: its loop waits for the disk, or the process was frozen) the waiters are told that the outcome is unknown. If
// the majority answers, the disk is not waited for, and yet an entry does not come through, the group is wedged and the
// replica stops.
func (l *leadership) checkProgress(term uint64) {
	now, limit := l.r.d.Monotonic(), l.r.c.ElectionTimeout
	if !l.r.lease.held(term) {
		if now.Sub(l.heldAt) > limit {
			l.r.proposals.failWaiters()
		}
		return
	}
	l.heldAt = now
	if l.r.state.Behind() {
		l.r.proposals.requestEntry()
	}
	if applied := l.r.applied.Load(); applied != l.lastApplied {
		l.lastApplied, l.progressAt = applied, now // it works off what came before
	}
	at, found := l.r.proposals.oldestInFlight()
	if !found || l.r.disk.checkWriteAge(l.r.c.WriteTimeout) > limit {
		return
	}
	if l.r.awaitsTransfer() {
		l.progressAt = now
		return
	}
	if wait := min(now.Sub(at), now.Sub(l.progressAt)); wait > wedgedAfter*limit {
		l.r.log.Error("entry not applied although a quorum answers; stopping the replica",
			"epoch", term, "waited", wait)
		l.r.Fail(ErrWedged)
	}
}

// Holds reports whether this replica leads, holds its lease and is not handing the leadership over: whether it may act as
// the leader now.
func (r *replica) Holds() bool {
	e := r.leadership.epoch.Load()
	if e == nil || r.leadership.transferring.Load() {
		return false
	}
	// Raft announces that it has stepped down only after it has stored its vote, which may have elected the next leader.
	term, leads := leadsTerm(r.raft.Load())
	return leads && term == e.term && r.lease.held(e.term)
}

// Epoch is that under which this replica leads; 0 if it does not.
func (r *replica) Epoch() uint64 {
	if e := r.leadership.epoch.Load(); e != nil {
		return e.term
	}
	return 0
}
