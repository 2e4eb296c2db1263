package raftfsm

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/farstore/farstoretest"
)

// withStore gives options a store in memory.
func withStore(o Options, horizon int64) Options {
	o.Far = FarOptions{Stores: &farstoretest.Stores{}, Horizon: horizon}
	return o
}

func (r *replica) stores() *farstoretest.Stores { return r.f.o.Far.Stores.(*farstoretest.Stores) }

// paceFunc makes a function a Pace.
type paceFunc func() bool

func (p paceFunc) Rest() bool { return p() }

// between is a Progress that calls a function wherever a spill or a load has let go of the lock. A rest has no name.
type between func(step string)

func (b between) Rest() bool {
	b.Step("")
	return true
}

func (b between) Step(name string) {
	if b != nil {
		b(name)
	}
}

// at is a Progress that acts after one step.
func at(step string, act func()) between {
	return func(name string) {
		if name == step {
			act()
		}
	}
}

var spillAll = SpillLimits{Most: math.MaxInt64}

// spill spills all far timers, and returns their number.
func (r *replica) spill(meanwhile between) int {
	r.t.Helper()
	moved, err := r.f.Spill(context.Background(), spillAll, meanwhile)
	if err != nil {
		r.t.Fatal(err)
	}
	r.checkState()
	return moved
}

// load loads all that wakes before an instant, and returns how many timers that were.
func (r *replica) load(until int64, meanwhile between) int {
	r.t.Helper()
	return r.loadWithin(LoadLimits{Now: until - 1, Until: until, Credit: 1 << 50}, meanwhile)
}

// loadAll brings back all that is in the store.
func (r *replica) loadAll() int {
	r.t.Helper()
	return r.loadWithin(LoadLimits{All: true}, nil)
}

// loadWithin reviews the lanes, and loads for as long as there is work.
func (r *replica) loadWithin(limits LoadLimits, meanwhile between) (total int) {
	r.t.Helper()
	r.f.ReviewLanes(limits)
	return r.loadMore(meanwhile)
}

func (r *replica) loadMore(meanwhile between) (total int) {
	r.t.Helper()
	for more := true; more; {
		loaded, rest, err := r.f.Load(meanwhile)
		if err != nil {
			r.t.Fatal(err)
		}
		total, more = total+loaded, rest
	}
	r.checkState()
	return total
}

// trim spills all but so much memory, and returns how many timers that were.
func (r *replica) trim(keep int64) int {
	r.t.Helper()
	moved := must(r.f.Spill(context.Background(), SpillLimits{Most: math.MaxInt64, Trim: true, Keep: keep}, between(nil)))
	r.checkState()
	return moved
}

// persisted is a snapshot with the name of its checkpoint.
type persisted struct {
	io.Reader
	dir string
}

func (p persisted) AttachedDir() string { return p.dir }

// persist writes a snapshot from SnapshotToPersist, and releases it.
func persist(t testing.TB, s *Snapshot) persisted {
	t.Helper()
	defer s.Release()
	var state bytes.Buffer
	dir := fmt.Sprintf("checkpoint of %p", &state)
	if err := s.Attach(dir); err != nil {
		t.Fatal(err)
	}
	if _, err := s.WriteTo(&state); err != nil {
		t.Fatal(err)
	}
	return persisted{Reader: &state, dir: dir}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// restart restores the replica from a snapshot of itself, in place.
func (r *replica) restart() {
	r.t.Helper()
	if err := r.f.Restore(persist(r.t, must(r.f.SnapshotToPersist()))); err != nil {
		r.t.Fatal(err)
	}
	r.check()
}

// checkFar verifies the tombstones, and that no timer is visible in table and store. Called with mu held.
func (s *state) checkFar() error {
	hidden := map[string]int32{}
	for _, t := range s.far.tombstones {
		hidden[t.name]++
	}
	for name, n := range s.far.hidden {
		if hidden[name] != n || len(hidden) != len(s.far.hidden) {
			return fmt.Errorf("%q has %d tombstones, counted %d", name, hidden[name], n)
		}
	}
	if err := s.checkLanes(); err != nil || s.far.store == nil {
		return err
	}
	store := s.far.store.View()
	defer store.Close()
	counted := newFarTimers(nil)
	var wrong error
	err := scanFar(store, []byte(recordPrefix), prefixEnd(recordPrefix), nil, func(c *farRecord) bool {
		if hidden[c.name] > 0 {
			return true
		}
		counted.count(c, c.sum(&s.scratch), 1)
		if s.findInTable(c.profile.namespace, c.body.id).found || s.far.absent.has(c.name) || s.wasPassed(c) {
			wrong = fmt.Errorf("%q is in the store, and in the table, known to be absent or passed by the loader", c.name)
		}
		return wrong == nil
	})
	if err != nil || wrong != nil {
		return fmt.Errorf("far-timer store: %v, %v", err, wrong)
	}
	for key, counts := range counted.queues {
		got := s.far.queues[key]
		if got != nil { // they are bounds
			counts.lead, counts.lastFailure = max(counts.lead, got.lead), max(counts.lastFailure, got.lastFailure)
		}
		if got == nil || *got != *counts {
			return fmt.Errorf("queue %v has %+v in the store, counted %+v", key, *counts, got)
		}
	}
	if counted.sum != s.far.sum || counted.timers != s.far.timers || counted.copies != s.far.copies {
		return fmt.Errorf("the store has %d timers with sum %x, counted %d with %x",
			counted.timers, counted.sum, s.far.timers, s.far.sum)
	}
	return nil
}

// wasPassed reports whether the loader would never come to a record.
func (s *state) wasPassed(c *farRecord) bool {
	if !c.at.before(s.far.unindexed.next) || !s.part().has(c) {
		return false
	}
	for key, at := range c.eachLane() {
		if l := s.far.lanes[key]; l == nil || at.before(l.next) {
			return true
		}
	}
	return false
}

// checkLanes verifies the heads and the waiters, and the counts of overdue timers.
func (s *state) checkLanes() error {
	c, heads := &s.far, map[*lane]int64{}
	for slot, t := range c.heads {
		if s.table.where(slot) == 0 {
			return fmt.Errorf("slot %d is free, and in a head", slot)
		}
		if t.headNumber == t.lane.headNumber {
			heads[t.lane] += int64(t.weight)
		}
	}
	for slot, w := range c.waiters {
		if s.table.at(slot).accepted != w.at.accepted || w.at.before(w.lane.next) || w.lane.waiters.Items()[w.index] != w {
			return fmt.Errorf("slot %d waits for nothing, or has another timer", slot)
		}
	}
	for key, l := range c.lanes {
		if heads[l] != l.head {
			return fmt.Errorf("the head of lane %v weighs %d, counted %d", key, heads[l], l.head)
		}
		if c.store == nil || c.strays {
			continue
		}
		store, overdue := c.store.View(), int64(0)
		err := scanLane(store, key, firstPosition, func(e *laneEntry) bool {
			if e.at.before(l.counted) && !c.hides(e) {
				overdue++
			}
			return true
		})
		store.Close()
		if err != nil || overdue != l.overdue {
			return fmt.Errorf("lane %v has %d overdue timers, counted %d: %v", key, overdue, l.overdue, err)
		}
	}
	return nil
}

// observe is all that can be read of a replica without bringing a timer into memory, a line for each thing.
func observe(t testing.TB, f *FSM, from int64) (lines []string) {
	t.Helper()
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	stats := f.Stats()
	stats.Far = FarStats{}
	add("hash %x, %+v", f.Hash(), stats)
	usage := f.Usage(DefaultNamespace).Namespaces
	for _, line := range slices.Sorted(messageTexts(usage)) {
		add("usage %s", line)
	}
	depths, letters, healths := map[string]int64{}, map[string]int64{}, map[string]QueueHealth{}
	f.EachQueue(DefaultNamespace, func(queue string, timers, dead int64) { depths[queue] += timers; letters[queue] += dead })
	f.EachUnhealthyQueue(DefaultNamespace, func(_, queue string, health QueueHealth) { healths[queue] = health })
	add("queues %v, letters %v, health %v", depths, letters, healths)
	newest := f.List(ListQuery{Dead: true, Limit: 4, ByTime: &logv1.ByTime{GroupErrors: true}})
	add("the newest of %d letters are %v, in %d groups", newest.Count, ids(newest), len(newest.Groups))
	for _, q := range []ListQuery{
		{},
		{Limit: 7, ScanLimit: 11},
		{Prefix: "t1", Bytes: 300},
		{Filter: &logv1.Filter{Queue: "q", HasFrom: true, FromMs: from + 100, States: []uint32{uint32(Paused)}}},
		{Filter: &logv1.Filter{Recurring: true}},
		{Filter: &logv1.Filter{Failing: true}},
		{Dead: true, Limit: 3},
		{Dead: true, Filter: &logv1.Filter{Queue: "q", OfLetters: true, HasFrom: true, FromMs: from - 300}},
	} {
		for more := true; more; {
			page := f.List(q)
			add("page: count %d, more %v after %q", page.Count, page.More, page.Last)
			for _, s := range page.Timers {
				add("%s %x %v", statusText(s), s.Record.Payload, slices.Collect(messageTexts(s.Record.Headers)))
			}
			q.After, more = page.Last, page.More
		}
	}
	for _, filter := range []*logv1.Filter{
		nil,
		{Queue: "q", States: []uint32{uint32(Pending)}},
		{Recurring: true},
		{Failing: true},
		{Failing: true, Missed: true, Recurring: true},
		{HasFrom: true, FromMs: from + 60, HasBefore: true, BeforeMs: from + 150},
	} {
		lines = append(lines, answers(f, ListQuery{Filter: filter, Limit: 5, ScanLimit: 20}, nil)...)
	}
	for _, row := range must(f.Forecast(ForecastQuery{From: from, Step: 40, Steps: 5})) {
		add("forecast %s", textOf(row))
	}
	snapshot := must(f.Snapshot())
	defer snapshot.Release()
	add("backup of %d", snapshot.Timers())
	for part := range snapshot.Records() {
		lines = slices.AppendSeq(lines, messageTexts(part.Records))
	}
	if err := snapshot.Err(); err != nil {
		t.Fatal(err)
	}
	return lines
}

// answers is what a client gets for a query as a count, as a list by ID and as a list by time, a line for each thing. How
// many calls to the shard that takes depends on where the timers lie.
func answers(f *FSM, q ListQuery, pace Pace) (lines []string) {
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	addTimers := func(timers []Status) {
		for _, s := range timers {
			add("%s %x %v", statusText(s), s.Record.Payload, slices.Collect(messageTexts(s.Record.Headers)))
		}
	}
	addTimers(allCalls(f, q, pace).Timers)

	q.Count, q.First = true, true
	counted := allCalls(f, q, pace)
	add("count %d", counted.Count)
	if len(counted.Timers) > 0 {
		earlier := func(a, b Status) int { return cmp.Compare(a.Record.NextDue, b.Record.NextDue) }
		addTimers([]Status{slices.MinFunc(counted.Timers, earlier)})
	}

	q.Count, q.First, q.ScanLimit, q.ByTime = false, false, 0, &logv1.ByTime{}
	for more := true; more; more = q.ByTime.After != nil {
		page := f.ListAtPace(q, pace)
		add("page by time: count %d, more %v, end %v", page.Count, page.More, page.End)
		addTimers(page.Timers)
		q.ByTime.After = page.End
	}
	return lines
}

// allCalls makes calls until one has no more, and adds their counts and timers up.
func allCalls(f *FSM, q ListQuery, pace Pace) (all ListPage) {
	for more := true; more; {
		page := f.ListAtPace(q, pace)
		all.Count += page.Count
		all.Timers = append(all.Timers, page.Timers...)
		q.After, more = page.Last, page.More
	}
	return all
}

func textOf(m proto.Message) string { return prototext.MarshalOptions{}.Format(m) }

func messageTexts[M proto.Message](messages []M) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, m := range messages {
			if !yield(textOf(m)) {
				return
			}
		}
	}
}

// looksLike verifies that nothing that can be read tells two replicas apart.
func (r *replica) looksLike(other *replica, now int64) {
	r.t.Helper()
	got, want := observe(r.t, r.f, now), observe(r.t, other.f, now)
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			r.t.Fatalf("at index %d, line %d is\n%s, want\n%s", r.next-1, i, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		r.t.Fatalf("at index %d there are %d lines, want %d", r.next-1, len(got), len(want))
	}
}
