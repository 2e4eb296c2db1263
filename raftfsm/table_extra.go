package raftfsm

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// Values of Repeat.misfire and Repeat.overlap, as in carillon.v1.
const (
	misfireOne   = 1
	misfireNone  = 2
	misfireAll   = 3
	overlapSkip  = 1
	overlapOne   = 2
	overlapAllow = 3
)

// Reasons in Dead.reason, as in carillon.v1.
const (
	deadAttempts = 1
	deadRefused  = 2
)

// MaxPriority is the highest priority of a timer.
const MaxPriority = 9

// maxFailures is how many failed attempts are kept with a timer, maxFailureBytes how much of what each said.
const (
	maxFailures     = 8
	maxFailureBytes = 256
)

// decodeExtra reads what encodeExtra wrote; nil if there is nothing.
func decodeExtra(b []byte) *logv1.Extra {
	if len(b) == 0 {
		return nil
	}
	x := &logv1.Extra{}
	if err := x.UnmarshalVT(b); err != nil {
		panic(fmt.Sprintf("raftfsm: the extra part of a timer cannot be read: %v", err))
	}
	return x
}

// encodeExtra is the one form in which an Extra lies in a blob; nil if there is nothing in it.
func encodeExtra(x *logv1.Extra) []byte {
	if x == nil || x.SizeVT() == 0 {
		return nil
	}
	b, err := x.MarshalVT()
	if err != nil {
		panic(fmt.Sprintf("raftfsm: the extra part of a timer cannot be written: %v", err))
	}
	return b
}

// more is what the body has beside what all have; nil if there is nothing. It shares no memory with the body.
func (c *body) more() *logv1.Extra { return decodeExtra(c.extra) }

// settings is the client's part of what few timers have, for another timer to take over: a dead letter, a child of a
// recurring timer. It has the fields below number 10, but for the rule.
func (c *body) settings() *logv1.Extra {
	x := c.more()
	if x == nil {
		return &logv1.Extra{}
	}
	return &logv1.Extra{
		ExpiryMs:   x.ExpiryMs,
		AtMostOnce: x.AtMostOnce,
		Webhook:    x.Webhook,
		WindowMs:   x.WindowMs,
		Priority:   x.Priority,
		Retention:  x.Retention,
		Key:        x.Key,
		Reporting:  x.Reporting,
	}
}

// Header has the few fields of a timer's Extra that each delivery needs. They are read without decoding the message.
type Header struct {
	// Expiry is when the timer expires, Unix milliseconds: at that instant and later it is not dispatched. 0 means
	// never. Until its first attempt has failed, a timer with a limit of lateness expires at that limit.
	Expiry     int64
	AtMostOnce bool
	Priority   uint8
	// Retained says that it has a Retention.
	Retained bool
	// Repeats says that the timer recurs, Spawns that its overlap is allow: it is never dispatched, Advance makes
	// timers of its due times. Fired says that due times of it were settled.
	Repeats, Spawns, Fired bool
	// local says that it has a Local; slack is that of Touched, tokenRevision that of the Extra.
	local         bool
	slack         int64
	tokenRevision uint64
	// lateLimit is that of the Extra.
	lateLimit int64
	// follows says that it is a notice which may have to wait for earlier ones.
	follows bool
}

// Numbers of the fields of logv1.Extra, Repeat and Touched that are read without decoding the message.
const (
	extraRepeatField        = 1
	extraExpiryField        = 2
	extraAtMostOnceField    = 3
	extraWebhookField       = 4
	extraPriorityField      = 6
	extraRetentionField     = 7
	extraKeyField           = 8
	extraLocalField         = 19
	extraTouchedField       = 20
	extraTokenRevisionField = 21
	extraLateLimitField     = 30
	extraFollowsField       = 33

	repeatCronField    = 2
	repeatOverlapField = 12
	repeatExceptField  = 14
	repeatFiredField   = 21

	touchedSlackField = 2
)

// decodeHeader reads a few fields without making messages.
func decodeHeader(b []byte) (g Header) {
	wire.EachField(b, func(field, value uint64, bytes []byte) {
		switch field {
		case extraRepeatField:
			g.Repeats = true
			wire.EachField(bytes, func(field, value uint64, _ []byte) {
				switch field {
				case repeatOverlapField:
					g.Spawns = value == overlapAllow
				case repeatFiredField:
					g.Fired = value > 0
				}
			})
		case extraExpiryField:
			g.Expiry = int64(value)
		case extraAtMostOnceField:
			g.AtMostOnce = value != 0
		case extraPriorityField:
			g.Priority = uint8(value)
		case extraRetentionField:
			g.Retained = true
		case extraLocalField:
			g.local = true
		case extraTouchedField:
			wire.EachField(bytes, func(field, value uint64, _ []byte) {
				if field == touchedSlackField {
					g.slack = int64(value)
				}
			})
		case extraTokenRevisionField:
			g.tokenRevision = value
		case extraLateLimitField:
			g.lateLimit = int64(value)
		case extraFollowsField:
			g.follows = true
		}
	})
	return g
}

// header looks at the extra part of a record; most have none, and cost no look at the blob.
func (v *view) header(r *record) Header {
	if !v.profiles[r.profile].extra {
		return Header{}
	}
	c := v.body(r)
	return headerOf(r, &c)
}

// headerOf is header for a record whose body is at hand.
func headerOf(r *record, c *body) Header {
	g := decodeHeader(c.extra)
	if g.lateLimit > 0 && r.attempt == 0 {
		tooLate := r.nextDue + g.lateLimit + 1
		g.Expiry = min(cmp.Or(g.Expiry, tooLate), tooLate)
	}
	return g
}

// tokenRevision is the revision in the tokens of a record, and the one that the executor knows it by.
func (v *view) tokenRevision(r *record) uint64 { return cmp.Or(v.header(r).tokenRevision, r.revision) }

// deliverable is a record as it is dispatched.
func (v *view) deliverable(r *record) *Record {
	built := v.build(r)
	built.Revision = cmp.Or(built.Extra.GetTokenRevision(), built.Revision)
	return built
}

// hashTag is the part of an ID that is hashed to find its shard, by the rule of carillon.v1.
func hashTag(id string) string {
	open := strings.IndexByte(id, '{')
	if open < 0 {
		return id
	}
	length := strings.IndexByte(id[open+1:], '}')
	if length <= 0 {
		return id
	}
	return id[open+1 : open+1+length]
}

// childID is the ID of the timer that one due time of a recurring timer becomes. It belongs to the same shard; if there
// is no such ID, the result says why.
func childID(id string, due int64) (string, *Result) {
	child := id + "@" + strconv.FormatInt(due, 10)
	if hashTag(id) == id {
		child = "{" + id + "}@" + strconv.FormatInt(due, 10)
	}
	switch {
	case len(child) > MaxIDBytes:
		return "", invalid("id", "with a due time behind it it has %d bytes; at most %d are allowed", len(child), MaxIDBytes)
	case hashTag(child) != hashTag(id):
		return "", invalid("id", "braces without a hash tag: a due time could not be a timer on the same shard")
	}
	return child, nil
}

// RunIDPrefix is what the IDs of the runs begin with that a recurring timer has made timers of their own.
func RunIDPrefix(id string) (prefix string, ok bool) {
	child, refused := childID(id, 0)
	return strings.TrimSuffix(child, "0"), refused == nil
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
