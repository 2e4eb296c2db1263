package client

import (
	"fmt"
	"math"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Timer is a timer to be scheduled.
type Timer struct {
	// ID is 1 to 255 bytes of UTF-8 without NUL. A part in braces, as in "{order-42}/reminder", is a hash tag: timers
	// with the same hash tag are on the same shard.
	ID string
	// Due is the time from which the timer may be delivered, rounded up to a millisecond. A time in the past fires at
	// once. Set at most one of Due and After. With neither, the timer is due at once, and a recurring timer at its
	// first run.
	Due time.Time
	// After is the delay, by the clock of the leader that accepts the timer. It must not be negative. A retried call
	// counts it from its first attempt. Use AtOnce to make a recurring timer due at once.
	After time.Duration
	// Local is a wall-clock time in a zone, such as "2030-03-31 09:00 Europe/Berlin". The timer keeps that local time
	// if the zone's rules change. Local replaces Due, and cannot be combined with After, Repeat or Window.
	Local string
	// Queue receives the deliveries: 1 to 255 bytes of UTF-8 without NUL. Exactly one of Queue and Webhook is set.
	Queue string
	// Webhook is the http or https URL to which each delivery is posted, at most 2,048 bytes. A host whose address is
	// not public must be allowed in the servers' configuration.
	Webhook string
	// Payload is opaque, at most 64 KiB by default.
	Payload []byte
	// ContentType describes the payload. Content type, headers and labels may have 8 KiB together.
	ContentType string
	// Headers are sent with each delivery.
	Headers map[string]string
	// Labels are for finding timers.
	Labels map[string]string
	// Retry says how failed deliveries are retried. The zero value has the defaults.
	Retry RetryPolicy
	// Repeat makes the timer recurring. With the zero value it fires once.
	Repeat Repeat
	// Window spreads load: the leader may delay each due time by up to this long, to where the fewest timers are due.
	// It is at most 24 h, and no longer than a recurring timer's period.
	Window time.Duration
	// Expiry, if set, is the time after which a delivery is useless. The timer then ends as Expired. It must be after
	// the due time, and at most 100 years ahead.
	Expiry time.Time
	// AtMostOnce commits the timer's completion before it is delivered. It is never retried, so it is lost if its
	// consumer fails. Retry.MaxAttempts must not be over 1.
	AtMostOnce bool
	// Priority is 0 to 9. Among due timers that wait for a consumer or a limit, the highest priority goes first. One
	// delivery in 16 goes to the lower ones.
	Priority int
	// Key groups timers for a queue's per-key limits (see SetQueue), for example by customer. It is at most 255 bytes.
	Key string
	// KeepRuns is how many runs are kept after they have ended, up to 100. Each counts 256 bytes against the
	// namespace's quota.
	KeepRuns int
	// SucceedWithin, if set, makes the timer missed when no run has succeeded that long after a due time.
	SucceedWithin time.Duration
	// Notify is the queue or the URL that gets a notice when the timer becomes failing, dead or missed, and when it has
	// recovered. Empty means the namespace's default, and "none" no notices.
	Notify string
	// IfExists says what happens if a pending timer has the ID.
	IfExists IfExists
	// ExpectedRevision, if not 0, must be the revision of the timer that is replaced.
	ExpectedRevision int64
	// RequestID makes repeated calls take effect once. It is at most 64 bytes. If it is empty the client generates one,
	// which covers only its own retries.
	RequestID string
}

// AtOnce is an After that means no delay. It is needed for a recurring timer, where an After of 0 means the first run
// of its rule.
const AtOnce time.Duration = math.MinInt64

// remaining returns what is left of an After once the call has lasted for some time. The inner max keeps AtOnce from
// overflowing.
func remaining(after, since time.Duration) time.Duration { return max(0, max(0, after)-since) }

// RetryPolicy says when a delivery that was not acked is retried. Fields that are 0 have their defaults.
type RetryPolicy struct {
	// Lease is how long a delivery may go without an ack or nack, 100 ms to 24 h. The default is 30 s.
	Lease time.Duration
	// InitialBackoff is the wait before the second attempt, 1 ms to 24 h; 1 s by default.
	InitialBackoff time.Duration
	// MaxBackoff is the longest wait, from InitialBackoff to 24 h. The default is 5 min, or InitialBackoff if that is
	// longer. Waits have a jitter of 10 %, but never exceed it.
	MaxBackoff time.Duration
	// Multiplier makes each wait longer than the last, 1 to 100; 2 by default.
	Multiplier float64
	// MaxAttempts sends the timer to the dead letters after so many attempts, up to 1,000,000; 0 means no limit.
	MaxAttempts int
}

// IfExists is the policy for an ID that a pending timer has.
type IfExists int32

// The policies; the zero value is Fail.
const (
	// Fail returns ErrAlreadyExists.
	Fail = IfExists(carillonv1.IfExists_IF_EXISTS_FAIL)
	// Replace replaces the old timer in one step.
	Replace = IfExists(carillonv1.IfExists_IF_EXISTS_REPLACE)
	// Keep leaves the old timer as it is. The result has its revision, and Kept is true.
	Keep = IfExists(carillonv1.IfExists_IF_EXISTS_KEEP)
)

// Scheduled is the result of scheduling or changing a timer.
type Scheduled struct {
	// Due is the due time in whole milliseconds. Pause leaves it zero.
	Due time.Time
	// Revision is the timer's new revision.
	Revision int64
	// Kept is true if the policy was Keep and the timer existed.
	Kept bool
	// Shard is the timer's shard. Only Schedule and its batches set it.
	Shard int
	// Local is the due time in RFC 3339, with the offset of the timer's time zone. Zone is that zone's name. Only
	// Schedule and its batches set them.
	Local, Zone string
	// DeliveryUnderWay is true if a delivery from before the change is or may be in flight. Its handler keeps running.
	// After a Pause its ack or nack still counts; after other changes it is refused.
	DeliveryUnderWay bool
	// Effect is what Touch or Apply has done. Changes names the settings that Apply found to differ.
	Effect  Effect
	Changes string
	// RequestID is the one that was sent.
	RequestID string
	// End is a recurring timer's latest due time, as the server has understood it. It is zero if there is none.
	End time.Time
	// Warnings describe what was accepted but is probably not meant. They have also gone to Config.OnWarning.
	Warnings Warnings
}

// State is the stage of a timer's life.
type State int32

// The states.
const (
	// Pending is waiting for its due time, a consumer, or its next attempt.
	Pending = State(carillonv1.State_STATE_PENDING)
	// Firing is delivered, and waiting for an ack or nack.
	Firing = State(carillonv1.State_STATE_FIRING)
	// Fired was acked. It can be read until its retention ends.
	Fired = State(carillonv1.State_STATE_FIRED)
	// Cancelled can be read until its retention ends.
	Cancelled = State(carillonv1.State_STATE_CANCELLED)
	// Paused does not fire until Resume.
	Paused = State(carillonv1.State_STATE_PAUSED)
	// Dead has failed its last attempt, or was refused by its consumer. It is kept as a dead letter.
	Dead = State(carillonv1.State_STATE_DEAD)
	// Expired reached its expiry before it was acked. It can be read until its retention ends.
	Expired = State(carillonv1.State_STATE_EXPIRED)
)

func (s State) String() string { return enumWord(carillonv1.State(s), "STATE_", "state") }

// enumWord returns the lower-case name of an enum value without its prefix, or a text such as "state(9)" if it has no
// name.
func enumWord(value protoreflect.Enum, prefix, what string) string {
	name := value.Descriptor().Values().ByNumber(value.Number())
	if name == nil || value.Number() == 0 {
		return fmt.Sprintf("%s(%d)", what, value.Number())
	}
	return strings.ToLower(strings.TrimPrefix(string(name.Name()), prefix))
}

// TimerStatus is a timer as the cluster stores it. A finished timer has no payload and no headers.
type TimerStatus struct {
	// Timer as it was accepted; Due is set, After is not.
	Timer
	Namespace string
	State     State
	// Revision grows with each change of the timer.
	Revision int64
	// Attempt counts the deliveries that failed so far.
	Attempt int
	// NextDue is when the next delivery may start: the due time, or the end of a back-off.
	NextDue time.Time
	Created time.Time
	// LastError is what the last failed attempt said, at most 1 KiB.
	LastError string
	// Shard is the timer's shard.
	Shard int
	// Fired counts a recurring timer's runs that fired and did not become dead letters. DeadRuns counts those that did.
	// Both count towards MaxCount. With OverlapAllow, Fired counts the runs that became timers of their own, however
	// those ended.
	Fired    int64
	DeadRuns int64
	// TimeLeft is set while the timer is paused and frozen: how long after Resume it is due.
	TimeLeft time.Duration
	// Frozen is true while the timer is paused and frozen, also if no time is left.
	Frozen bool
	// Skipped counts the runs of a pending recurring timer that did not fire.
	Skipped Skipped
	// LocalDue is Due in RFC 3339 with the offset of the time zone that the timer follows; empty if there is none.
	LocalDue string
	// Bound is the latest time to which a touch can move the timer. It is zero if there is none.
	Bound time.Time
	// RuleDue is the time of a recurring timer's current run by its rule, if that differs from Due: the start of its
	// window, or the run that follows a FireNow.
	RuleDue time.Time
	// RetryDue is when the back-off of a paused timer ends; after a resume it is not delivered before then. It is zero
	// unless the timer is paused, is not frozen, and has a failed attempt. A recurring timer that was imported in a
	// back-off has no failed attempt, so it shows RetryDue in every state until its next attempt ends.
	RetryDue time.Time
	// Finished is when the timer was acked, cancelled, expired or died. It is zero while the timer is not finished.
	Finished time.Time
	// Origin is set if the deduplication key of the present run does not follow from the other fields, as after a move.
	// Import needs it.
	Origin RunOrigin
	Health
}

// Skipped counts the runs that did not fire, by reason.
type Skipped struct {
	// Overlap counts the runs that fell due while a delivery was in flight.
	Overlap int64
	// Misfire counts the runs that were missed under MisfireNone.
	Misfire int64
	// Merged counts the missed runs for which another run fired.
	Merged int64
	// Late counts the runs that were missed by more than MaxLateness.
	Late int64
}

// request builds the request for a timer that has been checked. The result shares memory with the encoder and the
// timer.
func (e *encoder) request(t *Timer, namespace string) *carillonv1.ScheduleRequest {
	pb := &e.timer
	*pb = carillonv1.Timer{
		Namespace:   namespace,
		Id:          t.ID,
		Payload:     t.Payload,
		ContentType: t.ContentType,
		Headers:     t.Headers,
		Labels:      t.Labels,
		Retry:       t.Retry.proto(),
		Window:      optional(t.Window),
		Expiry:      optionalTime(t.Expiry),
		Priority:    int32Of(t.Priority),
		Key:         t.Key,
		Local:       t.Local,

		KeepRuns:      int32Of(t.KeepRuns),
		SucceedWithin: optional(t.SucceedWithin),
		Notify:        t.Notify,
	}
	if t.Webhook != "" {
		pb.Target = &carillonv1.Timer_Webhook{Webhook: t.Webhook}
	} else {
		e.queue.Queue = t.Queue
		pb.Target = &e.queue
	}
	if t.Repeat.set() {
		pb.Repeat = t.Repeat.proto()
	}
	if t.AtMostOnce {
		pb.Guarantee = carillonv1.Guarantee_GUARANTEE_AT_MOST_ONCE
	}
	switch {
	case !t.Due.IsZero():
		e.at.Seconds, e.at.Nanos = t.Due.Unix(), int32(t.Due.Nanosecond())
		e.due.Due = &e.at
		pb.When = &e.due
	case t.After != 0 || pb.Repeat == nil && t.Local == "":
		pb.When = &carillonv1.Timer_Delay{Delay: durationpb.New(max(0, t.After))}
	}
	e.schedule = carillonv1.ScheduleRequest{
		Timer:            pb,
		IfExists:         carillonv1.IfExists(t.IfExists),
		RequestId:        t.RequestID,
		ExpectedRevision: t.ExpectedRevision,
	}
	return &e.schedule
}

func (r RetryPolicy) proto() *carillonv1.RetryPolicy {
	if r == (RetryPolicy{}) {
		return nil
	}
	return &carillonv1.RetryPolicy{
		Lease:          optional(r.Lease),
		InitialBackoff: optional(r.InitialBackoff),
		MaxBackoff:     optional(r.MaxBackoff),
		Multiplier:     r.Multiplier,
		MaxAttempts:    int32Of(r.MaxAttempts),
	}
}

func optional(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(d)
}

func statusOf(pb *carillonv1.TimerStatus) TimerStatus {
	k := pb.GetSkipped()
	return TimerStatus{
		Timer:     timerOf(pb.GetTimer()),
		Namespace: pb.GetTimer().GetNamespace(),
		State:     State(pb.GetState()),
		Revision:  pb.GetRevision(),
		Attempt:   int(pb.GetAttempt()),
		NextDue:   timeOf(pb.GetNextDue()),
		Created:   timeOf(pb.GetCreated()),
		LastError: pb.GetLastError(),
		Shard:     int(pb.GetShard()),
		Fired:     pb.GetFired(),
		Skipped:   Skipped{Overlap: k.GetOverlap(), Misfire: k.GetMisfire(), Merged: k.GetMerged(), Late: k.GetLate()},
		TimeLeft:  pb.GetTimeLeft().AsDuration(),
		LocalDue:  pb.GetLocalDue(),
		Bound:     timeOf(pb.GetBound()),
		DeadRuns:  pb.GetDeadRuns(),
		Frozen:    pb.GetTimeLeft() != nil,
		RuleDue:   timeOf(pb.GetRuleDue()),
		RetryDue:  timeOf(pb.GetRetryDue()),
		Finished:  timeOf(pb.GetFinished()),
		Origin:    originOf(pb.GetOrigin()),
		Health:    healthOf(pb),
	}
}

func timerOf(pb *carillonv1.Timer) Timer {
	retry := pb.GetRetry()
	return Timer{
		ID:          pb.GetId(),
		Due:         timeOf(pb.GetDue()),
		Queue:       pb.GetQueue(),
		Webhook:     pb.GetWebhook(),
		Payload:     pb.GetPayload(),
		ContentType: pb.GetContentType(),
		Headers:     pb.GetHeaders(),
		Labels:      pb.GetLabels(),
		Retry: RetryPolicy{
			Lease:          retry.GetLease().AsDuration(),
			InitialBackoff: retry.GetInitialBackoff().AsDuration(),
			MaxBackoff:     retry.GetMaxBackoff().AsDuration(),
			Multiplier:     retry.GetMultiplier(),
			MaxAttempts:    int(retry.GetMaxAttempts()),
		},
		Repeat:     repeatOf(pb.GetRepeat()),
		Window:     pb.GetWindow().AsDuration(),
		Expiry:     timeOf(pb.GetExpiry()),
		AtMostOnce: pb.GetGuarantee() == carillonv1.Guarantee_GUARANTEE_AT_MOST_ONCE,
		Priority:   int(pb.GetPriority()),
		Key:        pb.GetKey(),
		Local:      pb.GetLocal(),

		KeepRuns:      int(pb.GetKeepRuns()),
		SucceedWithin: pb.GetSucceedWithin().AsDuration(),
		Notify:        pb.GetNotify(),
	}
}

// timeOf returns the zero time for an unset field.
func timeOf(ts *timestamppb.Timestamp) time.Time {
	if ts == nil {
		return time.Time{}
	}
	return ts.AsTime()
}
