package raftfsm

import logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"

// The public methods that read in one turn of the lock. Lists, forecasts and exports take many: see scan_*.go.

// Get returns a timer that is pending, that finished within the retention, or that has a dead letter.
func (f *FSM) Get(namespace, id string) (Status, bool) {
	namespace = namespaceOrDefault(namespace)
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
func (f *FSM) EachQueue(namespace string, visit func(queue string, timers, dead int64)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reader.eachQueue(namespace, visit)
}

// UsageOf is what one timer counts against the quotas of its namespace; nothing if it is not pending.
func (f *FSM) UsageOf(namespace, id string) Usage {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.giveBack(f.fetchTimer(namespace, id))
	t := f.s.find(namespace, id)
	if !t.found {
		return Usage{}
	}
	c := f.s.table.body(&t.record)
	return Usage{Timers: 1, Bytes: c.quotaBytes()}
}

// EachUnhealthyQueue tells of the queues that have failing or missed timers; of those of all namespaces if none is named.
func (f *FSM) EachUnhealthyQueue(namespace string, visit func(namespace, queue string, health QueueHealth)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for key, health := range f.s.unhealthy {
		if namespace == "" || key.namespace == namespace {
			visit(key.namespace, key.queue, health)
		}
	}
}

// Stats counts what the shard keeps. Finished timers and requests that are over their retention count until they are
// dropped.
func (f *FSM) Stats() Stats {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.s
	return Stats{
		Pending:      s.records() - s.paused - s.dead - s.sideRecords.count,
		Paused:       s.paused,
		Dead:         s.dead,
		Finished:     s.finished.Len(),
		Requests:     s.requests.Len(),
		PayloadBytes: s.payloads,
		AppliedIndex: s.index,
		Epoch:        s.epoch,
		Clock:        s.clock,
		EpochClock:   s.epochClock,
		Far:          s.farStats(),
	}
}

// FarStats returns only Stats.Far.
func (f *FSM) FarStats() FarStats {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.s.farStats()
}

// Level is the feature level of the state: what a leader may write into the log.
func (f *FSM) Level() uint32 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.s.level
}

// Ownership says which timers the shard owns after the last entry.
func (f *FSM) Ownership() Ownership {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.s.ownership
}

// Hash is the hash of the replicated state. It is equal on replicas at one index; see HashAt to have both.
func (f *FSM) Hash() uint64 {
	_, hash := f.HashAt()
	return hash
}

// HashAt is the index of the last entry and the hash of the state after it. It costs nothing: the hash is kept up to
// date.
func (f *FSM) HashAt() (index, hash uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.s.index, f.s.digest()
}

// What a snapshot takes for a finished timer and for a remembered write, about.
const finishedBytes, requestBytes = 80, 40

// SnapshotBytes is about the size of a snapshot that is taken now.
func (f *FSM) SnapshotBytes() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.s
	return s.table.heap.used - s.table.heap.dead + int64(s.finished.Len()*finishedBytes+s.requests.Len()*requestBytes)
}

// HasExpired reports whether an entry with this clock would drop finished timers, remembered writes or side records. Only
// entries drop them, so a shard that refuses all writes has to write empty ones.
func (f *FSM) HasExpired(now int64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.s
	return s.finished.Len() > 0 && now-s.finishedAt(s.finished.First()).at > s.retention ||
		s.requests.Len() > 0 && now-requestOf(s.requests.At(s.requests.First())).at > s.retention ||
		s.sideRecords.count > 0 && now >= s.sideRecords.notBefore
}
