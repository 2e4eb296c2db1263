package raftfsm

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/raftfsm/internal/framing"
	"github.com/carillon-timers/carillon/raftfsm/internal/recent"
)

// A snapshot is a series of messages of carillonlog.v1, in the chunks of package framing. The order is fixed: header,
// records by (next due, accepted), finished timers and requests by sequence, trailer; then the file ends. So equal states
// give equal bytes, whatever slots they use, and a reader arms its wheel in order without sorting. That is version 1,
// which is written at level 0. In version 2 header and trailer are the same, and what grows with the timers lies as in
// the table: see snapshot_packed.go.
const (
	snapshotVersion = 1
	packedVersion   = 2
)

// Kinds of message in a snapshot. Those behind kindTrailer are of version 2, which begins with
// kindHeader too.
const (
	kindHeader byte = iota + 1
	kindRecord
	kindFinished
	kindRequest
	kindTrailer
	kindProfile
	kindTimers
	kindEnds
	kindWrites
	kindEnd
	kindFarQueue
	kindTombstones
	kindFarLane
)

// rank orders the kinds as they lie in a snapshot: those about far timers (snapshot_far.go) come behind the header.
func rank(kind byte) int {
	switch kind {
	case 0, kindHeader:
		return int(kind)
	case kindFarQueue, kindTombstones, kindFarLane:
		return int(kindHeader + kind - kindEnd)
	}
	return int(kindFarLane) + int(kind)
}

// Snapshot is the state after one entry. It stays as it is while entries are applied.
type Snapshot struct {
	f      *FSM
	header logv1.SnapshotHeader
	hash   uint64
	// sideRecords counts the side records among the records.
	sideRecords uint64
	// owner is the table that the pages are shared with. Guarded by f.mu.
	owner *table
	// released is set once. Guarded by f.mu.
	released bool
	// view is the table as it was.
	view               view
	finished, requests recent.List
	// far has the timers outside the table. err is what Err returns.
	far *farView
	err error
	// pinned is the store while the snapshot waits for its checkpoint. Guarded by f.mu.
	pinned farstore.Store
	// moved is kept for a SnapshotToCopy alone. Guarded by f.mu.
	moved moveLog
}

var errReleased = errors.New("snapshot is released")

// Snapshot takes the state as it is. It copies the pointers to pages and slabs only (some ten µs at a million timers);
// a page is copied when it is written for the first time afterwards, until Release, and a slab is never written twice.
// It fails on a replica that has stopped.
func (f *FSM) Snapshot() (*Snapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.snapshot(f.viewFar)
}

// snapshot is Snapshot with one way to take the far timers. Called with mu held.
func (f *FSM) snapshot(viewOfFar func() *farView) (*Snapshot, error) {
	if f.poison != nil {
		return nil, fmt.Errorf("snapshot: %w", f.poison)
	}
	s := f.s
	snap := &Snapshot{
		f:        f,
		hash:     s.digest(),
		view:     s.table.share(),
		finished: s.finished.Share(),
		requests: s.requests.Share(),
		far:      viewOfFar(),
	}
	snap.far.counters, snap.far.cursors = s.far.counters.share(), s.far.cursors()
	h := &snap.header
	h.Cold = snap.far.summary()
	h.Index = s.index
	h.Epoch = s.epoch
	h.ClockMs = s.clock
	h.EpochClockMs = s.epochClock
	h.Accepted = s.accepted
	h.Records = uint64(s.table.count())
	h.Finished = uint64(s.finished.Len())
	h.Requests = uint64(s.requests.Len())
	h.FinishedSequence = s.finished.Last()
	h.RequestSequence = s.requests.Last()
	h.Level = s.level
	h.RestoredMs = s.restored
	if s.level > 0 {
		h.Revision, h.Ownership = s.revision, s.ownership.message()
	}
	for _, r := range s.epochs {
		h.Epochs = append(h.Epochs, &logv1.EpochStart{Epoch: r.Epoch, Node: r.Node, BegunMs: r.Begun})
	}
	snap.owner, snap.sideRecords = &s.table, uint64(s.sideRecords.count)
	return snap, nil
}

// Index is that of the last entry in the snapshot.
func (s *Snapshot) Index() uint64 { return s.header.Index }

// Release ends the copying of pages for this snapshot, and what it holds can be collected. It may be called again, but
// not beside WriteTo.
func (s *Snapshot) Release() {
	s.f.mu.Lock()
	defer s.f.mu.Unlock()
	if !s.released {
		s.owner.release()
		s.unpin()
		s.far.close()
		s.stopNoting()
		s.released = true
		s.view = view{}
		s.finished = recent.List{}
		s.requests = recent.List{}
	}
}

func (s *Snapshot) isReleased() bool {
	s.f.mu.Lock()
	defer s.f.mu.Unlock()
	return s.released
}

// sorted returns the timers by (NextDue, Accepted), and which profiles they use.
func (s *Snapshot) sorted(rest func()) (items []dueItem, used []bool) {
	items, used = make([]dueItem, 0, s.header.Records), make([]bool, len(s.view.profiles))
	var r record
	for _, p := range s.view.pages {
		if p == nil {
			continue
		}
		for _, r.where = range p {
			if r.where != 0 {
				r.read(s.view.inner(r.where))
				items = append(items, dueItem{r.nextDue, r.accepted, r.where})
				used[r.profile] = true
			}
		}
		rest() // each timer is a miss of the caches
	}
	sortInSteps(items, rest)
	return items, used
}

// sortStep is how many times timers are compared at a stretch.
const sortStep = 16384

// sortInSteps sorts, and rests every now and then: a sort of 300,000 timers in one piece keeps timers that fall due
// waiting for a processor.
func sortInSteps(items []dueItem, rest func()) {
	compared := 0
	slices.SortFunc(items, func(a, b dueItem) int {
		compared++
		if compared%sortStep == 0 {
			rest()
		}
		return byDue(a, b)
	})
}

// WriteTo writes the snapshot and returns the number of bytes. Beside the writing it costs the sorting of the records.
// If w is also a Pace, the work rests through it.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) {
	if s.isReleased() {
		return 0, errReleased
	}
	rest := runtime.Gosched
	if pace, ok := w.(Pace); ok {
		rest = func() { pace.Rest() }
	}
	version := uint32(packedVersion)
	if s.header.Level == 0 {
		version = snapshotVersion
	}
	out := framing.NewWriter(w, version, rest)
	err := s.write(out, version)
	return out.Written(), err
}

func (s *Snapshot) write(w *framing.Writer, version uint32) error {
	content, end := s.writePacked, kindEnd
	if version == snapshotVersion {
		content, end = s.writeMessages, kindTrailer
	}
	if err := w.Message(kindHeader, &s.header); err != nil {
		return err
	}
	if err := s.far.write(w, s.header.Level); err != nil {
		return err
	}
	if err := content(w); err != nil {
		return err
	}
	trailer := logv1.SnapshotTrailer{
		Messages:  s.header.Records + s.header.Finished + s.header.Requests,
		StateHash: s.hash,
	}
	if err := w.Message(end, &trailer); err != nil {
		return err
	}
	return w.Flush()
}

// writeMessages writes what lies between header and trailer in version 1.
func (s *Snapshot) writeMessages(w *framing.Writer) error {
	var m recordMessage
	items, _ := s.sorted(w.Rest)
	for _, item := range items {
		r := record{where: item.where}
		r.read(s.view.inner(r.where))
		if err := w.Message(kindRecord, m.of(&s.view, &r)); err != nil {
			return err
		}
	}
	err := s.finished.Each(func(seq uint64, item []byte) error {
		return w.Message(kindFinished, finishedMessage(seq, finishedOf(item)))
	})
	if err != nil {
		return err
	}
	return s.requests.Each(func(_ uint64, item []byte) error { return w.Message(kindRequest, requestMessage(requestOf(item))) })
}
