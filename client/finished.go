package client

import (
	"context"
	"iter"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// FinishedQuery asks for finished timers, newest first. A timer must match every field that is set.
type FinishedQuery struct {
	// Prefix of the IDs. Search and Queue are as in Filter.
	Prefix, Search, Queue string
	// States are Fired, Cancelled, Dead and Expired; none means all of them.
	States []State
	// From (inclusive) and Before (exclusive) bound the time at which a timer finished. The zero time is no bound.
	From, Before time.Time
	// Limit and Cursor are as in ListQuery.
	Limit  int
	Cursor string
}

// FinishedPage is a page of finished timers.
type FinishedPage struct {
	Page
	// Retention is that of the namespace. If it is 0, timers that are scheduled now will not be listed.
	Retention time.Duration
}

// FinishedPage returns one page of the finished timers that the namespace keeps; see NamespaceSettings.Retention. Of an
// ID that was used several times, only the last timer is kept. The errors are those of ListPage.
func (c *Client) FinishedPage(ctx context.Context, q FinishedQuery) (FinishedPage, error) {
	request := &carillonv1.ListFinishedRequest{
		Namespace:      c.cfg.Namespace,
		Prefix:         q.Prefix,
		Search:         q.Search,
		Queue:          q.Queue,
		States:         each(q.States, func(s State) carillonv1.State { return carillonv1.State(s) }),
		FinishedFrom:   optionalTime(q.From),
		FinishedBefore: optionalTime(q.Before),
		Limit:          int32Of(q.Limit),
		Cursor:         q.Cursor,
	}
	pb, err := read(ctx, c, "list finished", "", (*endpoint).ListFinished, request)
	page := Page{Timers: each(pb.GetTimers(), statusOf), Next: pb.GetNextCursor(), Total: pb.GetTotal()}
	return FinishedPage{Page: page, Retention: pb.GetRetention().AsDuration()}, err
}

// Finished goes through the finished timers page by page, as List does.
func (c *Client) Finished(ctx context.Context, q FinishedQuery) iter.Seq2[TimerStatus, error] {
	return pages(q.Cursor, func(cursor string) ([]TimerStatus, string, error) {
		q.Cursor = cursor
		page, err := c.FinishedPage(ctx, q)
		return page.Timers, page.Next, err
	})
}
