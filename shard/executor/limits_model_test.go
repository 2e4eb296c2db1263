package executor

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// oneThrottle is a Limiter with the same for all queues.
type oneThrottle struct{ throttle *Throttle }

func (oneThrottle) Allow(string) (int, bool)   { return 0, false }
func (oneThrottle) Spend(string, int)          {}
func (oneThrottle) Unsent() *Unsent            { return nil }
func (o oneThrottle) Throttle(Queue) *Throttle { return o.throttle }

func inBubbles(t *testing.T, run func(*testing.T, *rand.Rand)) {
	t.Parallel()
	for seed := range scaled(uint64(30)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { run(t, rand.New(rand.NewPCG(seed, 19))) })
		})
	}
}

// throttled is a bench with a consumer that takes only when it is told to, so that a lost call strands timers.
type throttled struct {
	*bench
	throttle *Throttle
	limits   Limits
	// pending are the IDs of each key in their order; out has the keys of those that are, last when each key had one.
	pending map[string][]string
	out     map[string]string
	last    map[string]time.Time
	// revisions are those of the last deliveries.
	revisions map[string]uint64
}

func (b *throttled) run(d time.Duration) {
	time.Sleep(d)
	b.pass(d)
	if b.throttle.Claim(1, true) != nil {
		b.throttle.Claimed(b.now, 0)
	}
	for b.settle(); len(b.told) > 0; b.settle() {
		clear(b.told)
		for more := true; more; {
			taken := b.exec.Take(q("q"), 3).Deliveries
			for _, d := range taken {
				b.judge(d.Record.ID, d.Record.Extra.Key)
				b.revisions[d.Record.ID] = d.Token.Revision
			}
			more = len(taken) == 3
		}
	}
	if err := b.check(); err != nil {
		b.t.Fatal(err)
	}
	if b.throttle.inFlight != len(b.out) {
		b.t.Fatalf("%d permits, %d are out", b.throttle.inFlight, len(b.out))
	}
}

func (b *throttled) judge(id, key string) {
	before := slices.Index(b.pending[key], id)
	switch l := b.limits; {
	case before < 0 || b.out[id] != "" || before > 0 && b.out[b.pending[key][before-1]] == "":
		b.t.Fatalf("%s is not the next of %v; out are %v", id, b.pending[key], b.out)
	case l.Paused != nil, l.Concurrency > 0 && len(b.out) >= l.Concurrency, l.PerKeyConcurrency > 0 && before >= l.PerKeyConcurrency,
		time.Since(b.last[key]) < l.PerKeyGap-gapMadeUp:
		b.t.Fatalf("%s is over %+v, %v after the last; out are %v", id, l, time.Since(b.last[key]), b.out)
	}
	b.out[id], b.last[key] = key, time.Now()
}

func (b *throttled) remove(id, key string) {
	if b.revisions[id]%2 == 0 {
		b.exec.Answered(Answer{"default", id, b.revisions[id]})
		b.table.remove(id, 0)
	} else { // it is cancelled, and its handler runs on
		b.table.remove(id, 0)
		if b.settle(); b.throttle.inFlight != len(b.out) {
			b.t.Fatalf("%s has lost its permit", id)
		}
		b.exec.Answered(Answer{"default", id, b.revisions[id]})
	}
	delete(b.out, id)
	b.pending[key] = slices.DeleteFunc(b.pending[key], func(other string) bool { return other == id })
}

func TestLinesKeepOrderAndLimits(t *testing.T) {
	inBubbles(t, func(t *testing.T, rng *rand.Rand) {
		b := &throttled{newBench(t), nil, Limits{}, map[string][]string{}, map[string]string{}, map[string]time.Time{}, map[string]uint64{}}
		b.throttle = NewThrottle(func() time.Time { return b.now }, func() {})
		b.exec.o.Limiter = oneThrottle{b.throttle}
		b.lead(1)
		for step := range 1500 {
			key := fmt.Sprint("k", rng.IntN(4))
			switch n, line := rng.IntN(100), b.pending[key]; {
			case n < 50:
				id := fmt.Sprint("{k0}", step) // so one key is a hash tag
				b.table.scheduleWith(id, "q", b.millis(), 3_600_000, b.millis(), &logv1.Extra{Key: key})
				b.pending[key] = append(line, id)
			case n < 53:
				b.limits = Limits{
					Concurrency:       rng.IntN(6),
					PerKeyConcurrency: rng.IntN(3),
					PerKeyGap:         time.Duration(rng.IntN(3)) * 40 * time.Millisecond,
				}
				if rng.IntN(5) == 0 && step < 1000 {
					b.limits.Paused = func() time.Duration { return time.Hour }
				}
				b.throttle.Set(b.limits)
				clear(b.last)
			case n < 55:
				b.exec.Follow()
				clear(b.out)
				b.run(time.Millisecond)
				b.lead(uint64(2 + step))
			case len(line) > 0: // the first, which may be out, or any
				b.remove(line[rng.IntN(2)*rng.IntN(len(line))], key)
			}
			b.run(time.Duration(rng.IntN(20)) * time.Millisecond)
		}
		for left := 20 + 2*b.table.pending(); b.table.pending() > 0; left-- {
			for id, key := range b.out {
				b.remove(id, key)
			}
			if b.run(100 * time.Millisecond); left == 0 {
				t.Fatalf("stranded under %+v: %v", b.limits, b.pending)
			}
		}
	})
}

// A restore brings timers of several shards together, with the revisions that they had. Each took the permit of the
// other: 39 were out under a limit of 15.
func TestEqualRevisionsHaveTheirOwnPermits(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	throttle := NewThrottle(func() time.Time { return b.now }, func() {})
	throttle.Set(Limits{PerKeyConcurrency: 2})
	b.exec.o.Limiter = oneThrottle{throttle}
	for i, id := range []string{"a", "b", "c"} {
		b.table.scheduleWith(id, "q", b.millis(), 3_600_000, b.millis(), &logv1.Extra{Key: "k"})
		b.table.slots[i].Revision = 1
	}
	b.lead(1)
	b.settle()
	if got := len(b.exec.Take(q("q"), 3).Deliveries); got != 2 {
		t.Errorf("%d are out, want 2", got)
	}
}

// A dispatch that was held up after it had read the clock passed the rate by a later reading: two bore times 8 ms apart, at a gap of 20.
func TestARateGoesByTheTimeOfTheDispatch(t *testing.T) {
	t.Parallel()
	b, heldUp := newBench(t), time.Duration(0)
	throttle := NewThrottle(func() time.Time { return b.now.Add(heldUp) }, func() {})
	throttle.Set(Limits{PerKeyGap: 20 * time.Millisecond})
	b.exec.o.Limiter = oneThrottle{throttle}
	for _, id := range []string{"a", "b"} {
		b.table.scheduleWith(id, "q", b.millis(), 3_600_000, b.millis(), &logv1.Extra{Key: "k"})
	}
	b.lead(1)
	b.pass(20 * time.Millisecond) // a new leader waits for one gap
	b.settle()
	for i, want := range []int{1, 0, 1} {
		if got := len(b.exec.Take(q("q"), 1).Deliveries); got != want {
			t.Errorf("after %d0 ms %d are dispatched, want %d", i, got, want)
		}
		heldUp = 12 * time.Millisecond
		b.pass(10 * time.Millisecond)
	}
}

// The steps of the claims of three nodes come in any order, with any time in between.
func TestClaimsNeverExceedTheLimit(t *testing.T) {
	inBubbles(t, func(t *testing.T, rng *rand.Rand) {
		var nodes [3]struct {
			*Throttle
			claim         *logv1.Claim
			began         time.Time
			unasked       []int
			others, given int64
		}
		e, limit := newBench(t).exec, 1+rng.IntN(10)
		for i := range nodes {
			nodes[i].Throttle = NewThrottle(time.Now, func() {})
			nodes[i].Set(Limits{Concurrency: limit})
		}
		for step := range 20_000 {
			i := rng.IntN(3)
			switch n, what := &nodes[i], rng.IntN(100); {
			case what == 0:
				time.Sleep(time.Duration(rng.Int64N(int64(ClaimLasts * 3 / 2))))
			case what < 35:
				if verdict, _ := n.admit(permitRequest{list: execList{exec: e}}, time.Now()); verdict == admitted {
					n.given++
				}
			case what < 50 && n.inFlight > 0:
				n.release(0, used)
			case n.claim == nil:
				n.claim, n.began, n.unasked, n.others = n.Claim(3, rng.IntN(2) == 0), time.Now(), rng.Perm(2), 0
			case len(n.unasked) > 0:
				n.others += nodes[(i+1+n.unasked[0])%3].Yield(fmt.Sprint(i), n.claim, 3)
				n.unasked = n.unasked[1:]
			default:
				n.Claimed(n.began, n.others)
				n.claim = nil
			}
			if out := nodes[0].inFlight + nodes[1].inFlight + nodes[2].inFlight; out > limit {
				t.Fatalf("step %d: %d are out, the limit is %d", step, out, limit)
			}
		}
		if min(nodes[0].given, nodes[1].given, nodes[2].given) == 0 {
			t.Fatal("a node has starved")
		}
	})
}
