package tier

import (
	"context"
	"time"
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
func (t *Tier) scrubOnce(ctx context.Context) (more bool) {
	now := t.d.Monotonic()
	var next *Member
	for _, m := range t.all() {
		if m.restored.Swap(false) || m.scrubAt.IsZero() || m.table.ColdStats().Timers == 0 {
			m.scrubAt = now.Add(min(firstScrub, t.c.ScrubEvery))
		}
		if !m.scrubAt.After(now) && (next == nil || m.scrubAt.Before(next.scrubAt)) {
			next = m
		}
	}
	if next == nil {
		return false
	}
	next.use(ctx, func(ctx context.Context) {
		err := next.table.Scrub(scrubPace(ctx)) // an error has stopped the replica, which logs it
		if err == nil && ctx.Err() == nil {
			t.scrubs.Add(1)
			progress{log: next.log}.Step("scrub-done")
		}
	})
	next.scrubAt = t.d.Monotonic().Add(t.c.ScrubEvery)
	return true
}

// scrubPace returns the pace of a scrub that ends with a context.
func scrubPace(ctx context.Context) func(bytes int) bool {
	read := 0
	return func(bytes int) bool {
		read += bytes
		if read < scrubPiece {
			return true
		}
		rest := time.Duration(read/scrubPiece) * scrubRest
		read %= scrubPiece
		select {
		case <-time.After(rest):
			return true
		case <-ctx.Done():
			return false
		}
	}
}
