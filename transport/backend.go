package transport

import (
	"context"

	"google.golang.org/grpc/metadata"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// Outcome is what became of one command: a result, or one of the errors of package shard.
type Outcome struct {
	raftfsm.Result
	Err error
}

// Backend is what the Timers and Deliveries services need of a node. Every call ends with its context.
type Backend interface {
	// Apply routes each command to the leader of its timer's shard. The outcomes are in the order of the commands.
	Apply(ctx context.Context, commands []*raftfsm.Command) []Outcome
	// Settle is Apply for acks and nacks that nobody waits for. They may be deferred briefly to share a commit.
	Settle(ctx context.Context, commands []*raftfsm.Command) []Outcome
	// ApplyShard routes a command to the leader of one shard, whatever timers it names.
	ApplyShard(ctx context.Context, shard int, command *raftfsm.Command) Outcome
	// ExtendLease extends each delivery's lease to so many milliseconds from now; 0 means the timer's own lease. It
	// returns the new ends in Unix milliseconds, in the order of the tokens, and 0 for a stale token.
	ExtendLease(ctx context.Context, tokens []raftfsm.Token, leases []int64) ([]int64, error)

	// Get is a linearizable read of one timer.
	Get(ctx context.Context, namespace, id string) (raftfsm.Status, error)
	// List reads a page from all shards. If there are more timers, the page's Last is the ID after which they begin;
	// in a list by time, its End is that position.
	List(ctx context.Context, query raftfsm.ListQuery) (raftfsm.ListPage, error)
	// ListShard reads a page from one shard.
	ListShard(ctx context.Context, shard int, query raftfsm.ListQuery) (raftfsm.ListPage, error)
	// Count counts the matching timers of all shards.
	Count(ctx context.Context, query raftfsm.ListQuery) (int64, error)

	// Shards returns the number of shards, or 0 before the cluster is formed.
	Shards() int
	// ShardOf returns the shard that stores a timer.
	ShardOf(namespace, id string) int
}

// NoWait reports whether the caller behind a Backend call has asked not to wait for a shard that has no leader.
func NoWait(ctx context.Context) bool { return header(ctx, carillonv1.HeaderNoWait) != "" }

// header returns the first value of a key in a call's metadata, or "" if there is none.
func header(ctx context.Context, key string) string {
	if values := metadata.ValueFromIncomingContext(ctx, key); len(values) > 0 {
		return values[0]
	}
	return ""
}
