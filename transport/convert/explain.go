package convert

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// Explain tells the history of a timer from what its shard keeps anyway; nothing is stored for it. What is not known
// is left out. timers.proto lists the kinds of events.

const (
	// lateMillis is the lateness from which an event says why it was late.
	lateMillis = 50
	// busyLeaderMillis is how late a busy leader may make a timer. Below it, a busy leader cannot be told from consumers
	// without credit. A timer that is later was waiting for a consumer.
	busyLeaderMillis = 1000

	kindDispatched = "handed-out"
)

// leadingKinds come before the other events of the same millisecond, in this order.
var leadingKinds = []string{"leader", "accepted", "due"}

// finalKinds are the kinds of the events that end a timer.
var finalKinds = map[raftfsm.State]string{
	raftfsm.Fired:     "acked",
	raftfsm.Cancelled: "cancelled",
	raftfsm.Expired:   "expired",
	raftfsm.Dead:      "dead",
}

// InTestTime removes from a status what was measured by the real clock, for a namespace that runs on a test clock.
func InTestTime(s raftfsm.Status, now int64) raftfsm.Status {
	s.Epochs = nil
	s.Returned = nil
	if s.State == raftfsm.Firing {
		s.DispatchedAt = now
	}
	return s
}

// Events returns the history of a timer in order of time. queueLimits describes the limits of its queue, if it has any.
func Events(status raftfsm.Status, now int64, queueLimits string) []*carillonv1.Event {
	h := &history{
		status:      status,
		record:      status.Record,
		until:       cmp.Or(status.FinishedAt, now),
		queueLimits: queueLimits,
	}
	h.addAccepted()
	h.addDueOrPaused()
	h.addFailures()
	h.addLastDispatch()
	h.addRelease()
	h.addEnd()
	h.addLeaderChanges()
	slices.SortStableFunc(h.events, func(a, b *carillonv1.Event) int {
		return cmp.Or(a.At.AsTime().Compare(b.At.AsTime()), cmp.Compare(rank(a), rank(b)))
	})
	return h.events
}

// rank orders the events of one millisecond.
func rank(e *carillonv1.Event) int {
	if i := slices.Index(leadingKinds, e.Kind); i >= 0 {
		return i
	}
	return len(leadingKinds)
}

// history collects the events of one timer. All times are Unix milliseconds.
type history struct {
	status raftfsm.Status
	record *raftfsm.Record
	// until is when the timer finished, or now.
	until       int64
	queueLimits string
	events      []*carillonv1.Event
}

// add adds an event that happened in an epoch; 0 means the epoch of that time.
func (h *history) add(at int64, kind string, epoch uint64, text string) {
	start := h.findEpoch(at, epoch)
	h.events = append(h.events, &carillonv1.Event{
		At:    Timestamp(at),
		Kind:  kind,
		Node:  start.Node,
		Epoch: int64(start.Epoch),
		Text:  text,
	})
}

// findEpoch returns the start of an epoch or, for epoch 0, of the last one that had begun at a time. The result has no
// node if the shard no longer keeps that epoch.
func (h *history) findEpoch(at int64, epoch uint64) raftfsm.EpochStart {
	found := raftfsm.EpochStart{Epoch: epoch}
	for _, start := range h.status.Epochs {
		if start.Epoch == epoch || (epoch == 0 && start.Begun <= at) {
			found = start
		}
	}
	return found
}

func (h *history) addLeaderChanges() {
	for _, start := range h.status.Epochs {
		if start.Begun > h.record.Created && start.Begun <= h.until {
			h.add(start.Begun, "leader", start.Epoch, "leads the shard from here on")
		}
	}
}

func (h *history) addAccepted() {
	repeat := h.record.Extra.GetRepeat()
	text := ""
	if late := h.record.Created - h.record.Due; late > 0 && repeat == nil {
		text = formatDurationMillis(late) + " after its due time"
	}
	h.add(h.record.Created, "accepted", 0, text)
	if skipped := repeat.GetSkipped(); skipped != nil {
		h.add(skipped.LastMs, "skipped", 0, skippedText(skipped))
	}
}

// skippedText says how many due times of a recurring timer were not fired, and why.
func skippedText(skipped *logv1.Skipped) string {
	var parts []string
	add := func(count int64, why string) {
		if count > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", count, why))
		}
	}
	add(skipped.Overlap, "came while a delivery was out (overlap)")
	add(skipped.Misfire, "were missed, and are not made up for (misfire none)")
	add(skipped.Merged, "were missed, and another was fired in their place (misfire)")
	add(skipped.Late, "were later than the maximum lateness")
	return "due times that were not fired, up to here: " + strings.Join(parts, ", ")
}

func (h *history) addDueOrPaused() {
	extra := h.record.Extra
	if !extra.GetPaused() {
		if h.record.Due <= h.until {
			h.add(h.record.Due, "due", 0, h.dueText())
		}
		return
	}
	text := ""
	if extra.Frozen {
		text = formatDurationMillis(extra.LeftMs) + " were left"
	}
	if extra.PausedMs != 0 {
		h.add(extra.PausedMs, "paused", 0, text)
	}
}

// dueText says which due time of a recurring timer this is, and why the timer has not been dispatched yet.
func (h *history) dueText() string {
	var parts []string
	if repeat := h.record.Extra.GetRepeat(); repeat != nil {
		if repeat.Fired > 0 {
			parts = append(parts, fmt.Sprintf("%d due times of the repeat were fired before%s", repeat.Fired, h.deadRunsText()))
		}
		intoWindow := h.record.Due - repeat.TickMs
		if intoWindow > 0 && repeat.TickMs != 0 && h.record.Extra.WindowMs > 0 {
			parts = append(parts, formatDurationMillis(intoWindow)+" into its window")
		}
		if repeat.FireAfterwards {
			parts = append(parts, "an extra run follows this one")
		}
	}
	if h.awaitsDispatch() && h.record.Attempt == 0 && h.status.Returned == nil {
		if late := h.lateText(max(h.record.NextDue, h.record.Created), h.until); late != "" {
			parts = append(parts, "not handed out yet, "+late)
		}
	}
	return strings.Join(parts, "; ")
}

// awaitsDispatch reports whether the timer is pending and the shard names no reason for its wait.
func (h *history) awaitsDispatch() bool {
	return h.status.State == raftfsm.Pending && h.status.Waits == ""
}

// deadRunsText follows a count of runs, and says how many of them became dead letters.
func (h *history) deadRunsText() string {
	if h.status.DeadRuns == 0 {
		return ""
	}
	return fmt.Sprintf(", of which %d ended as dead letters", h.status.DeadRuns)
}

// addFailures adds the failed attempts that the shard keeps, which are the last few.
func (h *history) addFailures() {
	failures := h.record.Extra.GetFailures()
	firstAttempt := int(h.record.Attempt) - len(failures) + 1
	for i, failure := range failures {
		attempt := firstAttempt + i
		if failure.HandedMs != 0 {
			h.addDispatch(failure.HandedMs, failure.Epoch, attempt)
		}
		kind, text := "failed", failure.Error
		if failure.Lapsed {
			kind, text = "lapsed", "there was no answer before the lease ended"
		}
		if i == len(failures)-1 && h.status.State == raftfsm.Pending {
			text += "; the next attempt may start at " + formatUnixMillis(h.record.NextDue)
			text = strings.TrimPrefix(text, "; ")
		}
		h.add(failure.AtMs, kind, failure.Epoch, fmt.Sprintf("attempt %d: %s", attempt, text))
	}
}

// addLastDispatch adds the start of the latest attempt, unless addFailures has.
func (h *history) addLastDispatch() {
	at := h.status.DispatchedAt
	added := slices.ContainsFunc(h.events, func(e *carillonv1.Event) bool {
		return e.Kind == kindDispatched && e.At.AsTime().UnixMilli() == at
	})
	if at == 0 || added {
		return
	}
	attempt := int(h.record.Attempt) + 1
	if h.status.State == raftfsm.Dead || h.status.State == raftfsm.Expired {
		attempt-- // the record has counted it as a failure already
	}
	h.addDispatch(at, h.status.DispatchEpoch, attempt)
}

// addRelease adds the last delivery that came back without having failed.
func (h *history) addRelease() {
	release := h.status.Returned
	if release == nil {
		return
	}
	attempt := int(release.Attempt) + 1
	switch {
	case release.DispatchedAt == 0:
	case release.Count == 1:
		h.addDispatch(release.DispatchedAt, release.Epoch, attempt)
	default: // since when it was ready is not kept
		h.add(release.DispatchedAt, kindDispatched, release.Epoch, fmt.Sprintf("attempt %d", attempt))
	}
	text := fmt.Sprintf("attempt %d: %s; it is not counted", attempt, cmp.Or(release.Why, "it was given back"))
	if release.Count > 1 {
		text += fmt.Sprintf("; the last of %d times", release.Count)
	}
	late := h.lateText(release.At, h.until)
	if late != "" && h.awaitsDispatch() && h.record.Attempt == release.Attempt {
		text += "; not handed out again yet, " + late
	}
	h.add(release.At, "returned", 0, text)
}

// addDispatch adds the start of an attempt. It says why that was late, if it is known since when the timer was ready.
func (h *history) addDispatch(at int64, epoch uint64, attempt int) {
	parts := []string{fmt.Sprintf("attempt %d", attempt)}
	readySince := max(h.record.Due, h.record.Created)
	if attempt > 1 {
		if late := at - readySince; late >= lateMillis {
			parts = append(parts, fmt.Sprintf("%s after the due time because %s failed",
				formatDurationMillis(late), attemptCount(attempt-1)))
		}
		readySince = at // the end of the back-off is kept only for the attempt in flight
		if h.status.State == raftfsm.Firing && at == h.status.DispatchedAt {
			readySince = h.record.NextDue
		}
	}
	if late := h.lateText(readySince, at); late != "" {
		parts = append(parts, late)
	}
	h.add(at, kindDispatched, epoch, strings.Join(parts, ", "))
}

func attemptCount(n int) string {
	if n == 1 {
		return "1 attempt"
	}
	return fmt.Sprintf("%d attempts", n)
}

// lateText says how late a timer was at a time, and what is known of the reason. It is empty if it was on time.
//
// A new leader fires nothing before its epoch has begun. Under one leader, that leader was busy or no consumer took the
// timer. How long the timer was paused is not kept.
func (h *history) lateText(due, at int64) string {
	if release := h.status.Returned; release != nil && release.At <= at {
		due = max(due, release.At) // a consumer had it until then
	}
	if at-due < lateMillis {
		return ""
	}
	text := formatDurationMillis(at-due) + " late: "
	ledSince := due
	for _, start := range h.status.Epochs {
		if start.Begun > due && start.Begun <= at {
			ledSince = start.Begun
		}
	}
	if ledSince > due {
		text += fmt.Sprintf("no leader fired it before the epoch of %s began, %s after the due time",
			h.findEpoch(ledSince, 0).Node, formatDurationMillis(ledSince-due))
		if at-ledSince < lateMillis {
			return text
		}
		text += "; then "
	}
	switch {
	case h.queueLimits != "":
		return text + "its queue held it (" + h.queueLimits + "), unless " + h.notTakenText()
	case at-ledSince < busyLeaderMillis:
		return text + "the leader was busy, no consumer was ready for it, or it was paused"
	}
	return text + h.notTakenText() + ", or it was paused"
}

// notTakenText says why a ready timer was not taken, as far as that is known afterwards.
func (h *history) notTakenText() string {
	if raftfsm.IsWebhookQueue(h.record.Queue) {
		return "its host had no room for it or asked by Retry-After to be left alone, a quota held it"
	}
	return "no consumer took it"
}

// failedLast reports whether the last delivery of a finished timer has failed.
func (h *history) failedLast() bool {
	last := lastFailure(h.record)
	return last != nil && last.AtMs >= h.status.FinishedAt && last.HandedMs == h.status.DispatchedAt
}

// addEnd adds what the timer waits for now, or how it ended.
func (h *history) addEnd() {
	if h.status.Waits != "" {
		h.add(h.until, "waits", 0, h.status.Waits)
	}
	kind, isFinal := finalKinds[h.status.State]
	if !isFinal || h.status.FinishedAt == 0 {
		return
	}
	text := ""
	switch {
	case h.status.State == raftfsm.Fired && h.record.Extra.GetAtMostOnce():
		kind, text = "sent", unknownOutcome
	case h.status.State == raftfsm.Fired && h.failedLast():
		kind, text = "sent", "at most once, so no other attempt follows"
	case h.status.Fired > 1:
		text = fmt.Sprintf("after %d due times that were fired%s", h.status.Fired, h.deadRunsText())
	case h.status.State == raftfsm.Expired && h.status.DispatchedAt == 0 && h.record.Due <= h.until:
		text = h.notTakenText() + " in time, or it was paused"
	}
	h.add(h.status.FinishedAt, kind, 0, text)
}
