package local

import "testing"

func TestFarMovesFromMetrics(t *testing.T) {
	t.Parallel()
	var use FarMoves
	note := func(text string) {
		t.Helper()
		metrics, err := ParseMetrics("# HELP carillon_cold_loaded_total Timers loaded.\n" + text)
		if err != nil {
			t.Fatal(err)
		}
		use.Note(metrics)
	}
	note("carillon_cold_spilled_total 0\ncarillon_cold_loaded_total 0\n")
	if use.Spilled || use.Err() == nil {
		t.Fatalf("counters of zero give %+v and %v", use, use.Err())
	}
	note("carillon_cold_spilled_total{shard=\"0\"} 0\ncarillon_cold_spilled_total{shard=\"1\",note=\"a b\"} 1e+06\n")
	if !use.Spilled || use.Err() == nil {
		t.Fatalf("a spill without a load gives %+v and %v", use, use.Err())
	}
	note("carillon_cold_spilled_total 0\ncarillon_cold_loaded_total 3\n")
	if err := use.Err(); err != nil {
		t.Fatalf("a spill before a restart and a load after it give: %v", err)
	}
}
