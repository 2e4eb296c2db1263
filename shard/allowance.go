package shard

import (
	"sync"
	"time"
)

// A tenant that writes faster than the disk takes its timers makes memory low for a moment, again and again. If all new
// timers were refused then, that tenant would stop all others. So each may still write a little.
const (
	// In each allowancePeriod, a shard takes so many bytes of new timers for one queue, and for one namespace. The webhooks
	// of a namespace count as one queue.
	queueAllowance     = 64 << 10
	namespaceAllowance = 256 << 10
	allowancePeriod    = time.Second
	// leastCharge is for what a timer takes in memory beside the bytes of its command.
	leastCharge = 256
	// allowanceLevel is the feature level from which any timer can move to disk.
	allowanceLevel = 5
)

type queueName struct{ namespace, queue string }

// allowances count the new timers that a shard takes while memory is low. The zero value is ready for use.
type allowances struct {
	mu sync.Mutex
	// These are guarded by mu. The maps have the bytes that were taken in the period.
	period      time.Time
	byNamespace map[string]int
	byQueue     map[queueName]int
}

// take reports whether a timer is within its allowances, and if so charges it. The last timer may overdraw them, so that
// none is too large.
func (a *allowances) take(now time.Time, name queueName, bytes int) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if period := now.Truncate(allowancePeriod); a.byQueue == nil || !period.Equal(a.period) {
		a.period, a.byNamespace, a.byQueue = period, map[string]int{}, map[queueName]int{}
	}
	if a.byQueue[name] >= queueAllowance || a.byNamespace[name.namespace] >= namespaceAllowance {
		return false
	}
	a.byQueue[name] += max(bytes, leastCharge)
	a.byNamespace[name.namespace] += max(bytes, leastCharge)
	return true
}
