package client

import (
	"context"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// ClusterChange is a change of the cluster that is committed. The cluster carries it out by itself, whichever node dies; Await waits for that.
type ClusterChange struct{ MapVersion int64 }

// ReplicaMove is a group that is not yet as it is to be.
type ReplicaMove struct {
	// Shard is -1 for the directory, -2 for what is about no group.
	Shard int
	// From are the nodes that give their replica up, To those that get one.
	From, To []string
	// Reason says what comes next, or is waited for.
	Reason string
}

// LeaveOptions are those of Drain and Remove.
type LeaveOptions struct {
	// FewerCopies lets the node go though too few are left for all copies. They are made again when nodes join.
	FewerCopies bool
}

func changeOf(pb *carillonv1.ChangeResponse, err error) (ClusterChange, error) {
	return ClusterChange{pb.GetMapVersion()}, err
}

// Drain moves all replicas of a node to others, and keeps them away. It stays a member and takes calls.
func (c *Client) Drain(ctx context.Context, node string, o LeaveOptions) (ClusterChange, error) {
	return changeOf(write(ctx, c, "drain", "", (*endpoint).Drain, &carillonv1.DrainRequest{Node: node, FewerCopies: o.FewerCopies}))
}

// Undrain gives a member its share again, after Drain, or after a Remove or Replace that has not come to its end.
func (c *Client) Undrain(ctx context.Context, node string) (ClusterChange, error) {
	return changeOf(write(ctx, c, "undrain", "", (*endpoint).Drain, &carillonv1.DrainRequest{Node: node, Undo: true}))
}

// Remove drains a node, dead or alive, and ends its membership. Its data folder is refused from then on.
func (c *Client) Remove(ctx context.Context, node string, o LeaveOptions) (ClusterChange, error) {
	return changeOf(write(ctx, c, "remove", "", (*endpoint).Remove, &carillonv1.RemoveRequest{Node: node, FewerCopies: o.FewerCopies}))
}

// Replace is Remove as soon as there are enough other nodes for all copies: at once, or when the next one joins.
func (c *Client) Replace(ctx context.Context, node string) (ClusterChange, error) {
	return changeOf(write(ctx, c, "replace", "", (*endpoint).Remove, &carillonv1.RemoveRequest{Node: node, Replace: true}))
}

// SetCopies says on how many nodes each timer is kept: 1, 3 or 5.
func (c *Client) SetCopies(ctx context.Context, copies int) (ClusterChange, error) {
	return changeOf(write(ctx, c, "set copies", "", (*endpoint).SetCopies, &carillonv1.SetCopiesRequest{Copies: int32Of(copies)}))
}

// Split doubles the shards, one after the other, while timers fire. shards is how many there are to be, so to call it again does no harm; 0 is twice as
// many as there are, or were before a split that is under way.
func (c *Client) Split(ctx context.Context, shards int) (ClusterChange, error) {
	if shards == 0 {
		pb, err := read(ctx, c, "split", "", (*endpoint).Members, &carillonv1.MembersRequest{})
		if shards = 2 * int(pb.GetShards()); err != nil {
			return ClusterChange{}, err
		}
	}
	return changeOf(write(ctx, c, "split", "", (*endpoint).Split, &carillonv1.SplitRequest{Shards: int32Of(shards)}))
}

// awaitEvery is how often Await asks.
const awaitEvery = 200 * time.Millisecond

// Await returns when the cluster has carried a change out, and nothing else moves. progress, if it is not nil, is told what is left each time that was asked.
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
