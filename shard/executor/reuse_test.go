package executor

import (
	"slices"
	"testing"
	"time"
)

// loadOver ends a timer, and puts another of the same revision into its slot before the executor has looked: as the loader
// may do with timers that one entry has made at feature level 0.
func (f *fakeTable) loadOver(old, id, queue string, due int64) {
	revision := f.Record(f.ids[old]).Revision
	f.remove(old, 0)
	f.schedule(id, queue, due, 1000, 0)
	f.Record(f.ids[id]).Revision = revision
}

func TestALoadedTimerInheritsNothingFromItsSlot(t *testing.T) {
	t.Parallel()
	for _, inFlight := range []bool{false, true} {
		b := newBench(t)
		b.lead(1)
		b.table.schedule("ended", "q", b.millis(), 1000, 0)
		b.settle()
		if inFlight {
			b.exec.Take(q("q"), 1)
		}
		b.table.loadOver("ended", "loaded", "other", b.millis()+60_000)
		b.settle()
		if got := ids(b.exec.Take(q("q"), 1).Deliveries); len(got) > 0 {
			t.Errorf("in flight %v: %v is delivered a minute early, and to another queue", inFlight, got)
		}
		b.pass(time.Minute)
		b.settle()
		if got := ids(b.exec.Take(q("other"), 1).Deliveries); !slices.Equal(got, []string{"loaded"}) {
			t.Errorf("in flight %v: at the due time %v are delivered, want the loaded timer", inFlight, got)
		}
	}
}
