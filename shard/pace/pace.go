// Package pace keeps long work in the background from making timers late.
//
// Go lets a busy goroutine keep its processor for 10 ms, and the kernel lets a busy thread keep its core for several. A
// timer that falls due meanwhile waits, if the other processors are taken too. To yield is not enough: a goroutine that
// yields is run again before the network is polled, and its thread never leaves the core. So such work sleeps after each
// short slice, unless it is behind.
//
// All such work rests through a Pacer. Only the Rule differs, which sets the ratio of work to rest.
package pace

import (
	"context"
	"runtime"
	"time"
)

// askEvery bounds how often the work is asked whether it is behind, which may take locks.
const askEvery = 50 * time.Millisecond

// Config says how a piece of work is paced.
type Config struct {
	// Rule says when the work rests, and for how long. The default is Background.
	Rule Rule
	// IsBehind reports whether more work comes than gets done. The work then yields instead of sleeping, so pacing
	// never lets a debt grow. With nil, the work is never behind.
	IsBehind func() bool
	// Yield makes the work yield after the steps that end no slice, too. It is for work that takes a contended lock in
	// each step.
	Yield bool
}

// Pacer paces one piece of work. It is for one goroutine at a time.
type Pacer struct {
	ctx        context.Context
	config     Config
	sliceBegan time.Time
	rested     time.Duration
	// err is the context's error, once a rest has returned false.
	err error
	// behind is what IsBehind has said at askedAt.
	behind  bool
	askedAt time.Time
}

// New returns a Pacer for work that begins now. Once ctx has ended, the work sleeps no more.
func New(ctx context.Context, config Config) *Pacer {
	if config.Rule == nil {
		config.Rule = Background
	}
	return &Pacer{ctx: ctx, config: config, sliceBegan: time.Now()}
}

// Rest ends one step of the work, and gives up the processor if the slice is over. It reports whether the work should go
// on, which it should until the context ends. The caller holds no lock.
func (p *Pacer) Rest() bool { return p.RestAfter(1) }

// RestAfter is Rest for steps that differ in size. The units are those of the Rule, such as bytes.
func (p *Pacer) RestAfter(units int) bool {
	now := time.Now()
	if rest := p.config.Rule(now.Sub(p.sliceBegan), units); rest > 0 {
		if p.ctx.Err() != nil || p.isBehind(now) {
			runtime.Gosched()
		} else {
			p.sleep(rest)
		}
		p.sliceBegan = time.Now()
	} else if p.config.Yield {
		runtime.Gosched()
	}
	p.err = p.ctx.Err()
	return p.err == nil
}

// Err returns why the work was told to stop. It is nil if every rest has returned true, even if the context has ended
// since: the result of the work is then complete.
func (p *Pacer) Err() error { return p.err }

// Rested returns the sum of the rests that the work has slept to their end.
func (p *Pacer) Rested() time.Duration { return p.rested }

func (p *Pacer) isBehind(now time.Time) bool {
	if p.config.IsBehind != nil && now.Sub(p.askedAt) >= askEvery {
		p.behind, p.askedAt = p.config.IsBehind(), now
	}
	return p.behind
}

func (p *Pacer) sleep(rest time.Duration) {
	select {
	case <-time.After(rest):
		p.rested += rest
	case <-p.ctx.Done():
	}
}
