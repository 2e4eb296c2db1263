package raftfsm

import (
	"cmp"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A consumer recognises a repeated delivery by its deduplication key, which is made of the run's Event. A run must keep
// that until it ends, or its effect would happen twice, and no other run may have it, or its effect would be skipped.
//
// Most timers store no Event, because it follows from their ID, their creation and their due time. So a command that
// changes the due time of a run asks for its event before, and gives that to keepEvent or moveEvent afterwards. This
// needs no knowledge of attempts, of which the log does not show all.

// EventLevel is the feature level from which a run keeps its event when it is moved.
const EventLevel = 5

// Event is which run of the timer this is. It stays the same in all attempts, and when the dead letter of a webhook is
// redriven.
func (r *Record) Event() *logv1.Event { return eventOf(r.ID, r.Created, r.Due, r.Extra) }

// KeptEvent is the Event if the other fields of the record do not tell it; else nil. Its ID is empty for the timer's own.
func (r *Record) KeptEvent() *logv1.Event { return keptEvent(r.Due, r.Extra) }

// EventTime is the time for which a run is due now, without its place in a window and without its back-off.
func EventTime(e *logv1.Event) int64 { return cmp.Or(e.MovedToMs, e.DueMs) }

// RunID tells the runs of one timer ID apart. It is a hash of the record's Event, and is positive.
func (r *Record) RunID() int64 {
	if r.Extra.GetEvent() == nil && r.Extra.GetRepeat() == nil { // most deliveries: spare them the allocation of an Event
		return hashRun(r.Created, r.Due, 0)
	}
	event := r.Event()
	created := event.CreatedMs
	if event.Id != r.ID { // the runs of two recurring timers can have one ID in turn
		created ^= int64(xxhash.Sum64String(event.Id))
	}
	return hashRun(created, event.DueMs, event.Early)
}

// hashRun must never change: consumers store its results.
func hashRun(created, due, early int64) int64 {
	const multiplier = 0x9e3779b97f4a7c15 // odd, so no step loses a bit
	var hash uint64
	for _, part := range [...]int64{created, due, early} {
		hash = (hash ^ uint64(part)) * multiplier
		hash ^= hash >> 32
	}
	return max(int64(hash>>1), 1)
}

func eventOf(id string, created, due int64, x *logv1.Extra) *logv1.Event {
	kept := keptEvent(due, x)
	if kept == nil {
		return ownEvent(id, created, due, x.GetRepeat())
	}
	return &logv1.Event{
		Id:        cmp.Or(kept.Id, id),
		CreatedMs: kept.CreatedMs,
		DueMs:     kept.DueMs,
		Early:     kept.Early,
		MovedToMs: kept.MovedToMs,
	}
}

// ownEvent is the event that follows from the fields of a timer.
func ownEvent(id string, created, due int64, r *logv1.Repeat) *logv1.Event {
	e := &logv1.Event{Id: id, CreatedMs: created, DueMs: runTime(due, r)}
	if r != nil && due < r.TickMs { // by hand, ahead of its time: the clock of the log may say the same twice
		e.Early = r.Fired + 1
	}
	return e
}

// runTime is the time of a run without its place in a window.
func runTime(due int64, r *logv1.Repeat) int64 {
	if r == nil {
		return due
	}
	return min(due, r.TickMs)
}

// keptEvent is the stored event, if it is that of the present run. A recurring timer goes to another run in many ways,
// and can come back to this one when a calendar changes. So the event names the time of its run, and nothing has to clear it.
func keptEvent(due int64, x *logv1.Extra) *logv1.Event {
	kept := x.GetEvent()
	if kept == nil || x.Repeat != nil && EventTime(kept) != runTime(due, x.Repeat) {
		return nil
	}
	return kept
}

// sameRun reports whether two events have the same deduplication key.
func sameRun(a, b *logv1.Event) bool {
	return a.Id == b.Id && a.CreatedMs == b.CreatedMs && a.DueMs == b.DueMs && a.Early == b.Early
}

// storedEvent is how an event is kept in a timer whose own event is another; nil if the two are the same.
func storedEvent(run, own *logv1.Event) *logv1.Event {
	if sameRun(run, own) {
		return nil
	}
	kept := proto.CloneOf(run)
	kept.MovedToMs = own.DueMs
	if kept.Id == own.Id {
		kept.Id = ""
	}
	return kept
}
