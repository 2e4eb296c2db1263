package raftfsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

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

// decodedExtra decodes the extra part of the body; nil if the timer is plain. It shares no memory with the body.
func (c *body) decodedExtra() *logv1.Extra { return decodeExtra(c.extra) }

// settings is the client's part of what few timers have, for another timer to take over: a dead letter, a child of a
// recurring timer. It has the fields below number 10, but for the rule.
func (c *body) settings() *logv1.Extra {
	x := c.decodedExtra()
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

// Numbers of the fields of logv1.Extra, and of the messages in it, that are read without decoding the message.
const (
	extraRepeatField        = 1
	extraExpiryField        = 2
	extraAtMostOnceField    = 3
	extraWebhookField       = 4
	extraWindowField        = 5
	extraPriorityField      = 6
	extraRetentionField     = 7
	extraKeyField           = 8
	extraReportingField     = 9
	extraFrozenField        = 11
	extraDeadField          = 15
	extraReceiptField       = 18
	extraLocalField         = 19
	extraTouchedField       = 20
	extraTokenRevisionField = 21
	extraLateLimitField     = 30
	extraHealthField        = 31
	extraRunOfField         = 32
	extraFollowsField       = 33
	extraAwaitsField        = 41

	repeatCronField    = 2
	repeatOverlapField = 12
	repeatExceptField  = 14
	repeatFiredField   = 21

	reportingKeepRunsField      = 1
	reportingSucceedWithinField = 2
	reportingNotifyField        = 3

	healthLastSuccessField = 1
	healthFailuresField    = 4
	healthAwaitedField     = 5
	healthResumedField     = 6
	healthMissedField      = 7

	noticeTargetWebhookField = 2
	touchedSlackField        = 2
	deadIDField              = 1
	deadAtField              = 3
	finishedStateField       = 3
	finishedQueueField       = 9
)

// decodeHeader reads a few fields without making messages.
func decodeHeader(b []byte) (h Header) {
	wire.EachField(b, func(field, value uint64, bytes []byte) {
		switch field {
		case extraRepeatField:
			h.Recurs = true
			wire.EachField(bytes, func(field, value uint64, _ []byte) {
				switch field {
				case repeatOverlapField:
					h.Spawns = value == overlapAllow
				case repeatFiredField:
					h.Fired = value > 0
				}
			})
		case extraExpiryField:
			h.Expiry = int64(value)
		case extraAtMostOnceField:
			h.AtMostOnce = value != 0
		case extraPriorityField:
			h.Priority = uint8(value)
		case extraRetentionField:
			h.Retained = true
		case extraLocalField:
			h.local = true
		case extraTouchedField:
			wire.EachField(bytes, func(field, value uint64, _ []byte) {
				if field == touchedSlackField {
					h.slack = int64(value)
				}
			})
		case extraTokenRevisionField:
			h.tokenRevision = value
		case extraLateLimitField:
			h.lateLimit = int64(value)
		case extraFollowsField:
			h.follows = true
		}
	})
	return h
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
	h := decodeHeader(c.extra)
	if h.lateLimit > 0 && r.attempt == 0 {
		tooLate := r.nextDue + h.lateLimit + 1
		h.Expiry = min(cmp.Or(h.Expiry, tooLate), tooLate)
	}
	return h
}

// tokenRevision is the revision in the tokens of a record, and the one that the executor knows it by.
func (v *view) tokenRevision(r *record) uint64 { return cmp.Or(v.header(r).tokenRevision, r.revision) }

// deliverable is a record as it is dispatched.
func (v *view) deliverable(r *record) *Record {
	built := v.build(r)
	built.Revision = cmp.Or(built.Extra.GetTokenRevision(), built.Revision)
	return built
}

// reportingHeader has the few fields of a timer's Reporting and Health that the table needs at each change.
type reportingHeader struct {
	recurs, isRun, missed         bool
	standsIn                      bool
	keepRuns, succeedWithin       int64
	failures                      int64
	lastSuccess, awaited, resumed int64
}

// reportingOf reads the reportingHeader of a record; a plain timer costs no look at its blob.
func (v *view) reportingOf(r *record) reportingHeader {
	if !v.profiles[r.profile].extra {
		return reportingHeader{}
	}
	c := v.body(r)
	return c.reporting()
}

func (c *body) reporting() (h reportingHeader) {
	wire.EachField(c.extra, func(field, _ uint64, bytes []byte) {
		switch field {
		case extraRepeatField:
			h.recurs = true
		case extraRunOfField:
			h.isRun = true
		case extraAwaitsField:
			h.standsIn = true
		case extraReportingField:
			wire.EachField(bytes, h.readReporting)
		case extraHealthField:
			wire.EachField(bytes, h.readHealth)
		}
	})
	return h
}

// hasField reports whether the extra part has one of some fields.
func (c *body) hasField(fields ...uint64) (has bool) {
	wire.EachField(c.extra, func(field, _ uint64, _ []byte) { has = has || slices.Contains(fields, field) })
	return has
}

func (h *reportingHeader) readReporting(field, value uint64, _ []byte) {
	switch field {
	case reportingKeepRunsField:
		h.keepRuns = int64(value)
	case reportingSucceedWithinField:
		h.succeedWithin = int64(value)
	}
}

func (h *reportingHeader) readHealth(field, value uint64, _ []byte) {
	switch field {
	case healthLastSuccessField:
		h.lastSuccess = int64(value)
	case healthFailuresField:
		h.failures = int64(value)
	case healthAwaitedField:
		h.awaited = int64(value)
	case healthResumedField:
		h.resumed = int64(value)
	case healthMissedField:
		h.missed = true
	}
}

// failing reports whether the timer, unless it is parked, has failed and not succeeded since.
func (h *reportingHeader) failing(r *record) bool { return r.attempt > 0 || h.failures > 0 }

// death is the ID of a dead letter's timer, which lies in the body, and when that died.
func (c *body) death() (id string, at int64) {
	wire.EachField(wire.BytesField(c.extra, extraDeadField), func(field, value uint64, bytes []byte) {
		switch field {
		case deadIDField:
			id = wire.AsText(bytes)
		case deadAtField:
			at = int64(value)
		}
	})
	return id, at
}

// outcome is the state in which the timer of a receipt ended, and its queue, which lies in the body.
func (c *body) outcome() (state uint32, queue string) {
	wire.EachField(wire.BytesField(c.extra, extraReceiptField), func(field, value uint64, bytes []byte) {
		switch field {
		case finishedStateField:
			state = uint32(value)
		case finishedQueueField:
			queue = wire.AsText(bytes)
		}
	})
	return state, queue
}

// size is about what the timer takes in an answer, in bytes.
func (v *view) size(r *record) int {
	c, p := v.body(r), &v.profiles[r.profile]
	n := 96 + len(p.namespace) + len(c.id) + len(p.queue) + len(c.payload) + len(p.contentType) + len(c.lastError) + len(c.extra)
	return n + pairsSize(c.headers) + pairsSize(c.labels)
}

// pairsSize is about what pairs take in an answer.
func pairsSize(pairs []byte) (size int) {
	if len(pairs) == 0 {
		return 0
	}
	count, b := wire.CutUvarint(pairs)
	for range 2 * count {
		var text string
		text, b = wire.CutText(b)
		size += 4 + len(text)
	}
	return size
}

// cutError cuts a text to so many bytes of valid UTF-8.
func cutError(text string, most int) string {
	return strings.ToValidUTF8(text[:min(len(text), most)], "")
}
