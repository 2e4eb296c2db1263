package router

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport"
	"github.com/carillon-timers/carillon/wheel/backoff"
)

// searchBackoff is the wait between two rounds of asking all candidates for a shard's leader.
var searchBackoff = backoff.Policy{Min: 5 * time.Millisecond, Max: 80 * time.Millisecond}

// atLeader calls attempt with one node after another, until one leads the shard. It goes on only after errors that say
// "not applied", and returns the last of them when the time is up.
func (r *Router) atLeader(ctx context.Context, s int, attempt func(node string) error) error {
	var (
		deadline time.Time // set late, so that a call which succeeds at once reads no clock
		lastErr  error     = &shard.NotLeaderError{}
		tried    []string
	)
	for rounds := 0; ; {
		node := r.nextCandidate(s, tried)
		if node != "" {
			err := attempt(node)
			if r.endsSearch(ctx, s, node, err) {
				return err
			}
			r.retried.Add(1)
			lastErr = err
			tried = append(tried, node)
		}
		if deadline.IsZero() {
			deadline = r.deps.Monotonic().Add(r.config.Timeout)
		}
		if node != "" {
			continue
		}

		// Nobody leads at the moment. An election may be under way.
		if !r.deps.Monotonic().Before(deadline) || transport.NoWait(ctx) {
			return lastErr
		}
		loop.Sleep(ctx, searchBackoff.Delay(rounds))
		if ctx.Err() != nil {
			return lastErr
		}
		tried = tried[:0]
		rounds++
	}
}

// nextCandidate chooses whom to ask next; empty when all were tried. The order is: the leader that the local replica
// knows, the hint, this node, the other replicas that are alive, and those that seem dead.
func (r *Router) nextCandidate(s int, tried []string) string {
	local := r.deps.Local(s)
	if local != nil {
		leader := local.Leader()
		if leader != "" && !slices.Contains(tried, leader) && (leader == r.self || r.deps.Cluster.Alive(leader)) {
			return leader
		}
	}
	if hint := r.hints.get(s); hint != "" && !slices.Contains(tried, hint) {
		return hint
	}
	if local != nil && !slices.Contains(tried, r.self) {
		return r.self
	}
	firstDead := ""
	for _, node := range r.deps.Cluster.ReplicasOf(s) {
		if node == r.self || slices.Contains(tried, node) {
			continue
		}
		if r.deps.Cluster.Alive(node) {
			return node
		}
		if firstDead == "" {
			firstDead = node
		}
	}
	return firstDead
}

// endsSearch reports whether a node's answer is the answer to the call, and updates the shard's hint by it.
func (r *Router) endsSearch(ctx context.Context, s int, node string, err error) bool {
	if err == nil || isMoved(err) {
		r.hints.set(s, node)
		return true
	}
	if ctx.Err() != nil || errors.Is(err, shard.ErrUnknown) {
		r.hints.drop(s, node) // it may hang, so the next call asks another node first
		return true
	}
	if notLeader, ok := errors.AsType[*shard.NotLeaderError](err); ok {
		r.hints.drop(s, node)
		if notLeader.Leader != "" && notLeader.Leader != node {
			r.hints.set(s, notLeader.Leader)
		}
		return false
	}
	if errors.Is(err, shard.ErrUnavailable) {
		r.hints.drop(s, node)
		return false
	}
	return true
}

// leaderHints has, for each shard, the node that last answered as its leader or was named as that.
type leaderHints [metadata.MaxShards]atomic.Pointer[string]

// get returns the hint; empty if there is none.
func (h *leaderHints) get(s int) string {
	if hint := h[s].Load(); hint != nil {
		return *hint
	}
	return ""
}

// set is called after each call, and nearly always with the same node. It allocates only for a new one.
func (h *leaderHints) set(s int, node string) {
	if h.get(s) != node {
		hint := node
		h[s].Store(&hint)
	}
}

// drop forgets the hint if it names the node.
func (h *leaderHints) drop(s int, node string) {
	if hint := h[s].Load(); hint != nil && *hint == node {
		h[s].CompareAndSwap(hint, nil)
	}
}
