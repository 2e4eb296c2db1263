package raftfsm

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// drainRun plays the executor and the consumers of a leader. Like them it learns of timers only by ops and offers.
type drainRun struct {
	*backlogLeader
	rng   *rand.Rand
	wheel map[uint32]int64
	ready map[uint32]DueInfo
	// left has the timers that are not delivered yet.
	left map[string]*Record
	// wanted has the lanes that were offered, until a demand finds no backlog.
	wanted map[Lane]bool
}

// Whatever trims, loads and failovers come between, each timer is delivered, in the order of its lane and not early.
func TestBacklogsDrainInOrder(t *testing.T) {
	seeds := []uint64{1, 2, 3, 4}
	if *seedFlag != 0 {
		seeds = []uint64{*seedFlag}
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			d := &drainRun{
				backlogLeader: newBacklogLeader(t, farLevel),
				rng:           rand.New(rand.NewPCG(seed, 3)),
				wheel:         map[uint32]int64{},
				ready:         map[uint32]DueInfo{},
				left:          map[string]*Record{},
				wanted:        map[Lane]bool{},
			}
			for step := 0; step < 150 || len(d.left) > 0; step++ {
				if step > 3000 {
					t.Fatalf("%d timers are never delivered: %+v", len(d.left), d.f.FarStats())
				}
				if step == 30 {
					d.failOver()
				}
				if step < 150 {
					d.add(fmt.Sprint("t", step))
				}
				d.now += d.rng.Int64N(100)
				d.move()
				d.deliver()
			}
		})
	}
}

func (d *drainRun) failOver() {
	d.epoch++
	d.apply(beginAtNewestLevel(d.epoch, d.now))
	d.f.Lead(d.epoch)
}

func (d *drainRun) add(id string) {
	m := &logv1.Schedule{Id: id, Queue: fmt.Sprint("q", d.rng.IntN(2)), DueMs: d.now + d.rng.Int64N(6000) - 2000}
	m.Extra = &logv1.Extra{Priority: d.rng.Uint32N(2)}
	if d.rng.IntN(3) == 0 {
		m.Extra.Reporting = &logv1.Reporting{SucceedWithinMs: 500}
	}
	d.one(d.epoch, d.now, scheduleOf(m))
	status, _ := d.f.Get("", id)
	d.left[id] = status.Record
}

func (d *drainRun) move() {
	switch n := d.rng.IntN(100); {
	case n < 20:
		d.trim(d.rng.Int64N(3000))
	case n < 30:
		d.spill(at(StepSpillWritten, d.deliver))
	case n < 70:
		limits := LoadLimits{Now: d.now, Until: d.now + 500, Credit: 100 << d.rng.IntN(8), Full: d.rng.IntN(5) == 0}
		d.loadWithin(limits, at(StepLoadRead, d.deliver))
	case n < 72:
		d.restart()
		d.failOver()
	case n < 74:
		if err := d.f.Index(d.t.Context(), between(nil)); err != nil {
			d.t.Fatal(err)
		}
	}
}

// advanceWheel takes the ops, and makes the timers ready that are due.
func (d *drainRun) advanceWheel() {
	for _, op := range d.feed.take() {
		delete(d.wheel, op.Slot)
		delete(d.ready, op.Slot)
		switch op.Kind {
		case Arm:
			d.wheel[op.Slot] = int64(op.When)
		case Reset:
			clear(d.wheel)
			clear(d.ready)
		}
	}
	for _, slot := range slices.Sorted(maps.Keys(d.wheel)) {
		if d.wheel[slot] > d.now {
			continue
		}
		delete(d.wheel, slot)
		if info := d.f.Describe([]uint32{slot}, nil)[0]; info.OK {
			d.ready[slot] = info
		}
	}
}

// deliver lets the consumer of one lane take a timer, or demand one.
func (d *drainRun) deliver() {
	d.advanceWheel()
	for _, offered := range d.offered {
		d.wanted[offered] = true
	}
	d.offered = nil
	lane := Lane{Namespace: DefaultNamespace, Queue: fmt.Sprint("q", d.rng.IntN(2)), Priority: uint8(d.rng.IntN(2))}
	ready := slices.DeleteFunc(slices.Collect(maps.Values(d.ready)), func(i DueInfo) bool {
		return i.Queue != lane.Queue || i.Priority != lane.Priority
	})
	if len(ready) == 0 {
		d.wanted[lane] = d.wanted[lane] && d.f.Demand(lane)
		return
	}
	first := slices.MinFunc(ready, func(a, b DueInfo) int {
		return cmp.Or(cmp.Compare(a.NextDue, b.NextDue), cmp.Compare(a.Accepted, b.Accepted))
	})
	delete(d.ready, first.Slot)
	r := d.f.Dispatch(d.epoch, d.now, []Ref{first.Ref}, nil)[0].Record
	if r == nil {
		return
	}
	for _, other := range d.left {
		sameLane := other.Queue == r.Queue && other.Extra.GetPriority() == r.Extra.GetPriority()
		if sameLane && other.NextDue < r.NextDue || r.NextDue > d.now {
			d.t.Fatalf("%s is delivered at %d: early, or before %s", r.ID, d.now, other.ID)
		}
	}
	delete(d.left, r.ID)
	d.one(d.epoch, d.now, complete(r.ID, r.Revision, r.Attempt, d.epoch))
}

// The loader passed the strays of a split without counting them, and their deletion was taken off the count all the same.
func TestABacklogIsCountedRightAfterASplit(t *testing.T) {
	t.Parallel()
	b, half := newBacklogLeader(t, NewestLevel), Part{Shard: 1, Modulus: 2}
	b.fill("q", 100, 5000, nil)
	b.spill(nil)
	b.must(OK, fenceOf(&logv1.Gate{Step: FenceCut, Modulus: 2, Shards: 2}))
	b.now = 9000
	b.review(30_000)
	b.fenced.fill(0, b.snapshot().Leftovers(half))
	if got, want := b.backlogs()["q"], int64(b.f.FarStats().Timers); got != want {
		t.Errorf("the backlog is %d, want %d", got, want)
	}
}

// After a failover the first touched timer waited for all that wake within its slack. They did not fit into memory, so trims
// and loads undid each other and the queue delivered nothing.
func TestABacklogOfTouchedTimersDrains(t *testing.T) {
	t.Parallel()
	const timers = 100
	b := newBacklogLeader(t, NewestLevel)
	for i := range timers {
		touch := touchOf(fmt.Sprint("t", i), 5000, 0, &logv1.Touch{SlackMs: 30_000})
		touch.GetSchedule().Payload = make([]byte, 1000)
		b.one(b.epoch, b.now+int64(i), touch)
	}
	b.now = 100_000
	b.epoch++
	b.apply(beginAtNewestLevel(b.epoch, b.now))
	b.f.Lead(b.epoch)
	for i := range timers {
		b.trim(0)
		b.review(30_000)
		r := b.take("q")
		if r == nil || r.ID != fmt.Sprint("t", i) {
			t.Fatalf("delivery %d is %+v", i, r)
		}
		b.one(b.epoch, b.now, complete(r.ID, r.Revision, 0, b.epoch))
	}
}
