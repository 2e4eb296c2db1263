package transport

import (
	"maps"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"

	"github.com/carillon-timers/carillon/shard/histogram"
	"github.com/carillon-timers/carillon/transport/hub"
	"github.com/carillon-timers/carillon/transport/internal/admission"
)

// Stats are the server's counters and gauges.
type Stats struct {
	// Methods is sorted by name.
	Methods []MethodStats
	Hub     hub.Stats

	// Connections and Workers count the open connections and Work streams.
	Connections, Workers int64
	// Relayed counts those Workers that are passed on to another node.
	Relayed int64
	// RefusedConnections, RefusedWorkers and RefusedHTTP count what was over a limit. RefusedWorkers includes Receive.
	RefusedConnections, RefusedWorkers, RefusedHTTP int64

	// WaitingBatches counts the large requests that wait for admission, and RefusedBatches those that were refused.
	WaitingBatches int
	RefusedBatches int64
	// DelayedCalls counts the calls that came before the time at which their caller had been told to retry.
	DelayedCalls int64
	// Denied counts the calls that were refused for their token.
	Denied int64

	// Sent counts the deliveries that were written to consumers.
	Sent int64
	// Done, Stale and Failed count acks and nacks by their outcome.
	Done, Stale, Failed int64
	// BadTokens counts the tokens on Work streams that belong to no delivery.
	BadTokens int64
	// Released counts the deliveries of lost consumers that were made ready again, and NotReleased those that must wait
	// for the end of their lease.
	Released, NotReleased int64
	// StalledStreams counts the Work streams that were ended because their worker did not read.
	StalledStreams int64

	// Panics counts the panics in handlers. Each is a defect and is logged.
	Panics int64
}

// codeCount is the number of gRPC codes.
const codeCount = int(codes.Unauthenticated) + 1

// MethodStats are the counters of one method.
type MethodStats struct {
	// Method is the full name: "/carillon.v1.Timers/Schedule".
	Method string
	// Stream is true if it is a streaming method. Those are not timed.
	Stream bool
	// Running counts the calls that have not ended.
	Running int64
	// Codes counts the ended calls by gRPC code, and Took has their durations.
	Codes [codeCount]uint64
	Took  histogram.Snapshot
}

// Stats returns the current figures.
func (s *Server) Stats() Stats {
	s.counts.mu.Lock()
	stats := s.counts.Stats
	s.counts.mu.Unlock()
	stats.Hub = s.hub.Stats()
	for _, queue := range []admission.Stats{s.writeQueue.Stats(), s.otherQueue.Stats()} {
		stats.WaitingBatches += queue.Waiting
		stats.RefusedBatches += queue.Refused
	}
	for _, name := range slices.Sorted(maps.Keys(s.methods)) {
		stats.Methods = append(stats.Methods, s.methods[name].stats())
	}
	return stats
}

// counts holds the part of Stats that the server counts itself.
type counts struct {
	mu sync.Mutex
	Stats
}

// count adds to a field of s.counts and returns the new value.
func (s *Server) count(field *int64, n int) int64 {
	s.counts.mu.Lock()
	defer s.counts.mu.Unlock()
	*field += int64(n)
	return *field
}

// method counts the calls of one method.
type method struct {
	name     string // set before sharing
	isStream bool   // set before sharing
	took     histogram.Histogram

	mu      sync.Mutex
	running int64             // guarded by mu
	codes   [codeCount]uint64 // guarded by mu
}

// begin counts a call as running, and returns how many are.
func (m *method) begin() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running++
	return m.running
}

func (m *method) end(code codes.Code) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running--
	m.codes[min(int(code), codeCount-1)]++
}

func (m *method) stats() MethodStats {
	took := m.took.Snapshot()
	m.mu.Lock()
	defer m.mu.Unlock()
	return MethodStats{Method: m.name, Stream: m.isStream, Running: m.running, Codes: m.codes, Took: took}
}
