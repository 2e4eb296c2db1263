package rebalance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/ring"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// Drain has a member give up its replicas and stay a member; with Undo it gets replicas again.
func (r *Rebalancer) Drain(ctx context.Context, request *carillonv1.DrainRequest) (*carillonv1.ChangeResponse, error) {
	d := departure{node: request.Node, how: metadata.Draining, fewerReplicas: request.FewerCopies}
	if request.Undo {
		d.how = metadata.Staying
	}
	return r.update(ctx, func(next *metadata.State) error { return d.record(next, r.deps.Liveness.Alive) })
}

// Remove has a member give up its replicas and leave the cluster.
func (r *Rebalancer) Remove(ctx context.Context, request *carillonv1.RemoveRequest) (*carillonv1.ChangeResponse, error) {
	d := departure{node: request.Node, how: metadata.Removing, fewerReplicas: request.FewerCopies}
	if request.Replace {
		d.how = metadata.Replacing
	}
	return r.update(ctx, func(next *metadata.State) error {
		if next.Removed[d.node] > 0 {
			return nil
		}
		return d.record(next, r.deps.Liveness.Alive)
	})
}

// departure is an operator's wish about one member.
type departure struct {
	node string
	how  metadata.Departure
	// fewerReplicas accepts that too few nodes or failure domains are left for the replication factor.
	fewerReplicas bool
}

// record writes the departure into a state, and refuses it if too few hosts or failure domains would be left.
func (d departure) record(next *metadata.State, alive func(node string) bool) error {
	if _, known := next.Members[d.node]; !known {
		return apierr.InvalidBecause("node", apierr.Quote(d.node), "the members are "+strings.Join(next.MemberIDs(), ", "))
	}
	if d.how == metadata.Staying {
		delete(next.Departures, d.node)
		return nil
	}
	next.Departures[d.node] = d.how
	if d.how == metadata.Replacing || !next.HasReplicas(d.node) {
		return nil
	}
	hosts := hostsOf(next, alive, nil)
	domains := ring.Domains(next.FailureDomains())
	protected := domains.Protect(append(slices.Clone(hosts), d.node), next.ReplicationFactor)
	switch left := len(hosts); {
	case left == 0:
		return apierr.InvalidBecause("node", apierr.Quote(d.node), "no other node is left to keep the timers")
	case left < next.ReplicationFactor && !d.fewerReplicas:
		reason := fmt.Sprintf("too few nodes: %d would be left for %d copies; add a node first, "+
			"run carillon cluster replace, or accept less redundancy with --fewer-copies", left, next.ReplicationFactor)
		return apierr.InvalidBecause("node", apierr.Quote(d.node), reason)
	case protected && !domains.Protect(hosts, next.ReplicationFactor) && !d.fewerReplicas:
		reason := "too few failure domains: the cluster would no longer survive the loss of one; add a node first, " +
			"run carillon cluster replace, or accept less redundancy with --fewer-copies"
		return apierr.InvalidBecause("node", apierr.Quote(d.node), reason)
	}
	return nil
}

// SetCopies changes the replication factor.
func (r *Rebalancer) SetCopies(ctx context.Context, request *carillonv1.SetCopiesRequest) (*carillonv1.ChangeResponse, error) {
	replicas := int(request.Copies)
	if !metadata.ValidReplicationFactor(replicas) {
		return nil, apierr.Invalid("copies", strconv.Itoa(replicas), "1, 3 or 5")
	}
	return r.update(ctx, func(next *metadata.State) error {
		if hosts := len(hostsOf(next, r.deps.Liveness.Alive, nil)); replicas > max(hosts, next.ReplicationFactor) {
			expected := fmt.Sprintf("at most %d, the number of nodes that can hold replicas", hosts)
			return apierr.Invalid("copies", strconv.Itoa(replicas), expected)
		}
		next.ReplicationFactor = replicas
		return nil
	})
}

// Split doubles the number of shards. The request names the new number, so that repeating it does no harm.
func (r *Rebalancer) Split(ctx context.Context, request *carillonv1.SplitRequest) (*carillonv1.ChangeResponse, error) {
	wanted := int(request.Shards)
	return r.update(ctx, func(next *metadata.State) error {
		shards := next.Layout().Doubled()
		if wanted == max(next.SplitTo, shards) {
			return nil
		}
		if wanted != 2*shards || wanted > metadata.MaxShards {
			expected := fmt.Sprintf("twice the %d that there are, and at most %d", shards, metadata.MaxShards)
			return apierr.Invalid("shards", strconv.Itoa(wanted), expected)
		}
		if err := next.CheckIdle(); err != nil {
			return err
		}
		if full, ok := errors.AsType[*shard.OverloadedError](r.deps.Resources.CheckSplit()); ok {
			// Update and the SDKs would repeat an overload until the call times out.
			return apierr.InvalidBecause("cluster", apierr.Quote(next.ClusterID), full.Limit)
		}
		next.SplitTo = wanted
		return nil
	})
}

func (r *Rebalancer) update(ctx context.Context, change func(*metadata.State) error) (*carillonv1.ChangeResponse, error) {
	state, err := r.deps.Metadata.Update(ctx, change)
	if err != nil {
		return nil, err
	}
	return &carillonv1.ChangeResponse{MapVersion: int64(state.Version)}, nil
}
