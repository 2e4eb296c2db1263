package metadata

import "time"

// Restore says how far the restore of a backup has come. The zero value is no restore.
type Restore struct {
	// Attempt tells restores apart. It is the version of the state that began this one.
	Attempt uint64
	Phase   RestorePhase
}

// RestorePhase is a step of a restore. The numbers are stored.
type RestorePhase uint32

const (
	// NoRestore is the phase of a cluster in normal operation.
	NoRestore RestorePhase = iota
	// RestoreLoading copies the timers into shards that are closed to clients.
	RestoreLoading
	// RestoreHeld waits for the operator to release or abort the restore.
	RestoreHeld
	// RestoreOpening opens the shards. From here on there is no way back.
	RestoreOpening
	// RestoreDiscarding deletes what was loaded.
	RestoreDiscarding
)

// String says the phase to an operator, with the command that ends it.
func (p RestorePhase) String() string {
	switch p {
	case RestoreLoading:
		return "a backup is being restored; if that was cut off, restore it again, or: carillon restore --abort"
	case RestoreHeld:
		return "a restored backup is held on purpose (--hold), which is not a failure; " +
			"carillon restore --release ends the hold, and --abort deletes the restored timers"
	case RestoreOpening:
		return "a restored backup is being opened"
	case RestoreDiscarding:
		return "a restore is being undone"
	}
	return ""
}

// TermLeap is more elections than a Raft group ever has. See State.FirstTerms.
const TermLeap = 1 << 20

// TermAbove returns a term above every term that a group can have reached since it was last seen in the given one. The
// result also grows with the clock, because a backup that is restored twice must not give the same terms twice.
func TermAbove(term uint64, now time.Time) uint64 {
	return max(term+TermLeap, uint64(max(0, now.Unix()))*TermLeap)
}
