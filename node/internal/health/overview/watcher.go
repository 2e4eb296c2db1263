package overview

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

const (
	// A Watcher looks more often while something is wrong, so that the metrics soon show that it is over.
	healthyPause   = 10 * time.Second
	unhealthyPause = 2 * time.Second
	// logAfter keeps elections and starts out of the log.
	logAfter = 15 * time.Second
	logEvery = time.Minute
	// maxLoggedProblems bounds the length of a log line.
	maxLoggedProblems = 10
	// stuckAfter is how long moves may make no progress before that is a problem. To copy a large shard takes minutes.
	stuckAfter = 10 * time.Minute
)

// WatcherDeps are what a Watcher needs from the rest of the node.
type WatcherDeps struct {
	// Status is Viewer.Status.
	Status func(context.Context) *carillonv1.StatusResponse
	// Down lists the members that do not run.
	Down func() []string
	// Restoring reports whether a backup is being restored.
	Restoring func() bool
	// CheckReady says why this node is not ready.
	CheckReady func() error
	Monotonic  func() time.Time
	Logger     *slog.Logger
}

// Observation is what a Watcher has seen last.
type Observation struct {
	// Status is nil before the first look. The caller must not change it.
	Status *carillonv1.StatusResponse
	// Moves counts the changes that are under way, and MovesStalled is for how long none of them has made progress.
	Moves        int
	MovesStalled time.Duration
	// Problems says all that is wrong, in words.
	Problems []string
}

// Watcher reads the cluster's status periodically. It keeps the result for the metrics, because a scrape must not wait
// for other nodes. While something is wrong it says so in the log once a minute: a line that was written only when the
// trouble began is long out of sight when somebody comes to look.
type Watcher struct {
	deps WatcherDeps // set before sharing
	last atomic.Pointer[Observation]

	// These are touched by Run alone. The times are zero while the cluster is healthy.
	progress       progress
	unhealthySince time.Time
	loggedAt       time.Time
}

// NewWatcher returns a Watcher that has seen nothing yet.
func NewWatcher(deps WatcherDeps) *Watcher {
	w := &Watcher{deps: deps}
	w.last.Store(&Observation{})
	return w
}

// Last returns the latest observation.
func (w *Watcher) Last() Observation { return *w.last.Load() }

// Run watches until ctx ends.
func (w *Watcher) Run(ctx context.Context) error {
	for {
		seen := w.observe(ctx)
		if ctx.Err() != nil {
			return nil
		}
		w.last.Store(&seen)
		w.log(seen.Problems)
		if len(seen.Problems) > 0 {
			loop.Sleep(ctx, unhealthyPause)
		} else {
			loop.Sleep(ctx, healthyPause)
		}
	}
}

func (w *Watcher) observe(ctx context.Context) Observation {
	status := w.deps.Status(ctx)
	moves := status.Moves
	if w.deps.Restoring() { // the status lists a restore as a move, but a held one is meant to stand still
		moves = nil
	}
	seen := Observation{Status: status, Moves: len(moves), MovesStalled: w.progress.stalled(moves, w.deps.Monotonic())}
	if !status.Ready {
		seen.Problems = append(seen.Problems, "the cluster is not ready: "+status.NotReady)
	}
	if err := w.deps.CheckReady(); err != nil && !strings.Contains(status.NotReady, err.Error()) {
		seen.Problems = append(seen.Problems, "this node is not ready: "+err.Error())
	}
	if down := w.deps.Down(); len(down) > 0 {
		seen.Problems = append(seen.Problems, "members are down: "+strings.Join(down, ", "))
	}
	seen.Problems = append(seen.Problems, summarize(status.Troubles)...)
	if seen.MovesStalled >= stuckAfter {
		seen.Problems = append(seen.Problems,
			fmt.Sprintf("moves have made no progress for %v: %s", seen.MovesStalled.Round(time.Minute), moves[0].Reason))
	}
	return seen
}

func (w *Watcher) log(problems []string) {
	now := w.deps.Monotonic()
	if len(problems) == 0 {
		if !w.loggedAt.IsZero() {
			w.deps.Logger.Info("cluster is healthy again", "after", now.Sub(w.unhealthySince).Round(time.Second))
		}
		w.unhealthySince, w.loggedAt = time.Time{}, time.Time{}
		return
	}
	if w.unhealthySince.IsZero() {
		w.unhealthySince = now
	}
	lasted := now.Sub(w.unhealthySince)
	if lasted < logAfter || now.Sub(w.loggedAt) < logEvery {
		return
	}
	w.loggedAt = now
	w.deps.Logger.Warn("cluster is unhealthy; run carillon doctor",
		"for", lasted.Round(time.Second),
		"count", len(problems),
		"problems", strings.Join(problems[:min(len(problems), maxLoggedProblems)], " | "))
}

// summarize puts problems into words. The replicas of one node that have the same problem share a text.
func summarize(problems []*problem) []string {
	type cause struct{ node, reason string }
	replicas := map[cause]int{}
	for _, p := range problems {
		replicas[cause{p.Node, p.Reason}]++
	}
	var texts []string
	for _, p := range problems {
		key := cause{p.Node, p.Reason}
		switch count := replicas[key]; {
		case count == 0: // it has its text already
		case p.Shard == nodereport.OfNode:
			texts = append(texts, fmt.Sprintf("%s: %s", p.Node, p.Reason))
		case p.Shard == nodereport.OfMetadataGroup:
			texts = append(texts, fmt.Sprintf("%s, metadata replica: %s", p.Node, p.Reason))
		case count == 1:
			texts = append(texts, fmt.Sprintf("%s, shard %d: %s", p.Node, p.Shard, p.Reason))
		default:
			texts = append(texts, fmt.Sprintf("%s, %d shards: %s", p.Node, count, p.Reason))
		}
		delete(replicas, key)
	}
	return texts
}

// progress tells whether moves advance. They do when one takes a step that it has not taken before, or when fewer are
// left than ever. A move that goes back and forth between two steps is therefore as stuck as one that waits.
type progress struct {
	steps      map[string]bool
	fewest     int
	advancedAt time.Time
}

// stalled takes note of the current moves, and returns for how long they have not advanced.
func (p *progress) stalled(moves []*carillonv1.Move, now time.Time) time.Duration {
	if len(moves) == 0 {
		*p = progress{}
		return 0
	}
	if p.steps == nil {
		p.steps = map[string]bool{}
	}
	advanced := len(moves) < p.fewest
	for _, move := range moves {
		step := fmt.Sprint(move.Shard, move.From, move.To, move.Reason)
		advanced = advanced || !p.steps[step]
		p.steps[step] = true
	}
	if advanced {
		p.fewest = len(moves)
		p.advancedAt = now
	}
	return now.Sub(p.advancedAt)
}
