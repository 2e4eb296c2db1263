package executor

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// fakeDisk has the timers that a fakeTable has spilled, in order. It is guarded by the table's mu.
type fakeDisk struct {
	lanes   map[raftfsm.Lane][]*raftfsm.Record
	demands int
}

func (f *fakeTable) Demand(lane raftfsm.Lane) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.disk.demands++
	return len(f.disk.lanes[lane]) > 0
}

func (f *fakeTable) LookAhead(raftfsm.Lane) {}

func (f *fakeTable) EachBacklog(visit func(raftfsm.Backlog)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for lane, records := range f.disk.lanes {
		if len(records) > 0 {
			visit(raftfsm.Backlog{Lane: lane, Timers: int64(len(records)), Due: records[0].NextDue})
		}
	}
}

// spill moves timers to the front of their lanes on disk. Loads use their slots again, each for the same timer.
func (f *fakeTable) spill(ids ...string) {
	if f.disk.lanes == nil {
		f.disk.lanes = map[raftfsm.Lane][]*raftfsm.Record{}
	}
	for _, id := range slices.Backward(ids) {
		record := f.Record(f.ids[id])
		lane := queueOf(record).lane()
		f.disk.lanes[lane] = slices.Insert(f.disk.lanes[lane], 0, record)
		f.remove(id, 0)
	}
}

// load brings back the first timers of a lane, and offers it.
func (b *bench) load(queue Queue, most int) {
	f, lane := b.table, queue.lane()
	n := min(most, len(f.disk.lanes[lane]))
	for _, record := range f.disk.lanes[lane][:n] {
		slot := f.free[len(f.free)-1]
		f.free = f.free[:len(f.free)-1]
		f.slots[slot], f.ids[record.ID] = record, slot
		f.arm(slot)
	}
	f.disk.lanes[lane] = f.disk.lanes[lane][n:]
	b.exec.Offer(lane)
}

// scheduleDue schedules so many timers that are due now, and returns their IDs.
func (b *bench) scheduleDue(queue Queue, n int, key string) (ids []string) {
	for range n {
		id := fmt.Sprint(queue.Name, queue.Priority, "-", b.table.index)
		extra := &logv1.Extra{Priority: uint32(queue.Priority), Key: key}
		b.table.scheduleWith(id, queue.Name, b.millis(), time.Hour.Milliseconds(), 0, extra)
		ids = append(ids, id)
	}
	return ids
}

// backlogOnDisk gives a lane so many due timers, of which none is in memory.
func (b *bench) backlogOnDisk(queue Queue, n int) (ids []string) {
	ids = b.scheduleDue(queue, n, "")
	b.table.spill(ids...)
	b.exec.Offer(queue.lane())
	b.settle()
	return ids
}

// consumer is a leading bench with one consumer for all queues, which takes only what it was told of.
type consumer struct {
	*bench
	mu    sync.Mutex
	turns Turns
}

func newConsumer(t *testing.T) *consumer {
	c := &consumer{bench: newBench(t)}
	c.exec.o.Deliverer = readyFunc(func(src Source, q Queue) {
		c.told[q]++
		c.turns.Ready(src, q)
	})
	c.lead(1)
	c.settle()
	return c
}

// take spends up to so much credit on what is ready now.
func (c *consumer) take(credit int) (taken []string) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.settle(); len(taken) < credit && c.turns.Waiting(); c.settle() {
		taken = append(taken, ids(c.turns.Take(&c.mu, credit-len(taken)).Deliveries)...)
	}
	if err := c.check(); err != nil {
		c.t.Fatal(err)
	}
	return taken
}

func (c *consumer) wantTaken(credit int, want []string) {
	c.t.Helper()
	if got := c.take(credit); !slices.Equal(got, want) {
		c.t.Fatalf("took %v, want %v", got, want)
	}
}

func (b *bench) wantDemands(want int) {
	b.t.Helper()
	if got := b.table.disk.demands; got != want {
		b.t.Fatalf("%d demands, want %d", got, want)
	}
}

func (b *bench) limit(limits Limits) *Throttle {
	throttle := NewThrottle(func() time.Time { return b.now }, func() {})
	throttle.Set(limits)
	b.exec.o.Limiter = oneThrottle{throttle}
	return throttle
}

func TestABacklogOnDiskIsLoadedAsItIsTaken(t *testing.T) {
	t.Parallel()
	c := newConsumer(t)
	backlog := c.backlogOnDisk(q("q"), 2000)
	c.mu.Lock()
	c.turns.Probe(&c.mu) // as when the last worker leaves
	c.mu.Unlock()
	c.wantDemands(0)
	c.wantTaken(10, nil)
	c.wantDemands(1)

	c.load(q("q"), 1500)
	c.wantTaken(1500, backlog[:1500])
	c.wantDemands(1)
	c.wantTaken(10, nil)
	c.wantDemands(2)
	c.load(q("q"), 1500)
	c.wantTaken(1000, backlog[1500:])
	if !c.turns.Idle() || c.exec.Waiting(q("q")) {
		t.Error("the queue is remembered after its backlog has ended")
	}
}

// A Take between an offer and the Arms before it would find the list empty, and demand more than anybody takes.
func TestAnOfferCountsOnlyOnceItsTimersAreReady(t *testing.T) {
	t.Parallel()
	c := newConsumer(t)
	c.backlogOnDisk(q("q"), 4*opsSlice)
	c.wantTaken(1, nil)
	c.load(q("q"), 3*opsSlice)
	for taken := 0; taken < 3*opsSlice; {
		c.wantDemands(1)
		c.turn()
		taken += c.exec.Take(q("q"), opsSlice).Count()
	}
}

func TestALoaderThatBringsNothingIsAskedLessAndLess(t *testing.T) {
	t.Parallel()
	c := newConsumer(t)
	c.backlogOnDisk(q("q"), 1)
	for range 5000 {
		before := c.table.disk.demands
		c.wantTaken(1, nil)
		if c.table.disk.demands > before {
			c.load(q("q"), 0)
		}
		c.pass(time.Millisecond)
	}
	if demands := c.table.disk.demands; demands < 10 || demands > 20 {
		t.Errorf("%d demands in 5 seconds, want 10 to 20", demands)
	}
}

func TestNothingIsDemandedThatCouldNotStart(t *testing.T) {
	t.Parallel()
	for name, limits := range map[string]Limits{
		HoldPause:       {Paused: func() time.Duration { return time.Hour }},
		HoldConcurrency: {Concurrency: 1},
		HoldRate:        {Gap: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			c := newConsumer(t)
			throttle := c.limit(limits)
			c.backlogOnDisk(q("q"), 5)
			for range 5 {
				c.pass(time.Second)
				c.wantTaken(5, nil)
			}
			c.wantDemands(0)
			if got := throttle.Holds(0); got != name {
				t.Errorf("the timers are said to wait for %q", got)
			}
			throttle.Set(Limits{})
			c.wantTaken(5, nil)
			c.wantDemands(1)
		})
	}
}

func TestNothingIsDemandedWhileTimersWaitForTheirKey(t *testing.T) {
	t.Parallel()
	c := newConsumer(t)
	c.limit(Limits{PerKeyConcurrency: 1})
	head := c.scheduleDue(q("q"), 3, "k")
	c.backlogOnDisk(q("q"), 5)
	c.wantTaken(5, head[:1])
	c.wantDemands(0)
	c.table.remove(head[1], 0)
	c.table.remove(head[2], 0)
	c.wantTaken(5, nil)
	c.wantDemands(1)
}

func TestALowerPriorityWaitsForALoadButNotForEver(t *testing.T) {
	t.Parallel()
	high := Queue{Namespace: "default", Name: "q", Priority: 5}
	for name, end := range map[string]func(c *consumer) (first int){
		"it is loaded": func(c *consumer) int {
			c.load(high, 3)
			return 3
		},
		"the disk hangs": func(c *consumer) int {
			c.pass(loadWait / 2)
			c.wantTaken(10, nil)
			c.pass(loadWait / 2)
			return 0
		},
		"leadership is lost": func(c *consumer) int {
			c.exec.Follow()
			return 0
		},
		"the table is restored": func(c *consumer) int {
			clear(c.table.disk.lanes)
			c.table.push(raftfsm.Op{Kind: raftfsm.Reset})
			return 0
		},
		"the shard is removed": func(c *consumer) int {
			c.loop.Remove(c.exec)
			c.turns.Forget(c.exec.Shard())
			return 0
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newConsumer(t)
			backlog := c.backlogOnDisk(high, 3)
			other := &bench{t: t, now: c.now}
			other.exec, other.table = c.add(8)
			other.exec.o.Deliverer = c.exec.o.Deliverer
			other.lead(1)
			low := other.scheduleDue(q("q"), 3, "")
			c.wantTaken(10, other.scheduleDue(q("another"), 1, ""))
			first := end(c)
			c.wantTaken(10, slices.Concat(backlog[:first], low))
		})
	}
}

func TestAHeadThatRunsOutBeforeTheFirstOfferIsNotOvertaken(t *testing.T) {
	t.Parallel()
	c := newConsumer(t)
	c.exec.o.OnDisk = func() bool { return true }
	queue := Queue{Namespace: "default", Name: "q", Priority: 5}
	high, low := c.scheduleDue(queue, 4, ""), c.scheduleDue(q("q"), 2, "")
	c.table.spill(high[2:]...)
	c.wantTaken(10, high[:2])
	c.wantDemands(1)
	c.load(queue, 2)
	c.wantTaken(10, slices.Concat(high[2:], low))
}

func TestANewLeaderFindsTheBacklogsThatWereOfferedBefore(t *testing.T) {
	t.Parallel()
	c := newConsumer(t)
	c.exec.Follow()
	c.backlogOnDisk(q("q"), 1)
	c.wantTaken(1, nil)
	c.wantDemands(0)
	c.lead(2)
	c.wantTaken(1, nil)
	c.wantDemands(1)
}

// The old entry of such a timer once counted as live again. Its second entry was refused, which ended the lease.
func TestReadyTimersAreSpilledAndComeBackIntoTheirSlots(t *testing.T) {
	t.Parallel()
	for _, spilled := range []int{1, staleKept, 3 * staleKept} {
		for _, noticed := range []bool{false, true} {
			c := newConsumer(t)
			all := c.scheduleDue(q("q"), 1+spilled, "")
			c.settle()
			c.table.spill(all[1:]...)
			if noticed {
				c.settle()
			}
			c.load(q("q"), spilled)
			c.wantTaken(1000, all)
			if s := c.exec.Stats(); s.InFlight != len(all) || s.Refused != 0 {
				t.Errorf("%d of %d are in flight, %d were refused", s.InFlight, len(all), s.Refused)
			}
		}
	}
}

func TestASpilledListLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	c := newConsumer(t)
	throttle := c.limit(Limits{PerKeyConcurrency: 1})
	all := c.scheduleDue(q("q"), 10, "k")
	c.wantTaken(10, all[:1])
	c.table.spill(all[1:]...)
	c.settle()
	if lists, waiters := len(c.exec.lists), len(throttle.keys[raftfsm.KeyOf("", "k")].waiters); lists+waiters > 0 {
		t.Errorf("%d lists are kept, and %d wait for the key", lists, waiters)
	}
}

// Each retry once had the Deliverer told of every list of the shard.
func TestAQueueAtItsLimitCostsOtherQueuesNothing(t *testing.T) {
	t.Parallel()
	c := newConsumer(t)
	throttle := c.limit(Limits{Concurrency: 1})
	for i := range 10 * noticeSlice {
		queue := q(fmt.Sprint("idle", i))
		c.table.spill(c.scheduleDue(queue, 2, "")[1])
	}
	c.scheduleDue(q("q"), 2, "")
	c.settle()
	for lane := range c.table.disk.lanes {
		c.exec.Offer(lane)
	}
	if _, calls := c.turn(); calls != noticeSlice {
		t.Errorf("one turn passes on %d offers, want %d", calls, noticeSlice)
	}
	c.settle()
	clear(c.told)
	c.exec.Take(q("q"), 1)
	c.pass(recheckInterval)
	c.settle()
	c.exec.Take(q("q"), 1)
	throttle.Set(Limits{})
	c.settle()
	if len(c.told) != 1 || c.told[q("q")] != 2 {
		t.Errorf("the Deliverer was told of %d queues, and %d times of the limited one; want 1 and 2",
			len(c.told), c.told[q("q")])
	}
}

func TestReportsCountTheBacklogOnDisk(t *testing.T) {
	t.Parallel()
	c := newConsumer(t)
	began := c.millis()
	c.backlogOnDisk(Queue{Namespace: "default", Name: "q", Priority: 1}, 5)
	c.pass(time.Minute)
	c.scheduleDue(q("q"), 2, "")
	c.settle()
	if s := c.exec.Stats(); s.Ready != 7 || s.Overdue != 7 || s.OldestDue != began {
		t.Errorf("%d are ready and %d overdue, since %d; want 7 since %d", s.Ready, s.Overdue, s.OldestDue, began)
	}
	var depth logv1.QueueDepth
	c.exec.Depths("other", func(Queue) *logv1.QueueDepth { return &depth })
	c.exec.Depths("default", func(Queue) *logv1.QueueDepth { return &depth })
	if depth.Ready != 7 || depth.OverdueMs != time.Minute.Milliseconds() {
		t.Errorf("the queue has %d ready, for %d ms; want 7 for a minute", depth.Ready, depth.OverdueMs)
	}
	c.exec.Follow()
	if s := c.exec.Stats(); s.Overdue != 0 {
		t.Errorf("a follower has %d overdue timers", s.Overdue)
	}
}

// spentQuota is a Limiter that allows no delivery.
type spentQuota struct{ oneThrottle }

func (spentQuota) Allow(string) (int, bool) { return 0, true }

func TestQueuesAtTheQuotaOfTheirNamespaceTakeTurnsAtAsking(t *testing.T) {
	t.Parallel()
	const queues = 2000
	c := newConsumer(t)
	c.exec.o.Limiter = spentQuota{}
	c.exec.o.Deliverer = readyFunc(func(src Source, q Queue) {
		c.told[q]++
		src.Take(q, 1)
	})
	for i := range queues {
		c.backlogOnDisk(q(fmt.Sprint("q", i)), 1)
	}
	clear(c.told)
	for range 1000 {
		c.pass(time.Millisecond)
		c.settle()
	}
	c.wantDemands(0)
	asked := 0
	for _, n := range c.told {
		asked += n
	}
	if most := int(time.Second / quotaRetryGap); len(c.told) != queues || asked > most {
		t.Errorf("%d queues asked %d times in a second; want %d, at most %d times", len(c.told), asked, queues, most)
	}
}
