package executor

import (
	"maps"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
)

// A ready list has only the head of a long backlog, or none of it: the rest is on disk. The table offers such a lane, and
// the Deliverer is told as if the list had timers. A Take that finds the list empty, and could start a delivery, demands
// more. It says Loading, which keeps lower priorities back, and the table offers the lane again when it has loaded.
//
// So timers are loaded no faster than consumers take them. A list that waits for a limit demands nothing, and one that waits
// for keys or routes only gets a larger head. A shard without timers on disk never asks its table.
//
// The caller of all that is not exported here holds the Exec's mu, unless a comment says otherwise.

const (
	// loadWait is how long a lane that yields no timers keeps lower priorities back, as when the disk hangs.
	loadWait = 2 * time.Second
	// firstDemandPause is the least time between two demands if the first has led to no delivery. It doubles up to
	// recheckInterval.
	firstDemandPause = time.Millisecond
	// offerLasts is when a lane is forgotten that is not offered again. The table repeats an offer every 30 seconds.
	offerLasts = 90 * time.Second
	// countLasts is how long BacklogBefore goes by one count of all lanes. Thousands of missed deadlines may ask at once.
	countLasts = 250 * time.Millisecond
)

// backlog is what is known of a lane that has timers due on disk. Its times are on the loop's monotonic clock.
type backlog struct {
	offeredAt, demandedAt time.Duration
	// awaitsOffer is true from a demand until the table has answered it.
	awaitsOffer bool
	// pause is the least time from the last demand to the next; 0 if the list has yielded timers since.
	pause time.Duration
	// emptySince is when consumers began to find the list empty.
	emptySince time.Duration
	// timers and firstDue are those of raftfsm.Backlog, as BacklogBefore has them until recountAt.
	timers, firstDue int64
	recountAt        time.Duration
}

// nextDemand is when the table may be asked again. An offer that does not come is asked for anew.
func (b *backlog) nextDemand() time.Duration {
	if b.awaitsOffer {
		return b.demandedAt + recheckInterval
	}
	return b.demandedAt + b.pause
}

// Offer is for raftfsm.FarOptions. It is called under the table's lock, and takes none but that of its queue.
func (e *Exec) Offer(lane raftfsm.Lane) {
	e.offers.Push(laneQueue(lane))
	e.wake()
}

// markOffersReady has the Deliverer told of a slice of the lanes that were offered. The baton holder calls it, without
// mu, once the timers that were loaded before the offers are in the ready lists: a Take before that would demand more.
func (e *Exec) markOffersReady(now reading, term uint64, w *work) {
	ws := &e.wheelState
	slice := ws.offered[:min(len(ws.offered), noticeSlice)]
	ws.offered = ws.offered[len(slice):]
	if len(ws.offered) > 0 {
		ws.busy = true
	} else {
		ws.offered = nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.term != term {
		return // a new term asks the table for all backlogs
	}
	for _, q := range slice {
		e.noteOffer(q, now)
		w.ready = append(w.ready, task{exec: e, queue: q})
	}
}

// sweepBacklogs now and then forgets the lanes that are no longer offered, as those of queues that were emptied by cancels.
func (e *Exec) sweepBacklogs(now reading) {
	if now.since-e.backlogsSwept > offerLasts {
		e.backlogsSwept = now.since
		maps.DeleteFunc(e.backlogs, func(_ Queue, b *backlog) bool { return now.since-b.offeredAt > offerLasts })
	}
	e.backlogged.Store(len(e.backlogs) > 0)
}

// findBacklogs begins a term, which has missed the offers before it. The baton holder calls it, without mu.
func (e *Exec) findBacklogs(now reading, term uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.term == term {
		e.o.Table.EachBacklog(func(b raftfsm.Backlog) { e.noteOffer(laneQueue(b.Lane), now) })
	}
}

// noteOffer returns the backlog of a lane, which may be new.
func (e *Exec) noteOffer(q Queue, now reading) *backlog {
	b := e.backlogs[q]
	if b == nil {
		if e.backlogs == nil {
			e.backlogs = map[Queue]*backlog{}
		}
		b = &backlog{}
		e.backlogs[q] = b
		e.backlogged.Store(true)
	}
	b.offeredAt, b.awaitsOffer = now.since, false
	return b
}

// eachBacklog is Table.EachBacklog if the shard leads. The caller need not hold mu.
func (e *Exec) eachBacklog(visit func(raftfsm.Backlog)) {
	if e.leads.Load() {
		e.o.Table.EachBacklog(visit)
	}
}

// BacklogBefore counts the timers of the backlog on disk that a due timer is part of, or waits behind; 0 if there is none.
func (e *Exec) BacklogBefore(timer *raftfsm.Record) int64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	b := e.backlogs[queueOf(timer)]
	if b == nil {
		return 0
	}
	if now := e.loop.clock.read(); now.since >= b.recountAt {
		for _, other := range e.backlogs {
			other.timers, other.recountAt = 0, now.since+countLasts
		}
		e.o.Table.EachBacklog(func(counted raftfsm.Backlog) {
			if other := e.backlogs[laneQueue(counted.Lane)]; other != nil {
				other.timers, other.firstDue = counted.Timers, counted.Due
			}
		})
	}
	if timer.NextDue < b.firstDue {
		return 0
	}
	return b.timers
}

// hasDue reports whether a queue may have due timers, in its ready list or on disk.
func (e *Exec) hasDue(q Queue) bool { return e.lists[q] != nil || e.backlogs[q] != nil }

// demandUnoffered asks for the next timers of a lane whose head has run out before the first offer, and returns nil if it
// has none. Until that offer, lower priorities would overtake it. It asks for no permit, which a queue without a backlog
// must not claim, so a queue at its limit gets this one load.
func (e *Exec) demandUnoffered(q Queue, now reading) *backlog {
	if e.limit != never || e.throttleOf(q).Paused() || !e.o.Table.Demand(q.lane()) {
		return nil
	}
	b := e.noteOffer(q, now)
	b.demandedAt, b.emptySince, b.awaitsOffer = now.since, now.since, true
	return b
}

// demand asks for the next timers of a lane whose ready list is empty, for a consumer that has credit left.
func (e *Exec) demand(q Queue, b *backlog, now reading) takeStop {
	request := permitRequest{list: execList{exec: e, queue: q}, tookOver: e.loop.clock.instant(e.tookOver), backlog: 1}
	if wait := e.throttleOf(q).queueWait(request, e.loop.clock.instant(now.since)); wait > 0 {
		e.retryListIn(q, now, wait)
		return stoppedAtLimit
	}
	if nobodyAsked := now.since-b.demandedAt > loadWait; b.pause == 0 || nobodyAsked {
		b.emptySince = now.since
	}
	if now.since >= b.nextDemand() {
		if !e.o.Table.Demand(q.lane()) {
			delete(e.backlogs, q)
			return notStopped
		}
		b.demandedAt, b.awaitsOffer = now.since, true
		b.pause = min(max(2*b.pause, firstDemandPause), recheckInterval)
	}
	e.retryListIn(q, now, b.nextDemand()-now.since)
	if now.since-b.emptySince >= loadWait {
		return notStopped
	}
	return stoppedToLoad
}
