package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/shard"
)

const (
	// spaceEvery is how often the free space of the disk is looked at.
	spaceEvery = 250 * time.Millisecond
	// Without Config.MinFreeMiB the lesser of these stays free.
	minFreeBytes = 1 << 30
	minFreeShare = 3
	// spaceRetry is when a new timer that was refused is worth another try.
	spaceRetry = 5 * time.Second
)

// space refuses new timers before a disk is full, so that those which were accepted can still fire: acks and snapshots need room, too.
type space struct {
	free, least atomic.Int64             // bytes of this node's disk
	low         atomic.Pointer[[]string] // the nodes whose disks are nearly full, as gossip says
}

// diskSpace is how many bytes the file system of a folder has left, and in all.
func diskSpace(dir string) (free, size int64, err error) {
	var s syscall.Statfs_t
	err = syscall.Statfs(dir, &s)
	return int64(s.Bavail) * int64(s.Bsize), int64(s.Blocks) * int64(s.Bsize), err
}

// watchSpace tells the others while this node's disk is nearly full, and hears the same of theirs.
func (n *Node) watchSpace(ctx context.Context) error {
	for was := false; ctx.Err() == nil; sleep(ctx, spaceEvery) {
		if free, size, err := n.deps.DiskSpace(n.config.Dir); err == nil { // a disk that fails is found out by its writes
			n.space.free.Store(free)
			n.space.least.Store(cmp.Or(int64(n.config.MinFreeMiB)<<20, min(minFreeBytes, size/minFreeShare)))
		}
		if trouble := n.space.trouble(); was != (trouble != "") {
			was = !was
			n.log.Warn(cmp.Or(trouble, "the disk has room again: new timers are accepted"))
			n.gossip.tell(spaceEvery, func(m *nodeMeta) { m.DiskLow = was })
		}
		peers := n.gossip.peers()
		low := slices.DeleteFunc(sortedKeys(peers), func(id string) bool { return !peers[id].DiskLow })
		n.space.low.Store(&low)
	}
	return nil
}

// trouble says that this node's disk is nearly full; empty if it is not.
func (s *space) trouble() string {
	least, free := s.least.Load(), s.free.Load()
	if free >= least {
		return ""
	}
	return fmt.Sprintf("the disk has %d MiB free, less than --min-free %d: its shards refuse new timers, and go on firing", free>>20, least>>20)
}

// room refuses new timers for a shard if the disk of any of its replicas is nearly full.
func (n *Node) room(id int) error {
	if low := n.space.low.Load(); low != nil {
		for _, node := range *low {
			if slices.Contains(n.state().replicas(id), node) {
				return &shard.OverloadedError{Limit: fmt.Sprintf("the disk of node %s is nearly full (--min-free)", node), RetryAfter: spaceRetry}
			}
		}
	}
	return nil
}
