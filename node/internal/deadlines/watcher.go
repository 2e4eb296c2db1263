package deadlines

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/raftfsm"
)

const (
	// checkEvery is how often the shards are asked, and so how late a timer may become missed.
	checkEvery = 100 * time.Millisecond
	// batchSize is how many timers a shard looks at under its lock, and makes missed in one entry.
	batchSize = 200
)

// Shard is a replica on this node. *shard.Shard implements it.
type Shard interface {
	// PassedDeadlines returns none unless the replica leads.
	PassedDeadlines(most int) []raftfsm.PassedDeadline
	Propose(ctx context.Context, commands []*raftfsm.Command) ([]raftfsm.Result, error)
}

// Config holds the waits of a Watcher.
type Config struct {
	// CommitTimeout bounds the wait for one entry.
	CommitTimeout time.Duration
}

// Deps is what a Watcher needs of its node.
type Deps struct {
	// Shards returns the replicas that are open on this node, by shard.
	Shards func() map[int]Shard
	// WaitReason says why a due timer is not delivered; empty if nothing holds it up.
	WaitReason func(raftfsm.Status) string
	Logger     *slog.Logger
}

// Watcher watches the deadlines of the shards that this node leads.
type Watcher struct {
	config Config // set before sharing, as deps
	deps   Deps
	// busy has the shards whose commands are in flight, as keys.
	busy sync.Map
}

// New returns a Watcher.
func New(config Config, deps Deps) *Watcher { return &Watcher{config: config, deps: deps} }

// Run runs until the context ends.
func (w *Watcher) Run(ctx context.Context) {
	var proposals sync.WaitGroup
	defer proposals.Wait()
	loop.Every(ctx, checkEvery, func() {
		for id, shard := range w.deps.Shards() {
			if _, busy := w.busy.Load(id); busy || len(shard.PassedDeadlines(1)) == 0 {
				continue
			}
			w.busy.Store(id, true)
			proposals.Go(func() {
				defer w.busy.Delete(id)
				for w.missBatch(ctx, id, shard) == batchSize {
				}
			})
		}
	})
}

// MissPassed returns when all timers whose deadline has passed are missed, so that a test clock need not wait for the
// next check. If the context ends first, it returns the ID of a timer that is not.
func (w *Watcher) MissPassed(ctx context.Context) (left string) {
	for id, shard := range w.deps.Shards() {
		for passed := shard.PassedDeadlines(1); len(passed) > 0; passed = shard.PassedDeadlines(1) {
			if ctx.Err() != nil {
				return passed[0].ID
			}
			if w.missBatch(ctx, id, shard) == 0 {
				loop.Sleep(ctx, checkEvery)
			}
		}
	}
	return ""
}

// missBatch makes some timers of a shard missed, and returns how many.
func (w *Watcher) missBatch(ctx context.Context, id int, shard Shard) (missed int) {
	var commands []*raftfsm.Command
	for _, passed := range shard.PassedDeadlines(batchSize) {
		commands = append(commands, passed.Miss(w.deps.WaitReason(passed.Run)))
	}
	if len(commands) == 0 {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, w.config.CommitTimeout)
	defer cancel()
	results, err := shard.Propose(ctx, commands)
	if err != nil {
		w.deps.Logger.Debug("failed to mark timers as missed; retrying", "shard", id, "error", err)
		return 0
	}
	for _, result := range results {
		if result.Code == raftfsm.OK {
			missed++
		}
	}
	return missed
}
