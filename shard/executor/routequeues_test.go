package executor

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

func (f *fakeTable) Webhook(slot uint32) raftfsm.Webhook {
	r := f.Record(slot)
	if r == nil {
		return raftfsm.Webhook{}
	}
	return raftfsm.Webhook{URL: r.Extra.GetWebhook(), Tag: raftfsm.KeyOf(r.ID, tagOf(r.ID)), Key: f.Key(slot)}
}

// tagOf is the hash tag at the start of an ID; empty if there is none.
func tagOf(id string) string {
	tag, _, found := strings.Cut(id, "}")
	if !found {
		return ""
	}
	return tag[1:]
}

// places is a Gate whose routes are the URLs. It holds how many more deliveries each may have.
type places map[Route]int

func (p places) Route(url string) Route { return url }
func (p places) Open(r Route) bool      { return p[r] > 0 }
func (p places) Leave(r Route)          { p[r]++ }

func (p places) Enter(r Route) bool {
	if p[r] == 0 {
		return false
	}
	p[r]--
	return true
}

func (b *bench) scheduleWebhook(id, url, key string) {
	b.schedule(id, &logv1.Extra{Webhook: url, Key: key})
}

func TestRefusedRouteStepsAside(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.lead(1)
	b.scheduleWebhook("{a}slow", "slow", "")
	b.scheduleWebhook("keyed-slow", "slow", "k")
	b.scheduleWebhook("{a}fast", "fast", "")
	b.scheduleWebhook("keyed-fast", "fast", "k")
	b.scheduleWebhook("{b}fast", "fast", "")
	b.settle()
	due := b.millis()

	taken := b.exec.TakeThrough(places{"fast": 9}, q("q"), 9)
	if got := ids(taken.Deliveries); !slices.Equal(got, []string{"{b}fast"}) || !slices.Equal(taken.Refused, []Route{"slow"}) {
		t.Errorf("took %v, refused %v; want only the timer that shares nothing with a slow one", got, taken.Refused)
	}
	b.table.change("{b}fast", 0, func(r *raftfsm.Record) { r.NextDue += 2 * time.Hour.Milliseconds() })
	b.pass(time.Hour) // far longer than a lease
	b.settle()
	if s := b.exec.Stats(); s.Ready != 4 || s.OldestDue != due || s.Lapsed != 0 || len(b.settled) != 0 {
		t.Errorf("while they wait: %+v, proposed %v", s, b.settled)
	}
	got := ids(b.exec.TakeThrough(places{"fast": 9, "slow": 9}, q("q"), 9).Deliveries)
	if want := []string{"{a}slow", "keyed-slow", "{a}fast", "keyed-fast"}; !slices.Equal(got, want) {
		t.Errorf("took %v, want %v", got, want)
	}
}

// A timer waited behind a whole backlog for an earlier one of its hash tag, which had been cancelled or moved.
func TestTieEndsWithItsTimer(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.lead(1)
	b.scheduleWebhook("backlog", "slow", "")
	b.scheduleWebhook("{order}expire", "slow", "")
	b.settle()
	b.exec.TakeThrough(places{}, q("q"), 1)
	b.table.change("{order}expire", 0, func(r *raftfsm.Record) { r.NextDue += time.Hour.Milliseconds() })
	b.scheduleWebhook("{order}paid", "fast", "")
	b.settle()
	if got := ids(b.exec.TakeThrough(places{"fast": 1}, q("q"), 1).Deliveries); !slices.Equal(got, []string{"{order}paid"}) {
		t.Errorf("took %v", got)
	}
}

// A slow timer that had followed its hash tag into the queue of a fast route held up that route.
func TestFollowerLeavesAnotherRoutesQueue(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.lead(1)
	b.scheduleWebhook("{o}a", "fast", "")
	b.scheduleWebhook("{o}b", "slow", "")
	b.scheduleWebhook("{o}c", "fast", "")
	b.scheduleWebhook("other", "fast", "")
	b.settle()
	b.exec.TakeThrough(places{}, q("q"), 9)
	got := ids(b.exec.TakeThrough(places{"fast": 9}, q("q"), 9).Deliveries)
	got = append(got, ids(b.exec.TakeThrough(places{"fast": 9, "slow": 9}, q("q"), 9).Deliveries)...)
	if want := []string{"{o}a", "other", "{o}b", "{o}c"}; !slices.Equal(got, want) {
		t.Errorf("took %v, want %v", got, want)
	}
}

// One Take moves only a slice of a backlog aside. The Deliverer is told until the timer behind it is found.
func TestBacklogStepsAsideInSlices(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.lead(1)
	for i := range 2*keyQueueSlice + 1 {
		b.scheduleWebhook(fmt.Sprint(i), "slow", "")
	}
	b.scheduleWebhook("fast", "fast", "")
	var got []string
	for takes := 1; len(got) == 0; takes++ {
		clear(b.told)
		b.pass(time.Millisecond)
		b.settle()
		if b.told[q("q")] == 0 || takes > 3 {
			t.Fatalf("take %d: told %d times", takes, b.told[q("q")])
		}
		got = ids(b.exec.TakeThrough(places{"fast": 1}, q("q"), 1).Deliveries)
	}
}

// routeModel is the timers that wait, in order.
type routeModel []*raftfsm.Record

// take removes a timer, and says what is wrong if it has overtaken one that it must not.
func (m *routeModel) take(id string, left places) error {
	at := slices.IndexFunc(*m, func(r *raftfsm.Record) bool { return r.ID == id })
	if at < 0 {
		return fmt.Errorf("%s does not wait", id)
	}
	taken := (*m)[at]
	excused := false // an earlier timer was refused, and others may wait behind it
	for _, earlier := range (*m)[:at] {
		sameTag := tagOf(id) != "" && tagOf(id) == tagOf(earlier.ID)
		sameKey := taken.Extra.Key != "" && taken.Extra.Key == earlier.Extra.Key
		untied := tagOf(earlier.ID) == "" && earlier.Extra.Key == ""
		excused = excused || !left.Open(earlier.Extra.Webhook)
		if sameTag || sameKey || !excused || untied && earlier.Extra.Webhook == taken.Extra.Webhook && tagOf(id)+taken.Extra.Key == "" {
			return fmt.Errorf("%s has overtaken %s", id, earlier.ID)
		}
	}
	*m = slices.Delete(*m, at, at+1)
	return nil
}

// Whatever gates refuse, each timer is dispatched once, and none overtakes its hash tag, its key or a timer that could go.
func TestRouteQueuesModel(t *testing.T) {
	t.Parallel()
	random, b := seeded(t), newBench(t)
	b.lead(1)
	var waiting routeModel
	take := func(gate places, most int) {
		taken := b.exec.TakeThrough(gate, q("q"), most)
		for _, d := range taken.Deliveries {
			if err := waiting.take(d.Record.ID, gate); err != nil {
				t.Fatal(err)
			}
		}
		stuck := len(taken.Refused) == 0 || slices.ContainsFunc(taken.Refused, gate.Open)
		if taken.Count() < most && len(waiting) > 0 && stuck {
			t.Fatalf("%d timers wait, and %v were refused with %v left", len(waiting), taken.Refused, gate)
		}
	}
	for i := range 3000 {
		switch n := random.IntN(10); {
		case n < 6:
			tag := []string{"", "", "", "{a}", "{b}", fmt.Sprintf("{%d}", i)}[random.IntN(6)]
			key := []string{"", "", "", "", "k", "l"}[random.IntN(6)]
			id := fmt.Sprint(tag, i)
			b.scheduleWebhook(id, []string{"x", "y", "z"}[random.IntN(3)], key)
			waiting = append(waiting, b.table.Record(b.table.ids[id]))
		case n < 7 && len(waiting) > 0:
			at := random.IntN(len(waiting))
			b.table.change(waiting[at].ID, 0, func(r *raftfsm.Record) { r.NextDue += time.Hour.Milliseconds() })
			waiting = slices.Delete(waiting, at, at+1)
		default:
			take(places{"x": random.IntN(2), "y": random.IntN(3), "z": random.IntN(9)}, 1+random.IntN(6))
		}
		b.settle()
		if i%50 == 0 {
			if err := b.check(); err != nil {
				t.Fatal(err)
			}
		}
	}
	all := len(waiting) + 1
	take(places{"x": all, "y": all, "z": all}, all)
	if len(waiting) > 0 || len(b.exec.lists) > 0 {
		t.Errorf("%d timers and %d lists are left", len(waiting), len(b.exec.lists))
	}
}

// A route queue that never empties must not remember every hash tag that has passed through it.
func TestEndedTiesAreForgotten(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.lead(1)
	b.scheduleWebhook("first", "slow", "")
	for i := range 1000 {
		b.scheduleWebhook(fmt.Sprintf("{%d}", i), "slow", "")
		b.settle()
		b.exec.TakeThrough(places{"slow": 1}, q("q"), 2)
	}
	if n := len(b.exec.lists[q("q")].ties); n > 2*endedTiesKept {
		t.Errorf("%d ties are kept for one timer", n)
	}
}

// A timer that its queue's limits hold back must leave its place on the route to others.
func TestThrottledTimerLeavesItsRoute(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	throttle := NewThrottle(func() time.Time { return b.now }, func() {})
	throttle.Set(Limits{PerKeyConcurrency: 1})
	b.exec.o.Limiter = oneThrottle{throttle}
	b.lead(1)
	b.scheduleWebhook("k1", "x", "k")
	b.scheduleWebhook("k2", "x", "k")
	b.scheduleWebhook("other", "x", "")
	b.settle()
	if got := ids(b.exec.TakeThrough(places{"x": 2}, q("q"), 9).Deliveries); !slices.Equal(got, []string{"k1", "other"}) {
		t.Errorf("took %v", got)
	}
}

// A list whose timers were all refused is asked again when their route opens or when it has news, and not before.
func TestTurnsPassOverRefusedLists(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.lead(1)
	b.scheduleWebhook("a", "slow", "")
	b.settle()
	var turns Turns
	var mu sync.Mutex
	mu.Lock()
	defer mu.Unlock()
	turns.Ready(b.exec, q("q"))
	closed := places{"fast": 1}
	if turns.TakeThrough(closed, &mu, 1).Count() != 0 || turns.WaitingAt(closed) || !turns.WaitingAt(places{"slow": 1}) {
		t.Error("a list must wait for its refused route, and for that alone")
	}
	turns.Ready(b.exec, q("q"))
	if !turns.WaitingAt(closed) {
		t.Error("a list with news is not asked")
	}
}
