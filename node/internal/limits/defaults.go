package limits

import (
	"cmp"
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/convert"
)

// These bound the retention of a namespace that sets only a duration.
const (
	defaultRetentionCount = 1_000_000
	defaultRetentionBytes = 256 << 20
)

// Retention returns for how many milliseconds a namespace keeps finished timers; 0 if it has no retention.
func (l *Limiter) Retention(namespace string) int64 {
	return l.deps.Metadata.State().Tenancy.Namespaces[namespace].GetRetentionMs()
}

// setDefaults gives a new timer the settings of its namespace.
func setDefaults(schedule *logv1.Schedule, ns *logv1.Namespace, shards int) error {
	setRetention(schedule, ns, shards)
	setRetryDefaults(schedule, ns)
	if isNotice(schedule) { // an imported one stays as it was: it never gives up, and has no notices
		return nil
	}
	setMaxAttempts(schedule, ns)
	return setNotify(schedule, ns)
}

func isNotice(schedule *logv1.Schedule) bool {
	return slices.ContainsFunc(schedule.Labels, func(label *logv1.Pair) bool { return label.Key == raftfsm.NoticeLabel })
}

func setMaxAttempts(schedule *logv1.Schedule, ns *logv1.Namespace) {
	if ns.MaxAttempts == 0 || schedule.Retry.GetMaxAttempts() != 0 || schedule.Extra.GetAtMostOnce() {
		return
	}
	if schedule.Retry == nil {
		schedule.Retry = &logv1.RetryPolicy{}
	}
	schedule.Retry.MaxAttempts = uint32(ns.MaxAttempts)
}

func setNotify(schedule *logv1.Schedule, ns *logv1.Namespace) error {
	if ns.Notify == nil || schedule.Extra.GetReporting().GetNotify() != nil {
		return nil
	}
	if schedule.Extra == nil {
		schedule.Extra = &logv1.Extra{}
	}
	if schedule.Extra.Reporting == nil {
		schedule.Extra.Reporting = &logv1.Reporting{}
	}
	schedule.Extra.Reporting.Notify = &logv1.NoticeTarget{Queue: ns.Notify.Queue, Webhook: ns.Notify.Webhook}
	return convert.CheckNotifyingID(schedule)
}

// setRetention gives a new timer the retention of its namespace. Each shard keeps an equal part of the count and bytes.
func setRetention(schedule *logv1.Schedule, ns *logv1.Namespace, shards int) {
	if ns.RetentionMs == 0 {
		return
	}
	perShard := func(total int64) int64 { return (total-1)/int64(shards) + 1 }
	if schedule.Extra == nil {
		schedule.Extra = &logv1.Extra{}
	}
	schedule.Extra.Retention = &logv1.Retention{
		Ms:    ns.RetentionMs,
		Count: perShard(cmp.Or(ns.RetentionCount, defaultRetentionCount)),
		Bytes: perShard(cmp.Or(ns.RetentionBytes, defaultRetentionBytes)),
	}
}

// setRetryDefaults gives a new timer the lease and back-offs of its namespace, where it has none of its own. The
// initial back-off never ends up above the maximum.
func setRetryDefaults(schedule *logv1.Schedule, ns *logv1.Namespace) {
	if ns.LeaseMs == 0 && ns.InitialBackoffMs == 0 && ns.MaxBackoffMs == 0 {
		return
	}
	if schedule.Retry == nil {
		schedule.Retry = &logv1.RetryPolicy{}
	}
	retry := schedule.Retry
	if retry.LeaseMs == 0 {
		retry.LeaseMs = ns.LeaseMs
	}
	initial := cmp.Or(retry.InitialBackoffMs, ns.InitialBackoffMs)
	if retry.MaxBackoffMs == 0 {
		retry.MaxBackoffMs = max(initial, cmp.Or(ns.MaxBackoffMs, raftfsm.DefaultMaxBackoffMillis))
	}
	if initial == 0 {
		initial = raftfsm.DefaultInitialBackoffMillis
	}
	retry.InitialBackoffMs = min(initial, retry.MaxBackoffMs)
}
