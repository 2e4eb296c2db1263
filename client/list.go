package client

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Filter selects timers. A timer must match every field that is set.
type Filter struct {
	// Labels that a timer must have, with these values.
	Labels map[string]string
	// States are Pending, Firing and Paused; none means all of them.
	States []State
	// DueFrom (inclusive) and DueBefore (exclusive) bound the next due time. The zero time is no bound.
	DueFrom, DueBefore time.Time
	// Queue selects the timers of one queue. Empty means any target.
	Queue string
	// Search is a text that the ID must contain, in upper or lower case.
	Search string
	// Failing and Missed select the timers whose Health says so; if both are set, either is enough. Recurring selects
	// those with a Repeat.
	Failing, Missed, Recurring bool
}

func (f Filter) check() error {
	for k, v := range f.Labels {
		if err := checkText("filter.labels", k, 1, maxAttributeBytes); err != nil {
			return err
		}
		if err := checkText("filter.labels", v, 0, maxAttributeBytes); err != nil {
			return err
		}
	}
	return checkText("filter.queue", f.Queue, 0, maxQueueBytes)
}

// proto returns nil if no field is set.
func (f Filter) proto() *carillonv1.Filter {
	pb := &carillonv1.Filter{
		Labels:    maps.Clone(f.Labels),
		DueFrom:   optionalTime(f.DueFrom),
		DueBefore: optionalTime(f.DueBefore),
		Queue:     f.Queue,
		Search:    f.Search,
		Failing:   f.Failing,
		Missed:    f.Missed,
		Recurring: f.Recurring,
	}
	for _, s := range f.States {
		pb.States = append(pb.States, carillonv1.State(s))
	}
	if pb.SizeVT() == 0 {
		return nil
	}
	return pb
}

// Sort is the order of a list.
type Sort int32

// The orders.
const (
	// SortByID is the zero value.
	SortByID Sort = 0
	// SortByDue puts the timer first whose next delivery is earliest, and frozen timers last. A timer whose due time changes
	// between two pages may be in both, or in neither.
	SortByDue = Sort(carillonv1.Sort_SORT_DUE)
)

func (s Sort) String() string {
	if s == SortByID {
		return "id"
	}
	return enumWord(carillonv1.Sort(s), "SORT_", "sort")
}

// ListQuery asks for the timers that are not finished.
type ListQuery struct {
	// Prefix of the IDs; empty lists all.
	Prefix string
	// Filter narrows the list further.
	Filter Filter
	// Limit is the size of a page, 1 to 1,000. 0 means 100. A page also ends at 1 MiB.
	Limit int
	// Cursor is Page.Next of the previous page, or empty for the first.
	Cursor string
	Sort   Sort
}

// Page is one page of a list. Next is empty on the last one. A call looks at a limited number of timers, so with a
// filter a page can be short or empty without being the last.
type Page struct {
	Timers []TimerStatus
	Next   string
	// Total counts the timers of all pages. It is 0 in a list that is sorted by ID.
	Total int64
}

// ListPage returns one page of timers. Errors: *InvalidError, *NotSupportedError, ErrUnavailable, ErrClosed.
func (c *Client) ListPage(ctx context.Context, q ListQuery) (Page, error) {
	where := "" // any node will do
	if carillonv1.HasHashTag(q.Prefix) {
		where = q.Prefix // all these timers are on one shard, so its leader is asked
	}
	request := &carillonv1.ListRequest{
		Namespace: c.cfg.Namespace,
		Prefix:    q.Prefix,
		Limit:     int32(q.Limit),
		Cursor:    q.Cursor,
		Filter:    q.Filter.proto(),
		Sort:      carillonv1.Sort(q.Sort),
	}
	pb, err := read(ctx, c, "list", where, (*endpoint).List, request,
		checkText("prefix", q.Prefix, 0, maxIDBytes),
		checkLimit(q.Limit),
		q.Filter.check(),
		checkText("cursor", q.Cursor, 0, maxCursorBytes))
	if err != nil {
		return Page{}, err
	}
	page := Page{Timers: make([]TimerStatus, 0, len(pb.GetTimers())), Next: pb.GetNextCursor(), Total: pb.GetTotal()}
	for _, t := range pb.GetTimers() {
		page.Timers = append(page.Timers, statusOf(t))
	}
	return page, nil
}

func checkLimit(limit int) error {
	if limit < 0 || limit > maxBatchItems {
		return invalid("limit", fmt.Sprint(limit), "expected 1 to 1,000")
	}
	return nil
}

// List iterates over the unfinished timers in the order of q.Sort. It fetches pages of q.Limit timers as it needs
// them, each with its own deadline. It ends at the first error.
func (c *Client) List(ctx context.Context, q ListQuery) iter.Seq2[TimerStatus, error] {
	return pages(q.Cursor, func(cursor string) ([]TimerStatus, string, error) {
		q.Cursor = cursor
		page, err := c.ListPage(ctx, q)
		return page.Timers, page.Next, err
	})
}

// pages iterates over the items of a paged list.
func pages[T any](cursor string, page func(cursor string) (items []T, next string, err error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for at := cursor; ; {
			items, next, err := page(at)
			if err != nil {
				var none T
				yield(none, err)
				return
			}
			for _, item := range items {
				if !yield(item, nil) {
					return
				}
			}
			if next == "" {
				return
			}
			at = next
		}
	}
}

// CountQuery selects the timers to count.
type CountQuery struct {
	// Prefix of the IDs; empty counts all.
	Prefix string
	Filter Filter
}

// Count counts what List would list. Each shard is counted at its own moment. The errors are those of ListPage.
func (c *Client) Count(ctx context.Context, q CountQuery) (int64, error) {
	pb, err := read(ctx, c, "count", "", (*endpoint).Count, &carillonv1.CountRequest{
		Namespace: c.cfg.Namespace, Prefix: q.Prefix, Filter: q.Filter.proto(),
	}, checkText("prefix", q.Prefix, 0, maxIDBytes), q.Filter.check())
	return pb.GetCount(), err
}
