package executor

import (
	"sync"
	"sync/atomic"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/histogram"
	"github.com/carillon-timers/carillon/wheel"
	"github.com/carillon-timers/carillon/wheel/mpsc"
)

// Exec is the executor of one shard. It belongs to one Loop, which owns its wheel, and is the Source of its deliveries.
type Exec struct {
	o          Options // set before sharing; Table under SetTable's rule
	loop       *Loop   // set before sharing
	feed       mpsc.Queue[raftfsm.Op]
	wheelState wheelState
	stats      execCounters

	// dirty is true if the baton holder has something to look at: ops, a change of role, slots to re-arm.
	dirty atomic.Bool
	// waiting counts the ops that were pushed since the baton holder last took them; leads is what leading, below, is
	// or is about to be.
	waiting atomic.Int64
	leads   atomic.Bool
	// backlogged is true while there may be backlogs, below.
	backlogged atomic.Bool
	// firing is the quick answer to whether Take may dispatch anything: limit > 0, below.
	firing atomic.Bool
	// retryAt is when the baton holder is to tell the Deliverer of all that is ready, because a dispatch was refused
	// for a reason that passes by itself, or the Deliverer panicked; on the loop's monotonic clock, 0 for not.
	retryAt atomic.Int64
	// nextRetry is the same for the first of retries, below. It is written under mu.
	nextRetry atomic.Int64
	// unblocked are the lists whose queue may be within its limits again, on their way from a Throttle to the baton holder.
	unblocked mpsc.Queue[Queue]
	// offers are the lanes that the table has offered, on their way to the baton holder.
	offers mpsc.Queue[Queue]
	// keyTurns are the key queues whose turn at their key has come, on their way from a Throttle to the baton holder.
	keyTurns mpsc.Queue[keyTurn]
	// permitted is how many permits there are, below, and awaited how many of them others may wait for.
	permitted, awaited atomic.Int64

	mu sync.Mutex
	// What follows is guarded by mu.

	// epoch is what the shard leads under, if leading. term counts the calls of Lead and Follow.
	epoch   uint64
	leading bool
	term    uint64
	// frozen is true if nothing is dispatched because what is in flight was listed. inherited are slots that a leader
	// before has dispatched.
	frozen    bool
	inherited map[uint32]inheritedSlot
	// suspended counts the calls of Suspend that have not resumed.
	suspended int
	// tookOver is when the timers became this Exec's to fire, on the loop's monotonic clock.
	tookOver time.Duration
	// limit is the due time from which nothing is dispatched yet: 0 unless leading, then, while a new leader takes out
	// of its wheel what is overdue, how far it has come, and never afterwards. A Restore begins it anew.
	limit int64
	// slots and lists are the due slots of the present epoch. former are those of earlier ones, on their way to the
	// baton holder, which re-arms them.
	slots  *slotTable
	former []*slotTable
	lists  map[Queue]*readyList
	// backlogs are the lanes that may have timers due on disk; backlogsSwept is when those were last dropped that are no
	// longer offered.
	backlogs      map[Queue]*backlog
	backlogsSwept time.Duration
	// serial is that of the last entry that was put into a list.
	serial uint32
	// retries are the lists of which the Deliverer is to be told after a while.
	retries retries
	// calls holds the queues for which the Deliverer is being called: true if it is to be called again.
	calls map[Queue]bool
	// rearm are slots that are in flight or locked and are to leave the wheel earlier than it would bring them out.
	rearm []uint32
	// proposedSlots counts the slots for which a command was proposed because of a verdict.
	proposedSlots int
	// proposing counts the Takes whose commands have no outcome yet. proposed is closed when none is left; nil if
	// nobody waits.
	proposing int
	proposed  chan struct{}
	// limited are the lists for which Take has said Limited or Loading, and of which the Deliverer has not been told since.
	limited map[Queue]bool
	// toNotify has the queues of which the Deliverer is to be told.
	toNotify []Queue
	buffers  takeBuffers
	// permits are what deliveries count for in their queues' limits; permitOf finds that of one that is dispatched.
	permits  map[raftfsm.Ref]permit
	permitOf map[Answer]raftfsm.Ref
}

// wheelState is the side of an Exec that the baton holder alone touches. Its mutex is never waited for but by Remove
// and by tests.
type wheelState struct {
	mu      sync.Mutex
	removed bool
	// wheel holds the slots, began is where it was when it was made or a term began: what is due before comes out of it
	// in any order.
	wheel *wheel.Wheel
	began wheel.Tick
	// ops is the batch that was drained at the tick drainedAt, opsAt the first that was not applied.
	ops       []raftfsm.Op
	opsAt     int
	drainedAt int64
	// offered are the lanes of which the Deliverer is to be told. The ops that came before their offers are drained.
	offered []Queue
	// term is the term of Exec that the turns before have seen. drained says that the batch was drained after that.
	term    uint64
	drained bool
	// former are the tables to re-arm, formerAt the page to go on with.
	former   []*slotTable
	formerAt int
	// next is the tick at which the shard wants a turn, busy that it wants one now.
	next int64
	busy bool

	due   [fireSlice]wheel.Due
	slot  []uint32
	turns []keyTurn
	woken []Queue
	infos []raftfsm.DueInfo
}

// overdueMillis is how far back a new wheel begins, so that what is overdue comes out of it in order.
const overdueMillis = 24 * 3_600_000

func (ws *wheelState) newWheel(now int64) {
	ws.wheel = wheel.New(wheel.Tick(now - overdueMillis))
	ws.began = ws.wheel.Now()
}

// caughtUp reports whether the wheel has all timers that the table had at drainedAt. Until then it must not advance: a
// timer that comes out of it could overtake one whose op is not applied yet.
func (ws *wheelState) caughtUp() bool { return ws.drained && ws.opsAt == len(ws.ops) }

type execCounters struct {
	fired, redelivered, lapsed, dropped, refused, missed, expired atomic.Uint64
	armed, backlog                                                atomic.Int64
	wheelLate, dispatchLate                                       histogram.Histogram
}

// ExecStats is what one shard's executor counted and holds.
type ExecStats struct {
	// Armed is the number of slots in the wheel. OpsWaiting is a lower bound of the ops that are not applied to it yet.
	Armed, OpsWaiting int
	// Ready counts the timers in ready lists and in the backlogs behind them, Locked those that a command in flight keeps
	// back, InFlight those that are dispatched and whose lease has not been settled.
	Ready, Locked, InFlight int
	// Overdue counts what is due and was not dispatched: ready and locked. CatchingUp says that a new leader is still
	// taking out of its wheel what fell due before; that is not counted yet.
	Overdue    int
	CatchingUp bool
	// OldestDue is the due time of the oldest of the ready timers, Unix milliseconds; 0 if nothing waits.
	OldestDue int64
	// Fired counts dispatches, Redelivered those of them that were not a first delivery.
	Fired, Redelivered uint64
	// Lapsed counts leases that ended without an answer, each time they were settled.
	Lapsed uint64
	// Dropped counts ready entries whose timer had changed or gone, Refused those that the table did not dispatch.
	Dropped, Refused uint64
	// Missed and Expired count the recurring timers that are to advance because due times were missed, and the timers
	// that are to expire: each time that this was proposed.
	Missed, Expired uint64
	// WheelLate and DispatchLate are how late first deliveries left the wheel and were dispatched, from the due time
	// or, for a timer that was scheduled in the past, from its creation. Only the second counts the wait for a
	// consumer.
	WheelLate, DispatchLate histogram.Snapshot
}

func newExec(l *Loop, o Options, start int64) *Exec {
	e := &Exec{
		o:        o.withDefaults(),
		loop:     l,
		slots:    new(slotTable),
		lists:    make(map[Queue]*readyList),
		calls:    make(map[Queue]bool),
		limited:  make(map[Queue]bool),
		permits:  make(map[raftfsm.Ref]permit),
		permitOf: make(map[Answer]raftfsm.Ref),
	}
	e.wheelState.newWheel(start)
	e.wheelState.next = never
	return e
}

// Feed is where the table pushes its ops.
func (e *Exec) Feed() raftfsm.Feed { return feed{e} }

// SetTable sets the table, before the first op and before Lead.
func (e *Exec) SetTable(t Table) { e.o.Table = t }

// Shard implements Source.
func (e *Exec) Shard() uint32 { return e.o.Shard }

// Lead starts to fire under an epoch, after the table leads under it. All that was ready or in flight under an earlier
// epoch is due again, and goes out in order with the rest: nothing is dispatched before all that was due earlier has
// left the wheel.
func (e *Exec) Lead(epoch uint64) { e.changeRole(epoch, true, InFlight{}) }

// LeadOn is Lead for a leader that was told by the one before what is in flight, and whose table has that as
// dispatched: it stays in flight until its leases end.
func (e *Exec) LeadOn(epoch uint64, f InFlight) { e.changeRole(epoch, true, f) }

// Follow stops firing: when it returns nothing more is dispatched.
func (e *Exec) Follow() { e.changeRole(0, false, InFlight{}) }

func (e *Exec) changeRole(epoch uint64, leading bool, f InFlight) {
	e.firing.Store(false)
	e.mu.Lock()
	e.epoch, e.leading = epoch, leading
	e.leads.Store(leading)
	e.beginTerm()
	e.takeOver(f)
	e.mu.Unlock()
	e.wake()
}

// beginTerm makes due again what was ready or in flight. The caller holds mu.
func (e *Exec) beginTerm() {
	e.firing.Store(false)
	e.limit = 0
	e.term++
	if e.frozen {
		e.releaseAll(transferred)
	} else {
		e.releaseAll(used)
	}
	e.rearm, e.frozen, e.proposedSlots = nil, false, 0
	e.dropAllLists()
	if e.slots.len() > 0 {
		e.former = append(e.former, e.slots)
		e.slots = new(slotTable)
	}
	e.retryAt.Store(0)
}

// Waiting reports whether the queue's ready list holds anything, or timers of it may be due on disk. If not, the
// Deliverer is told when that changes.
func (e *Exec) Waiting(q Queue) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	l := e.lists[q]
	return l != nil && !l.isEmpty() || e.backlogs[q] != nil
}

// wake makes the baton holder look at this shard. It is called under the table's lock, too.
func (e *Exec) wake() {
	e.dirty.Store(true)
	e.loop.wake()
}

// Stats tells what the executor counted and holds. It walks the queues that have something ready.
func (e *Exec) Stats() ExecStats {
	s := ExecStats{
		Armed:        int(e.stats.armed.Load()),
		OpsWaiting:   int(e.stats.backlog.Load()),
		Fired:        e.stats.fired.Load(),
		Redelivered:  e.stats.redelivered.Load(),
		Lapsed:       e.stats.lapsed.Load(),
		Dropped:      e.stats.dropped.Load(),
		Refused:      e.stats.refused.Load(),
		Missed:       e.stats.missed.Load(),
		Expired:      e.stats.expired.Load(),
		WheelLate:    e.stats.wheelLate.Snapshot(),
		DispatchLate: e.stats.dispatchLate.Snapshot(),
	}
	noteDue := func(due int64) {
		if due > 0 && (s.OldestDue == 0 || due < s.OldestDue) {
			s.OldestDue = due
		}
	}
	e.eachBacklog(func(b raftfsm.Backlog) {
		s.Ready += int(b.Timers)
		if e.o.TestClock == nil {
			noteDue(b.Due)
		}
	})
	e.mu.Lock()
	defer e.mu.Unlock()
	s.Ready += e.slots.count[stateReady]
	s.Locked, s.InFlight = e.slots.count[stateLocked], e.slots.count[stateInFlight]
	s.Overdue = s.Ready + s.Locked
	s.CatchingUp = e.leading && e.limit != never
	for _, l := range e.lists {
		noteDue(e.oldest(l))
	}
	return s
}

// Depths adds what is ready, in memory or on disk, and what is in flight in the queues of a namespace, or of all if none
// is named.
func (e *Exec) Depths(namespace string, of func(stream Queue) *logv1.QueueDepth) {
	now := e.loop.clock.read().millis
	for _, waiting := range e.waitingIn(namespace) {
		if e.o.TestClock != nil {
			now = e.o.TestClock(waiting.Namespace)
		}
		d := of(laneQueue(waiting.Lane).Stream())
		d.Ready += waiting.Timers
		if waiting.Due > 0 {
			d.OverdueMs = max(d.OverdueMs, now-waiting.Due)
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.slots.each(stateInFlight, func(_ uint32, s *slotState) {
		if namespace == "" || namespace == s.record.Namespace {
			of(queueOf(s.record).Stream()).Out++
		}
	})
}

// waitingIn lists the backlogs and the ready lists of a namespace, or of all. It only copies, because with 10,000 queues
// the rest of a report would hold the locks for many milliseconds.
func (e *Exec) waitingIn(namespace string) (waiting []raftfsm.Backlog) {
	e.eachBacklog(func(b raftfsm.Backlog) {
		if namespace == "" || namespace == b.Namespace {
			waiting = append(waiting, b)
		}
	})
	e.mu.Lock()
	defer e.mu.Unlock()
	for q, l := range e.lists {
		if l.isEmpty() || namespace != "" && namespace != q.Namespace {
			continue
		}
		due := e.oldest(l)
		if due < 0 && e.o.TestClock != nil {
			due = raftfsm.TestClockDue(due)
		}
		waiting = append(waiting, raftfsm.Backlog{Lane: q.lane(), Timers: int64(l.len() - l.stale), Due: due})
	}
	return waiting
}

// oldest is the due time of what has waited longest in a list; 0 if nothing does. The caller holds mu.
func (e *Exec) oldest(l *readyList) int64 {
	first, found := e.first(l, &l.entries)
	consider := func(waiting *entries) {
		if head, ok := e.first(l, waiting); ok && (!found || head.Less(first)) {
			first, found = head, true
		}
	}
	for _, waiting := range l.keyQueues.Items() {
		consider(&waiting.entries)
	}
	for _, waiting := range l.routeQueues {
		consider(&waiting.entries)
	}
	return first.due
}

// first is the next of some entries of a list, after those that are stale were dropped. The caller holds mu.
func (e *Exec) first(l *readyList, of *entries) (readyEntry, bool) {
	for {
		head, ok := of.head()
		if !ok || e.live(head) {
			return head, ok
		}
		of.pop()
		if of != &l.entries {
			l.blocked--
		}
		l.stale--
		e.stats.dropped.Add(1)
	}
}

// list returns the ready list of a queue, a new one if it has none. The caller holds mu.
func (e *Exec) list(q Queue) *readyList {
	l := e.lists[q]
	if l != nil {
		return l
	}
	l = &readyList{queue: q}
	e.lists[q] = l
	return l
}

// live reports whether an entry is still what its slot waits with. The caller holds mu.
func (e *Exec) live(entry readyEntry) bool {
	s := e.slots.get(entry.slot)
	return s != nil && s.state == stateReady && s.serialOrAge == entry.serial
}

// refOf names the timer of an entry that is live, or is being dispatched. The caller holds mu.
func (e *Exec) refOf(entry readyEntry) raftfsm.Ref { return e.slots.get(entry.slot).ref(entry.slot) }

// forget makes the state of a slot none because its timer changed or went. The caller holds mu.
func (e *Exec) forget(slot uint32, s *slotState) {
	l := s.list
	ready := s.state == stateReady
	e.clearProposed(s)
	e.leavePermit(slot, s)
	e.slots.clear(slot)
	if !ready {
		return
	}
	l.stale++
	if l.isEmpty() {
		e.dropList(l)
		if e.backlogs[l.queue] != nil {
			// A consumer may have left the list because its timers were blocked, and would not demand the next.
			execList{exec: e, queue: l.queue}.wake()
		}
		return
	}
	l.dropStale(e.live)
}

// dropList forgets a ready list. The caller holds mu.
func (e *Exec) dropList(l *readyList) {
	for _, waiting := range l.keyQueues.Items() {
		waiting.throttle.leave(waiting.key, execList{exec: e, queue: l.queue})
	}
	e.stats.dropped.Add(uint64(l.stale))
	delete(e.lists, l.queue)
}

// dropAllLists forgets all ready lists and backlogs. Other shards may wait for the word that a limit or a load is
// over, so that is still given. The caller holds mu.
func (e *Exec) dropAllLists() {
	for _, l := range e.lists {
		e.dropList(l)
	}
	for q := range e.limited {
		e.toNotify = append(e.toNotify, q)
	}
	e.backlogs, e.retries = nil, retries{}
	e.nextRetry.Store(0)
}
