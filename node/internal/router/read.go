package router

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
)

// parallelShards is how many shards a call of all shards asks at a time. It bounds the memory of a list at so many pages.
const parallelShards = 8

// Get is a linearizable read of one timer.
func (r *Router) Get(ctx context.Context, namespace, id string) (raftfsm.Status, error) {
	get := shardRead[raftfsm.Status, *logv1.Read, *logv1.TimerRead]{
		local:   func(local Shard) (raftfsm.Status, error) { return r.getLocally(ctx, local, namespace, id) },
		method:  peerrpc.Get,
		request: &logv1.Read{Namespace: namespace, Id: id},
		decode:  statusFromProto,
	}
	var status raftfsm.Status
	err := r.withLayout(ctx, func(layout metadata.Layout) (err error) {
		status, err = get.run(ctx, r, layout.ShardOf(namespace, id))
		return err
	})
	return status, err
}

// getLocally reads a timer at the leader, which alone knows why a due timer is not delivered.
func (r *Router) getLocally(ctx context.Context, local Shard, namespace, id string) (raftfsm.Status, error) {
	status, err := local.Get(ctx, namespace, id)
	if err == nil && status.Waits == "" {
		status.Waits = r.deps.WaitReason(status)
	}
	return status, err
}

// shardRead is a read of one shard in its two forms: a call of the local replica, and a call of another node.
type shardRead[T, Request, Response any] struct {
	local   func(Shard) (T, error)
	method  peerrpc.Method[Request, Response]
	request Request
	decode  func(Response) T
}

// run does the read at the leader of a shard.
func (read shardRead[T, Request, Response]) run(ctx context.Context, r *Router, s int) (T, error) {
	var result T
	err := r.atLeader(ctx, s, func(node string) (err error) {
		if node == r.self {
			local := r.deps.Local(s)
			if local == nil {
				return &shard.NotLeaderError{}
			}
			result, err = read.local(local)
			return err
		}
		r.forwarded.Add(1)
		response, err := read.method.CallGroup(ctx, r.deps.Peers, node, uint32(s), read.request)
		if errors.Is(err, shard.ErrUnknown) {
			// A read whose answer was lost has changed nothing, so it may be retried.
			return fmt.Errorf("%w: %s", shard.ErrUnavailable, err.Error())
		}
		if err == nil {
			result = read.decode(response)
		}
		return err
	})
	return result, err
}

// eachShard calls do for all shards, a few at a time. The first error ends it, because an answer without one shard would
// be wrong.
func eachShard(ctx context.Context, layout metadata.Layout, do func(ctx context.Context, s int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	shards := make(chan int, layout.Count)
	for s := range layout.Count {
		shards <- s
	}
	close(shards)
	var readers sync.WaitGroup
	for range min(parallelShards, layout.Count) {
		readers.Go(func() {
			for s := range shards {
				if err := do(ctx, s); err != nil {
					cancel(err)
					return
				}
			}
		})
	}
	readers.Wait()
	return context.Cause(ctx)
}
