package farmover

import (
	"context"
	"time"

	"github.com/carillon-timers/carillon/shard/pace"
)

const (
	// firstScrub is how soon a store that is new, or has come from a snapshot, is read. A snapshot from another replica
	// brings that replica's damage along.
	firstScrub = time.Minute
	// A scrub rests for scrubRest after each scrubPiece: 8 MiB a second, or a billion small timers in about a day.
	scrubPiece = 64 << 10
	scrubRest  = 8 * time.Millisecond
)

// scrubOnce scrubs the replica whose scrub has been due for longest.
func (mv *Mover) scrubOnce(ctx context.Context) (hasMore bool) {
	now := mv.d.Monotonic()
	var next *Member
	for _, m := range mv.all() {
		if m.restored.Swap(false) || m.scrubAt.IsZero() || m.table.FarStats().Timers == 0 {
			m.scrubAt = now.Add(min(firstScrub, mv.c.ScrubEvery))
		}
		if !m.scrubAt.After(now) && (next == nil || m.scrubAt.Before(next.scrubAt)) {
			next = m
		}
	}
	if next == nil {
		return false
	}
	next.whilePresent(ctx, func(ctx context.Context) {
		pacer := pace.New(ctx, pace.Config{Rule: pace.Every(scrubPiece, scrubRest)})
		err := next.table.Scrub(pacer.RestAfter) // an error has stopped the replica, which logs it
		if err == nil && ctx.Err() == nil {
			mv.scrubs.Add(1)
			progress{log: next.log}.Step("scrub-done")
		}
	})
	next.scrubAt = mv.d.Monotonic().Add(mv.c.ScrubEvery)
	return true
}
