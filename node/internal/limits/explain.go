package limits

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
)

// PausedForever is the stored end of a pause that has no end.
const PausedForever = math.MaxInt64

// QueueWaitReason names the limit of its queue that holds a due timer; empty if none does.
func (l *Limiter) QueueWaitReason(record *raftfsm.Record) string {
	name := metadata.RecordName{Namespace: record.Namespace, Name: record.Queue}
	throttle := l.throttles.current()[name]
	if throttle == nil {
		return ""
	}
	settings := l.deps.Metadata.State().Tenancy.Queues[name]
	queue := raftfsm.PublicQueue(record.Queue)
	key := record.Extra.GetKey()
	switch limit := throttle.Holds(raftfsm.KeyOf(record.ID, key)); limit {
	case executor.HoldPause:
		return fmt.Sprintf("queue %q is %s", queue, pauseText(settings))
	case executor.HoldConcurrency:
		return fmt.Sprintf("queue %q is at its %s of %d", queue, limit, settings.GetConcurrency())
	case executor.HoldRate:
		return fmt.Sprintf("queue %q is at its %s of %s", queue, limit, settings.GetRate())
	case executor.HoldKeyConcurrency:
		return fmt.Sprintf("key %q is at the %s of queue %q, %d", key, limit, queue, settings.GetPerKeyConcurrency())
	case executor.HoldKeyRate:
		return fmt.Sprintf("key %q is at the %s of queue %q, %s", key, limit, queue, settings.GetPerKeyRate())
	}
	return ""
}

// QuotaWaitReason says why the namespace of a due timer makes no deliveries now; empty if it does.
func (l *Limiter) QuotaWaitReason(record *raftfsm.Record) string {
	ns := l.deps.Metadata.State().Tenancy.Namespaces[record.Namespace]
	switch {
	case ns.GetDeleting():
		return fmt.Sprintf("namespace %s is being deleted", ns.Name)
	case ns.GetDeliveryRate() != 0 && l.accounts.outOfDeliveries(ns.Name):
		return fmt.Sprintf("namespace %s is at its quota of %d deliveries a second", ns.Name, ns.DeliveryRate)
	}
	return ""
}

// DescribeQueue lists the settings of a queue in words; empty if it has none.
func (l *Limiter) DescribeQueue(namespace, queue string) string {
	settings := l.deps.Metadata.State().Tenancy.Queue(namespace, queue)
	var parts []string
	if n := settings.GetConcurrency(); n != 0 {
		parts = append(parts, fmt.Sprintf("%s %d", executor.HoldConcurrency, n))
	}
	if rate := settings.GetRate(); rate != "" {
		parts = append(parts, fmt.Sprintf("%s %s", executor.HoldRate, rate))
	}
	if n := settings.GetPerKeyConcurrency(); n != 0 {
		parts = append(parts, fmt.Sprintf("%s %d", executor.HoldKeyConcurrency, n))
	}
	if rate := settings.GetPerKeyRate(); rate != "" {
		parts = append(parts, fmt.Sprintf("%s %s", executor.HoldKeyRate, rate))
	}
	if settings.GetPausedUntilMs() != 0 {
		parts = append(parts, pauseText(settings))
	}
	return strings.Join(parts, ", ")
}

func pauseText(queue *logv1.Queue) string {
	if queue.GetPausedUntilMs() == PausedForever {
		return "paused"
	}
	return "paused until " + time.UnixMilli(queue.GetPausedUntilMs()).UTC().Format(time.RFC3339Nano)
}

// quotaText names a quota. rest follows the noun that it counts.
func quotaText(ns *logv1.Namespace, limit int64, noun, rest string) string {
	return fmt.Sprintf("the quota of namespace %s, %s%s", ns.Name, input.Count(limit, noun), rest)
}
