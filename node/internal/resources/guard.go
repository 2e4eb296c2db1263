package resources

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/memory"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/group"
)

const (
	// watchEvery is how often the disk is measured and the shortages are brought up to date.
	watchEvery = 250 * time.Millisecond
	// Log entries that wait to be applied may take one part in readAheadParts of the memory, in all shards together.
	readAheadParts = 16
)

// Config says what a node may use.
type Config struct {
	Node string
	// Dir is the data directory, whose file system is watched.
	Dir string
	// MinFreeBytes is how much of the disk is kept for accepted timers. With 0 the Guard chooses.
	MinFreeBytes int64
	// MemoryLimit is in bytes. With 0 it is the least of the cgroup's limit, GOMEMLIMIT and the machine's memory.
	MemoryLimit int64
}

// Gossip carries the shortages between the nodes.
type Gossip interface {
	Peers() map[string]gossip.Peer
	Update(wait time.Duration, change func(*gossip.Meta))
	OnChange(loop.Signal)
}

// Shard is a replica on this node.
type Shard interface {
	SnapshotBytes() int64
	// FarDiskBytes is the size of the files of its timers on disk.
	FarDiskBytes() int64
	// SplitBytes is the memory that a split of it takes for a while, and what it takes for good.
	SplitBytes() (passing, lasting int64)
	Compact(group.Shortage)
}

// Deps are what a Guard needs from the rest of the node.
type Deps struct {
	Gossip Gossip
	State  func() *metadata.State
	// Shards returns the open replicas, by shard.
	Shards func() map[int]Shard
	// ReclaimLog deletes the log segments that compaction has emptied.
	ReclaimLog func()
	// Disk has Config.Dir.
	Disk disk.FS
	// DiskSpace and MemoryInUse measure, in bytes. If they are nil, Disk and the system are asked.
	DiskSpace   func(dir string) (free, size int64, err error)
	MemoryInUse func() int64
	// MemoryOutsideRuntime is how many bytes count against the limit beside those. It may be nil.
	MemoryOutsideRuntime func() int64
	Logger               *slog.Logger
}

// Guard watches this node's memory and disk, and knows the shortages of the cluster.
type Guard struct {
	// These are set before sharing.
	config  Config
	deps    Deps
	memory  *memory.Guard
	changed loop.Signal // the memory's level, or gossip, has changed

	freeBytes, reserveBytes atomic.Int64 // of the disk
	// rewriteBytes is the most space that one replica needs to write its state again.
	rewriteBytes atomic.Int64
	// splitBytes is the memory that a split takes, and onDisk says that a replica has far timers on disk. They are measured
	// apart from the shortages, which must not wait for the lock of a replica.
	splitBytes atomic.Int64
	onDisk     atomic.Bool
	// shortages has this node's first, then those of the others by node ID. It is nil if there are none.
	shortages atomic.Pointer[[]shortage]
	refused   atomic.Int64
}

// New returns a Guard that knows its memory limit, and no shortage yet.
func New(config Config, deps Deps) *Guard {
	if deps.DiskSpace == nil {
		deps.DiskSpace = func(dir string) (free, size int64, err error) { return disk.Space(deps.Disk, dir) }
	}
	g := &Guard{config: config, deps: deps, changed: loop.NewSignal()}
	watched := memory.Config{Limit: config.MemoryLimit, Changed: g.onMemoryLevel, OutsideRuntime: deps.MemoryOutsideRuntime}
	if deps.MemoryInUse != nil {
		watched.Usage = func() memory.Usage { return memory.Usage{Live: deps.MemoryInUse()} }
		watched.Collect = func() {}
	}
	g.memory = memory.New(watched)
	deps.Gossip.OnChange(g.changed)
	return g
}

// Run watches until the context ends.
func (g *Guard) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() {
		for ctx.Err() == nil {
			g.measureDisk()
			g.shareShortages()
			loop.Wait(ctx, watchEvery, g.changed)
		}
	})
	running.Go(func() { loop.Every(ctx, compactEvery, g.compactWhenShort) })
	running.Go(func() { loop.Every(ctx, replicasEvery, g.measureReplicas) })
	return g.memory.Run(ctx)
}

// onMemoryLevel has a new level acted upon at once.
func (g *Guard) onMemoryLevel(status memory.Status) {
	g.changed.Notify()
	log := g.deps.Logger.With("used_mib", status.Used>>20, "limit_mib", status.Limit.Bytes>>20, "limit_from", status.Limit.Source)
	switch status.Level {
	case memory.Normal:
		log.Warn("memory is available again; new timers are accepted")
	case memory.Low:
		log.Warn("memory is low; new timers are refused")
	case memory.Critical:
		log.Warn("memory is critical; new timers are refused, and background work that adds timers waits")
	}
}

// Memory says how much memory the node may use, and uses.
func (g *Guard) Memory() memory.Status { return g.memory.Status() }

// MemoryProblem says that this node's memory is nearly full. It is empty if it is not.
func (g *Guard) MemoryProblem() string {
	status := g.Memory()
	if status.Level == memory.Normal {
		return ""
	}
	return fmt.Sprintf("memory is nearly full, %d of %d MiB (%s): its shards refuse new timers, and go on firing",
		status.Used>>20, status.Limit.Bytes>>20, status.Limit.Source)
}

// ReadAheadBytes is how much memory each of so many shards may use for log entries that wait to be applied.
func (g *Guard) ReadAheadBytes(shards int) int64 {
	return g.Memory().Limit.Bytes / readAheadParts / int64(shards)
}

// Refused counts the commands that shards led by this node have refused because of a shortage.
func (g *Guard) Refused() int64 { return g.refused.Load() }
