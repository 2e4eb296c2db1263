package memory

import (
	"math"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// Usage is how much memory the process has, in bytes.
type Usage struct {
	// Live is what the last collection could not free, with the stacks and the runtime's own structures.
	Live int64
	// Fragmented lies unused between the objects of the heap. It can take objects of their size only.
	Fragmented int64
	// Recent was allocated since the last collection. It is not known how much of it is garbage.
	Recent int64
}

// readUsage asks the runtime.
func readUsage() Usage {
	samples := []metrics.Sample{
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/gc/heap/live:bytes"},
	}
	metrics.Read(samples)
	value := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	total, released, free, unused, objects, marked := value(0), value(1), value(2), value(3), value(4), value(5)
	recent := max(0, objects-marked)
	return Usage{Live: total - released - free - unused - recent, Fragmented: unused, Recent: recent}
}

// runtimeLimit sets the Go runtime's memory limit, which is the whole process's, for all guards in the process. It tells
// its own value from one that GOMEMLIMIT or the program around the node has chosen.
type runtimeLimit struct {
	swap func(limit int64) int64 // debug.SetMemoryLimit

	mu sync.Mutex
	// holders is how many guards run. applied is the limit as it was set or seen last, chosen the last one that somebody
	// else has set. Guarded by mu.
	holders         int
	applied, chosen int64
}

var processRuntime = &runtimeLimit{swap: debug.SetMemoryLimit, applied: math.MaxInt64, chosen: math.MaxInt64}

// chosenLimit is the limit that somebody else has set; math.MaxInt64 if nobody has.
func (r *runtimeLimit) chosenLimit() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notice()
	return r.chosen
}

// notice sees whether somebody else has set the limit. Called with mu held.
func (r *runtimeLimit) notice() {
	if current := r.swap(-1); current != r.applied {
		r.applied, r.chosen = current, current
	}
}

func (r *runtimeLimit) hold() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.holders++
}

// set changes the limit if it is another, which stops the world for a moment.
func (r *runtimeLimit) set(limit int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notice()
	if limit != r.applied {
		r.swap(limit)
		r.applied = limit
	}
}

// release puts the chosen limit back when the last guard stops.
func (r *runtimeLimit) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.holders--
	r.notice()
	if r.holders == 0 && r.applied != r.chosen {
		r.swap(r.chosen)
		r.applied = r.chosen
	}
}
