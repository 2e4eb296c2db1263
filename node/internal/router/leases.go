package router

import (
	"context"
	"fmt"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// ExtendLease gives deliveries more time, and returns the new ends in the order of the tokens. It asks the shard of each
// timer, which after a split may be another than the token names. A repetition does no harm, so it is retried like a read.
func (r *Router) ExtendLease(ctx context.Context, tokens []raftfsm.Token, leases []int64) ([]int64, error) {
	ends := make([]int64, len(tokens))
	err := r.withLayout(ctx, func(layout metadata.Layout) error {
		batches := make([]leaseBatch, layout.Count)
		for i, token := range tokens {
			b := &batches[layout.ShardOf(token.Namespace, token.ID)]
			b.indexes = append(b.indexes, i)
			b.tokens = append(b.tokens, token)
			b.leases = append(b.leases, leases[i])
		}
		return eachShard(ctx, layout, func(ctx context.Context, s int) error {
			return r.extendBatch(ctx, s, batches[s], ends)
		})
	})
	if err != nil {
		return nil, err
	}
	return ends, nil
}

// leaseBatch is the leases of one call for one shard.
type leaseBatch struct {
	indexes []int // of the tokens in the call
	tokens  []raftfsm.Token
	leases  []int64
}

// extendBatch extends the leases of one shard, and fills in their ends.
func (r *Router) extendBatch(ctx context.Context, s int, b leaseBatch, ends []int64) error {
	if len(b.tokens) == 0 {
		return nil
	}
	extend := shardRead[[]int64, *logv1.ExtendLease, *logv1.LeaseExtended]{
		local:   func(local Shard) ([]int64, error) { return local.ExtendLease(ctx, b.tokens, b.leases) },
		method:  peerrpc.ExtendLease,
		request: &logv1.ExtendLease{Tokens: tokensToProto(b.tokens), LeaseMs: b.leases},
		decode:  (*logv1.LeaseExtended).GetEndMs,
	}
	extended, err := extend.run(ctx, r, s)
	if err != nil {
		return err
	}
	if len(extended) != len(b.tokens) {
		return fmt.Errorf("extend leases of shard %d: got %d ends for %d leases", s, len(extended), len(b.tokens))
	}
	for k, i := range b.indexes {
		ends[i] = extended[k]
	}
	return nil
}
