package segment

import (
	"context"
	"errors"
	"fmt"
)

// A deleted entry stays in its segment, and a recycled segment has old entries wherever it has not been written again.
// So an erasure goes on in a segment that was filled with zeros, moves all that is needed behind it, and removes the
// files before it. No segment is recycled meanwhile.

var errPinned = errors.New("a damaged log releases no segments")

// Erase removes from the log's files all entries that were deleted before the call. That rewrites all entries which are
// needed, unless nothing was deleted since the last Erase. The context ends only the wait.
func (l *Log) Erase(ctx context.Context) error {
	answer := make(chan error, 1)
	select {
	case l.erasures <- answer:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case err := <-answer:
		if err != nil {
			return fmt.Errorf("erase segment log: %w", err)
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// erase is the cleaner's part of Erase.
func (l *Log) erase(ctx context.Context) error {
	if l.erased.Swap(true) {
		return nil
	}
	err := l.replaceSegments(ctx)
	if err != nil {
		l.erased.Store(false)
	}
	return err
}

// replaceSegments removes all segments that are there now.
func (l *Log) replaceSegments(ctx context.Context) error {
	if l.pinned.Load() != 0 {
		return errPinned
	}
	l.erasing.Store(true)
	defer l.erasing.Store(false)
	fresh, err := l.awaitFreshSegment(ctx)
	if err != nil {
		return err
	}
	for _, old := range l.table() {
		if old.number >= fresh {
			break
		}
		if err := l.moveAll(old); err != nil {
			return err
		}
		if err := l.removeUnneeded(ctx); err != nil { // at once, since moving takes space
			return err
		}
	}
	if err := l.removeUnneeded(ctx); err != nil { // the committer may have released them all by itself
		return err
	}
	if oldest := l.table()[0].number; oldest < fresh {
		return fmt.Errorf("%s was not released", segmentName(oldest))
	}
	return nil
}

// renewal asks the committer for a fresh segment behind the one with the number after.
type renewal struct {
	after uint32
	// answer has room for one.
	answer chan renewed
}

// renewed has the number of such a segment, or else the spare to wait for before asking again.
type renewed struct {
	number uint32
	spare  *spare
	err    error
}

// awaitFreshSegment has the log go on in a segment that was filled with zeros, and returns its number.
func (l *Log) awaitFreshSegment(ctx context.Context) (uint32, error) {
	table := l.table()
	request := renewal{after: table[len(table)-1].number, answer: make(chan renewed, 1)}
	for {
		select {
		case l.renewals <- request:
			signal(l.wake)
		case <-ctx.Done():
			return 0, ErrClosed
		}
		select {
		case got := <-request.answer:
			if got.spare == nil {
				return got.number, got.err
			}
			<-got.spare.made
		case <-ctx.Done():
			return 0, ErrClosed
		}
	}
}

// renew is the committer's part. It never waits for a spare, so commits go on while that is filled. It returns the error
// that ends the log, if there is one.
func (l *Log) renew(ctx context.Context, request renewal) error {
	var got renewed
	switch {
	case l.newestIsFresh && l.newest.number > request.after:
		got.number = l.newest.number
	case l.spare == nil || !l.spare.isMade():
		got.spare = l.order(ctx)
	case !l.spare.fresh:
		got.spare = l.orderInPlaceOf(ctx, l.spare)
	case l.spare.err != nil:
		_, got.err = l.takeSpare(ctx)
	default:
		got.err = l.rotate(ctx)
		got.number = l.newest.number
	}
	request.answer <- got
	if errors.As(got.err, new(*WriteError)) {
		return got.err
	}
	return nil
}
