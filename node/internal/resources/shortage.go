package resources

import (
	"fmt"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/memory"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
)

const (
	// retryAfter is when a refused command is worth another try. It is short, because the client port holds back all
	// schedules of the refused connection for as long, also those that need no space.
	retryAfter = 500 * time.Millisecond
	// A node that uses less than one part in spareParts of its memory can read any snapshot beside the state it has.
	spareParts = 8
)

// shortage is what a node lacks.
type shortage struct {
	node   string
	disk   bool
	memory memory.Level
	// onDisk is true if the node keeps far timers on disk, where they take no memory.
	onDisk bool
}

// refuses reports whether the disk or the memory is too short for a kind of growth. The backup of a full cluster must fit
// into a cluster of the same size, so restored timers may use more memory than new ones.
func (s shortage) refuses(growth raftfsm.Growth) (forDisk, forMemory bool) {
	switch growth {
	case raftfsm.NewTimers:
		return s.disk, s.memory >= memory.Low
	case raftfsm.LoadedTimers:
		return false, s.onDisk && s.memory >= memory.Low
	case raftfsm.PassingTimers:
		return false, s.onDisk && s.memory >= memory.Critical
	case raftfsm.Byproducts:
		return false, s.memory >= memory.Critical
	default:
		return s.disk, s.memory >= memory.Critical
	}
}

// refusal is the error for a kind of growth; nil if the node can afford it.
func (s shortage) refusal(growth raftfsm.Growth) error {
	var limit string
	switch forDisk, forMemory := s.refuses(growth); {
	case forDisk:
		limit = fmt.Sprintf("the disk of node %s is nearly full (--min-free)", s.node)
	case forMemory:
		limit = fmt.Sprintf("the memory of node %s is nearly full (--memory-limit)", s.node)
	default:
		return nil
	}
	return &shard.OverloadedError{Limit: limit, RetryAfter: retryAfter}
}

// shareShortages takes note of what the other nodes lack, and tells them what this one does.
func (g *Guard) shareShortages() {
	own := shortage{node: g.config.Node, disk: g.Disk().Low(), memory: g.Memory().Level, onDisk: g.onDisk.Load()}
	all := []shortage{own}
	peers := g.deps.Gossip.Peers()
	for _, id := range stringset.Without(stringset.Keys(peers), own.node) {
		peer := peers[id]
		all = append(all, shortage{node: id, disk: peer.DiskLow, memory: peer.Memory, onDisk: peer.OnDisk})
	}
	all = slices.DeleteFunc(all, func(s shortage) bool { return !s.disk && s.memory == memory.Normal })
	if len(all) == 0 {
		g.shortages.Store(nil)
	} else {
		g.shortages.Store(&all)
	}
	g.deps.Gossip.Update(time.Millisecond, func(m *gossip.Meta) {
		m.DiskLow = own.disk
		m.Memory = own.memory
		m.OnDisk = own.onDisk
		m.NoSplit = !g.hasMemoryFor(g.splitBytes.Load())
	})
}

// shortagesOf returns the shortages of this node and of the others that have a replica of a shard.
func (g *Guard) shortagesOf(id int) []shortage {
	known := g.shortages.Load()
	if known == nil {
		return nil
	}
	replicas := g.deps.State().ReplicasOf(id)
	return slices.DeleteFunc(slices.Clone(*known), func(s shortage) bool {
		return s.node != g.config.Node && !slices.Contains(replicas, s.node)
	})
}

// ForShard returns what a shard asks before it grows.
func (g *Guard) ForShard(id int) shard.Resources { return shardResources{guard: g, id: id} }

type shardResources struct {
	guard *Guard
	id    int
}

func (r shardResources) CheckCapacity(growth raftfsm.Growth) error {
	for _, s := range r.guard.shortagesOf(r.id) {
		if err := s.refusal(growth); err != nil {
			return err
		}
	}
	return nil
}

func (r shardResources) SpillsWillHelp() bool {
	return !slices.ContainsFunc(r.guard.shortagesOf(r.id), func(s shortage) bool {
		return s.disk || !s.onDisk || s.memory >= memory.Critical
	})
}

func (r shardResources) Refused(commands int) { r.guard.refused.Add(int64(commands)) }

func (r shardResources) HasMemoryForCopy() bool {
	status := r.guard.Memory()
	return status.Limit.Bytes == 0 || status.Used < status.Limit.Bytes/spareParts
}
