// Package pace keeps long work in the background from making timers late.
//
// Go lets a busy goroutine keep its processor for 10 ms, and the kernel lets a busy thread keep its core for several. A
// timer that falls due meanwhile waits, if the other processors are taken too. To yield is not enough: a goroutine that
// yields is run again before the network is polled, and its thread never leaves the core. So such work sleeps after each
// short slice, unless it is behind.
package pace

import (
	"runtime"
	"time"
)

const (
	// slice is how long the work goes on between two rests. With rest, that gives it about a fifth of one core.
	slice = 250 * time.Microsecond
	// rest is the shortest sleep that Go keeps to in a process that is otherwise idle.
	rest = time.Millisecond
	// askEvery bounds how often the work is asked whether it is behind, which may take locks.
	askEvery = 50 * time.Millisecond
)

// Pacer paces one piece of work. It is for one goroutine at a time.
type Pacer struct {
	isBehind   func() bool
	sliceBegan time.Time
	// behind is what isBehind has said at askedAt.
	behind  bool
	askedAt time.Time
}

// New returns a Pacer for work that begins now. While isBehind says that more work comes than gets done, the work does
// not sleep, so pacing never lets a debt grow. With nil, the work is never behind.
func New(isBehind func() bool) *Pacer {
	return &Pacer{isBehind: isBehind, sliceBegan: time.Now()}
}

// Rest gives up the processor if the slice is over. The work calls it about every 100 µs, and holds no lock then.
func (p *Pacer) Rest() {
	now := time.Now()
	if now.Sub(p.sliceBegan) < slice {
		return
	}
	if p.isBehind != nil && now.Sub(p.askedAt) >= askEvery {
		p.behind, p.askedAt = p.isBehind(), now
	}
	if p.behind {
		runtime.Gosched()
	} else {
		time.Sleep(rest)
	}
	p.sliceBegan = time.Now()
}
