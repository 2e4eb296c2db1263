package executor

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
)

// baton is the right to take turns. It is held by one worker, or it is free while the worker that had it does
// the slow part of its turn. Then an alarm is set for the next deadline, and one worker more, the standby, waits for
// that: who comes first takes the baton. So a slow part that is quick, which is the rule, wakes no other thread (that
// costs 25 us at the median, and the wake-up itself), and one that is not holds up nothing.
type baton struct {
	// parker is where the holder sleeps, alarm is the standby's. Set by Run before its workers start.
	parker parker
	alarm  alarm
	// free is 1 while no worker holds the baton.
	free atomic.Uint32
	// until is when the alarm fires, in nanoseconds since the loop was made.
	until atomic.Int64
	// kicked is 1 if there is something to do that no turn has looked for yet.
	kicked atomic.Uint32
	// vacancy holds a token while there is no standby.
	vacancy chan struct{}

	passes atomic.Uint64
}

const (
	// grace is how long the baton is free before the standby takes it although no deadline has come, because something
	// was pushed or a turn left something to do.
	grace = 100 * time.Microsecond
	// helpAfter is how long the baton is free before the standby helps with the slow part, if that is more than one
	// call.
	helpAfter = time.Millisecond
)

// releaseBaton leaves the baton to who comes first, after a turn that found nothing to do for wait and has left some
// calls.
func (l *Loop) releaseBaton(wait time.Duration, calls int) {
	switch {
	case wait == 0:
		wait = grace
	case calls > 1:
		wait = min(wait, helpAfter)
	}
	b := &l.baton
	until := l.clock.since() + wait
	b.until.Store(int64(until))
	b.alarm.set(wait)
	b.free.Store(1)
	switch {
	case l.clock.since() >= until:
		// It may have fired before the baton was free, while this worker had no processor: the standby found nothing to
		// take.
		b.alarm.set(grace)
	case b.kicked.Load() == 1:
		l.advanceAlarm()
	}
}

// reacquireBaton reports whether the worker that released the baton has it again.
func (l *Loop) reacquireBaton() bool {
	if !l.baton.free.CompareAndSwap(1, 0) {
		return false
	}
	l.baton.alarm.stop()
	return true
}

// advanceAlarm sets the alarm to fire within the grace.
func (l *Loop) advanceAlarm() {
	left := time.Duration(l.baton.until.Load()) - l.clock.since()
	if left > grace {
		l.baton.alarm.set(grace)
	}
}

// wake makes somebody take a turn soon: the holder if it sleeps; if the baton is free, who takes it next.
func (l *Loop) wake() {
	b := &l.baton
	first := b.kicked.Swap(1) == 0
	switch {
	case !l.running.Load():
	case b.free.Load() == 0:
		b.parker.wake()
	case first:
		l.advanceAlarm()
	}
}

// work is the life of a worker: wait to become the standby, wait for the alarm, hold the baton.
func (l *Loop) work(ctx context.Context) {
	b := &l.baton
	for {
		select {
		case <-ctx.Done():
			return
		case <-b.vacancy:
		}
		for taken := false; !taken; {
			b.alarm.wait()
			if ctx.Err() != nil {
				return
			}
			taken = b.free.CompareAndSwap(1, 0)
		}
		b.passes.Add(1)
		b.vacancy <- struct{}{}
		l.hold(ctx)
		if ctx.Err() != nil {
			b.alarm.set(0) // so that the standby ends, too
			return
		}
	}
}

// hold takes turns until the context is done or another worker has taken the baton.
func (l *Loop) hold(ctx context.Context) {
	var w work
	for ctx.Err() == nil {
		wait := l.turn(&w)
		switch calls := l.slow.add(&w); {
		case calls > 0:
			l.releaseBaton(wait, calls)
			l.slow.do(l.log)
			if !l.reacquireBaton() {
				return
			}
		case wait > 0:
			l.park(wait)
		}
	}
}

// run runs the workers until the context is done and they have come back from their callbacks.
func (l *Loop) run(ctx context.Context, workers int) {
	b := &l.baton
	b.vacancy <- struct{}{}
	b.free.Store(1)
	b.alarm.set(0)
	l.running.Store(true)
	defer context.AfterFunc(ctx, func() {
		b.parker.wake()
		b.alarm.set(0)
	})()
	var all sync.WaitGroup
	for range workers {
		all.Go(func() { l.work(ctx) })
	}
	all.Wait()
}

// feedMax is how many ops may wait for the loop's next look before it is woken to take them.
const feedMax = 4096

// feed is where the table pushes its ops. It wakes the loop only for what cannot wait for its next look: a system call
// and a turn for each entry of the log were a tenth of what a node spent on scheduling timers of the far future.
type feed struct{ e *Exec }

// PushN implements raftfsm.Feed. It is called under the table's lock.
func (f feed) PushN(ops []raftfsm.Op) {
	if len(ops) == 0 {
		return
	}
	e := f.e
	e.feed.Push(ops...)
	e.dirty.Store(true)
	waiting := e.waiting.Add(int64(len(ops)))
	soonest := e.soonest(ops)
	if waiting >= feedMax {
		soonest = 0
	}
	e.loop.pushed(soonest)
}

// soonest is the tick before which the loop must have looked at the ops. While the shard follows nothing hurries; a new
// leader is woken for all that was pushed before.
func (e *Exec) soonest(ops []raftfsm.Op) int64 {
	at, leads := int64(never), e.leads.Load()
	for i := range ops {
		switch op := &ops[i]; {
		case op.Kind == raftfsm.Reset || e.Throttled():
			return 0
		case op.Kind == raftfsm.Disarm && e.backlogged.Load():
			return 0 // A ready timer may have been spilled, and counts twice until the loop has looked.
		case op.Kind == raftfsm.Arm && leads:
			at = min(at, int64(op.When))
		}
	}
	return at
}

// pushed is told the tick before which the loop must look at what was pushed. The order keeps a push from being lost:
// what was pushed is noted before looksAt is read here, and the holder publishes looksAt before it reads what is noted.
func (l *Loop) pushed(soonest int64) {
	if soonest == never {
		return
	}
	for {
		noted := l.soonest.Load()
		if noted <= soonest || l.soonest.CompareAndSwap(noted, soonest) {
			break
		}
	}
	if soonest < l.looksAt.Load() {
		l.wake()
	}
}

// park lets the holder sleep for wait, unless something was pushed since its turn began that must be looked at before.
func (l *Loop) park(wait time.Duration) {
	until := floorMillis(l.clock.now().UnixNano() + int64(wait))
	l.looksAt.Store(until)
	if l.soonest.Load() >= until {
		l.stats.sleeps.Add(1)
		l.baton.parker.sleep(wait)
	}
	l.looksAt.Store(never)
}
