package roster

import (
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

const (
	// linger is how long a worker that polls stays listed after its last call.
	linger = 30 * time.Second
	// maxIdle bounds the entries without a running call. Beyond it, an entry ends with its call.
	maxIdle = 20_000
)

// Worker identifies a worker.
type Worker struct {
	Namespace string
	Name      string
	Address   string
	// Polls is true if it calls Receive and has no stream.
	Polls bool
}

// entry is a worker of one queue. Guarded by Roster.mu.
type entry struct {
	// visits counts the streams and calls that are running.
	visits       int
	since        time.Time
	lastSeen     time.Time
	deliveries   int64
	lastDelivery time.Time
}

// Roster lists the workers of one node.
type Roster struct {
	now func() time.Time // set before sharing

	mu sync.Mutex
	// workers has the entries of each worker by queue. Guarded by mu.
	workers map[Worker]map[string]*entry
	// idle counts the entries without a visit. Guarded by mu.
	idle int
	// swept is when the expired entries were last removed. Guarded by mu.
	swept time.Time
}

// New returns an empty roster.
func New(now func() time.Time) *Roster {
	return &Roster{now: now, workers: map[Worker]map[string]*entry{}}
}

// Visit is one stream, or one call of Receive.
type Visit struct {
	roster *Roster
	worker Worker
	queues []string
}

// Begin lists a worker for some distinct queues until the visit ends.
func (r *Roster) Begin(worker Worker, queues ...string) *Visit {
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.swept).Abs() >= linger {
		r.sweepLocked(now)
	}
	entries := r.workers[worker]
	if entries == nil {
		entries = map[string]*entry{}
		r.workers[worker] = entries
	}
	for _, queue := range queues {
		switch {
		case entries[queue] == nil:
			entries[queue] = &entry{since: now}
		case entries[queue].visits == 0:
			r.idle--
		}
		entries[queue].visits++
	}
	return &Visit{roster: r, worker: worker, queues: queues}
}

// Delivered counts deliveries that were sent to the worker.
func (v *Visit) Delivered(deliveries []*carillonv1.Delivery) {
	if len(deliveries) == 0 {
		return
	}
	r := v.roster
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	entries := r.workers[v.worker]
	for _, d := range deliveries {
		if e := entries[d.Queue]; e != nil { // a stream may end during its last send
			e.deliveries++
			e.lastDelivery = now
		}
	}
}

// End ends the visit. It must be called once.
func (v *Visit) End() {
	r := v.roster
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, queue := range v.queues {
		e := r.workers[v.worker][queue]
		e.visits--
		e.lastSeen = now
		switch {
		case e.visits > 0:
		case v.worker.Polls && r.idle < maxIdle:
			r.idle++
		default:
			r.removeLocked(v.worker, queue)
		}
	}
}

// Renew records a sign of life of a worker, for the queues under which it is listed.
func (r *Roster) Renew(worker Worker) {
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.workers[worker] {
		e.lastSeen = now
	}
}

// List returns the workers of a namespace in no order: those of one queue, or of all if none is named.
func (r *Roster) List(namespace, queue string) []*carillonv1.ConnectedWorker {
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sweepLocked(now)
	var list []*carillonv1.ConnectedWorker
	for worker, entries := range r.workers {
		if worker.Namespace != namespace {
			continue
		}
		for name, e := range entries {
			if queue == "" || name == queue {
				list = append(list, e.describe(worker, name, now))
			}
		}
	}
	return list
}

func (e *entry) describe(worker Worker, queue string, now time.Time) *carillonv1.ConnectedWorker {
	lastSeen := e.lastSeen
	if e.visits > 0 {
		lastSeen = now
	}
	described := &carillonv1.ConnectedWorker{
		Queue:      queue,
		Name:       worker.Name,
		Address:    worker.Address,
		Polls:      worker.Polls,
		Since:      timestamp(e.since),
		LastSeen:   timestamp(lastSeen),
		Deliveries: e.deliveries,
	}
	if e.deliveries > 0 {
		described.LastDelivery = timestamp(e.lastDelivery)
	}
	return described
}

func timestamp(t time.Time) *timestamppb.Timestamp {
	return timestamppb.New(t.Truncate(time.Millisecond))
}

// sweepLocked removes the entries that have been idle for too long.
func (r *Roster) sweepLocked(now time.Time) {
	r.swept = now
	for worker, entries := range r.workers {
		for queue, e := range entries {
			if e.visits == 0 && now.Sub(e.lastSeen) >= linger {
				r.idle--
				r.removeLocked(worker, queue)
			}
		}
	}
}

func (r *Roster) removeLocked(worker Worker, queue string) {
	delete(r.workers[worker], queue)
	if len(r.workers[worker]) == 0 {
		delete(r.workers, worker)
	}
}
