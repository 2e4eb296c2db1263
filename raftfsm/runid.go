package raftfsm

// RunID tells the runs of one timer ID apart, so that a consumer can recognise a repeated delivery. It is a hash of the
// record's Event, so it stays the same through all attempts and changes of leader. It is positive.
func (r *Record) RunID() int64 {
	if r.Extra.GetEvent() == nil && r.Extra.GetRepeat() == nil { // most deliveries: spare them the allocation of an Event
		return hashRun(r.Created, r.Due, 0)
	}
	event := r.Event()
	return hashRun(event.CreatedMs, event.DueMs, event.Early)
}

// hashRun must never change: consumers store its results.
func hashRun(created, due, early int64) int64 {
	const multiplier = 0x9e3779b97f4a7c15 // odd, so no step loses a bit
	var hash uint64
	for _, part := range [...]int64{created, due, early} {
		hash = (hash ^ uint64(part)) * multiplier
		hash ^= hash >> 32
	}
	return max(int64(hash>>1), 1)
}
