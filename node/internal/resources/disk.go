package resources

import (
	"fmt"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/shard/group"
)

const (
	// Without Config.MinFreeBytes the reserve is defaultReserveBytes, or one part in reserveParts of a smaller disk.
	defaultReserveBytes = 1 << 30
	reserveParts        = 3
	// compactEvery is how often the replicas are asked to free disk space while it is short.
	compactEvery = 2 * time.Second
)

// Disk is the state of the data directory's file system.
type Disk struct {
	FreeBytes int64
	// ReserveBytes is what is kept for the acks, snapshots and compactions of accepted timers.
	ReserveBytes int64
}

// Low reports whether new timers are refused.
func (d Disk) Low() bool { return d.FreeBytes < d.ReserveBytes }

// Disk returns the last measurement.
func (g *Guard) Disk() Disk {
	return Disk{FreeBytes: g.freeBytes.Load(), ReserveBytes: g.reserveBytes.Load()}
}

// DiskProblem says that this node's disk is nearly full. It is empty if it is not.
func (g *Guard) DiskProblem() string {
	disk := g.Disk()
	if !disk.Low() {
		return ""
	}
	return fmt.Sprintf("the disk has %d MiB free, less than --min-free %d: its shards refuse new timers, and go on firing",
		disk.FreeBytes>>20, disk.ReserveBytes>>20)
}

func (g *Guard) measureDisk() {
	free, size, err := g.deps.DiskSpace(g.config.Dir)
	if err != nil {
		return // a disk that fails is found out by its writes
	}
	reserve := g.config.MinFreeBytes
	if reserve == 0 {
		reserve = max(min(defaultReserveBytes, size/reserveParts), g.rewriteBytes.Load())
	}
	wasLow := g.Disk().Low()
	g.freeBytes.Store(free)
	g.reserveBytes.Store(reserve)
	switch low := g.Disk().Low(); {
	case low && !wasLow:
		g.deps.Logger.Warn("disk space is low; new timers are refused", "free_mib", free>>20, "min_free_mib", reserve>>20)
	case wasLow && !low:
		g.deps.Logger.Warn("disk space is available again; new timers are accepted", "free_mib", free>>20)
	}
}

// compactWhenShort has the replicas cut their logs. It begins before new timers are refused, so that a cluster whose
// timers come and go never fills up with its own history.
func (g *Guard) compactWhenShort() {
	disk := g.Disk()
	shortHere := disk.FreeBytes < disk.ReserveBytes*3/2
	var rewrite int64
	for id, replica := range g.deps.Shards() {
		size := replica.SnapshotBytes()
		// A compaction writes the files of far timers again while a snapshot keeps the old ones. So does a replica that
		// receives a snapshot.
		rewrite = max(rewrite, size*3/2+replica.FarDiskBytes())
		shortAnywhere := slices.ContainsFunc(g.shortagesOf(id), func(s shortage) bool { return s.disk })
		if shortHere || shortAnywhere {
			replica.Compact(group.Shortage{Local: shortHere, FreeBytes: disk.FreeBytes, StateBytes: size})
		}
	}
	g.rewriteBytes.Store(rewrite)
	if shortHere {
		g.deps.ReclaimLog()
	}
}
