package shard

import (
	"context"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
)

// Snapshot is the state of this replica as it is, for a split. The caller releases it.
func (s *Shard) Snapshot() (*raftfsm.Snapshot, error) { return s.fsm.SnapshotToCopy() }

// Hold takes a snapshot at the leader and stops it from applying entries, so that it answers no write, until resume is
// called or the limit has passed. Timers still fire. resume returns nil if the snapshot has everything that was
// acknowledged when resume was called. So shards that are held together are seen at one instant.
func (s *Shard) Hold(limit time.Duration) (_ *raftfsm.Snapshot, resume func(context.Context) error, err error) {
	epoch := s.Epoch()
	if epoch == 0 {
		return nil, nil, s.NotLeader()
	}
	s.applying.Lock()
	over := time.AfterFunc(limit, s.applying.Unlock)
	snapshot, err := s.fsm.Snapshot()
	return snapshot, func(ctx context.Context) error {
		if !over.Stop() {
			return fmt.Errorf("%w: shard %d resumed writes after %v", ErrUnavailable, s.c.ID, limit)
		}
		s.applying.Unlock()
		if err := s.Read(ctx); err != nil || s.Epoch() == epoch {
			return err
		}
		return s.NotLeader()
	}, err
}

// longLock is a mutex that may be held while time passes. Waiting for a sync.Mutex would stop simulated time.
type longLock chan struct{}

func newLongLock() longLock { return make(longLock, 1) }

func (l longLock) Lock()   { l <- struct{}{} }
func (l longLock) Unlock() { <-l }
