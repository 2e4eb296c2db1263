package raftfsm

import (
	"cmp"
	"fmt"
	"iter"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// twinRun is two replicas of a shard: a leader that never spills, and a follower that moves all it can.
type twinRun struct {
	*testing.T
	rng              *rand.Rand
	leader, follower *replica
	epoch            uint64
	now              int64
	// sent counts the Imports that have filled the shard.
	sent uint64
}

func newTwinRun(t *testing.T, rng *rand.Rand, shard uint32, now int64) *twinRun {
	w := &twinRun{T: t, rng: rng, now: now}
	o := Options{Shard: shard, Rules: grid{}, Retention: 5000, MaxFinished: 30, Now: func() int64 { return w.now }}
	w.leader = newReplica(t, o)
	o = withStore(o, modelHorizon)
	o.Far.HasRoom = func(int64) bool { return rng.IntN(2) == 0 }
	w.follower = newReplica(t, o)
	return w
}

// What the far model leaves out does not depend on where a record lies either: jobs and their undo, deadlines, notices,
// dead letters, receipts, a rise of the feature level with its migration, and a split.
func TestTwinsAgreeWhereverRecordsLie(t *testing.T) {
	seeds := []uint64{1, 2, 9, 31}
	if *seedFlag != 0 {
		seeds = []uint64{*seedFlag}
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			w := newTwinRun(t, rand.New(rand.NewPCG(seed, 2)), 0, 1e12)
			w.beginEpoch(1, farLevel)
			w.run(40)
			w.beginEpoch(2, NewestLevel)
			w.run(250)
			child := w.split()
			w.run(40)
			child.run(40)
		})
	}
}

func (w *twinRun) beginEpoch(epoch uint64, level uint32) {
	w.epoch = epoch
	e := begin(epoch, w.now)
	e.Level = level
	w.apply(e)
	w.leader.f.Lead(epoch)
}

func (w *twinRun) apply(e *logv1.Entry) []Result {
	w.Helper()
	want, got := w.leader.apply(e).Results, w.follower.apply(e).Results
	if !reflect.DeepEqual(got, want) || w.follower.f.Hash() != w.leader.f.Hash() {
		w.Fatalf("the twins differ after %v:\n%+v, want\n%+v", e, got, want)
	}
	return want
}

func (w *twinRun) do(commands ...*Command) []Result {
	w.Helper()
	e, _ := w.leader.prepared(w.epoch, w.now, commands...)
	return w.apply(e)
}

func (w *twinRun) run(steps int) {
	for range steps {
		w.step()
		w.move()
	}
	w.follower.looksLike(w.leader, w.now)
}

// step lets some time pass, and applies one entry.
func (w *twinRun) step() {
	w.now += w.rng.Int64N(40)
	if w.rng.IntN(40) == 0 {
		w.now += UndoMillis / 2
	}
	var commands []*Command
	for range 1 + w.rng.IntN(5) {
		commands = append(commands, w.command())
	}
	passed := w.leader.f.PassedDeadlines(1000)
	slices.SortFunc(passed, func(a, b PassedDeadline) int { return cmp.Compare(a.ID, b.ID) })
	for _, p := range passed[:min(len(passed), 2)] {
		commands = append(commands, p.Miss(""))
	}
	w.do(commands...)
}

// move does one thing to where the follower's records lie.
func (w *twinRun) move() {
	r := w.follower
	switch n := w.rng.IntN(100); {
	case n < 50:
		r.trim(0)
	case n < 65:
		r.spill(at(StepSpillWritten, w.step))
	case n < 80:
		r.loadWithin(LoadLimits{Now: w.now, Until: w.now + modelHorizon/2, Credit: 100 << w.rng.IntN(10)}, nil)
	case n < 85:
		r.restart()
	case n < 86:
		if err := r.f.Index(w.Context(), at(StepIndexWritten, w.step)); err != nil {
			w.Fatal(err)
		}
	case n < 89:
		r.looksLike(w.leader, w.now)
	default:
		if err := r.f.Scrub(func(int) bool { return true }); err != nil {
			w.Fatal(err)
		}
	}
}

// pick returns a timer or a dead letter of the leader, or an empty record.
func (w *twinRun) pick(q ListQuery) *Record {
	timers := w.leader.f.List(q).Timers
	if len(timers) == 0 {
		return &Record{ID: "none"}
	}
	return timers[w.rng.IntN(len(timers))].Record
}

func (w *twinRun) command() *Command {
	id, job := fmt.Sprint("t", w.rng.IntN(16)), fmt.Sprint("j", w.rng.IntN(3))
	switch n := w.rng.IntN(100); {
	case n < 25:
		return scheduleOf(w.schedule(id))
	case n < 35:
		return w.change(id)
	case n < 52:
		return forJob(job, w.change(id))
	case n < 66:
		return undoOf(job, id)
	case n < 92:
		return w.settle(w.pick(ListQuery{}))
	}
	keys, queue := []string{w.pick(ListQuery{Dead: true}).ID}, []string{"", "q", "ops"}[w.rng.IntN(3)]
	return []*Command{
		forJob(job, &Command{Kind: &logv1.Command_Redrive{Redrive: &logv1.Redrive{Keys: keys}}}),
		{Kind: &logv1.Command_Redrive{Redrive: &logv1.Redrive{Queue: queue, Limit: 2}}},
		{Kind: &logv1.Command_Purge{Purge: &logv1.Purge{Queue: queue, Limit: 1}}},
		{Kind: &logv1.Command_Purge{Purge: &logv1.Purge{Receipts: true, Limit: 2}}},
	}[w.rng.IntN(4)]
}

func (w *twinRun) due() int64 { return w.now + []int64{-100, 50, 500, day}[w.rng.IntN(4)] }

func (w *twinRun) schedule(id string) *logv1.Schedule {
	m := &logv1.Schedule{Id: id, Queue: "q", DueMs: w.due(), Payload: fmt.Append(nil, w.now), Extra: &logv1.Extra{}}
	for _, setting := range []func(){
		func() { m.IfExists = ifExistsReplace },
		func() { reported(2, 300)(m) },
		func() { withAttempts(2)(m) },
		func() { m.Extra.Priority = 5 },
		func() { m.Extra.ExpiryMs = m.DueMs + hour },
		func() { m.Extra.Retention = &logv1.Retention{Ms: hour, Count: 5, Bytes: 1 << 20} },
		func() {
			overlap := []uint32{overlapOne, overlapAllow}[w.rng.IntN(2)]
			m.First, m.Extra.Repeat = true, &logv1.Repeat{EveryMs: 1000, Misfire: misfireOne, Overlap: overlap}
		},
	} {
		if w.rng.IntN(3) == 0 {
			setting()
		}
	}
	return m
}

func (w *twinRun) change(id string) *Command {
	return []*Command{
		cancel(id),
		reschedule(id, w.due()),
		pauseTimer(id, w.rng.IntN(2) == 0),
		resumeTimer(id),
	}[w.rng.IntN(4)]
}

// settle acks, nacks, buries, expires or advances a timer.
func (w *twinRun) settle(r *Record) *Command {
	revision := cmp.Or(r.Extra.GetTokenRevision(), r.Revision)
	switch n := w.rng.IntN(10); {
	case r.Extra.GetRepeat().GetOverlap() == overlapAllow:
		return &Command{Kind: &logv1.Command_Advance{Advance: &logv1.Advance{Id: r.ID, Revision: revision}}}
	case n < 1:
		return &Command{Kind: &logv1.Command_Expire{Expire: &logv1.Expire{Id: r.ID, Revision: revision, Attempt: r.Attempt}}}
	case n < 4:
		return complete(r.ID, revision, r.Attempt, w.epoch)
	}
	nack := retry(r.ID, revision, r.Attempt, w.epoch)
	nack.GetRetry().Dead = w.rng.IntN(2) == 0
	return nack
}

// split copies half of the follower to new twins, and verifies that they get what the leader had at the cut.
func (w *twinRun) split() *twinRun {
	half, child := Part{Shard: 1, Modulus: 2}, newTwinRun(w.T, w.rng, 1, w.now)
	child.beginEpoch(w.epoch+1, NewestLevel)
	copy := child.do(fenceOf(&logv1.Gate{Step: FenceAdopt, Modulus: 2, Shards: 2}))[0].Revision
	first := must(w.follower.f.SnapshotToCopy())
	defer first.Release()
	child.fill(copy, first.Changes(nil, half))
	w.run(20)
	w.do(fenceOf(&logv1.Gate{Step: FenceCut, Modulus: 2, Shards: 2}))
	last, want := must(w.follower.f.SnapshotToCopy()), w.recordsOf(half)
	defer last.Release()
	w.run(20)
	child.now = w.now
	child.fill(copy, last.Changes(first, half))
	child.do(fenceOf(&logv1.Gate{Step: FenceOpen, Copy: copy, Epoch: w.epoch, Revision: last.Revision()}))
	if got := child.recordsOf(half); !slices.Equal(got, want) {
		w.Fatalf("the new shard has\n%v, want\n%v", got, want)
	}
	w.fill(0, last.Leftovers(half))
	if left := w.recordsOf(half); len(left) > 0 {
		w.Fatalf("the parent still has %v", left)
	}
	return child
}

func (w *twinRun) fill(copy uint64, imports iter.Seq[*logv1.Import]) {
	for m := range imports {
		w.sent++
		m.Copy, m.Sequence = copy, w.sent
		w.do(importOf(m))
		w.follower.trim(0)
	}
}

// recordsOf is the leader's timers and dead letters of a part, as texts.
func (w *twinRun) recordsOf(p Part) (texts []string) {
	snapshot := must(w.leader.f.Snapshot())
	defer snapshot.Release()
	for m := range snapshot.Records() {
		for _, r := range m.Records {
			if p.Has(TimerOf(r)) {
				texts = append(texts, textOf(r))
			}
		}
	}
	return texts
}
