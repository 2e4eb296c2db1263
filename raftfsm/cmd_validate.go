package raftfsm

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/framing"
)

// What a client can send is checked before it is proposed. These checks are the last line: they depend on the log
// alone, so all replicas refuse the same, and they keep what is in the table within the sizes that its indexes assume.

// A check returns the result of a command that it refuses, and nil if there is nothing against it.

func validName(field, text string, limit int) *Result {
	if len(text) == 0 || len(text) > limit {
		return invalid(field, "%d bytes; 1 to %d are allowed", len(text), limit)
	}
	if !utf8.ValidString(text) || strings.IndexByte(text, 0) >= 0 {
		return invalid(field, "not UTF-8 without NUL")
	}
	return nil
}

func validKey(namespace, id string) *Result {
	if len(namespace) > MaxNamespaceBytes {
		return invalid("namespace", "%d bytes; 1 to %d are allowed", len(namespace), MaxNamespaceBytes)
	}
	for i := range len(namespace) {
		if c := namespace[i]; (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' {
			return invalid("namespace", "only a-z, 0-9 and - are allowed")
		}
	}
	return validName("id", id, MaxIDBytes)
}

func validRequestID(id []byte) *Result {
	if len(id) > MaxRequestIDBytes {
		return invalid("request_id", "%d bytes; at most %d are allowed", len(id), MaxRequestIDBytes)
	}
	return nil
}

// validDue checks an absolute due time against the entry's clock; a delay that is rounded up may be one more.
func (s *state) validDue(due int64, isDelay bool) *Result {
	switch {
	case isDelay:
		return invalid("delay", "the leader did not turn it into a due time")
	case due < minDueMillis:
		return invalid("due", "%d is before the year 1", due)
	case due-s.now() > MaxAheadMillis+1:
		return invalid("due", "more than %d ms ahead", int64(MaxAheadMillis))
	}
	return nil
}

func validPairs(field string, pairs []*logv1.Pair) (size int, refused *Result) {
	for i, p := range pairs {
		if p.Key == "" || !utf8.ValidString(p.Key) || !utf8.ValidString(p.Value) {
			return 0, invalid(field, "a key is empty, or a text is not UTF-8")
		}
		if i > 0 && pairs[i-1].Key >= p.Key {
			return 0, invalid(field, "keys are not sorted or not unique")
		}
		size += len(p.Key) + len(p.Value)
	}
	return size, nil
}

func (s *state) validSchedule(c *command, m *logv1.Schedule) *Result {
	if r := validKey(c.namespace, c.id); r != nil {
		return r
	}
	if r := validTarget(m.Queue, m.Extra.GetWebhook()); r != nil {
		return r
	}
	if r := validRequestID(c.requestID); r != nil {
		return r
	}
	if r := s.validDue(m.DueMs, m.IsDelay || m.First); r != nil {
		return r
	}
	if len(m.Payload) > MaxPayloadBytes {
		return invalid("payload", "%d bytes; at most %d are allowed", len(m.Payload), MaxPayloadBytes)
	}
	headers, r := validPairs("headers", m.Headers)
	if r != nil {
		return r
	}
	labels, r := validPairs("labels", m.Labels)
	if r != nil {
		return r
	}
	if size := headers + labels + len(m.ContentType); size > MaxAttributeBytes || !utf8.ValidString(m.ContentType) {
		return invalid("headers", "headers, labels and content type are %d bytes of text; at most %d of UTF-8 are allowed",
			size, MaxAttributeBytes)
	}
	if m.IfExists > ifExistsKeep {
		return invalid("if_exists", "%d is not a policy", m.IfExists)
	}
	if repeats := m.Extra.GetRepeat() != nil; m.Touch != nil && repeats || m.Apply != nil && (!repeats || m.Apply.Plan) {
		return invalid("if_exists", "a touch has no repeat; an apply has one, and is no plan")
	}
	if m.Extra != nil {
		if r := s.validExtra(m); r != nil {
			return r
		}
	}
	if m.Imported != nil {
		if r := s.validImported(m); r != nil {
			return r
		}
	}
	return validRetry(m.Retry)
}

// maxMultiplier bounds the growth of a back-off; MaxBackoffMillis bounds its length anyway.
const maxMultiplier = 1000

// validRetry checks a policy as it was sent.
func validRetry(p *logv1.RetryPolicy) *Result {
	if p == nil {
		return nil
	}
	switch {
	case p.LeaseMs != 0 && (p.LeaseMs < MinLeaseMillis || p.LeaseMs > MaxLeaseMillis):
		return invalid("retry.lease", "%d ms; %d to %d are allowed", p.LeaseMs, MinLeaseMillis, MaxLeaseMillis)
	case p.InitialBackoffMs < 0 || p.InitialBackoffMs > MaxBackoffMillis:
		return invalid("retry.initial_backoff", "%d ms; 0 to %d are allowed", p.InitialBackoffMs, MaxBackoffMillis)
	case p.MaxBackoffMs < 0 || p.MaxBackoffMs > MaxBackoffMillis:
		return invalid("retry.max_backoff", "%d ms; 0 to %d are allowed", p.MaxBackoffMs, MaxBackoffMillis)
	case math.IsNaN(p.Multiplier) || p.Multiplier != 0 && (p.Multiplier < 1 || p.Multiplier > maxMultiplier):
		return invalid("retry.multiplier", "%v; 1 to %d are allowed", p.Multiplier, maxMultiplier)
	case p.MaxAttempts > MaxAttempts:
		return invalid("retry.max_attempts", "%d; 0 to %d are allowed", p.MaxAttempts, MaxAttempts)
	}
	return nil
}

// validTarget checks the name of a queue, which is a WebhookQueue if there is a webhook.
func validTarget(queue, webhook string) *Result {
	if webhook == "" {
		return validName("queue", queue, MaxQueueBytes)
	}
	if len(webhook) > MaxWebhookBytes || !utf8.ValidString(webhook) {
		return invalid("webhook", "%d bytes; at most %d of UTF-8 are allowed", len(webhook), MaxWebhookBytes)
	}
	if len(queue) > MaxQueueBytes {
		return invalid("webhook", "scheme, host and port have %d bytes; at most %d are allowed", len(PublicQueue(queue)), MaxOriginBytes)
	}
	if !IsWebhookQueue(queue) {
		return invalid("webhook", "its queue does not begin with NUL")
	}
	return validName("webhook", PublicQueue(queue), MaxQueueBytes)
}

// validExtra checks the client's part of what few timers have, in a schedule.
func (s *state) validExtra(m *logv1.Schedule) *Result {
	x, ended := m.Extra, m.Apply.GetEnded() // a schedule that has ended has no due time to check
	switch {
	case x.Paused || x.Frozen || x.LeftMs != 0 || x.PausedMs != 0,
		x.OutRevision != 0 || x.Failures != nil || x.Dead != nil || x.Event != nil,
		x.Touched != nil || x.TokenRevision != 0 || x.Before != nil || x.LateLimitMs != 0,
		x.FirstCreatedMs != 0 || x.Sent != nil || x.AwaitsAnswer || x.GoneLetters != nil:
		return invalid("extra", "it has fields that a schedule cannot set")
	case x.ExpiryMs != 0 && x.ExpiryMs <= m.DueMs && !ended:
		return invalid("expiry", "%d is not after the due time %d", x.ExpiryMs, m.DueMs)
	case x.ExpiryMs-s.now() > MaxAheadMillis+1:
		return invalid("expiry", "more than %d ms ahead", int64(MaxAheadMillis))
	case x.WindowMs < 0 || x.WindowMs > MaxWindowMillis:
		return invalid("window", "%d ms; 0 to %d are allowed", x.WindowMs, MaxWindowMillis)
	case x.Receipt != nil || x.Retention.GetMs() < 0 || x.Retention.GetMs() > MaxRetentionMillis:
		return invalid("retention", "%d ms; 0 to %d are allowed, and no receipt", x.Retention.GetMs(), MaxRetentionMillis)
	case len(x.Key) > MaxKeyBytes:
		return invalid("key", "%d bytes; at most %d are allowed", len(x.Key), MaxKeyBytes)
	case x.Priority > MaxPriority:
		return invalid("priority", "%d; 0 to %d are allowed", x.Priority, MaxPriority)
	case x.AtMostOnce && m.Retry.GetMaxAttempts() > 1:
		return invalid("retry.max_attempts", "%d; an at-most-once timer has 1", m.Retry.MaxAttempts)
	}
	if r := validReporting(m); r != nil {
		return r
	}
	if x.Repeat == nil {
		return nil
	}
	if r := validRule(m.Id, x.Repeat); r != nil {
		return r
	}
	r := x.Repeat
	switch {
	case r.Fired != 0 || r.BacklogMs != 0 || r.ImportedBackoff || r.FireAfterwards:
		return invalid("repeat", "it has fields that a schedule cannot set")
	case r.TickMs < minDueMillis || r.TickMs > m.DueMs:
		return invalid("repeat", "its due time %d is after %d, or before the year 1", r.TickMs, m.DueMs)
	case r.HasEnd && r.EndMs < r.TickMs && !ended:
		return invalid("repeat.end", "%d is before the first due time %d", r.EndMs, r.TickMs)
	}
	return nil
}

// validRule checks what does not change of a recurring timer. That a cron expression and a zone can be read is the
// leader's to check.
func validRule(id string, r *logv1.Repeat) *Result {
	switch {
	case r.Cron == "" && r.Period == "" && (r.EveryMs < 1 || r.EveryMs > MaxAheadMillis):
		return invalid("repeat.every", "%d ms; 1 to %d are allowed", r.EveryMs, int64(MaxAheadMillis))
	case r.Cron != "" && r.EveryMs != 0:
		return invalid("repeat.cron", "not together with every")
	case len(r.Cron) > MaxCronBytes || !utf8.ValidString(r.Cron):
		return invalid("repeat.cron", "%d bytes; at most %d are allowed", len(r.Cron), MaxCronBytes)
	case len(r.Zone) > MaxCronBytes || !utf8.ValidString(r.Zone):
		return invalid("repeat.zone", "%d bytes; at most %d are allowed", len(r.Zone), MaxCronBytes)
	case len(r.Except) > MaxExceptBytes:
		return invalid("repeat.except", "%d bytes; at most %d are allowed", len(r.Except), MaxExceptBytes)
	case r.FixedDelay && r.EveryMs == 0:
		return invalid("repeat.fixed_delay", "only with every")
	case r.StartMs < minDueMillis-MaxAheadMillis || r.StartMs > maxDueMillis:
		return invalid("repeat.start", "%d is not in the years 1 to 9999", r.StartMs)
	case r.HasEnd && (r.EndMs < minDueMillis || r.EndMs > maxDueMillis):
		return invalid("repeat.end", "%d is not in the years 1 to 9999", r.EndMs)
	case r.MaxCount < 0:
		return invalid("repeat.max_count", "%d; at least 0 is allowed", r.MaxCount)
	case r.Misfire < misfireOne || r.Misfire > misfireAll:
		return invalid("repeat.misfire", "%d is not a policy", r.Misfire)
	case r.MaxCatchUp > MaxCatchUp:
		return invalid("repeat.max_catch_up", "%d; 0 to %d are allowed", r.MaxCatchUp, MaxCatchUp)
	case r.MaxLateMs < 0 || r.MaxLateMs > MaxAheadMillis:
		return invalid("repeat.max_lateness", "%d ms; 0 to %d are allowed", r.MaxLateMs, int64(MaxAheadMillis))
	case r.Overlap < overlapSkip || r.Overlap > overlapAllow:
		return invalid("repeat.overlap", "%d is not a policy", r.Overlap)
	case r.Overlap == overlapAllow && r.FixedDelay:
		return invalid("repeat.overlap", "allow needs a fixed rate")
	}
	if r.Overlap == overlapAllow {
		if _, r := childID(id, maxDueMillis); r != nil {
			return r
		}
	}
	return nil
}

// validNext checks where a recurring timer is to go on.
func validNext(n *logv1.Next) *Result {
	for _, at := range [...]int64{n.TickMs, n.DueMs, n.BacklogMs} {
		if at < minDueMillis || at > maxDueMillis {
			return invalid("next", "%d is not in the years 1 to 9999", at)
		}
	}
	return nil
}

// CheckRecord refuses a record that no state of that revision can have; the error wraps ErrCorrupt.
func CheckRecord(m *logv1.Record, revision uint64) error {
	c := m.Timer
	if c == nil || m.Revision > revision || m.Accepted == 0 {
		return fmt.Errorf("a record lacks its timer, or is younger than the snapshot: %w", ErrCorrupt)
	}
	if r := validStored(c); r != nil {
		return fmt.Errorf("a record with %s: %w", r.Detail, ErrCorrupt)
	}
	if r := c.Extra.GetRepeat(); r != nil {
		if r := validRule(c.Id, r); r != nil {
			return fmt.Errorf("a record with %s: %w", r.Detail, ErrCorrupt)
		}
	}
	if size := m.SizeVT(); size > framing.MaxMessageBytes {
		return fmt.Errorf("a record of %d bytes: %w", size, ErrCorrupt)
	}
	return nil
}

// validStored checks what the indexes assume of a record.
func validStored(c *logv1.Schedule) *Result {
	tenant := TenantOf(c.Namespace)
	switch kind := kindOf(c.Namespace); {
	case tenant == "":
		return invalid("namespace", "empty")
	case kind != kindOfExtra(c.Extra), kind == deadLetterRecord && c.Namespace != deadLetterNamespace(tenant):
		return invalid("namespace", "%q is not for this kind of record", c.Namespace)
	}
	if end := c.Extra.GetReceipt(); end != nil && (end.Namespace != tenant || checkFinished(end, end.Revision) != nil) {
		return invalid("namespace", "not that of a receipt")
	}
	if r := validKey(tenant, c.Id); r != nil {
		return r
	}
	if len(c.Queue) > MaxQueueBytes {
		return invalid("queue", "%d bytes", len(c.Queue))
	}
	return validName("queue", PublicQueue(c.Queue), MaxQueueBytes)
}

func checkFinished(m *logv1.Finished, revision uint64) error {
	key := &logv1.Schedule{Namespace: m.Namespace, Id: m.Id, Queue: m.Queue}
	if r := validStored(key); r != nil {
		return fmt.Errorf("a finished timer with %s: %w", r.Detail, ErrCorrupt)
	}
	state := State(m.State)
	if !slices.Contains([]State{Fired, Cancelled, Dead, Expired}, state) || m.State > math.MaxUint8 || m.Revision > revision {
		return fmt.Errorf("a finished timer of state %d and revision %d: %w", m.State, m.Revision, ErrCorrupt)
	}
	return nil
}
