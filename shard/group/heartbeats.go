package group

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// heartbeatsPerLease is how many heartbeats a node sends within a lease.
const heartbeatsPerLease = 4

// HeartbeatConfig is what Heartbeats need of their node.
type HeartbeatConfig struct {
	// Lease is the LeaseTimeout of the groups, Monotonic their clock.
	Lease     time.Duration
	Monotonic func() time.Time
	// Send brings a heartbeat to the Answer of another node, ahead of other traffic, and returns what that says.
	Send func(ctx context.Context, node string, heartbeat []byte) ([]byte, error)
	// MayLead reports whether this node wants to lead in place of one that is missed.
	MayLead func() bool
}

// Heartbeats carries the heartbeats of all groups of a node in one message for each other node, so that idle groups
// cost little. Where such a joint heartbeat is not understood, as by a node of an older version, Raft's own heartbeats
// and time-outs take over.
type Heartbeats struct {
	c HeartbeatConfig // set before sharing

	mu sync.Mutex
	// What follows is guarded by mu. groups is replaced, never changed. sending has the nodes whose answer is waited
	// for.
	groups  map[uint32]*liveness
	sending map[raft.ServerAddress]bool
	// tickedAt is when Run looked last, and awakeSince from when on it did so in time: a process that stood still has
	// missed nobody.
	tickedAt, awakeSince time.Time
}

// NewHeartbeats makes them; Run has to last as long as any of their groups runs.
func NewHeartbeats(c HeartbeatConfig) *Heartbeats {
	return &Heartbeats{c: c, groups: map[uint32]*liveness{}, sending: map[raft.ServerAddress]bool{}}
}

// A claim is what a heartbeat says of one group: the sender leads it in the term, or misses the leader of the term. It
// travels as group (4 bytes), term (8) and kind (1), little-endian. Its answer has 8 bytes: 0 for no, else the
// receiver's commit index and 1. A leader may add from which entry on it retains its log: that claim has the index in
// the place of the term, and is answered with 0, as it is by versions that do not know it.
type claim struct {
	group *liveness
	to    raft.Server
	term  uint64
	kind  byte
}

const (
	claimLeads, claimSuspects, claimRetains byte = 1, 2, 3
	claimBytes, answerBytes                      = 13, 8
)

// join has a replica served until leave is called.
func (b *Heartbeats) join(l *liveness) (leave func()) {
	change := func(how func()) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.groups = maps.Clone(b.groups)
		how()
	}
	change(func() { b.groups[l.r.c.ID] = l })
	return func() {
		change(func() { maps.DeleteFunc(b.groups, func(_ uint32, other *liveness) bool { return other == l }) })
	}
}

// Run sends heartbeats until the context ends: at each instant of a grid, and as soon as a leader is missed.
func (b *Heartbeats) Run(ctx context.Context) error {
	var sends sync.WaitGroup
	defer sends.Wait()
	every := b.c.Lease / heartbeatsPerLease
	next := time.NewTimer(every)
	defer next.Stop()
	for {
		select {
		case <-next.C:
		case <-ctx.Done():
			return nil
		}
		now := b.c.Monotonic()
		groups, awake := b.view(now)
		b.mu.Lock()
		b.tickedAt = now
		b.mu.Unlock()
		wait, byNode := untilGrid(now, every), map[raft.ServerAddress][]claim{}
		add := func(c claim) { byNode[c.to.Address] = append(byNode[c.to.Address], c) }
		for _, l := range groups {
			wait = min(wait, l.collectClaims(now, awake, add))
		}
		for node, claims := range byNode {
			if b.setSending(node, true) {
				sends.Go(func() {
					defer b.setSending(node, false)
					b.send(ctx, node, claims)
				})
			}
		}
		next.Reset(max(wait-b.c.Monotonic().Sub(now), every/10))
	}
}

// untilGrid is how long it is to the next multiple of step. What waits for that shares a wake-up with all else that
// does.
func untilGrid(now time.Time, step time.Duration) time.Duration {
	return now.Truncate(step).Add(step).Sub(now)
}

// view returns the groups, and for how long this process has not stood still.
func (b *Heartbeats) view(now time.Time) (groups map[uint32]*liveness, awake time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.tickedAt) > b.c.Lease*3/4 {
		b.awakeSince = now
	}
	return b.groups, now.Sub(b.awakeSince)
}

// setSending reports whether it has changed anything.
func (b *Heartbeats) setSending(node raft.ServerAddress, is bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	was := b.sending[node]
	b.sending[node] = is
	return was != is
}

// send sends one heartbeat and tells the groups the answers. No answer within the lease is a no to all.
func (b *Heartbeats) send(ctx context.Context, node raft.ServerAddress, claims []claim) {
	heartbeat := make([]byte, 0, len(claims)*claimBytes)
	for _, c := range claims {
		heartbeat = binary.LittleEndian.AppendUint32(heartbeat, c.group.r.c.ID)
		heartbeat = append(binary.LittleEndian.AppendUint64(heartbeat, c.term), c.kind)
	}
	ctx, cancel := context.WithTimeout(ctx, b.c.Lease)
	defer cancel()
	sent := b.c.Monotonic()
	answers, err := b.c.Send(ctx, string(node), heartbeat)
	if err != nil || len(answers) != len(claims)*answerBytes {
		answers = make([]byte, len(claims)*answerBytes)
	}
	now := b.c.Monotonic()
	_, awake := b.view(now)
	for i, c := range claims {
		switch answer := binary.LittleEndian.Uint64(answers[i*answerBytes:]); {
		case c.kind == claimRetains:
		case c.kind == claimLeads && answer > 0:
			c.group.heartbeatAccepted(c.to, c.term, answer-1, sent)
		case c.kind == claimLeads:
			c.group.heartbeatRejected(node)
		case answer > 0:
			c.group.recordSuspicion(node, c.term, now, awake)
		default:
			c.group.clearSuspicion(node)
		}
	}
}

// Answer answers the heartbeat of another node. It waits for nothing.
func (b *Heartbeats) Answer(from string, heartbeat []byte) ([]byte, error) {
	if len(heartbeat)%claimBytes != 0 {
		return nil, fmt.Errorf("invalid heartbeat of %d bytes: expected a multiple of %d", len(heartbeat), claimBytes)
	}
	node, now := raft.ServerAddress(from), b.c.Monotonic()
	groups, awake := b.view(now)
	answers := make([]byte, 0, len(heartbeat)/claimBytes*answerBytes)
	for c := range slices.Chunk(heartbeat, claimBytes) {
		l, term, kind := groups[binary.LittleEndian.Uint32(c)], binary.LittleEndian.Uint64(c[4:]), c[12]
		answer := uint64(0)
		agrees := false
		switch {
		case l == nil:
		case kind == claimLeads:
			l.r.lease.observeTerm(term)
			agrees = l.acceptHeartbeat(node, term, now)
		case kind == claimSuspects:
			agrees = l.recordSuspicion(node, term, now, awake)
		case kind == claimRetains && l.r.Leader() == from:
			l.r.retention.recordLeaderMinimum(term, now)
		}
		if agrees {
			answer = l.r.raft.Load().CommitIndex() + 1
		}
		answers = binary.LittleEndian.AppendUint64(answers, answer)
	}
	return answers, nil
}
