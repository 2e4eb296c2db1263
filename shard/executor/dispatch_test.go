package executor

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// priorityTable is a fakeTable that knows priorities.
type priorityTable struct{ *fakeTable }

func (p priorityTable) Describe(slots []uint32, out []raftfsm.DueInfo) []raftfsm.DueInfo {
	out = p.fakeTable.Describe(slots, out)
	for i := range out {
		if out[i].OK {
			out[i].Priority = uint8(p.Record(out[i].Slot).Extra.GetPriority())
		}
	}
	return out
}

// dispatchNode is several shards with one Throttle, and a consumer that takes by Turns whenever it is told.
type dispatchNode struct {
	*bench
	execs    []*Exec
	tables   []*fakeTable
	throttle *Throttle
	mu       sync.Mutex
	turns    Turns
	// credit is what the consumer still takes; got is what it has.
	credit int
	got    []Delivery
}

func newDispatchNode(t *testing.T, shards int, limits Limits) *dispatchNode {
	n := &dispatchNode{bench: newBench(t), credit: 1 << 30}
	n.throttle = NewThrottle(func() time.Time { return n.now }, func() {})
	n.throttle.Set(limits)
	for shard := range shards {
		e, table := n.add(uint32(shard))
		e.o.Table, e.o.Limiter, e.o.Deliverer = priorityTable{table}, oneThrottle{n.throttle}, n
		table.lead(1)
		e.Lead(1)
		n.execs, n.tables = append(n.execs, e), append(n.tables, table)
	}
	return n
}

func (n *dispatchNode) Ready(src Source, q Queue) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.turns.Ready(src, q)
	for n.credit > 0 && n.turns.Waiting() {
		taken := n.turns.Take(&n.mu, min(n.credit, 64))
		n.credit -= taken.Count()
		n.got = append(n.got, taken.Deliveries...)
	}
}

func (n *dispatchNode) fill(shard, count int, extra *logv1.Extra) {
	for i := range count {
		id := fmt.Sprintf("{%s}%d/%d/%d", extra.Key, shard, extra.Priority, i)
		n.tables[shard].scheduleWith(id, "q", n.millis(), 3_600_000, n.millis(), extra)
	}
}

// elapse lets time pass, with a round of claims.
func (n *dispatchNode) elapse(d time.Duration) {
	n.pass(d)
	n.settle()
	if n.throttle.Claim(1, true) != nil {
		n.throttle.Claimed(n.now, 0)
	}
	n.settle()
}

func (n *dispatchNode) ack(d Delivery) {
	n.execs[d.Token.Shard].Answered(answerTo(d.Record))
	n.tables[d.Token.Shard].remove(d.Record.ID, d.Token.Revision)
}

// Each shard was offered the same credit: for one delivery 16 timers were completed, and 15 of them lived in memory alone.
func TestCreditIsCountedOnce(t *testing.T) {
	t.Parallel()
	for _, credit := range []int{1, 7, 100} {
		n := newDispatchNode(t, 16, Limits{})
		n.credit = credit
		for shard := range 16 {
			n.fill(shard, 30, once())
		}
		n.elapse(time.Millisecond)
		if len(n.settled) != credit {
			t.Errorf("%d timers are completed for a credit of %d", len(n.settled), credit)
		}
	}
}

// Under a limit the quickest list won each permit: low priorities, and most shards, got next to nothing.
func TestNothingStarvesUnderALimit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		limits Limits
		shards int
		key    string
	}{
		"concurrency 1":           {Limits{Concurrency: 1}, 4, ""},
		"concurrency 5":           {Limits{Concurrency: 5}, 4, ""},
		"key concurrency":         {Limits{PerKeyConcurrency: 1}, 1, "k"},
		"key concurrency, shards": {Limits{PerKeyConcurrency: 2}, 4, "k"},
		"key rate":                {Limits{PerKeyGap: 30 * time.Millisecond}, 4, "k"},
		"all":                     {Limits{Concurrency: 1, PerKeyConcurrency: 1, PerKeyGap: 20 * time.Millisecond}, 4, "k"},
	} {
		const total = 800
		n := newDispatchNode(t, c.shards, c.limits)
		for shard := range c.shards {
			n.fill(shard, total, &logv1.Extra{Key: c.key})
			n.fill(shard, total, &logv1.Extra{Key: c.key, Priority: 9})
		}
		low, byShard := 0, make([]int, c.shards)
		for done, steps := 0, 0; done < total; steps++ {
			n.elapse(10 * time.Millisecond)
			if steps > 4*total {
				t.Fatalf("%s: only %d deliveries in %d steps", name, done, steps)
			}
			if done == len(n.got) {
				continue
			}
			d := n.got[done]
			n.ack(d)
			done++
			byShard[d.Token.Shard]++
			if d.Record.Extra.Priority == 0 {
				low++
			}
		}
		if want := total / passShare; low < want-5 || low > want+5 || slices.Min(byShard) < total/c.shards-10 {
			t.Errorf("%s: the low priority got %d, want %d; the shards got %v", name, low, want, byShard)
		}
	}
}

// The shard that found the queue at its limit is the one that reports its end. If it stops leading, the others must not wait.
func TestLimitEndsWithoutTheShardThatMetIt(t *testing.T) {
	t.Parallel()
	paused := true
	n := newDispatchNode(t, 2, Limits{Paused: func() time.Duration {
		if paused {
			return time.Hour
		}
		return 0
	}})
	n.fill(0, 1, &logv1.Extra{})
	n.elapse(time.Millisecond)
	n.fill(1, 1, &logv1.Extra{})
	n.elapse(time.Millisecond)
	paused = false
	n.execs[0].Follow()
	n.elapse(time.Millisecond)
	if len(n.got) != 1 {
		t.Errorf("got %v", ids(n.got))
	}
}

// At 1/10m each new leader let another delivery through, because it began with an empty Throttle.
func TestKeyRateSurvivesItsLeader(t *testing.T) {
	t.Parallel()
	for _, gap := range []time.Duration{10 * time.Minute, 500 * time.Millisecond} {
		n := newDispatchNode(t, 1, Limits{PerKeyGap: gap})
		n.table = n.tables[0]
		n.fill(0, 3, &logv1.Extra{Key: "k"})
		n.elapse(gap)
		n.apply(none)
		n.ack(n.got[0])

		n.execs[0].Follow()
		n.elapse(time.Millisecond)
		clear(n.throttle.keys)
		n.tables[0].lead(2)
		n.execs[0].Lead(2)
		n.elapse(gap - 2*time.Millisecond)
		early := len(n.got)
		n.elapse(3 * time.Millisecond)
		if early != 1 || len(n.got) != 2 {
			t.Errorf("gap %v: %d deliveries before its end and %d after it, want 1 and 2", gap, early, len(n.got))
		}
	}
}

// The handler of a cancelled timer still runs. Its permit was not handed over, so its key ran twice at once.
func TestPermitWithoutTimerIsHandedOver(t *testing.T) {
	t.Parallel()
	n := newDispatchNode(t, 1, Limits{PerKeyConcurrency: 1})
	n.fill(0, 2, &logv1.Extra{Key: "k"})
	n.elapse(time.Millisecond)
	n.tables[0].remove(n.got[0].Record.ID, 0)
	n.elapse(time.Millisecond)
	inFlight := n.execs[0].Freeze()
	n.execs[0].Follow()
	n.tables[0].lead(2)
	n.execs[0].LeadOn(2, inFlight)
	n.elapse(2 * time.Second)
	early := len(n.got)
	n.ack(n.got[0])
	n.elapse(time.Millisecond)
	if early != 1 || len(n.got) != 2 {
		t.Errorf("%d deliveries before the answer and %d after it, want 1 and 2", early, len(n.got))
	}
}

// Completed timers that waited in memory came after their expiry, from a paused queue and from a deleted namespace.
func TestUnsentKeepsToExpiryPauseAndDeletion(t *testing.T) {
	t.Parallel()
	now, paused := int64(100), true
	u := NewUnsent(UnsentOptions{
		Ready:   func(Source, Queue) {},
		Now:     func() time.Time { return time.UnixMilli(now) },
		TimeOf:  func(string) int64 { return now },
		Paused:  func(Queue) bool { return paused },
		Deleted: func(namespace string) bool { return namespace == "gone" },
		Logger:  quiet,
	})
	timer := func(namespace, id string, expiry int64) Delivery {
		return Delivery{Record: &raftfsm.Record{Namespace: namespace, ID: id, Queue: "q", Extra: &logv1.Extra{ExpiryMs: expiry}}}
	}
	c := NewCompletion(3, u)
	c.Finish([]Delivery{timer("default", "expired", 100), timer("default", "expires", 200), timer("default", "stays", 0)})
	if got := append(c.Collect(), u.Take(q("q"), 5).Deliveries...); len(got) > 0 {
		t.Errorf("a paused queue gave %v", ids(got))
	}
	u.Add([]Delivery{timer("gone", "deleted", 0)})
	u.Review()
	now, paused = 200, false
	if got := ids(u.Take(q("q"), 1).Deliveries); !slices.Equal(got, []string{"stays"}) {
		t.Errorf("got %v", got)
	}
	u.Close()
	u.Add([]Delivery{timer("default", "late", 0)})
	want := map[LossReason]uint64{LostExpired: 2, LostNamespaceDeleted: 1, LostNodeStopped: 1, LostConsumerGone: 0, LostOutcomeUnknown: 0}
	if stats := u.Stats(); !maps.Equal(stats.Lost, want) || stats.Waiting != 0 {
		t.Errorf("got %+v, want %v", stats, want)
	}
}
