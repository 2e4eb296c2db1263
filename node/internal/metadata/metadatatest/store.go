// Package metadatatest gives the tests of components a working metadata.Store without a cluster. The store is the real
// one, on a Raft group of one replica in memory. Use it inside a testing/synctest bubble, where its election is free.
package metadatatest

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/group"
)

// State returns a cluster at the newest feature level in which every node has every shard, with the leaders spread.
func State(shards int, nodes ...string) *metadata.State {
	state := metadata.StateFromProto(&logv1.DirectoryState{
		ClusterId: "test-cluster",
		Version:   1,
		Level:     raftfsm.NewestLevel,
		Shards:    uint32(shards),
		Replicas:  uint32(len(nodes)),
	})
	for _, id := range nodes {
		state.Members[id] = metadata.Member{ID: id, Disk: "disk-" + id, Level: state.Level, Voter: true}
	}
	for shard := range shards {
		first := shard % len(nodes)
		state.Placement = append(state.Placement, slices.Concat(nodes[first:], nodes[:first]))
	}
	return state
}

// NewStore returns a store that has no replica, and so the empty state.
func NewStore(peers *peerrpc.Peers) *metadata.Store {
	return metadata.New(metadata.Deps{
		Peers:         peers,
		MembersBelow:  membersBelow,
		LevelHeld:     func() bool { return false },
		Spread:        func(context.Context, *metadata.State) bool { return true },
		CheckWritable: func() error { return nil },
	})
}

func membersBelow(state *metadata.State, level uint32) []string {
	return stringset.Filter(state.MemberIDs(), func(id string) bool { return state.Members[id].Level < level })
}

// Start returns a store that leads until the test ends. It has the given state, at version 1; none if that is nil.
func Start(t testing.TB, peers *peerrpc.Peers, state *metadata.State) *metadata.Store {
	t.Helper()
	store := NewStore(peers)
	leader := Lead(t, store, peers.Self())
	if state == nil {
		return store
	}
	first := metadata.StateFromProto(state.Proto())
	first.Version = 1
	if err := leader.Commit(t.Context(), first); err != nil {
		t.Fatal(err)
	}
	return store
}

// Lead gives a store a new replica with an empty log, and returns that when it leads. Replica.Fail ends it early.
func Lead(t testing.TB, store *metadata.Store, node string) *metadata.Replica {
	t.Helper()
	config := group.DefaultConfig()
	config.Node = node
	config.Name = "directory"
	log := raft.NewInmemStore()
	_, transport := raft.NewInmemTransport(raft.ServerAddress(node))
	replica, err := store.Open(config, group.Deps{
		Transport: transport,
		Logger:    slog.New(slog.DiscardHandler),
		Stores:    &group.Stores{Log: log, Stable: log, Snapshots: raft.NewInmemSnapshotStore()},
	})
	if err == nil {
		err = replica.Bootstrap([]raft.Server{{ID: raft.ServerID(node), Address: raft.ServerAddress(node)}})
	}
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = replica.Run(t.Context()) }) // a test that fails it on purpose knows the error
	t.Cleanup(running.Wait)
	for !replica.Holds() {
		loop.Sleep(t.Context(), 10*time.Millisecond)
	}
	return replica
}
