package limits

import (
	"cmp"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// These bound the retention of a namespace that sets only a duration.
const (
	defaultRetentionCount = 1_000_000
	defaultRetentionBytes = 256 << 20
)

// Retention returns for how many milliseconds a namespace keeps finished timers; 0 if it has no retention.
func (l *Limiter) Retention(namespace string) int64 {
	return l.deps.Directory.State().Tenancy.Namespaces[namespace].GetRetentionMs()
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
