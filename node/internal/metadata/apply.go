package metadata

import (
	"errors"
	"fmt"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// The reasons for which an entry is refused.
var (
	// ErrFormed refuses to create the cluster a second time.
	ErrFormed = errors.New("the cluster exists already")
	// ErrUnformed refuses a member before the cluster is created.
	ErrUnformed = errors.New("the cluster does not exist yet")
	// ErrDiskChanged keeps out a voter that has lost its disk, and with it the memory of its votes.
	ErrDiskChanged = errors.New("the node ID is known with another disk")
	// ErrChanged refuses an entry that was decided on an older state.
	ErrChanged = errors.New("the cluster's metadata has changed meanwhile")
	// ErrRemoved keeps out a member that was removed.
	ErrRemoved = errors.New("the node was removed from its cluster: disable its service; " +
		"with an empty data directory it would join as a new node")
)

// ErrNewer says that stored data have fields or entries which this version does not know.
var ErrNewer = errors.New("written by a newer version of carillon: start that version")

// apply returns the state after an entry. A refused entry leaves the state as it is. After a fatal error the replica must
// stop, because it cannot tell what the other replicas make of the entry.
func (s *State) apply(e *logv1.DirectoryEntry) (next *State, refusal, fatal error) {
	switch kind := e.Kind.(type) {
	case *logv1.DirectoryEntry_Create:
		if s.Formed() {
			return s, ErrFormed, nil
		}
		next = created(kind.Create)
		return next, nil, next.check()
	case *logv1.DirectoryEntry_PutMember:
		next, refusal = s.withMember(MemberFromProto(kind.PutMember))
		return next, refusal, nil
	case *logv1.DirectoryEntry_Amend:
		next, refusal = s.replacedBy(StateFromProto(kind.Amend))
		return next, refusal, nil
	case *logv1.DirectoryEntry_SetLevel:
		if kind.SetLevel.Version != s.Version || kind.SetLevel.Level <= s.Level {
			return s, ErrChanged, nil
		}
		next = s.withLevel(kind.SetLevel.Level)
		return next, nil, next.check()
	}
	return s, nil, ErrNewer
}

func created(c *logv1.CreateCluster) *State {
	return StateFromProto(&logv1.DirectoryState{
		ClusterId: c.ClusterId,
		Version:   1,
		Level:     c.Level,
		Members:   c.Members,
		Shards:    c.Shards,
		Replicas:  c.Replicas,
		Placement: c.Placement,
	})
}

// withMember adds or changes a member. A new disk must come with the next disk number, so that a late entry about an
// earlier disk changes nothing.
func (s *State) withMember(m Member) (*State, error) {
	old, known := s.Members[m.ID]
	switch {
	case !s.Formed():
		return s, ErrUnformed
	case known && m.DiskNumber != old.NextDiskNumber(m.Disk):
		return s, fmt.Errorf("%w: %s has %s, not %s", ErrDiskChanged, m.ID, old.Disk, m.Disk)
	case m.DiskNumber < s.Removed[m.ID]:
		return s, ErrRemoved
	case m.Level < s.Level:
		return s, fmt.Errorf("%w: the feature level is %d, and %s knows %d", ErrChanged, s.Level, m.ID, m.Level)
	case known && old == m:
		return s, nil
	}
	next := s.Next()
	next.Members[m.ID] = m
	delete(next.Removed, m.ID)
	return next, nil
}

func (s *State) replacedBy(next *State) (*State, error) {
	if next.Version != s.Version+1 {
		return s, ErrChanged
	}
	if err := next.check(); err != nil {
		return s, err
	}
	return next, nil
}

func (s *State) withLevel(level uint32) *State {
	next := s.Next()
	next.RaiseLevel(level)
	return next
}

// RaiseLevel sets the feature level of a state that is not shared yet. All members must know that level.
func (s *State) RaiseLevel(level uint32) {
	s.Level = level
	for id, m := range s.Members {
		m.Level = max(m.Level, level)
		s.Members[id] = m
	}
}

// check verifies what the rest of the node relies on.
func (s *State) check() error {
	if s.Level > raftfsm.NewestLevel {
		return fmt.Errorf("the cluster is at feature level %d, and this version knows up to %d: start a newer one",
			s.Level, raftfsm.NewestLevel)
	}
	placed := len(s.Placement)
	mostPlaced := min(max(s.ShardCount(), s.SplitTo), MaxShards)
	if s.Shards < 1 || s.ReplicationFactor < 1 || placed < s.ShardCount() || placed > mostPlaced {
		return fmt.Errorf("invalid metadata: %d shards, %d placed, %d replicas each", s.Shards, placed, s.ReplicationFactor)
	}
	for shard, nodes := range s.Placement {
		if len(nodes) == 0 {
			return fmt.Errorf("invalid metadata: shard %d has no replica", shard)
		}
		for _, id := range s.ReplicasOf(shard) {
			if _, ok := s.Members[id]; !ok {
				return fmt.Errorf("invalid metadata: shard %d is placed on %q, which is not a member", shard, id)
			}
		}
	}
	return nil
}
