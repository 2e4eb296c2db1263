package simulate

import (
	"maps"
	"slices"

	"github.com/carillon-timers/carillon/shard/raftlib"
)

// The rare paths that the simulation notices by itself.
const (
	segmentRotated      = "a segment of the log is rotated"
	sectorsLost         = "a power cut loses sectors"
	namesLost           = "a power cut loses names"
	powerCutAtFile      = "the power is cut at a file operation"
	crashedAtStep       = "a node crashes at a step"
	exitAtDiskError     = "a node ends at a disk error"
	voteChecked         = "a restarted replica shows its vote"
	removedNodeEnds     = "a removed node ends by itself"
	backupRestored      = "a backup is restored"
	duplicateDelivery   = "a timer is delivered twice"
	cancelMeetsDelivery = "a cancel meets a delivery"
	deadLetterRedriven  = "a dead letter is redriven"
)

// loggedPaths are the rare paths that a node logs, by the line's message or step.
var loggedPaths = map[string]string{
	"leader lost or resigned; starting an election": "a follower elects early",
	"leadership transferred":                        "a leadership is transferred",
	raftlib.LogSuffixCleared:                        "a follower drops uncommitted entries",
	raftlib.LogSnapshotInstalled:                    "a snapshot is installed",
	"receive-file":                                  "a snapshot brings tables of far timers",
	"spill-done":                                    "far timers go to disk",
	"load-done":                                     "far timers come back from disk",
	"shard split":                                   "a shard is split",
	"replica moved away; files deleted":             "a replica is deleted",
	"backup merged":                                 "a backup is merged",

	"peer unreachable; connecting through another node":                             "a node takes a detour",
	"disk space is low; new timers are refused":                                     "a full disk refuses timers",
	"clock skew detected; transferring leaderships and using the other nodes' time": "a wrong clock is found",
	"a node has lost its disk; admitting it with the new one":                       "a node returns with an empty disk",
	"replica is possibly stale; asking the other voters for their log positions":    "a stale replica withholds its vote",
	"replica log discarded; reopening":                                              "a damaged log is rebuilt",
	"replica received a snapshot; reopening":                                        "damaged snapshots are replaced",
	"far-timer store is damaged":                                                    "damage is found in far timers",
}

// RarePaths lists all that a long simulation must reach.
func RarePaths() []string {
	paths := []string{
		segmentRotated, sectorsLost, namesLost, powerCutAtFile, crashedAtStep, exitAtDiskError, voteChecked,
		removedNodeEnds, backupRestored, duplicateDelivery, cancelMeetsDelivery, deadLetterRedriven,
	}
	return slices.Sorted(slices.Values(slices.AppendSeq(paths, maps.Values(loggedPaths))))
}

func (r *run) reach(path string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reached[path]++
}
