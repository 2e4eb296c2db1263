package backup

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
)

// The steps of a backup, which the asked node has each leader take. The numbers travel between nodes.
const (
	stepHold   uint32 = iota + 1 // hold the writes of the shards, and take snapshots
	stepResume                   // confirm that the holds have lasted, and end them
	stepRead                     // send the next timers
	stepEnd                      // release the snapshots
)

const (
	// idleTimeout is how long a node keeps the snapshots of a backup that nobody reads.
	idleTimeout = time.Minute
	// maxConcurrent bounds the backups for which a node keeps snapshots.
	maxConcurrent = 4
)

// source is one leader's part of a backup.
type source struct {
	mu        sync.Mutex // guards all fields; held for a whole step, so that the snapshots are not released under it
	snapshots []*raftfsm.Snapshot
	// onDisk lists the shards whose snapshots read timers from disk.
	onDisk  []int
	resumes []func(context.Context) error
	next    func() (*logv1.Import, bool)
	stop    func()
	idle    *time.Timer
}

func (s *Service) serveStep(ctx context.Context, _ peerrpc.Caller, request *logv1.BackupStep) (*logv1.BackupFrame, error) {
	switch request.Step {
	case stepHold:
		return s.hold(request)
	case stepEnd:
		s.release(request.Id)
		return &logv1.BackupFrame{}, nil
	}
	s.mu.Lock()
	src := s.sources[request.Id]
	s.mu.Unlock()
	if src == nil {
		return nil, fmt.Errorf("the backup was not read for %v, a shard has moved, or the node was restarted", idleTimeout)
	}
	src.mu.Lock()
	defer src.mu.Unlock()
	src.idle.Reset(idleTimeout)
	if request.Step == stepResume {
		return &logv1.BackupFrame{}, loop.Each(len(src.resumes), func(i int) error { return src.resumes[i](ctx) })
	}
	part, more := src.next()
	for _, snapshot := range src.snapshots {
		if err := snapshot.Err(); err != nil {
			return nil, err
		}
	}
	return &logv1.BackupFrame{Records: part.GetRecords(), End: !more}, nil
}

// hold begins this node's part of a backup. After an error the asking node ends the backup, which releases what was taken.
func (s *Service) hold(request *logv1.BackupStep) (*logv1.BackupFrame, error) {
	src := &source{}
	src.mu.Lock()
	defer src.mu.Unlock()
	if !s.add(request.Id, src) {
		return nil, fmt.Errorf("at most %d backups at a time", maxConcurrent)
	}
	src.next, src.stop = iter.Pull(src.records)
	src.idle = time.AfterFunc(idleTimeout, func() { s.release(request.Id) })

	header := &logv1.BackupHeader{}
	for _, id := range request.Shards {
		replica, open := s.deps.Shard(int(id))
		if !open {
			return nil, shard.ErrUnavailable
		}
		snapshot, resume, err := replica.Hold(s.config.HoldTimeout)
		if err != nil {
			return nil, err
		}
		src.snapshots = append(src.snapshots, snapshot)
		src.resumes = append(src.resumes, resume)
		if snapshot.ReadsStore() {
			src.onDisk = append(src.onDisk, int(id))
		}
		addToHeader(header, &logv1.BackupHeader{Timers: snapshot.Timers(), Epoch: snapshot.Epoch(), Revision: snapshot.Revision()})
	}
	return &logv1.BackupFrame{Header: header}, nil
}

func (s *Service) add(id string, src *source) (added bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.sources) >= maxConcurrent {
		return false
	}
	s.sources[id] = src
	return true
}

func (src *source) records(yield func(*logv1.Import) bool) {
	for _, snapshot := range src.snapshots {
		for part := range snapshot.Records() {
			if !yield(part) {
				return
			}
		}
	}
}

// ReleaseShard ends the backups that read the files of a shard which has ended on this node. They fail.
func (s *Service) ReleaseShard(shard int) {
	s.mu.Lock()
	sources := maps.Clone(s.sources)
	s.mu.Unlock()
	for id, src := range sources {
		src.mu.Lock()
		reads := slices.Contains(src.onDisk, shard)
		src.mu.Unlock()
		if reads {
			s.release(id)
		}
	}
}

func (s *Service) release(id string) {
	s.mu.Lock()
	src := s.sources[id]
	delete(s.sources, id)
	s.mu.Unlock()
	if src == nil {
		return
	}
	src.mu.Lock()
	defer src.mu.Unlock()
	src.idle.Stop()
	src.stop()
	for _, snapshot := range src.snapshots {
		snapshot.Release()
	}
}
