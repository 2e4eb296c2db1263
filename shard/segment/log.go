package segment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/shard/disk"
)

// Options shape a log; the zero value is the defaults.
type Options struct {
	// SegmentBytes is the size of a new segment, a multiple of 512. Default 64 MiB; at least 4 KiB, at most 1 GiB.
	SegmentBytes int
	// CacheBytes bounds the newest entries that are kept in memory, of all groups together. Default 8 MiB.
	CacheBytes int
	// MoveBytes is how much a commit moves of the oldest segment, at least one record. Default 128 KiB.
	MoveBytes int
	// Slack is how many segments beyond twice what is needed are left in peace. Default 4.
	Slack int
	// QuietAfter is how long nothing may have been written until the last batch is marked as flushed. Default 50 ms.
	QuietAfter time.Duration
	// Logger is told of damage. Default slog.Default().
	Logger *slog.Logger
	// Disk has the directory. Default disk.OS.
	Disk disk.FS

	fs fileSystem
}

// minSegmentBytes and maxSegmentBytes bound Options.SegmentBytes.
const (
	minSegmentBytes = 4 << 10
	maxSegmentBytes = 1 << 30
)

func (o *Options) fill() error {
	o.SegmentBytes = cmp.Or(o.SegmentBytes, 64<<20)
	o.CacheBytes = cmp.Or(o.CacheBytes, 8<<20)
	o.MoveBytes = cmp.Or(o.MoveBytes, 128<<10)
	o.Slack = cmp.Or(o.Slack, 4)
	o.QuietAfter = cmp.Or(o.QuietAfter, 50*time.Millisecond)
	o.Logger = cmp.Or(o.Logger, slog.Default())
	o.Disk = cmp.Or(o.Disk, disk.OS)
	if o.SegmentBytes%sector != 0 || o.SegmentBytes < minSegmentBytes || o.SegmentBytes > maxSegmentBytes {
		return fmt.Errorf("invalid SegmentBytes %d: expected a multiple of %d from %d to %d",
			o.SegmentBytes, sector, minSegmentBytes, maxSegmentBytes)
	}
	return nil
}

// Log is the log of a node.
type Log struct {
	// These are set before sharing.
	o     Options
	fs    fileSystem
	cache *cache
	// damaged says that a part of the log is lost, unproven that it is not known whose: then a group that was not
	// proven whole is lost. From the segment pinned on (0: none) none is given free, so that the next opening finds the
	// same.
	damaged, unproven bool
	pinned            atomic.Uint32

	// wake says that something waits, turned that the cleaner may have work. Each holds one signal.
	wake, turned chan struct{}
	// short asks the cleaner to reclaim space, release asks the committer to take unneeded segments out of the log, and
	// released says that it has. Each holds one signal.
	short, release, released chan struct{}
	// erasures has the calls of Erase for the cleaner, and renewals the cleaner's request to the committer.
	erasures chan chan error
	renewals chan renewal
	// erasing is true while no segment may be recycled, erased if no entry was deleted since an erasure began. A log
	// that is opened does not know what its files hold beside its records.
	erasing, erased atomic.Bool
	helpers         sync.WaitGroup
	// These are touched by Open, then by Run's committer, then by Close.
	next   uint64 // sequence of the next batch
	at     int64  // where it is written
	newest *segmentFile
	spare  *spare // the next segment, if it was ordered
	buffer []byte
	// newestIsFresh is true if newest was made from a fresh spare.
	newestIsFresh bool

	batches, records, moved, written atomic.Uint64

	mu sync.Mutex
	// All below is guarded by mu.
	waiting []*request
	failed  error // what is answered to writes; nil while the log takes some
	groups  map[uint32]*Group
	// segments are there, the oldest first, with numbers in a row; a place that was set is never set again. dead are
	// given free.
	segments, dead []*segmentFile
	running        bool
}

// Stats are figures of a log.
type Stats struct {
	// Segments are those that are there, Bytes their sizes, Live the bytes of the records that are needed.
	Segments    int
	Bytes, Live int64
	// Batches, Records and Written (bytes) count since the log was opened, Moved the records that were moved.
	Batches, Records, Moved, Written uint64
	// Damaged is true if some groups are lost.
	Damaged bool
}

// Stats returns the figures of now.
func (l *Log) Stats() Stats {
	s := Stats{
		Batches: l.batches.Load(),
		Records: l.records.Load(),
		Moved:   l.moved.Load(),
		Written: l.written.Load(),
		Damaged: l.damaged,
	}
	for _, segment := range l.table() {
		s.Segments++
		s.Bytes += segment.size
		s.Live += segment.bytes.Load()
	}
	return s
}

// table lists the segments, oldest first.
func (l *Log) table() []*segmentFile {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.segments
}

// segment finds one: errMoved if it was given free, ErrClosed if all are closed.
func (l *Log) segment(number uint32) (*segmentFile, error) {
	all := l.table()
	switch {
	case len(all) == 0:
		return nil, ErrClosed
	case number < all[0].number:
		return nil, errMoved
	}
	return all[number-all[0].number], nil
}

// Group returns the log of a group; one that was never written is empty. It is the same for the same number.
func (l *Log) Group(id uint32) *Group {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.groups[id]
	if g == nil {
		g = newGroup(l, id)
		if l.unproven {
			g.lost = &LostError{id, errUnproven}
		}
		l.groups[id] = g
	}
	return g
}

// allGroups lists the groups.
func (l *Log) allGroups() []*Group {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.groups))
}

// Run writes what the groups ask for until the context ends; what waits then gets ErrClosed. The error says what write
// failed; the process is to end. Writes wait until Run runs. It is called once.
func (l *Log) Run(ctx context.Context) error {
	l.mu.Lock()
	again := l.running || l.failed != nil
	l.running = true
	l.mu.Unlock()
	if again {
		return fmt.Errorf("run: %w", ErrClosed)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l.helpers.Go(func() { l.clean(ctx) })
	err := l.commitAll(ctx)
	end := cmp.Or(err, ErrClosed)
	l.mu.Lock()
	waiting := l.waiting
	l.waiting, l.failed, l.running = nil, end, false
	l.mu.Unlock()
	for _, r := range waiting {
		r.done(end)
	}
	cancel()
	l.helpers.Wait()
	return err
}

// Close marks the end of the log and closes its files. Run has returned, or was never called; reads fail from now on.
func (l *Log) Close() error {
	l.mu.Lock()
	if l.running {
		l.mu.Unlock()
		return errors.New("segment log: closed while it runs")
	}
	broken := new(WriteError)
	fine := !errors.As(l.failed, &broken)
	l.failed = ErrClosed
	l.mu.Unlock()
	var errs []error
	if fine && l.newest != nil {
		errs = append(errs, l.mark(), l.newest.Sync())
	}
	l.helpers.Wait() // a segment may be on its way
	if l.spare != nil && l.spare.file != nil {
		errs = append(errs, l.spare.file.Close())
	}
	l.mu.Lock()
	open := slices.Concat(l.dead, l.segments)
	l.segments, l.dead, l.newest = nil, nil, nil
	l.mu.Unlock()
	for _, s := range open {
		errs = append(errs, s.Close())
	}
	return errors.Join(errs...)
}
