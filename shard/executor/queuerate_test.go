package executor

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// rateNode is a node with timers to deliver, whose claim goes on by one message at each step.
type rateNode struct {
	*Throttle
	name    string
	backlog int
	started int

	claim   *logv1.Claim
	unasked []*rateNode
	answers map[string]*logv1.Claim
}

func newRateNodes(gap time.Duration) []*rateNode {
	var nodes []*rateNode
	for i := range 3 {
		n := &rateNode{Throttle: NewThrottle(time.Now, func() {}), name: fmt.Sprint("n", i)}
		n.Set(Limits{Gap: gap})
		nodes = append(nodes, n)
	}
	return nodes
}

func (n *rateNode) stepClaim(all []*rateNode) {
	switch {
	case n.claim == nil:
		n.claim, n.answers, n.unasked = n.Claim(len(all), false), map[string]*logv1.Claim{}, all
	case len(n.unasked) > 0:
		if other := n.unasked[0]; other != n {
			n.answers[other.name] = &logv1.Claim{}
			other.AnswerRate(n.claim, n.answers[other.name])
		}
		n.unasked = n.unasked[1:]
	default:
		n.ClaimedRate(n.name, n.claim, n.answers)
		n.claim = nil
	}
}

func (n *rateNode) tryDelivery(e *Exec) bool {
	if n.backlog == 0 {
		return false
	}
	verdict, _ := n.admit(permitRequest{list: execList{exec: e}, backlog: n.backlog}, time.Now())
	if verdict != admitted {
		return false
	}
	n.release(0, used)
	n.backlog--
	n.started++
	return true
}

// The messages of three nodes come in any order. Their deliveries keep the gap, reach the rate, and starve no node.
func TestNodesTakeTurnsAtTheRateOfAQueue(t *testing.T) {
	inBubbles(t, func(t *testing.T, rng *rand.Rand) {
		gap := []time.Duration{time.Millisecond, 20 * time.Millisecond, 300 * time.Millisecond, 700 * time.Millisecond}[rng.IntN(4)]
		nodes, e := newRateNodes(gap), newBench(t).exec
		busy := nodes[:1+rng.IntN(3)]
		for _, n := range busy {
			n.backlog = 1 << 20
		}
		var starts []time.Time
		step, lasts := min(gap/8, time.Millisecond), max(time.Second, 12*gap)
		for end := time.Now().Add(lasts); time.Now().Before(end); time.Sleep(step) {
			for range 6 {
				n := nodes[rng.IntN(len(nodes))]
				n.stepClaim(nodes)
				if n.tryDelivery(e) {
					starts = append(starts, time.Now())
				}
			}
		}
		for i, later := range starts {
			for k := max(0, i-20); k < i; k++ {
				if took := later.Sub(starts[k]); took < time.Duration(i-k)*gap-gapMadeUp {
					t.Fatalf("%d gaps of %v took %v", i-k, gap, took)
				}
			}
		}
		if allowed := int(lasts / gap); len(starts) < allowed*9/10 {
			t.Errorf("%d deliveries, want about %d", len(starts), allowed)
		}
		for _, n := range busy {
			if n.started < len(starts)/len(busy)/2 {
				t.Errorf("%s has started %d of %d", n.name, n.started, len(starts))
			}
		}
	})
}

// With one delivery an hour, a slot that no timer has used must not cost the next one that hour.
func TestAnUnusedSlotIsFreeAgain(t *testing.T) {
	inBubbles(t, func(t *testing.T, rng *rand.Rand) {
		nodes, e := newRateNodes(time.Hour), newBench(t).exec
		first, second := nodes[0], nodes[1]
		first.backlog = 1
		first.tryDelivery(e)
		for range 20 {
			first.stepClaim(nodes)
		}
		if rng.IntN(2) == 0 { // it passes, but is not delivered; else no consumer comes for it
			if verdict, _ := first.admit(permitRequest{list: execList{exec: e}}, time.Now()); verdict != admitted {
				t.Fatal("the first node has no window")
			}
			first.release(0, unused)
		}
		second.backlog = 2
		for range 1000 {
			second.stepClaim(nodes)
			second.tryDelivery(e)
			time.Sleep(time.Millisecond)
		}
		if second.started != 1 {
			t.Errorf("the second node has started %d deliveries, want 1", second.started)
		}
	})
}
