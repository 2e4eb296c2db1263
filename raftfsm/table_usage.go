package raftfsm

import (
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// A namespace reports the bytes of its payloads. Its quota must count more, or a client could fill the memory with
// headers. So the table keeps two sums: payloads, and attributes. The attributes of a timer are the other texts that a
// client can make long: headers, labels, the URLs of its webhook and its notices, the key, and the cron expression and
// exceptions of a rule. The history that a timer may keep counts among them, at its full size.

// QuotaBytes is what the timer of a schedule counts against its namespace's limit of bytes: payload and attributes.
func QuotaBytes(m *logv1.Schedule) int64 {
	x := m.Extra
	texts := len(x.GetWebhook()) + len(x.GetKey()) + len(x.GetRepeat().GetCron()) + len(x.GetRepeat().GetExcept())
	reporting := len(x.GetReporting().GetNotify().GetWebhook()) + RunBytes*int(x.GetReporting().GetKeepRuns())
	return contentBytes(m) + int64(texts+reporting)
}

// quotaBytes is QuotaBytes for a timer in the table.
func (c *body) quotaBytes() int64 { return int64(len(c.payload)) + c.attributeBytes() }

// runQuotaBytes is quotaBytes for a run of a recurring timer that becomes a timer of its own, and so has no rule.
func (c *body) runQuotaBytes() int64 {
	own, _ := extraTextBytes(c.extra)
	return c.contentBytes() + own
}

// contentBytes is the size of a timer's payload, headers and labels as they are stored.
func contentBytes(m *logv1.Schedule) int64 {
	return int64(len(m.Payload) + wire.PairsLen(m.Headers) + wire.PairsLen(m.Labels))
}

// contentBytes is the same for a timer in the table.
func (c *body) contentBytes() int64 { return int64(len(c.payload) + len(c.headers) + len(c.labels)) }

func (c *body) attributeBytes() int64 {
	pairs := int64(len(c.headers) + len(c.labels))
	if len(c.extra) == 0 {
		return pairs
	}
	own, rule := extraTextBytes(c.extra)
	return pairs + own + rule
}

// extraTextBytes measures the attributes in an encoded Extra: the timer's own, and those that its runs do not inherit.
func extraTextBytes(extra []byte) (own, rule int64) {
	wire.EachField(extra, func(field, _ uint64, bytes []byte) {
		switch field {
		case extraWebhookField, extraKeyField:
			own += int64(len(bytes))
		case extraReportingField:
			url, keepRuns := reportingSizes(bytes)
			own += url + RunBytes*min(keepRuns, 1)
			rule += RunBytes * max(keepRuns-1, 0)
		case extraRepeatField:
			wire.EachField(bytes, func(field, _ uint64, bytes []byte) {
				if field == repeatCronField || field == repeatExceptField {
					rule += int64(len(bytes))
				}
			})
		}
	})
	return own, rule
}

// reportingSizes reads the length of the URL, and the number of runs to keep, from an encoded Reporting.
func reportingSizes(reporting []byte) (url, keepRuns int64) {
	wire.EachField(reporting, func(field, value uint64, bytes []byte) {
		switch field {
		case reportingKeepRunsField:
			keepRuns = int64(value)
		case reportingNotifyField:
			wire.EachField(bytes, func(field, _ uint64, bytes []byte) {
				if field == noticeTargetWebhookField {
					url = int64(len(bytes))
				}
			})
		}
	})
	return url, keepRuns
}

// namespaceUsage is what the table has in one of its namespaces.
type namespaceUsage struct{ timers, payloadBytes, attributeBytes int64 }

// usages counts what the table has in each of its namespaces. It follows from the table, so no snapshot has it.
type usages struct {
	all map[string]*namespaceUsage
	// last is the entry of lastName, as most timers have the namespace of the one before.
	last     *namespaceUsage
	lastName string
}

// add counts a timer in or, with a sign of -1, out. The namespace is a profile's, and is kept.
func (u *usages) add(namespace string, sign int64, c *body) {
	if namespace != u.lastName {
		u.last, u.lastName = u.entry(namespace), namespace
	}
	u.last.timers += sign
	u.last.payloadBytes += sign * int64(len(c.payload))
	u.last.attributeBytes += sign * c.attributeBytes()
	if u.last.timers == 0 {
		delete(u.all, namespace)
		u.lastName = ""
	}
}

// entry finds or creates the counters of a namespace.
func (u *usages) entry(namespace string) *namespaceUsage {
	if u.all == nil {
		u.all = map[string]*namespaceUsage{}
	}
	if u.all[namespace] == nil {
		u.all[namespace] = &namespaceUsage{}
	}
	return u.all[namespace]
}
