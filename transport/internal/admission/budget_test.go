package admission

import (
	"testing"
	"time"

	"github.com/carillon-timers/carillon/transport/convert"
)

// With fixed budgets, requests alone could take 192 MiB of a node with 512 MiB.
func TestBudgetFollowsTheMemoryLimit(t *testing.T) {
	t.Parallel()
	for limitMiB, wantMiB := range map[int64]int{0: 192, 64: 12, 512: 60, 1024: 120, 1536: 192, 1 << 30: 192} {
		b := BudgetFor(limitMiB << 20)
		if total := 2*(b.Admitted+b.Waiting) + b.Receiving; total != wantMiB<<20 {
			t.Errorf("a limit of %d MiB gives %d bytes, want %d MiB", limitMiB, total, wantMiB)
		}
	}
}

// A budget below the size of a legal request must not refuse that request for ever.
func TestSmallestBudgetAdmitsTheLargestRequest(t *testing.T) {
	t.Parallel()
	budget := BudgetFor(1)
	const size = convert.MaxRequestBytes
	if budget.Receiving < size {
		t.Fatalf("%d bytes may be read, the largest request has %d", budget.Receiving, size)
	}
	a := NewQueue(time.Now, budget)
	a.stats.FreeDecodeSlots = 2
	if err := a.enqueue(size); err != nil {
		t.Fatal(err)
	}
	if !a.tryAdmit(1, size) {
		t.Error("the largest request is not admitted")
	}
	if a.enqueue(size) == nil || a.tryAdmit(1, size) {
		t.Error("a second one got past the budget")
	}
}
