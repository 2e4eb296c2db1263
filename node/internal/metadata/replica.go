package metadata

import (
	"context"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard/group"
)

// Group is the number of the metadata group among a node's Raft groups.
const Group = peerrpc.MetadataGroup

const (
	// FollowerDelay is how soon followers learn of a commit that no other entry follows. It bounds how stale the state
	// of a healthy follower is.
	FollowerDelay = 200 * time.Millisecond
	// proposeTimeout bounds one proposal, unless the election time-out is longer.
	proposeTimeout = 3 * time.Second
	// snapshotEntries is after how many log entries a snapshot is taken.
	snapshotEntries = 1024
)

// Replica is this node's open replica of the metadata group. Its methods that change the state work only on the leader.
type Replica struct {
	*raftGroup
	store *Store
	// committing is held while the version of an update is checked and the update is committed.
	committing turnLock
}

// Open opens a replica on the given log. The caller then runs or closes it. One replica may be open at a time.
func (s *Store) Open(c group.Config, deps group.Deps) (*Replica, error) {
	c.CommitTimeout = FollowerDelay
	c.ApplyTimeout = max(proposeTimeout, c.ElectionTimeout)
	c.EntryCommands = 1
	c.SnapshotEntries = snapshotEntries
	g, err := group.Open(c, deps, s.machine)
	if err != nil {
		return nil, err
	}
	s.machine.attach(g)
	return &Replica{raftGroup: g, store: s, committing: newTurnLock()}, nil
}

// Run runs the replica until the context ends or it fails. Meanwhile Store.Replica returns it.
func (r *Replica) Run(ctx context.Context) error {
	r.store.replica.Store(r)
	defer r.store.replica.Store(nil)
	defer r.store.machine.Follow()
	return r.raftGroup.Run(ctx)
}

// Create commits the first state. It returns ErrFormed if there is one.
func (r *Replica) Create(ctx context.Context, cluster *logv1.CreateCluster) error {
	return r.propose(ctx, &logv1.DirectoryEntry{Kind: &logv1.DirectoryEntry_Create{Create: cluster}})
}

// PutMember adds a member, or changes its addresses, version, failure domain or disk.
func (r *Replica) PutMember(ctx context.Context, m Member) error {
	return r.propose(ctx, putMemberEntry(m.StoredAt(r.store.State().Level).Proto()))
}

func putMemberEntry(m *logv1.DirectoryMember) *logv1.DirectoryEntry {
	return &logv1.DirectoryEntry{Kind: &logv1.DirectoryEntry_PutMember{PutMember: m}}
}

// RaiseLevel raises the feature level. It returns ErrChanged unless the state is still the one that was decided on.
func (r *Replica) RaiseLevel(ctx context.Context, decidedOn *State, level uint32) error {
	raise := &logv1.SetLevel{Level: level, Version: decidedOn.Version}
	return r.propose(ctx, &logv1.DirectoryEntry{Kind: &logv1.DirectoryEntry_SetLevel{SetLevel: raise}})
}

// Commit commits a state that was made by State.Next. It returns ErrChanged if another change came first.
//
// The entry carries the whole state, so one that has lost the race must not reach the log. Callers therefore take turns,
// and the version is compared before the proposal as well as when it is applied.
func (r *Replica) Commit(ctx context.Context, next *State) error {
	if err := r.committing.lock(ctx); err != nil {
		return err
	}
	defer r.committing.unlock()
	if r.store.State().Version >= next.Version {
		return ErrChanged
	}
	return r.propose(ctx, &logv1.DirectoryEntry{Kind: &logv1.DirectoryEntry_Amend{Amend: next.Proto()}})
}

func (r *Replica) propose(ctx context.Context, e *logv1.DirectoryEntry) error {
	refusals, err := r.Propose(ctx, []*logv1.DirectoryEntry{e})
	if err != nil {
		return fmt.Errorf("commit metadata: %w", err)
	}
	return refusals[0]
}

// turnLock is a mutex whose callers are served in order, and give up when their context ends.
type turnLock chan struct{}

func newTurnLock() turnLock { return make(turnLock, 1) }

func (l turnLock) lock(ctx context.Context) error {
	select {
	case l <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (l turnLock) unlock() { <-l }
