package group

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/hashicorp/raft"
)

// Servers is a configuration of a group that is committed, and the entry that made it.
type Servers struct {
	Index             uint64
	Voters, Nonvoters []string
}

// Change is what is done to one server of a group. The numbers travel between nodes.
type Change uint32

// The changes. Keep changes nothing: it proves that a configuration is the latest.
const (
	Keep Change = iota
	Add         // as a non-voter
	Promote
	Demote
	Remove
)

// ErrReconfigured refuses a change that was decided on another configuration than the latest.
var ErrReconfigured = errors.New("the configuration of the group has changed meanwhile")

// Servers is the last configuration that this replica has applied. Raft v1.8.0 does not tell the index of its own.
func (r *replica) Servers() Servers {
	if s := r.appliedServers.Load(); s != nil {
		return *s
	}
	return Servers{}
}

func serversOf(index uint64, servers []raft.Server) *Servers {
	s := &Servers{Index: index, Voters: voters(servers)}
	for _, server := range servers {
		if server.Suffrage != raft.Voter {
			s.Nonvoters = append(s.Nonvoters, string(server.ID))
		}
	}
	return s
}

// applyConfiguration notes a configuration that is applied.
func (r *replica) applyConfiguration(index uint64, c raft.Configuration) {
	r.appliedServers.Store(serversOf(index, c.Servers))
	r.lease.enterTerm(0) // it counts anew: a voter that is left alone hears of nobody any more
}

// Reconfigure changes one server if the latest configuration is still that of the index, so a change that comes late
// does nothing. It returns when that is applied. Only the leader can (*NotLeaderError). A replica that is removed may
// never learn of it: its node has to close it.
func (r *replica) Reconfigure(ctx context.Context, index uint64, change Change, node string) error {
	if err := r.Read(ctx); err != nil {
		return err
	}
	latest := serversOf(index, r.servers())
	if !reflect.DeepEqual(latest, r.appliedServers.Load()) {
		return ErrReconfigured
	}
	// The futures are left alone, as all of them. Raft's loop takes the change, or does not in this time.
	running, id, wait := r.raft.Load(), raft.ServerID(node), r.c.ElectionTimeout
	switch change {
	case Keep:
		return nil
	case Add:
		running.AddNonvoter(id, raft.ServerAddress(node), index, wait)
	case Promote:
		running.AddVoter(id, raft.ServerAddress(node), index, wait)
	case Demote:
		running.DemoteVoter(id, index, wait)
	case Remove:
		running.RemoveServer(id, index, wait)
	default:
		return &InvalidError{"change", fmt.Sprint(change), fmt.Sprintf("at most %d", Remove)}
	}
	limit, cancel := context.WithTimeout(ctx, r.c.ApplyTimeout)
	defer cancel()
	_ = r.waitUntil(limit, r.leadership.epoch.Load(), func() bool { return r.Servers().Index != index })
	s := r.Servers()
	wantVoter, wantNonvoter := change == Promote, change == Add || change == Demote
	if slices.Contains(s.Voters, node) != wantVoter || slices.Contains(s.Nonvoters, node) != wantNonvoter {
		return ErrUnknown
	}
	return nil
}

// AddNonvoter adds a node to the group as a non-voter; one that it has stays as it is. It returns when
// that is committed.
func (r *replica) AddNonvoter(ctx context.Context, node string) error {
	s := r.Servers()
	if slices.Contains(s.Voters, node) || slices.Contains(s.Nonvoters, node) {
		return nil
	}
	return r.Reconfigure(ctx, s.Index, Add, node)
}
