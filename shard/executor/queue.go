package executor

import "github.com/carillon-timers/carillon/raftfsm"

// Delivery is a timer that was dispatched.
type Delivery struct {
	Record *raftfsm.Record
	Token  raftfsm.Token
	// DispatchedAt and LeaseEnd are Unix milliseconds on the leader's clock.
	DispatchedAt, LeaseEnd int64
}

// Taken is what a Take gives its caller.
type Taken struct {
	// Deliveries are to be sent now.
	Deliveries []Delivery
	// Completion stands for at-most-once timers that can be sent after a commit; nil if there are none.
	Completion *Completion
	// Limited is true if more is ready, but the queue is paused or at a limit that holds all its timers alike. The
	// Source reports the list as ready again when that may be over, even if the list is empty by then.
	Limited bool
	// Loading is true if the list is empty, but its next timers are being read from disk. Lower priorities of the queue
	// must wait for them. The Source reports the list as ready again within about a second, whatever happens.
	Loading bool
	// Refused are the routes for which timers wait because a Gate has refused them. The Source does not know when they
	// open, so the caller must ask again then.
	Refused []Route
}

// Count is how much of the caller's credit was used.
func (t Taken) Count() int {
	if t.Completion == nil {
		return len(t.Deliveries)
	}
	return len(t.Deliveries) + t.Completion.Count
}

// Source is the ready lists of one shard: what a Deliverer takes from.
type Source interface {
	// Shard is the number of the shard.
	Shard() uint32
	// Take dispatches up to max timers of the queue, in the order of (due, acceptance), and starts their leases. It
	// returns fewer when no more are ready and none when the shard does not fire (not leading, lease not held). It
	// never waits.
	Take(q Queue, max int) Taken
}

// Deliverer learns that timers are ready; it calls Take when it has a consumer with credit, now or later.
type Deliverer interface {
	// Ready is called outside of all locks whenever timers were added to the queue's ready list and some are left, and
	// now and then while the queue has timers due on disk. For one queue of one shard it is called by one goroutine at a
	// time. It does not wait for a consumer. It may call src.Take.
	Ready(src Source, q Queue)
}

// Queue names a stream of due timers. Each priority has ready lists of its own.
type Queue struct {
	Namespace, Name string
	Priority        uint8
}

// Stream is the queue whatever the priority.
func (q Queue) Stream() Queue { return Queue{Namespace: q.Namespace, Name: q.Name} }

// lane is the table's name for the timers of a ready list.
func (q Queue) lane() raftfsm.Lane {
	return raftfsm.Lane{Namespace: q.Namespace, Queue: q.Name, Priority: q.Priority}
}

func laneQueue(lane raftfsm.Lane) Queue {
	return Queue{Namespace: lane.Namespace, Name: lane.Queue, Priority: lane.Priority}
}

// queueOf is the queue in whose ready list a timer waits, dueQueue the same for one that was described.
func queueOf(r *raftfsm.Record) Queue {
	return Queue{r.Namespace, r.Queue, uint8(r.Extra.GetPriority())}
}
func dueQueue(info *raftfsm.DueInfo) Queue { return Queue{info.Namespace, info.Queue, info.Priority} }
