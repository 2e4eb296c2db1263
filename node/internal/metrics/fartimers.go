package metrics

import "github.com/carillon-timers/carillon/node/internal/fartimers"

// farTimerTable adds up all replicas of the node, whether they lead or follow.
func farTimerTable(s *fartimers.Status) table {
	var t table
	t.add("far_memory_bytes", s.SpillableBytes, "Memory that far timers take on this node, because they have not moved to disk.")
	t.add("far_memory_budget_bytes", s.Budget,
		"Memory beyond which far timers move to disk: --far-timer-memory. -1 if that is off.")
	t.add("timer_memory_bytes", s.HeldBytes, "Memory of all timers on this node that could move to disk; 0 below feature level 5.")
	t.add("timer_memory_budget_bytes", s.TimerBudget,
		"Memory beyond which backlogs and other timers move to disk: --timer-memory.")
	t.add("cold_timers", s.Timers, "Timers that the replicas on this node keep on disk, including backlogs and dead letters.")
	t.add("cold_disk_bytes", s.DiskBytes,
		"Size of the files of the timers on disk, without older files that only snapshots keep.")
	t.add("cold_cache_bytes", s.CacheBytes, "Memory of the cache of those files.")
	t.add("cold_tombstones", s.Tombstones, "Timers that have changed or gone, and are still to be deleted from those files.")
	t.add("cold_spilled_total", s.Spilled, "Timers moved from memory to disk.")
	t.add("cold_loaded_total", s.Loaded, "Timers loaded from disk because their turn is near.")
	t.add("cold_load_lag_seconds", s.LoadLag,
		"For how long a timer on disk has been due although its queue has room for it. 0 while timers are loaded in time.")
	t.add("cold_load_stalled", s.LoadStalled, "1 while timers on disk are overdue, because memory is nearly gone.")
	t.add("cold_failures_total", s.Failures, "Attempts to move timers to disk that failed. They are repeated.")
	t.add("cold_scrubs_total", s.Scrubs, "Completed checks of all timers that a replica has on disk. See --scrub-every.")
	t.add("cold_damaged_total", s.Damaged,
		"Times that timers on disk were found damaged. The replica then gets a snapshot from another node.")
	return t
}
