package raftfsm

import logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"

// Get returns a timer that is pending, that finished within the retention, or that has a dead letter.
func (f *FSM) Get(namespace, id string) (Status, bool) {
	namespace = space(namespace)
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.giveBack(f.fetchTimer(namespace, id))
	return f.reader.get(namespace, id)
}

// PassedDeadlines returns up to so many timers whose deadline has passed. It returns none unless this replica leads.
func (f *FSM) PassedDeadlines(most int) []PassedDeadline {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.reader.passedDeadlines(most)
}

// Usage is what a namespace has in timers and dead letters, with the bytes that are kept to undo a cancel; of each
// namespace if none is named. A name may come several times.
func (f *FSM) Usage(namespace string) *logv1.ShardUsage {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.reader.usage(namespace)
}

// EachQueue tells how many timers and dead letters the queues of a namespace have. A queue may come several times.
func (f *FSM) EachQueue(namespace string, tell func(queue string, timers, dead int64)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reader.eachQueue(namespace, tell)
}
