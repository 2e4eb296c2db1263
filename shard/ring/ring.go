// Package ring gives shards their nodes: Place in a new cluster, Replan when the nodes change. (A timer's shard is
// carillonv1.ShardOf.)
//
// The replicas of a shard are distinct, min(replicas, nodes) of them, the preferred leader first. Replan gives no failure
// domain more of them than it must (Domains.Limit). As far as that allows, the numbers of replicas of any two nodes differ
// by at most one, and so do those of preferred leaders. The same input in another order gives the same result.
package ring

import (
	"errors"
	"fmt"
	"slices"

	"github.com/buraksezer/consistent"
	"github.com/cespare/xxhash/v2"
)

const (
	// MaxShards bounds the number of shards.
	MaxShards = 256
	// partitions is the number of parts of the hash ring, and points how many points a node has on it.
	partitions = 1021
	points     = 64
)

// Errors of Place.
var (
	ErrNoNodes  = errors.New("no nodes to place shards on")
	ErrShards   = errors.New("the number of shards must be 1 to 256")
	ErrReplicas = errors.New("the number of replicas must be at least 1")
	ErrName     = errors.New("a node must have a name")
)

// member is a node on the ring. The library joins its text and the number of a point, so "node1" and "node11" need
// something between.
type member string

func (m member) String() string { return string(m) + "#" }

// hasher is XXH64 with seed 0, as in carillonv1.KeyHash.
type hasher struct{}

func (hasher) Sum64(b []byte) uint64 { return xxhash.Sum64(b) }

// Place assigns each of the shards to min(replicas, nodes) nodes. Duplicate nodes count once.
//
// It deals the nodes out like cards, so many to each shard, in an order that is another after each n shards; then each
// node has had as many. Of a hand the node leads that leads the fewest, the first of several.
func Place(nodes []string, shards, replicas int) ([][]string, error) {
	nodes = slices.Compact(slices.Sorted(slices.Values(nodes)))
	switch {
	case len(nodes) == 0:
		return nil, ErrNoNodes
	case nodes[0] == "":
		return nil, ErrName
	case shards < 1 || shards > MaxShards:
		return nil, fmt.Errorf("%w: %d", ErrShards, shards)
	case replicas < 1:
		return nil, fmt.Errorf("%w: %d", ErrReplicas, replicas)
	}
	replicas = min(replicas, len(nodes))
	members := make([]consistent.Member, len(nodes))
	for i, node := range nodes {
		members[i] = member(node)
	}
	ring := consistent.New(members, consistent.Config{
		Hasher:            hasher{},
		PartitionCount:    partitions,
		ReplicationFactor: points,
		Load:              2,
	})
	var order []string
	placement, leads := make([][]string, shards), map[string]int{}
	for shard := range placement {
		place := shard % len(nodes)
		if place == 0 {
			order = walk(ring, nodes, shard)
		}
		hand := make([]string, replicas)
		for i := range hand {
			hand[i] = order[(place*replicas+i)%len(nodes)]
		}
		lead := slices.MinFunc(hand, func(a, b string) int { return leads[a] - leads[b] })
		leads[lead]++
		at := slices.Index(hand, lead)
		hand[0], hand[at] = hand[at], hand[0]
		placement[shard] = hand
	}
	return placement, nil
}

// walk is the order in which who walks along the ring, from a partition on, comes to the nodes. Who owns no partition
// comes last.
func walk(ring *consistent.Consistent, nodes []string, from int) []string {
	var order []string
	for i := range partitions + len(nodes) {
		node := ""
		if i < partitions {
			node = string(ring.GetPartitionOwner((from + i) % partitions).(member))
		} else {
			node = nodes[i-partitions]
		}
		if !slices.Contains(order, node) {
			order = append(order, node)
		}
	}
	return order
}
