package raftfsm

import (
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// A namespace reports the bytes of its payloads. Its quota must count more, or a client could fill the memory with
// headers. So the table keeps two sums: payloads, and attributes. The attributes of a timer are the other texts that a
// client can make long: headers, labels, the URLs of its webhook and its notices, the key, and the cron expression and
// exceptions of a rule. The history that a timer may keep counts among them, at its full size.

// Usage is a number of timers and a number of bytes.
type Usage struct{ Timers, Bytes int64 }

// Plus is the sum.
func (u Usage) Plus(v Usage) Usage {
	return Usage{Timers: u.Timers + v.Timers, Bytes: u.Bytes + v.Bytes}
}

// Minus is the difference.
func (u Usage) Minus(v Usage) Usage {
	return Usage{Timers: u.Timers - v.Timers, Bytes: u.Bytes - v.Bytes}
}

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

// usage is FSM.Usage.
func (rd *reader) usage(namespace string) *logv1.ShardUsage {
	answer := &logv1.ShardUsage{Shard: rd.s.shard, Index: rd.s.index}
	report := func(name string, u namespaceUsage) {
		answer.Namespaces = append(answer.Namespaces, &logv1.NamespaceUsage{
			Name:           name,
			Timers:         u.timers,
			Bytes:          u.payloadBytes,
			AttributeBytes: u.attributeBytes,
		})
	}
	all := rd.s.usages.all
	for tenant, jobs := range rd.s.receipts.jobs {
		if namespace != "" && namespace != tenant {
			continue
		}
		for job := range jobs {
			copies := *all[job]
			copies.timers = 0
			if copies != (namespaceUsage{}) {
				report(tenant, copies)
			}
		}
	}
	if namespace != "" {
		dead := deadLetterNamespace(namespace)
		all = map[string]*namespaceUsage{namespace: all[namespace], dead: all[dead]}
	}
	for name, u := range all {
		if u != nil && (name == namespace || !kindOf(name).isSideRecord()) {
			report(TenantOf(name), *u)
		}
	}
	return answer
}

// UsageOf is what one timer counts against the quotas of its namespace; nothing if it is not pending.
func (f *FSM) UsageOf(namespace, id string) Usage {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.giveBack(f.fetchTimer(namespace, id))
	t := f.s.find(namespace, id)
	if !t.pending {
		return Usage{}
	}
	c := f.s.table.body(&t.record)
	return Usage{Timers: 1, Bytes: c.quotaBytes()}
}

// eachQueue is FSM.EachQueue.
func (rd *reader) eachQueue(namespace string, tell func(queue string, timers, dead int64)) {
	for n, count := range rd.s.table.index.refs {
		switch p := &rd.s.table.profiles[n]; {
		case count == 0:
		case p.namespace == namespace:
			tell(p.queue, int64(count), 0)
		case p.isDeadLetter() && TenantOf(p.namespace) == namespace:
			tell(p.queue, 0, int64(count))
		}
	}
	for key, counts := range rd.s.cold.queues {
		if key.namespace == namespace {
			tell(key.queue, counts.timers, 0)
		}
	}
}
