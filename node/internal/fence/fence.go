package fence

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
)

// Config is the configuration of a Fence.
type Config struct {
	Node string
	// PinnedCluster is the only cluster that the node may belong to (--cluster-id). It may be empty.
	PinnedCluster string
}

// DataDir is what a Fence needs of *datadir.Dir.
type DataDir interface {
	Record() *datadir.Record
	MissingFile() string
}

// Gossip is what a Fence needs of *gossip.Gossip.
type Gossip interface {
	Peers() map[string]gossip.Peer
	Update(wait time.Duration, change func(*gossip.Meta))
	OnChange(signal loop.Signal)
	HasOtherName(cluster string) bool
}

// Deps are what a Fence needs from the rest of the node.
type Deps struct {
	DataDir DataDir
	Gossip  Gossip
	State   func() *metadata.State
	// Connected reports whether a node has a connection to the peer port.
	Connected    func(node string) bool
	RunsAsMember func(node string) bool
	Monotonic    func() time.Time
	Logger       *slog.Logger
}

// Fence decides whether this node may acknowledge a write.
type Fence struct {
	config Config // set before sharing
	deps   Deps   // set before sharing

	// missingFile is the first file of this node that was missed. It stays until the process ends. Written by Run alone.
	missingFile atomic.Pointer[string]
	// dataGone lists the running nodes that miss a file. It is nil if there are none. Written by Run alone.
	dataGone atomic.Pointer[[]string]

	anyClaims atomic.Bool // claims is not empty; written under mu
	mu        sync.Mutex
	claims    map[string]claim // by cluster ID; guarded by mu
}

// New returns a Fence that lets all writes pass.
func New(config Config, deps Deps) *Fence {
	return &Fence{config: config, deps: deps, claims: map[string]claim{}}
}

// CheckShard refuses commands for a shard that must not be acknowledged. Every write calls it.
func (f *Fence) CheckShard(id int, commands []*raftfsm.Command) error {
	if !f.anyClaims.Load() && f.dataGone.Load() == nil {
		return nil
	}
	if !slices.ContainsFunc(commands, isFenceable) {
		return nil
	}
	return f.check(f.deps.State().ReplicasOf(id))
}

// isFenceable is false for acks and nacks.
func isFenceable(c *raftfsm.Command) bool { return c.GetComplete() == nil && c.GetRetry() == nil }

// CheckMetadata refuses a change of the metadata that must not be acknowledged.
func (f *Fence) CheckMetadata() error { return f.check(f.deps.State().Voters()) }

func (f *Fence) check(replicas []string) error {
	if reason := f.SecondCluster(); reason != "" {
		return &Error{reason: reason}
	}
	if err := f.notDurableOn(replicas); err != nil {
		return &Error{reason: err.Error()}
	}
	return nil
}

// Error is a refused write. To a client it is shard.ErrUnavailable, so it may try another node. A retry at this node does
// not help.
type Error struct{ reason string }

func (e *Error) Error() string { return fmt.Sprintf("%v: %s", shard.ErrUnavailable, e.reason) }

func (e *Error) Unwrap() error { return shard.ErrUnavailable }
