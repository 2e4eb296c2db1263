package schedule

import (
	"fmt"
	"math"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// The exported methods here accept a nil Scheduler, which stands for a node without a schedule.

// Stats are the figures for the metrics.
type Stats struct {
	Every time.Duration
	// AgeSeconds is that of the newest complete backup. It is infinite if there is none.
	AgeSeconds float64
	Failures   int64
}

// Stats returns the figures.
func (s *Scheduler) Stats() Stats {
	if s == nil {
		return Stats{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	stats := Stats{Every: s.config.Every, AgeSeconds: math.Inf(1), Failures: s.failures}
	if _, state := s.newestComplete(); !state.Complete.IsZero() {
		stats.AgeSeconds = max(0, s.deps.Now().Sub(state.Complete).Seconds())
	}
	return stats
}

// Status describes the schedule for the cluster's status.
func (s *Scheduler) Status() *carillonv1.BackupStatus {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	status := &carillonv1.BackupStatus{
		Destination: s.config.Archive.String(),
		Every:       durationpb.New(s.config.Every),
		Encrypted:   len(s.config.Recipients) > 0,
	}
	if node, state := s.newestComplete(); !state.Complete.IsZero() {
		status.Last = timestamppb.New(state.Complete)
		status.LastLocation = state.Location
		status.LastNode = node
	}
	return status
}

// Problem says what is wrong with this node's backups. It is empty if nothing is.
func (s *Scheduler) Problem() string {
	if s == nil {
		return ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_, complete := s.newestComplete()
	newest := s.newestOfAnyKind()
	switch {
	case s.failure.err != nil && !s.failure.at.Before(newest):
		return fmt.Sprintf("its last scheduled backup failed: %v", s.failure.err)
	case s.listErr != nil:
		return fmt.Sprintf("it cannot read the destination of its backups: %v", s.listErr)
	case s.own.Newest.Equal(newest) && newest.After(complete.Complete):
		return "its last scheduled backup is partial, because a shard or the metadata group had no leader"
	}
	return ""
}

// newestComplete finds the node that knows the newest complete backup, this one if it can. Called with mu held.
func (s *Scheduler) newestComplete() (node string, state peerrpc.BackupState) {
	node, state = s.deps.Peers.Self(), s.own
	for _, other := range stringset.Keys(s.others) {
		if s.others[other].Complete.After(state.Complete) {
			node, state = other, s.others[other]
		}
	}
	return node, state
}

// newestOfAnyKind is zero if there is no backup. Called with mu held.
func (s *Scheduler) newestOfAnyKind() time.Time {
	newest := s.own.Newest
	for _, state := range s.others {
		if state.Newest.After(newest) {
			newest = state.Newest
		}
	}
	return newest
}
