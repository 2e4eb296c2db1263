package recurring

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/raftfsm"
)

const (
	// retryEvery is how often the gate looks at runs that wait.
	retryEvery = 25 * time.Millisecond
	// requestLasts is how long a request counts. A leader repeats it each second for as long as the timer is overdue.
	requestLasts = 3 * time.Second
	// roundRuns bounds the runs of one namespace in a round, so that they fit one proposal.
	roundRuns = raftfsm.MaxBatchItems
	// warnEvery is how often the log says that the runs of a namespace wait for its quota.
	warnEvery = time.Minute
)

// runGateDeps is what a runGate needs of Timers. Closed and HasQuota are called under the lock of a shard's table, so they
// must be quick and must not call a shard.
type runGateDeps struct {
	// Closed reports whether a queue delivers nothing now.
	Closed func(namespace, queue string) bool
	// HasQuota reports whether the timers of a namespace need a Booking, which Begin opens.
	HasQuota func(namespace string) bool
	Begin    func(namespace string) Booking
	// Propose brings commands to a shard that this node leads, and waits for them.
	Propose   func(ctx context.Context, shard uint32, cmds []*raftfsm.Command) error
	Monotonic func() time.Time
	Logger    *slog.Logger
}

// runGate decides whether runs of recurring timers may become timers. Most pass at once. A quota cannot be asked under a
// shard's lock, because that takes a call to the other nodes. So the gate refuses such runs for the moment, asks in a goroutine
// of its own, and proposes those that fit.
type runGate struct {
	deps runGateDeps // set before sharing
	// wanted is notified of each new request.
	wanted loop.Signal

	mu sync.Mutex
	// byNamespace has the namespaces with runs that wait. Guarded by mu, as all that is in them.
	byNamespace map[string]*waiting
}

// waiting has the runs of one namespace that wait.
type waiting struct {
	// queues has the requests by queue and timer ID.
	queues map[string]map[string]request
	// refusal is the quota's last answer; nil if the last run that asked was admitted.
	refusal error
	warned  time.Time
}

type request struct {
	raftfsm.RunRequest
	at time.Time
}

func newRunGate(deps runGateDeps) *runGate {
	return &runGate{deps: deps, wanted: loop.NewSignal(), byNamespace: map[string]*waiting{}}
}

// admit lets runs pass at once, or notes the request for the next round.
func (g *runGate) admit(r raftfsm.RunRequest) bool {
	if !g.deps.Closed(r.Namespace, r.Queue) && !g.deps.HasQuota(r.Namespace) {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	t := g.byNamespace[r.Namespace]
	if t == nil {
		t = &waiting{queues: map[string]map[string]request{}}
		g.byNamespace[r.Namespace] = t
	}
	if t.queues[r.Queue] == nil {
		t.queues[r.Queue] = map[string]request{}
	}
	_, known := t.queues[r.Queue][r.ID]
	t.queues[r.Queue][r.ID] = request{RunRequest: r, at: g.deps.Monotonic()}
	if !known {
		g.wanted.Notify()
	}
	return false
}

// refusalOf is the quota's answer for which the runs of a timer wait; nil if they do not.
func (g *runGate) refusalOf(namespace, queue, id string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	t := g.byNamespace[namespace]
	if t == nil {
		return nil
	}
	if _, waits := t.queues[queue][id]; !waits {
		return nil
	}
	return t.refusal
}

func (g *runGate) run(ctx context.Context) {
	swept := g.deps.Monotonic()
	for ctx.Err() == nil {
		if g.deps.Monotonic().Sub(swept) >= requestLasts {
			g.sweep()
			swept = g.deps.Monotonic()
		}
		var round sync.WaitGroup
		namespaces := g.namespaces()
		for _, namespace := range namespaces {
			round.Go(func() { g.release(ctx, namespace) })
		}
		round.Wait()
		var retry <-chan time.Time
		if len(namespaces) > 0 {
			retry = time.After(retryEvery)
		}
		select {
		case <-retry:
		case <-g.wanted:
		case <-ctx.Done():
		}
	}
}

func (g *runGate) namespaces() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Collect(maps.Keys(g.byNamespace))
}

// sweep forgets requests that nobody has repeated: their timers are gone, or have another leader.
func (g *runGate) sweep() {
	now := g.deps.Monotonic()
	g.mu.Lock()
	defer g.mu.Unlock()
	for namespace, t := range g.byNamespace {
		for queue, requests := range t.queues {
			maps.DeleteFunc(requests, func(_ string, r request) bool { return now.Sub(r.at) > requestLasts })
			if len(requests) == 0 {
				delete(t.queues, queue)
			}
		}
		if len(t.queues) == 0 {
			delete(g.byNamespace, namespace)
		}
	}
}

// release proposes the runs of a namespace whose queues are open, as far as its quotas admit them.
func (g *runGate) release(ctx context.Context, namespace string) {
	requests := g.open(namespace)
	if len(requests) == 0 {
		return
	}
	booking := g.deps.Begin(namespace)
	defer booking.End()
	byShard := map[uint32][]*raftfsm.Command{}
	var refusal error
	for _, r := range requests {
		admitted := 0
		for admitted < r.Runs && refusal == nil {
			refusal = booking.Take(ctx, r.QuotaBytes)
			if refusal == nil {
				admitted++
			}
		}
		if admitted > 0 {
			g.forget(r)
			byShard[r.Shard] = append(byShard[r.Shard], r.Command(admitted))
		}
	}
	g.noteRefusal(namespace, refusal)
	var proposals sync.WaitGroup
	for shard, cmds := range byShard {
		proposals.Go(func() {
			if err := g.deps.Propose(ctx, shard, cmds); err != nil { // the leader asks again
				g.deps.Logger.Debug("failed to propose runs", "shard", shard, "error", err)
			}
		})
	}
	proposals.Wait()
}

// open returns some requests of a namespace whose queues are open. The order of maps gives each its chance at a tight quota.
func (g *runGate) open(namespace string) []raftfsm.RunRequest {
	g.mu.Lock()
	t := g.byNamespace[namespace]
	queues := slices.Collect(maps.Keys(t.queues))
	g.mu.Unlock()
	queues = slices.DeleteFunc(queues, func(queue string) bool { return g.deps.Closed(namespace, queue) })

	g.mu.Lock()
	defer g.mu.Unlock()
	var list []raftfsm.RunRequest
	runs := 0
	for _, queue := range queues {
		for _, r := range t.queues[queue] {
			if runs >= roundRuns {
				return list
			}
			list = append(list, r.RunRequest)
			runs += r.Runs
		}
	}
	return list
}

func (g *runGate) forget(r raftfsm.RunRequest) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.byNamespace[r.Namespace].queues[r.Queue], r.ID)
}

func (g *runGate) noteRefusal(namespace string, refusal error) {
	g.mu.Lock()
	t := g.byNamespace[namespace]
	t.refusal = refusal
	warn := refusal != nil && g.deps.Monotonic().Sub(t.warned) >= warnEvery
	if warn {
		t.warned = g.deps.Monotonic()
	}
	g.mu.Unlock()
	if warn {
		g.deps.Logger.Warn("runs of recurring timers wait for a quota", "namespace", namespace, "error", refusal)
	}
}
