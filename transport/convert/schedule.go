package convert

import (
	"cmp"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// This file turns a ScheduleRequest into the Schedule of the log. Each setX function checks one part of the request
// and writes it into the Schedule. What few timers have goes into Schedule.Extra, which the layers below carry whole.

// ScheduleCommand checks a request to schedule, touch or apply a timer, and returns its command.
func ScheduleCommand(r *carillonv1.ScheduleRequest, env Env) (*raftfsm.Command, error) {
	if err := checkScheduleRequest(r); err != nil {
		return nil, err
	}
	return buildSchedule(r, env.In(r.Timer.Namespace))
}

func checkScheduleRequest(r *carillonv1.ScheduleRequest) error {
	if err := CheckFields(r); err != nil {
		return err
	}
	if err := CheckUpTo("if_exists", r.IfExists, carillonv1.IfExists_IF_EXISTS_APPLY); err != nil {
		return err
	}
	if r.Timer == nil {
		return errUnset("timer", "must be set")
	}
	if r.ExpectedRevision != 0 && r.IfExists != carillonv1.IfExists_IF_EXISTS_REPLACE {
		// FAIL and KEEP never change an existing timer, so they could only ignore the revision.
		revision := strconv.FormatInt(r.ExpectedRevision, 10)
		return apierr.InvalidBecause("expected_revision", revision, "only with if_exists REPLACE")
	}
	return nil
}

// buildSchedule makes the command for a request that has passed checkScheduleRequest. env is that of its namespace.
func buildSchedule(r *carillonv1.ScheduleRequest, env Env) (*raftfsm.Command, error) {
	parts := &struct { // one allocation in place of three
		command  raftfsm.Command
		kind     logv1.Command_Schedule
		schedule logv1.Schedule
	}{}
	s := &parts.schedule
	parts.kind.Schedule = s
	parts.command.Kind = &parts.kind

	// In the log FAIL, which is also meant by no policy, is 0.
	s.IfExists = uint32(max(r.IfExists, carillonv1.IfExists_IF_EXISTS_FAIL) - 1)
	s.ExpectedRevision = uint64(r.ExpectedRevision)
	s.RequestId = RequestID(r.RequestId)

	// The order matters: setTimer reads what setImported and setApply have written, and the last two read its due time.
	if err := setImported(s, r); err != nil {
		return nil, err
	}
	if err := setApply(s, r); err != nil {
		return nil, err
	}
	if err := setTimer(s, r.Timer, env); err != nil {
		return nil, err
	}
	setImportedDue(s, r)
	if err := setTouch(s, r); err != nil {
		return nil, err
	}
	return &parts.command, nil
}

func setTimer(s *logv1.Schedule, t *carillonv1.Timer, env Env) error {
	if err := checkTimer(t); err != nil {
		return err
	}
	s.Namespace = Namespace(t.Namespace)
	s.Id = t.Id
	s.Payload = payloadOf(t)
	s.ContentType = t.ContentType
	s.Headers = sortedPairs(t.Headers)
	s.Labels = sortedPairs(t.Labels)
	if err := setRetry(s, t.Retry); err != nil {
		return err
	}
	if err := setTarget(s, t, env); err != nil {
		return err
	}
	firstDue, err := setDue(s, t, env)
	if err != nil {
		return err
	}
	if err := setDeliveryOptions(s, t); err != nil {
		return err
	}
	if err := setReporting(s, t, env); err != nil {
		return err
	}
	if err := setWindow(s, t.Window); err != nil {
		return err
	}
	return setExpiry(s, t.Expiry, firstDue, env.Now)
}

// extraOf returns the Extra of a Schedule. It allocates it on first use, so that a plain timer has none.
func extraOf(s *logv1.Schedule) *logv1.Extra {
	if s.Extra == nil {
		s.Extra = &logv1.Extra{}
	}
	return s.Extra
}

// checkTimer checks the fields that are copied as they are.
func checkTimer(t *carillonv1.Timer) error {
	var first firstError
	first.check(checkNoUnknownFields(t))
	first.check(checkNamespace(t.Namespace))
	first.check(CheckName("id", t.Id, raftfsm.MaxIDBytes))
	first.check(checkAttributes(t))
	first.check(CheckUpTo("guarantee", t.Guarantee, carillonv1.Guarantee_GUARANTEE_AT_MOST_ONCE))
	payloadBytes := max(len(t.Text), len(t.Payload))
	switch {
	case first.err != nil:
		return first.err
	case t.Text != "" && len(t.Payload) > 0 && t.Text != string(t.Payload):
		return apierr.Invalid("text", apierr.Quote(t.Text), "only one of payload and text, or both alike")
	case payloadBytes > raftfsm.DefaultPayloadBytes:
		return apierr.Invalid("payload", apierr.ByteCount(payloadBytes), atMostBytes(raftfsm.DefaultPayloadBytes))
	case t.Guarantee == carillonv1.Guarantee_GUARANTEE_AT_MOST_ONCE && t.Retry.GetMaxAttempts() > 1:
		return apierr.Invalid("retry.max_attempts", strconv.Itoa(int(t.Retry.MaxAttempts)), "0 or 1 with AT_MOST_ONCE")
	}
	return nil
}

// checkAttributes checks the content type, the headers and the labels, which share one size limit.
func checkAttributes(t *carillonv1.Timer) error {
	var first firstError
	first.check(checkUTF8("content_type", t.ContentType))
	headerBytes, err := checkMap("headers", t.Headers)
	first.check(err)
	labelBytes, err := checkMap("labels", t.Labels)
	first.check(err)
	if size := len(t.ContentType) + headerBytes + labelBytes; size > raftfsm.MaxAttributeBytes {
		expected := "headers, labels and content_type together " + atMostBytes(raftfsm.MaxAttributeBytes)
		first.check(apierr.Invalid("headers", apierr.ByteCount(size), expected))
	}
	return first.err
}

// checkMap checks labels or headers and returns their size.
func checkMap(field string, pairs map[string]string) (bytes int, err error) {
	for key, value := range pairs {
		if err := checkMapKey(field, key); err != nil {
			return 0, err
		}
		if !utf8.ValidString(value) { // tested here so that the field's name is built only for an error
			return 0, checkUTF8(field+"["+apierr.Quote(key)+"]", value)
		}
		bytes += len(key) + len(value)
	}
	return bytes, nil
}

// payloadOf returns the payload, whether it was given as bytes or as text.
func payloadOf(t *carillonv1.Timer) []byte {
	if t.Text != "" {
		return []byte(t.Text)
	}
	return t.Payload
}

// setRetry leaves unset what the policy leaves unset, because the shard knows the defaults.
func setRetry(s *logv1.Schedule, r *carillonv1.RetryPolicy) error {
	if r == nil {
		return nil
	}
	var first firstError
	first.check(checkNoUnknownFields(r))
	first.check(CheckUpTo("retry.max_attempts", r.MaxAttempts, raftfsm.MaxAttempts))
	policy := &logv1.RetryPolicy{Multiplier: r.Multiplier, MaxAttempts: uint32(r.MaxAttempts)}
	policy.LeaseMs = first.millis(leaseMillis("retry.lease", r.Lease))
	policy.InitialBackoffMs = first.millis(
		boundedMillis("retry.initial_backoff", r.InitialBackoff, 1, raftfsm.MaxBackoffMillis, "1 ms to 24 h"))

	initial := cmp.Or(policy.InitialBackoffMs, raftfsm.DefaultInitialBackoffMillis)
	expectedMax := fmt.Sprintf("initial_backoff (%d ms) to 24 h", initial)
	policy.MaxBackoffMs = first.millis(
		boundedMillis("retry.max_backoff", r.MaxBackoff, 1, raftfsm.MaxBackoffMillis, expectedMax))

	multiplierInRange := r.Multiplier >= 1 && r.Multiplier <= 100 // false for NaN
	switch {
	case first.err != nil:
		return first.err
	case r.Multiplier != 0 && !multiplierInRange:
		return apierr.Invalid("retry.multiplier", strconv.FormatFloat(r.Multiplier, 'g', -1, 64), "1 to 100")
	case r.MaxBackoff != nil && policy.MaxBackoffMs < initial:
		return apierr.Invalid("retry.max_backoff", r.MaxBackoff.AsDuration().String(), expectedMax)
	case r.MaxBackoff == nil && initial > raftfsm.DefaultMaxBackoffMillis:
		policy.MaxBackoffMs = initial
	}
	s.Retry = policy
	return nil
}

// setDue sets the due time, the delay or the local time, and the rule of a recurring timer. It returns the first due
// time in Unix milliseconds, as far as this node can tell.
func setDue(s *logv1.Schedule, t *carillonv1.Timer, env Env) (firstDue int64, err error) {
	if t.Local != "" {
		return setLocalDue(s, t, env)
	}
	s.First = t.Repeat != nil && t.When == nil // the rule decides the first due time
	if !s.First {
		when, err := parseDueOrDelay(t.GetDue(), t.GetDelay(), env.Now)
		if err != nil {
			return 0, err
		}
		s.DueMs = when.dueMs
		s.DelayMs = when.delayMs
		s.IsDelay = when.isDelay
		firstDue = when.dueMs
		if when.isDelay {
			firstDue = env.Now.UnixMilli() + when.delayMs
		}
	}
	if t.Repeat == nil {
		return firstDue, nil
	}
	return setRecurrence(s, t, firstDue, env)
}

// setRecurrence sets the rule of a recurring timer. givenDue is the due time that the request gives, unless s.First.
func setRecurrence(s *logv1.Schedule, t *carillonv1.Timer, givenDue int64, env Env) (firstDue int64, err error) {
	rec, err := parseRecurrence(t.Repeat, s.Namespace, env)
	if err != nil {
		return 0, err
	}
	if err := checkChildIDs(t.Id, rec.stored); err != nil {
		return 0, err
	}
	extraOf(s).Repeat = rec.stored

	const expected = "a due time from start to end"
	switch {
	case s.Apply != nil && (s.First || s.IsDelay):
		// An apply of a schedule that has ended is no error. The leader tells whether it has.
		return max(0, rec.series.Start), nil
	case s.First:
		return rec.firstDue(env.Now)
	case s.Imported.GetPlaced():
		// A window, a back-off or a move may have taken an exported due time outside the rule's bounds.
	case s.IsDelay && givenDue > rec.series.End:
		return 0, apierr.Invalid("delay", formatUnixMillis(givenDue), expected)
	case !s.IsDelay && (givenDue < rec.series.Start || givenDue > rec.series.End):
		return 0, apierr.Invalid("due", formatUnixMillis(givenDue), expected)
	}
	return givenDue, nil
}

// setLocalDue is setDue for a wall-clock time in a time zone.
func setLocalDue(s *logv1.Schedule, t *carillonv1.Timer, env Env) (due int64, err error) {
	wall, zone, ok := input.Local(t.Local)
	if !ok || t.GetDelay() != nil || t.Repeat != nil || t.Window != nil {
		return 0, apierr.Invalid("local", apierr.Quote(t.Local), expectedLocalTime+", without a delay, a repeat or a window")
	}
	wall = ceilToMillisecond(wall)
	instant, err := env.Zones.In(zone, wall)
	if err != nil {
		return 0, ruleError(err)
	}
	s.DueMs, err = dueMillis("local", timestamppb.New(instant), env.Now)
	if err != nil {
		return 0, err
	}
	extraOf(s).Local = &logv1.Local{WallMs: wall.UnixMilli(), Zone: instant.Location().String(), DueMs: s.DueMs}
	return s.DueMs, nil
}

// dueOrDelay says when a timer is due: at a time, or after a delay that the shard's leader adds to its own clock.
type dueOrDelay struct {
	dueMs, delayMs int64
	isDelay        bool
}

func parseDueOrDelay(due *timestamppb.Timestamp, delay *durationpb.Duration, now time.Time) (dueOrDelay, error) {
	switch {
	case delay != nil:
		ms, err := delayMillis("delay", delay)
		return dueOrDelay{delayMs: ms, isDelay: true}, err
	case due != nil:
		ms, err := dueMillis("due", due, now)
		return dueOrDelay{dueMs: ms}, err
	}
	return dueOrDelay{}, errUnset("due", "due or delay must be set")
}

// setDeliveryOptions sets the guarantee, the priority and the key.
func setDeliveryOptions(s *logv1.Schedule, t *carillonv1.Timer) error {
	if t.Guarantee == carillonv1.Guarantee_GUARANTEE_AT_MOST_ONCE {
		extraOf(s).AtMostOnce = true
	}
	if t.Priority != 0 {
		if err := CheckUpTo("priority", t.Priority, raftfsm.MaxPriority); err != nil {
			return err
		}
		extraOf(s).Priority = uint32(t.Priority)
	}
	if t.Key != "" {
		if err := CheckText("key", t.Key, raftfsm.MaxKeyBytes); err != nil {
			return err
		}
		extraOf(s).Key = t.Key
	}
	return nil
}

// setWindow rounds the window down, because it is an upper bound on lateness.
func setWindow(s *logv1.Schedule, window *durationpb.Duration) error {
	if window == nil {
		return nil
	}
	if _, err := boundedMillis("window", window, 0, raftfsm.MaxWindowMillis, "0 to 24 h"); err != nil {
		return err
	}
	windowMs := window.AsDuration().Milliseconds()
	if periodMs := s.Extra.GetRepeat().GetEveryMs(); periodMs > 0 && windowMs > periodMs {
		expected := "at most the period, " + formatDurationMillis(periodMs)
		return apierr.Invalid("window", formatDurationMillis(windowMs), expected)
	}
	if windowMs > 0 {
		extraOf(s).WindowMs = windowMs
	}
	return nil
}

func setExpiry(s *logv1.Schedule, expiry *timestamppb.Timestamp, firstDue int64, now time.Time) error {
	if expiry == nil {
		return nil
	}
	expiryMs, err := floorMillis("expiry", expiry)
	switch {
	case err != nil:
		return err
	case expiryMs <= firstDue:
		return apierr.Invalid("expiry", formatTimestamp(expiry), "after the due time")
	case expiryMs > now.UnixMilli()+raftfsm.MaxAheadMillis:
		return apierr.Invalid("expiry", formatTimestamp(expiry), "at most 100 years ahead")
	}
	extraOf(s).ExpiryMs = expiryMs
	return nil
}
