package raftfsm

import "testing"

// Each command looks for its timer. An allocation there once cost whole lives several percent of their throughput.
func TestLookingForATimerAllocatesNothing(t *testing.T) {
	s := newState(stateConfig{})
	allocations := testing.AllocsPerRun(100, func() {
		if s.find(DefaultNamespace, "absent").found {
			t.Error("an empty table has a timer")
		}
	})
	if allocations > 0 {
		t.Errorf("looking for a timer allocates %v times", allocations)
	}
}
