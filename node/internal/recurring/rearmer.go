package recurring

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	// checkEvery is how often the Rearmer asks whether anything has changed.
	checkEvery = time.Second
	// sweepEvery is how often it looks through the tables without a reason, if there are calendars. That finds timers which
	// came in with an outdated due time, as by an import or the undo of a job.
	sweepEvery = time.Minute
	// restFactor bounds the cost of passes that must be repeated: the pause after one is so many times its duration.
	restFactor = 20
)

// Shard is a replica that this node leads.
type Shard interface {
	// Epoch changes with the leader.
	Epoch() uint64
	// ClockWentBack is true once for each step back.
	ClockWentBack() bool
	// Rearm makes one pass over the table. It is complete if no outdated timer is left.
	Rearm(ctx context.Context) (rearmed int, complete bool, err error)
}

// RearmerDeps is what a Rearmer needs of its node.
type RearmerDeps struct {
	// Led gives the shards that the node leads, by their numbers.
	Led func() map[int]Shard
	// Calendars changes whenever a calendar does. It is 0 if there are none.
	Calendars func() uint64
	Logger    *slog.Logger
}

// Rearmer decides when shards look for outdated timers: under a new leader, after a change of a calendar, and after the clock
// went back.
type Rearmer struct {
	deps RearmerDeps // set before sharing
	// requests carries the channels of those who wait in Sync.
	requests chan chan struct{}
	// shards is touched by Run alone.
	shards map[int]*progress
}

// progress is what has been done for one shard under one epoch.
type progress struct {
	epoch, calendars uint64
	// owed is how many complete passes are still needed, the next no sooner than notBefore.
	owed      int
	notBefore time.Time
	last      time.Time
}

// NewRearmer builds one; Run runs it.
func NewRearmer(deps RearmerDeps) *Rearmer {
	return &Rearmer{deps: deps, requests: make(chan chan struct{}), shards: map[int]*progress{}}
}

// Run runs until the context ends.
func (r *Rearmer) Run(ctx context.Context) {
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			r.round(ctx)
		case done := <-r.requests:
			r.round(ctx)
			close(done)
		case <-ctx.Done():
			return
		}
	}
}

// Sync returns when the shards have looked at their timers by the calendars that the node has now.
func (r *Rearmer) Sync(ctx context.Context) error {
	done := make(chan struct{})
	select {
	case r.requests <- done:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// parallelPasses is how many shards look through their tables at once: they overlap their commits, and leave processors to
// the timers that fire.
const parallelPasses = 2

func (r *Rearmer) round(ctx context.Context) {
	calendars, known := r.deps.Calendars(), r.shards
	r.shards = map[int]*progress{}
	turns := make(chan struct{}, parallelPasses)
	var passes sync.WaitGroup
	for id, shard := range r.deps.Led() {
		p := known[id]
		if epoch := shard.Epoch(); p == nil || p.epoch != epoch {
			p = &progress{epoch: epoch, calendars: calendars, owed: 1}
		}
		r.shards[id] = p
		if wentBack := shard.ClockWentBack(); wentBack || p.calendars != calendars {
			// The second pass is for commands that were stamped before the change and applied after the first.
			p.calendars, p.owed, p.notBefore = calendars, 2, time.Time{}
		}
		if calendars != 0 && time.Since(p.last) >= sweepEvery {
			p.owed = max(p.owed, 1)
		}
		if p.owed > 0 && !time.Now().Before(p.notBefore) {
			turns <- struct{}{} // each pass ends with the context
			passes.Go(func() {
				r.pass(ctx, id, shard, p)
				<-turns
			})
		}
	}
	passes.Wait()
}

func (r *Rearmer) pass(ctx context.Context, id int, shard Shard, p *progress) {
	began := time.Now()
	rearmed, complete, err := shard.Rearm(ctx)
	p.last = time.Now()
	p.notBefore = p.last.Add(min(max(checkEvery/2, restFactor*p.last.Sub(began)), sweepEvery))
	if rearmed > 0 {
		r.deps.Logger.Info("re-armed timers after a calendar or clock change", "shard", id, "timers", rearmed)
	}
	if err != nil {
		r.deps.Logger.Debug("failed to re-arm timers; retrying", "shard", id, "err", err)
	} else if complete {
		p.owed--
	}
}
