package metadata

import carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"

// Layout says which shard has a timer.
//
// A split doubles the number of shards, one shard at a time: shard s gives half of its timers to shard s+Doubled(). A
// timer is therefore hashed over the doubled number, and falls back to the old shard if its new one does not exist yet.
type Layout struct {
	// Initial is the number of shards at the cluster's creation.
	Initial int
	// Count is the number of shards now; 0 before the cluster is formed.
	Count int
}

// Doubled is the number of shards after the last complete doubling. The next shard to be split is Count - Doubled().
func (l Layout) Doubled() int {
	shards := l.Initial
	for shards > 0 && 2*shards <= l.Count {
		shards *= 2
	}
	return shards
}

// ShardOf finds the shard of a timer. Count must not be 0.
func (l Layout) ShardOf(namespace, id string) int {
	doubled := l.Doubled()
	shard := carillonv1.ShardOf(namespace, id, 2*doubled)
	if shard >= l.Count {
		return shard - doubled
	}
	return shard
}
