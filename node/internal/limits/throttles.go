package limits

import (
	"sync"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
)

// rulesRecheck is how soon a queue that waits for the rules is looked at again.
const rulesRecheck = 20 * time.Millisecond

type throttlesByQueue map[metadata.RecordName]*executor.Throttle

// throttles keeps one executor.Throttle for each queue that has settings.
type throttles struct {
	// These are set before sharing.
	metadata   Metadata
	timeOf     func(namespace string) int64
	monotonic  func() time.Time
	wantsShare func()
	// All queues are held while the metadata is older than rulesVersion, until rulesDeadline at the latest.
	rulesVersion  uint64
	rulesDeadline time.Time

	mu sync.Mutex
	// byQueue follows the metadata of the given version. It is replaced, never changed. Both are guarded by mu.
	byQueue throttlesByQueue
	version uint64
	// early has the throttles that hold queues while the rules are awaited. They move to byQueue, so that deliveries
	// which were in flight at the last stop count against the limits. Guarded by mu.
	early throttlesByQueue
}

// Throttle returns the throttle of a queue; nil if the queue has no limits.
func (l *Limiter) Throttle(queue executor.Queue) *executor.Throttle {
	name := metadata.RecordName{Namespace: queue.Namespace, Name: queue.Name}
	state := l.deps.Metadata.State()
	switch {
	case l.throttles.awaitsRules(state):
		return l.throttles.holdEarly(name)
	case len(state.Tenancy.Queues) == 0:
		return nil
	}
	return l.throttles.current()[name]
}

func (t *throttles) awaitsRules(state *metadata.State) bool {
	return state.Version < t.rulesVersion && t.monotonic().Before(t.rulesDeadline)
}

// find returns the throttle that a queue has already, or nil. The caller holds mu.
func (t *throttles) find(name metadata.RecordName) *executor.Throttle {
	if throttle := t.byQueue[name]; throttle != nil {
		return throttle
	}
	return t.early[name]
}

// holdEarly returns a throttle that pauses a queue whose settings are not known yet.
func (t *throttles) holdEarly(name metadata.RecordName) *executor.Throttle {
	t.mu.Lock()
	defer t.mu.Unlock()
	if known := t.find(name); known != nil {
		return known
	}
	throttle := executor.NewThrottle(t.monotonic, t.wantsShare)
	throttle.Set(executor.Limits{Paused: func() time.Duration { return rulesRecheck }})
	if t.early == nil {
		t.early = throttlesByQueue{}
	}
	t.early[name] = throttle
	return throttle
}

// current brings the throttles up to date with the metadata, and returns them.
func (t *throttles) current() throttlesByQueue {
	state := t.metadata.State()
	t.mu.Lock()
	defer t.mu.Unlock()
	if state.Version <= t.version || t.awaitsRules(state) {
		return t.byQueue
	}
	next := throttlesByQueue{}
	for name, settings := range state.Tenancy.Queues {
		throttle := t.find(name)
		if throttle == nil {
			throttle = executor.NewThrottle(t.monotonic, t.wantsShare)
		}
		throttle.Set(t.limitsOf(settings))
		next[name] = throttle
	}
	for name, throttle := range t.byQueue {
		if next[name] == nil {
			throttle.Set(executor.Limits{})
		}
	}
	t.byQueue = next
	t.version = state.Version
	t.early = nil
	return next
}

func (t *throttles) limitsOf(queue *logv1.Queue) executor.Limits {
	keyGap, _ := input.Rate(queue.PerKeyRate) // they were checked when they were set; an empty rate gives 0
	gap, _ := input.Rate(queue.Rate)
	limits := executor.Limits{
		Concurrency:       int(queue.Concurrency),
		PerKeyConcurrency: int(queue.PerKeyConcurrency),
		PerKeyGap:         keyGap,
		Gap:               gap,
	}
	if queue.PausedUntilMs != 0 {
		limits.Paused = func() time.Duration {
			leftMillis := min(queue.PausedUntilMs-t.timeOf(queue.Namespace), raftfsm.MaxAheadMillis)
			return time.Duration(leftMillis) * time.Millisecond
		}
	}
	return limits
}
