package convert

import (
	"fmt"
	"slices"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// maxSearchBytes bounds a text to search for, and the name of an error group.
const maxSearchBytes = 255

// filterStates are the states that a filter may name.
var filterStates = []carillonv1.State{
	carillonv1.State_STATE_PENDING,
	carillonv1.State_STATE_FIRING,
	carillonv1.State_STATE_PAUSED,
}

// Filter checks a filter and returns it in the form of the log, or nil if it selects all timers.
func Filter(r *carillonv1.Filter) (*logv1.Filter, error) {
	if r == nil {
		return nil, nil
	}
	filter := &logv1.Filter{
		Labels:    sortedPairs(r.Labels),
		Queue:     StoredQueue(r.Queue),
		Search:    r.Search,
		Failing:   r.Failing,
		Missed:    r.Missed,
		Recurring: r.Recurring,
	}
	var first firstError
	first.check(checkNoUnknownFields(r))
	first.check(CheckText("filter.queue", r.Queue, raftfsm.MaxQueueBytes))
	first.check(CheckText("filter.search", r.Search, maxSearchBytes))
	first.check(checkFilterLabels(filter.Labels))
	first.check(setFilterStates(filter, r.States))
	first.check(setFilterDueRange(filter, r))
	if first.err != nil || filter.SizeVT() == 0 {
		return nil, first.err
	}
	return filter, nil
}

func checkFilterLabels(labels []*logv1.Pair) error {
	const field = "filter.labels"
	var first firstError
	size := 0
	for _, label := range labels {
		size += len(label.Key) + len(label.Value)
		first.check(checkMapKey(field, label.Key))
		first.check(checkUTF8(field, label.Value))
	}
	if size > raftfsm.MaxAttributeBytes {
		first.check(apierr.Invalid(field, apierr.ByteCount(size), atMostBytes(raftfsm.MaxAttributeBytes)))
	}
	return first.err
}

func setFilterStates(filter *logv1.Filter, states []carillonv1.State) error {
	for i, state := range states {
		if !slices.Contains(filterStates, state) {
			field := fmt.Sprintf("filter.states[%d]", i)
			return apierr.Invalid(field, state.String(), "STATE_PENDING, STATE_FIRING or STATE_PAUSED")
		}
		if !slices.Contains(filter.States, uint32(state)) {
			filter.States = append(filter.States, uint32(state))
		}
	}
	return nil
}

// setFilterDueRange rounds both bounds up, because due times are whole milliseconds.
func setFilterDueRange(filter *logv1.Filter, r *carillonv1.Filter) error {
	var first firstError
	filter.HasFrom = r.DueFrom != nil
	filter.FromMs = first.millis(ceilMillis("filter.due_from", r.DueFrom))
	filter.HasBefore = r.DueBefore != nil
	filter.BeforeMs = first.millis(ceilMillis("filter.due_before", r.DueBefore))
	if first.err == nil && filter.HasFrom && filter.HasBefore && filter.BeforeMs < filter.FromMs {
		return apierr.InvalidBecause("filter.due_before", formatTimestamp(r.DueBefore), "not before due_from")
	}
	return first.err
}

// finishedStates are the states in which a timer can end.
var finishedStates = []carillonv1.State{
	carillonv1.State_STATE_FIRED,
	carillonv1.State_STATE_CANCELLED,
	carillonv1.State_STATE_DEAD,
	carillonv1.State_STATE_EXPIRED,
}

// FinishedFilter checks what a request for finished timers selects, and returns that as a filter with sorted states.
func FinishedFilter(r *carillonv1.ListFinishedRequest) (*logv1.Filter, error) {
	filter := &logv1.Filter{Queue: StoredQueue(r.Queue), Search: r.Search}
	var first firstError
	for i, state := range r.States {
		if !slices.Contains(finishedStates, state) {
			field := fmt.Sprintf("states[%d]", i)
			first.check(apierr.Invalid(field, state.String(), "STATE_FIRED, STATE_CANCELLED, STATE_DEAD or STATE_EXPIRED"))
		}
		filter.States = append(filter.States, uint32(state))
	}
	slices.Sort(filter.States)
	filter.States = slices.Compact(filter.States)
	filter.HasFrom = r.FinishedFrom != nil
	filter.FromMs = first.millis(ceilMillis("finished_from", r.FinishedFrom))
	filter.HasBefore = r.FinishedBefore != nil
	filter.BeforeMs = first.millis(ceilMillis("finished_before", r.FinishedBefore))
	if first.err == nil && filter.HasFrom && filter.HasBefore && filter.BeforeMs < filter.FromMs {
		first.check(apierr.InvalidBecause("finished_before", formatTimestamp(r.FinishedBefore), "not before finished_from"))
	}
	return filter, first.err
}
