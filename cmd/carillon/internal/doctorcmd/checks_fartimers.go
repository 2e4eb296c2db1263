package doctorcmd

import (
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

const (
	// farTimersLevel is the feature level from which far timers move to disk.
	farTimersLevel = 4
	// Far timers fill the memory from one part in farMemoryParts of the limit, which is twice their default budget.
	farMemoryParts = 4
	// refusingPercent is the part of its memory limit at which a node refuses new timers.
	refusingPercent = 70
	// toleratedLoadLag is that of the alert CarillonFarTimersLate.
	toleratedLoadLag = time.Second
)

func checkFarTimers(f *facts, o *outcome) string {
	var inMemory, onDisk int64
	for _, n := range f.nodes {
		inMemory = max(inMemory, n.FarMemoryBytes)
		onDisk = max(onDisk, n.FarDiskBytes)
		checkLoader(n, o)
		if isBudgetOutOfReach(n) {
			o.add(finding{
				Severity: warning,
				Problem: fmt.Sprintf("--far-timer-memory is %s, but the node refuses new timers at %d%% of its %s, "+
					"so far timers never move to disk", render.Size(n.FarBudgetBytes), refusingPercent, render.Size(n.MemoryLimitBytes)),
				Remedy: "Lower or remove the option, and restart the node.",
				Docs:   "docs/operations/troubleshooting.md#far-timers-do-not-move-to-disk",
			}, n.Node)
		} else {
			checkFarMemory(n, f.status.Level, o)
		}
		if n.SpillsFailing {
			o.add(finding{
				Severity: warning,
				Problem:  "fails to move far timers to disk, so they stay in memory",
				Remedy:   "Read the error in the node's log. Check the disk's free space and the limit of open files.",
				Docs:     "docs/operations/troubleshooting.md#far-timers-do-not-move-to-disk",
			}, n.Node)
		}
		if n.FarDamageFound > 0 {
			o.add(finding{
				Severity: warning,
				Problem:  "has found damage in the files of its far timers since its start",
				Remedy:   "Check the disk's health. The node repairs the replica from another node, if there is one.",
				Docs:     "docs/operations/troubleshooting.md#far-timers-on-disk-are-damaged",
			}, n.Node)
		}
	}
	return fmt.Sprintf("a node has at most %s of far timers in memory, and %s of timers on disk", render.Size(inMemory), render.Size(onDisk))
}

func isBudgetOutOfReach(n client.NodeCheckup) bool {
	return n.MemoryLimitBytes > 0 && n.FarBudgetBytes >= n.MemoryLimitBytes/100*refusingPercent
}

// checkLoader finds a node that does not bring far timers back from disk in time.
func checkLoader(n client.NodeCheckup, o *outcome) {
	if n.LoadLag <= toleratedLoadLag {
		return
	}
	behind := finding{
		Severity: critical,
		Problem:  "has timers on disk that were due " + roughly(n.LoadLag) + " ago",
		Remedy:   "Wait if the node was down. Otherwise check its disk and CPU, and raise --far-horizon.",
		Docs:     "docs/operations/troubleshooting.md#far-timers-are-not-loaded-in-time",
	}
	if n.LoadStalled {
		behind.Problem += ", and no memory to load them"
		behind.Remedy = "Work off backlogs, purge dead letters, or raise the memory limit."
	}
	o.add(behind, n.Node)
}

// checkFarMemory finds a node whose memory is filled by far timers that a setting keeps from moving to disk.
func checkFarMemory(n client.NodeCheckup, level int, o *outcome) {
	much := n.MemoryLimitBytes / farMemoryParts
	if n.MemoryLimitBytes == 0 || n.FarMemoryBytes < much {
		return
	}
	kept := finding{
		Severity: warning,
		Problem:  fmt.Sprintf("far timers take %s of its %s", render.Size(n.FarMemoryBytes), render.Size(n.MemoryLimitBytes)),
		Docs:     "docs/operations/troubleshooting.md#far-timers-do-not-move-to-disk",
	}
	switch {
	case n.FarBudgetBytes < 0:
		kept.Problem += ", because --far-timer-memory is off"
		kept.Remedy = "Remove the option, and restart the node."
	case level < farTimersLevel:
		kept.Problem += fmt.Sprintf(", and move to disk only from feature level %d", farTimersLevel)
		kept.Remedy = "Finish the upgrade: upgrade all nodes, and run carillon cluster finalize if the level is held."
	case n.FarBudgetBytes >= much:
		kept.Problem += ", because --far-timer-memory is " + render.Size(n.FarBudgetBytes)
		kept.Remedy = "Lower or remove the option, and restart the node."
	default:
		return // they are on their way
	}
	o.add(kept, n.Node)
}
