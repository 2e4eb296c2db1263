package client

import (
	"context"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// ClusterChange is a committed change of the cluster. The cluster carries it out by itself, even if nodes die. Await
// waits for that.
type ClusterChange struct{ MapVersion int64 }

// ReplicaMove is a Raft group whose replicas are still being moved.
type ReplicaMove struct {
	// Shard is -1 for the metadata group, and -2 for a step that concerns no group.
	Shard int
	// From are the nodes that give their replica up, To those that get one.
	From, To []string
	// Reason says what happens next, or what the move waits for.
	Reason string
}

// LeaveOptions are those of Drain and Remove.
type LeaveOptions struct {
	// FewerCopies lets the node leave even if too few nodes remain for all replicas. The missing replicas are created
	// again when nodes join.
	FewerCopies bool
}

func changeOf(pb *carillonv1.ChangeResponse, err error) (ClusterChange, error) {
	return ClusterChange{MapVersion: pb.GetMapVersion()}, err
}

// Drain moves all of a node's replicas to other nodes, and gives it no new ones. The node stays a member and serves
// calls.
func (c *Client) Drain(ctx context.Context, node string, o LeaveOptions) (ClusterChange, error) {
	request := &carillonv1.DrainRequest{Node: node, FewerCopies: o.FewerCopies}
	return changeOf(write(ctx, c, "drain", "", (*endpoint).Drain, request))
}

// Undrain gives a member its share of replicas again: after Drain, or after an unfinished Remove or Replace.
func (c *Client) Undrain(ctx context.Context, node string) (ClusterChange, error) {
	return changeOf(write(ctx, c, "undrain", "", (*endpoint).Drain, &carillonv1.DrainRequest{Node: node, Undo: true}))
}

// Remove drains a node, dead or alive, and ends its membership. Its data directory is refused from then on.
func (c *Client) Remove(ctx context.Context, node string, o LeaveOptions) (ClusterChange, error) {
	request := &carillonv1.RemoveRequest{Node: node, FewerCopies: o.FewerCopies}
	return changeOf(write(ctx, c, "remove", "", (*endpoint).Remove, request))
}

// Replace removes a node as soon as enough other nodes exist for all replicas: at once, or when the next one joins.
func (c *Client) Replace(ctx context.Context, node string) (ClusterChange, error) {
	request := &carillonv1.RemoveRequest{Node: node, Replace: true}
	return changeOf(write(ctx, c, "replace", "", (*endpoint).Remove, request))
}

// SetCopies sets how many replicas each shard has: 1, 3 or 5.
func (c *Client) SetCopies(ctx context.Context, copies int) (ClusterChange, error) {
	request := &carillonv1.SetCopiesRequest{Copies: int32Of(copies)}
	return changeOf(write(ctx, c, "set copies", "", (*endpoint).SetCopies, request))
}

// Split doubles the shards, one after the other, while timers keep firing. shards is the target number, so repeating
// the call is harmless. 0 means twice the current number, or twice the number before a split that is under way.
func (c *Client) Split(ctx context.Context, shards int) (ClusterChange, error) {
	if shards == 0 {
		pb, err := read(ctx, c, "split", "", (*endpoint).Members, &carillonv1.MembersRequest{})
		if err != nil {
			return ClusterChange{}, err
		}
		shards = 2 * int(pb.GetShards())
	}
	return changeOf(write(ctx, c, "split", "", (*endpoint).Split, &carillonv1.SplitRequest{Shards: int32Of(shards)}))
}

// Finalize ends an upgrade whose feature level is held. The level rises, and older versions can no longer be started.
// It fails unless every member is running the new version, and changes nothing if the level has risen already.
func (c *Client) Finalize(ctx context.Context) (ClusterChange, error) {
	return changeOf(write(ctx, c, "finalize", "", (*endpoint).Finalize, &carillonv1.FinalizeRequest{}))
}

// awaitEvery is how often Await asks.
const awaitEvery = 200 * time.Millisecond

// Await waits until the cluster has carried out a change and no replica is moving. Each time it polls, it passes the
// remaining moves to progress, if that is not nil.
func (c *Client) Await(ctx context.Context, change ClusterChange, progress func([]ReplicaMove)) error {
	for {
		switch s, err := c.Status(ctx); {
		case err != nil:
			return err
		case s.MapVersion < change.MapVersion:
		case len(s.Moves) == 0:
			return nil
		case progress != nil:
			progress(s.Moves)
		}
		if err := c.sleep(ctx, awaitEvery, nil); err != nil {
			return err
		}
	}
}
