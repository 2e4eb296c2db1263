package transport

import (
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/mem"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// With fixed budgets, requests alone could take 192 MiB of a node with 512 MiB.
func TestBudgetFollowsTheMemoryLimit(t *testing.T) {
	t.Parallel()
	for limitMiB, wantMiB := range map[int64]int{0: 192, 64: 12, 512: 60, 1024: 120, 1536: 192, 1 << 30: 192} {
		b := budgetFor(limitMiB << 20)
		if total := 2*(b.admitted+b.waiting) + b.undecoded; total != wantMiB<<20 {
			t.Errorf("a limit of %d MiB gives %d bytes, want %d MiB", limitMiB, total, wantMiB)
		}
	}
}

// A budget below the size of a legal request must not refuse that request for ever.
func TestSmallestBudgetAdmitsTheLargestRequest(t *testing.T) {
	t.Parallel()
	budget := budgetFor(1)
	raw := &rawMessage{undecoded: new(atomic.Int64), maxUndecoded: budget.undecoded}
	defer raw.free()
	raw.keep(mem.BufferSlice{mem.SliceBuffer(make([]byte, maxReceiveBytes))})
	if err := raw.check(carillonv1.Timers_ScheduleBatch_FullMethodName); err != nil {
		t.Fatal(err)
	}
	a := newAdmission(time.Now, budget)
	a.turns = 2
	if err := a.queue(raw.size()); err != nil {
		t.Fatal(err)
	}
	if !a.admit(1, raw.size()) {
		t.Error("the largest request is not admitted")
	}
	if a.queue(raw.size()) == nil || a.admit(1, raw.size()) {
		t.Error("a second one got past the budget")
	}
}
