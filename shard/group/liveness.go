package group

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/raftlib"
)

// liveness is one replica's side of the Heartbeats. On a leader it answers Raft's heartbeats with what the joint
// heartbeats bring. On a follower it keeps Raft's time-out off while joint heartbeats come, and has the leader replaced
// when a majority misses them.
type liveness struct {
	r *replica // set before sharing
	// suspectedLeader holds at most one leader that a majority misses.
	suspectedLeader chan string

	mu sync.Mutex
	// What follows is guarded by mu. followers are those that accepted the last joint heartbeat; nil unless run runs.
	// changed tells of them.
	followers map[raft.ServerAddress]*follower
	changed   sync.Cond
	// leader is whose joint heartbeat was accepted last, at heardAt and in term; empty while Raft's time-out is on.
	leader  raft.ServerAddress
	term    uint64
	heardAt time.Time
	// suspectedAt has the others that miss that leader, too, and when they said so last.
	suspectedAt map[raft.ServerAddress]time.Time
}

// follower is what a leader knows of one from its answer to a joint heartbeat.
type follower struct {
	term, commit uint64
	// round changes with every second joint heartbeat, which is often enough for Raft's own lease.
	round int64
	// forced is true if a reader waits: the next heartbeat is sent by itself.
	forced bool
}

func newLiveness(r *replica) *liveness {
	l := &liveness{r: r, suspectedLeader: make(chan string, 1), suspectedAt: map[raft.ServerAddress]time.Time{}}
	l.changed.L = &l.mu
	return l
}

// run takes part in the joint heartbeats until the context ends.
func (l *liveness) run(ctx context.Context, heartbeats *Heartbeats) {
	l.r.raft.Load().RegisterObserver(raft.NewObserver(nil, false, l.observeState))
	l.updateFollowers(func() { l.followers = map[raft.ServerAddress]*follower{} })
	defer l.updateFollowers(func() { l.followers = nil })
	defer heartbeats.join(l)()
	for {
		select {
		case leader := <-l.suspectedLeader:
			if heartbeats.c.MayLead() {
				l.r.takeOver(ctx, leader, l.stillSuspects)
			}
		case <-ctx.Done():
			return
		}
	}
}

// updateFollowers changes the followers, and wakes the heartbeats that wait for them.
func (l *liveness) updateFollowers(how func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	how()
	l.changed.Broadcast()
}

// collectClaims makes this replica's claims for the next joint heartbeats, and returns when it is to be asked again at
// the latest.
func (l *liveness) collectClaims(now time.Time, awake time.Duration, add func(claim)) time.Duration {
	r, self := l.r, l.r.transport.LocalAddr()
	l.mu.Lock()
	defer l.mu.Unlock()
	var led []raft.Server
	term, leads := leadsTerm(r.raft.Load())
	if leads && !r.leadership.silent.Load() {
		led = r.servers()
	}
	l.claimLead(led, term, add)
	had := len(l.followers)
	maps.DeleteFunc(l.followers, func(node raft.ServerAddress, _ *follower) bool {
		return !slices.ContainsFunc(led, func(s raft.Server) bool { return s.Address == node })
	})
	if len(l.followers) != had {
		l.changed.Broadcast()
	}
	if l.leader == "" {
		return raftlib.Never
	}
	silence := min(l.silence(now), awake)
	if silence < r.c.LeaseTimeout {
		return r.c.LeaseTimeout - silence
	}
	servers := r.servers()
	for _, s := range servers {
		if s.Suffrage == raft.Voter && s.Address != self && s.Address != l.leader {
			add(claim{l, s, l.term, claimSuspects})
		}
	}
	// Raft times out as soon as it may again, so the survivors let it one after the other.
	if turn := max(0, turnOf(servers, self, l.leader, r.c.ID)); silence >= r.c.HeartbeatTimeout*time.Duration(3+turn)/2 {
		l.setLeader("")
	}
	return raftlib.Never
}

// claimLead makes the claims of a leader for the servers that it leads.
func (l *liveness) claimLead(led []raft.Server, term uint64, add func(claim)) {
	if len(led) == 0 {
		return
	}
	self := l.r.transport.LocalAddr()
	oldest, retains := l.r.retention.oldestNeeded()
	for _, s := range led {
		if s.Address == self {
			continue
		}
		add(claim{l, s, term, claimLeads})
		if retains {
			add(claim{l, s, oldest, claimRetains})
		}
	}
}

// heartbeatAccepted notes that a server has accepted a joint heartbeat of this leader.
func (l *liveness) heartbeatAccepted(by raft.Server, term, commit uint64, sent time.Time) {
	l.r.lease.recordContact(by.ID, term, sent)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.followers == nil {
		return
	}
	f := l.followers[by.Address]
	if f == nil {
		f = &follower{forced: true} // a reader may have come since the joint heartbeat was sent
		l.followers[by.Address] = f
	}
	f.term, f.commit = term, commit
	if round := sent.UnixNano() / int64(2*l.r.c.LeaseTimeout/heartbeatsPerLease); round != f.round {
		f.round = round
		l.changed.Broadcast()
	}
}

// heartbeatRejected leaves a node to Raft's own heartbeats.
func (l *liveness) heartbeatRejected(by raft.ServerAddress) {
	l.updateFollowers(func() { delete(l.followers, by) })
}

// forceHeartbeats has the next heartbeat to each follower sent by itself.
func (l *liveness) forceHeartbeats() {
	l.updateFollowers(func() {
		for _, f := range l.followers {
			f.forced = true
		}
	})
}

// awaitHeartbeat delays a heartbeat of Raft until a node's joint heartbeat was accepted in its place. False says that
// it has to be sent.
func (l *liveness) awaitHeartbeat(to raft.ServerAddress, term uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.followers[to]
	if f == nil {
		return false
	}
	for round := f.round; l.followers[to] == f && f.term == term; l.changed.Wait() {
		if f.forced {
			f.forced = false
			return false
		}
		if f.round != round {
			return true
		}
	}
	return false
}

// isRedundant reports whether an append has no entries, and the follower has committed all that it speaks of.
func (l *liveness) isRedundant(to raft.ServerAddress, args *raft.AppendEntriesRequest) bool {
	if len(args.Entries) > 0 {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.followers[to]
	return f != nil && f.term == args.Term && f.commit >= args.PrevLogEntry
}

// acceptHeartbeat accepts a joint heartbeat if Raft knows its sender as the leader of its term: a joint heartbeat
// changes neither. One whose disk hangs counts for no majority.
func (l *liveness) acceptHeartbeat(leader raft.ServerAddress, term uint64, now time.Time) bool {
	r, running := l.r, l.r.raft.Load()
	l.mu.Lock()
	defer l.mu.Unlock()
	if running.State() != raft.Follower || r.Leader() != string(leader) || running.CurrentTerm() != term {
		return false
	}
	l.setLeader(leader)
	l.term, l.heardAt = term, now
	return r.disk.checkWriteAge(r.c.WriteTimeout) < r.c.LeaseTimeout
}

// silence is for how long neither a joint heartbeat nor a message of Raft has come that a leader's lease could rest on.
// Called with mu held.
func (l *liveness) silence(now time.Time) time.Duration {
	return min(now.Sub(l.heardAt), time.Since(l.r.raft.Load().LastContact()))
}

// recordSuspicion is told that another node misses the leader of a term, and reports whether this one does. When a
// majority does, the leader's lease is over.
func (l *liveness) recordSuspicion(other raft.ServerAddress, term uint64, now time.Time, awake time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.leader == "" || l.term != term || min(l.silence(now), awake) < l.r.c.LeaseTimeout {
		return false
	}
	l.suspectedAt[other] = now
	if l.majoritySuspects(now) {
		select {
		case l.suspectedLeader <- string(l.leader):
		default:
		}
	}
	return true
}

// clearSuspicion is told that another node does not miss the leader, or has not answered.
func (l *liveness) clearSuspicion(other raft.ServerAddress) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.suspectedAt, other)
}

// majoritySuspects goes by what the others have said in their last joint heartbeats: one that has missed the leader may
// hear it again. Called with mu held.
func (l *liveness) majoritySuspects(now time.Time) bool {
	all, agree := l.r.Voters(), 1
	for _, voter := range all {
		if now.Sub(l.suspectedAt[raft.ServerAddress(voter)]) < l.r.c.LeaseTimeout/(heartbeatsPerLease-1) {
			agree++
		}
	}
	return agree > len(all)/2
}

// stillSuspects reports whether a majority suspects the leader or one of that majority has stood in vain, and no leader
// or better candidate has been heard since.
func (l *liveness) stillSuspects() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.r.d.Monotonic()
	return l.silence(now) >= l.r.c.LeaseTimeout && (l.majoritySuspects(now) || l.r.Leader() == "")
}

// observeState gives Raft its time-outs back before it acts as a candidate. It is told of all that Raft observes, by
// Raft's loop, and wants none of it.
func (l *liveness) observeState(o *raft.Observation) bool {
	if state, ok := o.Data.(raft.RaftState); ok && state != raft.Follower {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.setLeader("")
	}
	return false
}

// setLeader turns Raft's time-outs off for a leader that sends joint heartbeats, and on without one. Called with mu
// held.
func (l *liveness) setLeader(leader raft.ServerAddress) {
	if (leader == "") != (l.leader == "") {
		running := l.r.raft.Load()
		c := running.ReloadableConfig()
		c.HeartbeatTimeout, c.ElectionTimeout = raftlib.Never, raftlib.Never
		if leader == "" {
			c.HeartbeatTimeout, c.ElectionTimeout = l.r.c.HeartbeatTimeout, l.r.c.ElectionTimeout
		}
		if err := running.ReloadConfig(c); err != nil {
			panic("group: Raft refuses time-outs that are no shorter than those it began with: " + err.Error())
		}
	}
	l.leader = leader
}
