package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// farRun is the model run with a third replica, which moves its timers between table and store all the time. Entries,
// snapshots, restarts and loads come between any two steps of its spills.
type farRun struct {
	*modelRun
	c *replica
	// waiting is a snapshot that has no checkpoint yet, and hash the state hash at its index.
	waiting *Snapshot
	hash    uint64
	// interrupt ends the spill under way, which would wait for that checkpoint.
	interrupt       context.CancelFunc
	writeFails      bool
	spilled, loaded int
}

const modelHorizon = 20

var errDiskFull = errors.New("the disk is full")

// Where a record lies never changes a result: a replica that spills everything at once, one that never does, and the
// model agree at each index. With odd seeds the leader spills, too.
func TestModelWithFarTimers(t *testing.T) {
	seeds := []uint64{9, 17, 20, 22}
	if *seedFlag != 0 {
		seeds = []uint64{*seedFlag}
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			runFarModel(t, seed)
		})
	}
}

func runFarModel(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 1))
	o := Options{Retention: 500, MaxFinished: 30, MaxRequests: 30}
	leader := withStore(o, modelHorizon)
	leader.Rules = grid{}
	m := &modelRun{T: t, rng: rng, m: newModel(o), a: newReplica(t, leader), b: newReplica(t, o), epoch: 1, rises: 1, now: 10_000}
	r := &farRun{modelRun: m, c: newReplica(t, withStore(o, modelHorizon))}
	r.c.stores().BeforeWrite = r.beforeWrite
	m.applied = r.follow
	r.entry(begin(1, r.now))
	r.epoch++
	r.entry(beginAtNewestLevel(r.epoch, r.now))
	r.a.f.Lead(r.epoch)
	for r.a.next < 250 {
		r.spill()
		r.disturb("")
		if seed%2 == 1 {
			r.a.trim(0)
			r.a.load(r.now+modelHorizon/2, nil)
			r.a.spill(nil)
		}
	}
	r.finishSnapshot()
	if r.spilled < 50 || r.loaded == 0 {
		t.Errorf("only %d timers were spilled, and %d loaded", r.spilled, r.loaded)
	}
	r.c.f.Close()
	if stores, views := r.c.stores().InUse(); stores+views > 0 {
		t.Errorf("%d stores and %d views are still open", stores, views)
	}
}

// follow applies an entry to the third replica.
func (r *farRun) follow(e *logv1.Entry, want []Result) {
	if got := r.c.apply(e).Results; !reflect.DeepEqual(got, want) {
		r.Fatalf("results differ at %d:\n%v\n%v", r.c.next-1, got, want)
	}
	if a, b, c := r.a.f.Hash(), r.b.f.Hash(), r.c.f.Hash(); a != b || b != c {
		r.Fatalf("hashes differ at %d: %x, %x, %x", r.c.next-1, a, b, c)
	}
}

func (r *farRun) beforeWrite() error {
	if r.writeFails {
		return errDiskFull
	}
	return nil
}

func (r *farRun) spill() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	r.interrupt, r.writeFails = cancel, r.rng.IntN(10) == 0
	if r.waiting != nil {
		cancel()
	}
	limits := SpillLimits{Most: 200 << r.rng.IntN(8), Trim: r.rng.IntN(2) == 0, Keep: r.rng.Int64N(3000)}
	moved, err := r.c.f.Spill(ctx, limits, between(r.disturb))
	if err != nil && !errors.Is(err, errDiskFull) && !errors.Is(err, context.Canceled) {
		r.Fatal(err)
	}
	r.spilled += moved
	r.c.check()
}

// disturb does one thing to the third replica.
func (r *farRun) disturb(string) {
	switch n := r.rng.IntN(100); {
	case n < 30:
		r.step()
		r.compareReads(r.c, r.b)
	case n < 33:
		r.c.looksLike(r.b, r.now)
		r.compareReads(r.c, r.b)
	case n < 38:
		limits := LoadLimits{Now: r.now, Until: r.now + r.rng.Int64N(100), Credit: 100 << r.rng.IntN(10), Full: r.rng.IntN(5) == 0}
		r.loaded += r.c.loadWithin(limits, at(StepLoadRead, r.step))
	case n < 41:
		r.sameTimer()
	case n < 42:
		r.sameByTime()
	case n < 45 && r.waiting == nil:
		r.waiting, r.hash = must(r.c.f.SnapshotToPersist()), r.c.f.Hash()
		r.interrupt()
	case n < 60:
		r.finishSnapshot()
	case n < 61:
		r.finishSnapshot()
		r.c.restart()
	case n < 64:
		if err := r.c.f.Scrub(func(int) bool { return true }); err != nil {
			r.Fatal(err)
		}
	}
}

// finishSnapshot makes the checkpoint, whatever was done since the snapshot, and restores another replica from both.
func (r *farRun) finishSnapshot() {
	if r.waiting == nil {
		return
	}
	o := r.c.f.o
	o.Far.HasRoom = func(int64) bool { return r.rng.IntN(2) == 0 }
	restored := newReplica(r.T, o)
	defer restored.f.Close()
	if err := restored.f.Restore(persist(r.T, r.waiting)); err != nil {
		r.Fatal(err)
	}
	r.waiting = nil
	restored.check()
	restored.loadAll()
	if stats := restored.f.FarStats(); restored.f.Hash() != r.hash || stats.HasRecords() {
		r.Fatalf("a restored replica has hash %x, want %x, and %+v", restored.f.Hash(), r.hash, stats)
	}
}

func (r *farRun) sameTimer() {
	id := r.id()
	got, found := r.c.f.Get(DefaultNamespace, id)
	want, wanted := r.b.f.Get(DefaultNamespace, id)
	if found != wanted || found && statusText(got) != statusText(want) {
		r.Fatalf("%s is %+v, want %+v", id, got, want)
	}
}

func (r *farRun) sameByTime() {
	q := ListQuery{Limit: 3, ByTime: &logv1.ByTime{}}
	got, want := r.c.f.List(q), r.b.f.List(q)
	if got.Count != want.Count || !reflect.DeepEqual(ids(got), ids(want)) {
		r.Fatalf("a list by time has %v of %d, want %v of %d", ids(got), got.Count, ids(want), want.Count)
	}
}
