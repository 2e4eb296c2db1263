package raftfsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// ListQuery asks for pending timers in the order of their IDs, or for dead letters in the order in which they died.
type ListQuery struct {
	Namespace, Prefix string
	// After is the last ID (or key) of the page before.
	After string
	// Limit is at most MaxPageItems; the page also ends at MaxPageBytes.
	Limit int
	// Bytes ends the page earlier, with the timer that reaches so many; 0 for none.
	Bytes int
	// Filter chooses timers; all that is set must fit. nil is none.
	Filter *logv1.Filter
	// ScanLimit is how many timers a walk by ID looks at, at most; 0, or more than MaxScan, means MaxScan.
	ScanLimit int
	// Count asks for the number only; with First, also for the one that is due first.
	Count, First bool
	// Dead asks for dead letters; of prefix and filter only the queue counts, unless the filter says otherwise.
	Dead bool
	// Finished asks for the finished timers that have a receipt; only with ByTime. The filter's bounds are then on the
	// time at which a timer finished, and its labels do not count.
	Finished bool
	// ByTime asks for the timers that come first by time, among those that the call looks at, and for their number.
	ByTime *logv1.ByTime
	// Shards is how many the reader knows of: it would miss what has gone to a later one.
	Shards int
	// Export lets a shard answer in any order, from an Export, and asks the router for the pace of a backup. View is that
	// of the page before. FSM.List looks at neither.
	Export bool
	View   string
}

// applyLimits puts the highest value in place of a limit that is missing or too high.
func (q *ListQuery) applyLimits() {
	if q.Limit <= 0 || q.Limit > MaxPageItems {
		q.Limit = MaxPageItems
	}
	if q.ScanLimit <= 0 || q.ScanLimit > MaxScan {
		q.ScanLimit = MaxScan
	}
}

// byTimeLevel is the feature level from which all nodes can list by time.
const byTimeLevel = 4

// Above names a part of a query that a node of the level may not know, as the public contract calls it, and its value;
// the name is empty if there is none.
func (q ListQuery) Above(level uint32) (field, value string) {
	switch {
	case level >= NewestLevel:
		return "", ""
	case q.ByTime == nil || level >= byTimeLevel:
		return above(level, q.Filter.ProtoReflect())
	case q.Dead:
		return "newest_first", "true"
	case q.Finished:
		return "call", "ListFinished"
	}
	return "sort", "due"
}

// Compare orders two positions as the query's list by time does.
func (q ListQuery) Compare(a, b *logv1.ListPosition) int {
	order := cmp.Or(cmp.Compare(a.Ms, b.Ms), strings.Compare(a.Name, b.Name))
	if q.Dead || q.Finished {
		return -order
	}
	return order
}

func wantsState(filter *logv1.Filter, state State) bool {
	return len(filter.GetStates()) == 0 || slices.Contains(filter.States, uint32(state))
}

func hasRange(filter *logv1.Filter) bool { return filter.GetHasFrom() || filter.GetHasBefore() }

// ListPage is a page; More is true if there is another one, and Last is the ID (or key) after which it begins. A page
// may be short, or empty, and have another one behind it.
type ListPage struct {
	Timers []Status
	More   bool
	Last   string
	// View takes the place of Last in a page from an Export. It names where the shard goes on, and is good for one call.
	View string
	// Count is how many timers fit, if that or a list by time was asked for.
	Count int64
	// End is the position up to which a list by time is complete; nil if no timer was left out.
	End *logv1.ListPosition
	// Groups count the dead letters by their errors, if that was asked for.
	Groups ErrorGroups
}

// Position is the place of a listed timer in a list by time.
func (s Status) Position() *logv1.ListPosition {
	switch id, x := s.Record.ID, s.Record.Extra; {
	case s.FinishedAt != 0:
		return &logv1.ListPosition{Ms: s.FinishedAt, Name: id}
	case x.GetDead() != nil:
		return &logv1.ListPosition{Ms: x.Dead.AtMs, Name: letterName(id, x.Dead.Id)}
	case x.GetFrozen():
		return &logv1.ListPosition{Ms: frozenPosition(x), Name: id}
	}
	return &logv1.ListPosition{Ms: s.Record.NextDue, Name: s.Record.ID}
}

// frozenPosition puts frozen timers last, by their time left. Their due times move with the clock, so by those they would
// come again on every page.
func frozenPosition(x *logv1.Extra) int64 { return maxDueMillis + 1 + max(x.LeftMs, 0) }

// letterName orders the dead letters of one millisecond. Two shards may use the same key, but not for the same timer.
func letterName(key, id string) string { return key + "/" + id }

// maxErrorGroups bounds the groups that are counted. Letters of further groups are counted in none.
const maxErrorGroups = 1000

// ErrorGroups counts dead letters by the name of their error's group. The zero value is empty and ready for use.
type ErrorGroups map[string]*logv1.ErrorGroup

// Add counts letters into a group. lastDied is when the newest of them died.
func (g *ErrorGroups) Add(name string, count, lastDied int64) {
	group := (*g)[name]
	if group == nil {
		if len(*g) == maxErrorGroups {
			return
		}
		if *g == nil {
			*g = ErrorGroups{}
		}
		group = &logv1.ErrorGroup{Name: name}
		(*g)[name] = group
	}
	group.Count += count
	group.LastDiedMs = max(group.LastDiedMs, lastDied)
}

// Sorted returns the groups, the largest first.
func (g ErrorGroups) Sorted() []*logv1.ErrorGroup {
	return slices.SortedFunc(maps.Values(g), func(a, b *logv1.ErrorGroup) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), strings.Compare(a.Name, b.Name))
	})
}

// ForecastQuery asks what falls due when.
type ForecastQuery struct {
	// Namespace and Queue choose timers; empty means all.
	Namespace, Queue string
	// From is the beginning of the first step, Step the length of each, Unix milliseconds.
	From, Step int64
	// Steps is at most MaxForecastSteps.
	Steps int
	// Rows bounds the rows; 0, or more than MaxForecastRows, means MaxForecastRows.
	Rows int
	// Shards is how many the reader knows of: it would miss what has gone to a later one.
	Shards int
}

// end is the instant behind the last step.
func (q *ForecastQuery) end() int64 { return q.From + q.Step*int64(q.Steps) }

// hasWhole reports whether each step consists of whole units of time.
func (q *ForecastQuery) hasWhole(unitMillis int64) bool {
	return q.From%unitMillis == 0 && q.Step%unitMillis == 0
}

// ForecastRow counts the timers of one queue: those before the first step, in each, and behind the last. Paused ones
// are in no other count.
type ForecastRow = logv1.ForecastRow

// RangeError names the field of a query that is out of range.
type RangeError struct {
	Field   string
	Value   int64
	Allowed string
}

func (e *RangeError) Error() string {
	return fmt.Sprintf("invalid %s %d: expected %s", e.Field, e.Value, e.Allowed)
}
