package erasure

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/group"
)

// The default and the limits of the bound.
const (
	DefaultWithin = 24 * time.Hour
	MinWithin     = 30 * time.Second
	MaxWithin     = 365 * 24 * time.Hour
)

// Level is the feature level from which nodes erase. From then on every leader pads its log, which erasing needs.
const Level = 5

const (
	// Rounds begin one part in roundParts of the bound apart.
	roundParts = 2
	// The eraser looks for work after one part in checkParts of the bound, and at least every maxCheckEvery.
	checkParts    = 64
	maxCheckEvery = 10 * time.Second
	// What has failed is tried again after one part in retryParts of the bound.
	retryParts = 64
)

// Deps are what an Eraser needs from the rest of the node.
type Deps struct {
	// Level is the cluster's feature level.
	Level func() uint32
	// Shards lists the shards that have files here, whether they are open or not.
	Shards func() []int
	// EraseShard erases a replica. It returns group.ErrNotCaughtUp if that is not open.
	EraseShard func(ctx context.Context, id int) error
	// EraseLog erases what the replicas have cut from a log that they share.
	EraseLog func(ctx context.Context) error
	// File keeps the start of the last complete round, on Disk.
	File   string
	Disk   disk.FS
	Now    func() time.Time
	Logger *slog.Logger
}

// Eraser runs the rounds of a node.
type Eraser struct {
	// within and deps are set before sharing.
	within time.Duration
	deps   Deps
	// completed is the start of the last complete round, in Unix milliseconds; 0 before Run has read it.
	completed atomic.Int64
	// round is touched by Run alone.
	round round
}

// round is the state of the latest round.
type round struct {
	start, retryAt time.Time
	// erased has the shards that are done. logErased is true if the log was erased after the last of them.
	erased     map[int]bool
	logErased  bool
	isComplete bool
}

// New returns an Eraser that keeps a bound.
func New(within time.Duration, deps Deps) *Eraser { return &Eraser{within: within, deps: deps} }

// Overdue is how much longer than the bound a deleted payload may have been in the node's files; mostly 0.
func (e *Eraser) Overdue() time.Duration {
	completed := e.completed.Load()
	if completed == 0 {
		return 0
	}
	erasedUpTo := time.UnixMilli(completed).Add(-group.Config{EraseWithin: e.within}.CutAge())
	return max(0, e.deps.Now().Sub(erasedUpTo)-e.within)
}

// Run erases until the context ends.
func (e *Eraser) Run(ctx context.Context) error {
	ticker := time.NewTicker(min(e.within/checkParts, maxCheckEvery))
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
		if e.deps.Level() >= Level {
			e.step(ctx)
		}
	}
}

// step begins a round if one is due, and does what is left of it.
func (e *Eraser) step(ctx context.Context) {
	now := e.deps.Now()
	if e.completed.Load() == 0 {
		e.load(now)
	}
	if now.Sub(e.round.start).Abs() >= e.within/roundParts { // also if a wrong clock has dated it into the future
		if !e.round.isComplete {
			e.deps.Logger.Warn("erasure of deleted payloads is incomplete", "began", e.round.start)
		}
		e.round = round{start: now, erased: map[int]bool{}}
	}
	if e.round.isComplete || now.Before(e.round.retryAt) {
		return
	}
	err := e.eraseAll(ctx)
	if err == nil {
		err = e.save(e.round.start)
	}
	switch {
	case err == nil:
		e.round.isComplete = true
		e.completed.Store(e.round.start.UnixMilli())
		e.deps.Logger.Debug("erased deleted payloads", "took", e.deps.Now().Sub(e.round.start))
	case ctx.Err() == nil && !errors.Is(err, group.ErrNotCaughtUp):
		e.round.retryAt = e.deps.Now().Add(e.within / retryParts)
		e.deps.Logger.Warn("failed to erase deleted payloads; will retry", "error", err)
	}
}

// eraseAll erases what the round has not erased yet. It returns group.ErrNotCaughtUp only if nothing has failed.
func (e *Eraser) eraseAll(ctx context.Context) error {
	var failed, waiting error
	for _, id := range e.deps.Shards() {
		if e.round.erased[id] || ctx.Err() != nil {
			continue
		}
		switch err := e.deps.EraseShard(ctx, id); {
		case err == nil:
			e.round.erased[id], e.round.logErased = true, false
		case errors.Is(err, group.ErrNotCaughtUp):
			waiting = err
		default:
			failed = errors.Join(failed, err)
		}
	}
	if !e.round.logErased && ctx.Err() == nil {
		err := e.deps.EraseLog(ctx)
		e.round.logErased, failed = err == nil, errors.Join(failed, err)
	}
	return cmp.Or(ctx.Err(), failed, waiting)
}

// load reads when the last complete round began. A node that has never had one counts from now. If the file cannot be
// read or made, a round is due at once.
func (e *Eraser) load(now time.Time) {
	start := now
	text, err := disk.ReadFile(e.deps.Disk, e.deps.File)
	switch {
	case err == nil:
		start, err = time.Parse(time.RFC3339Nano, strings.TrimSpace(string(text)))
	case errors.Is(err, fs.ErrNotExist):
		err = e.save(now)
	}
	if err != nil {
		e.deps.Logger.Warn("failed to read the time of the last erasure", "file", e.deps.File, "error", err)
		start = now.Add(-e.within / roundParts)
	}
	e.round = round{start: start, isComplete: true}
	e.completed.Store(start.UnixMilli())
}

func (e *Eraser) save(start time.Time) error {
	return disk.WriteFile(e.deps.Disk, e.deps.File, []byte(start.UTC().Format(time.RFC3339Nano)+"\n"), 0o600)
}
