package raftfsm

import (
	"cmp"
	"iter"
	"maps"
	"runtime"
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/framing"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
	"github.com/carillon-timers/carillon/wheel/minheap"
)

// ImportBytes is where an Import ends: it takes a millisecond or two to apply. It also ends once the timers that it names
// as gone have maxFetchBytes, since a replica that has them on disk must read them.
const ImportBytes = 96 << 10

// Epoch, Revision and Ownership are those of the state as it was, Timers how many it had that are not finished.
func (s *Snapshot) Epoch() uint64        { return s.header.Epoch }
func (s *Snapshot) Revision() uint64     { return s.header.Revision }
func (s *Snapshot) Ownership() Ownership { return ownershipOf(s.header.Ownership) }
func (s *Snapshot) Timers() uint64 {
	return s.header.Records + s.header.Cold.GetTimers() - s.sideRecords
}

// Restored is when the shard opened after a restore, for the shard that takes over a part of it; 0 if it has not.
func (s *Snapshot) Restored() int64 { return s.header.RestoredMs }

// ReadsStore reports whether the snapshot keeps a view of the far-timer store open until Release.
func (s *Snapshot) ReadsStore() bool { return s.header.Cold != nil }

// Err says why Records, Changes or Leftovers has ended before it gave everything: far timers could not be read. Whoever
// uses one of them asks afterwards.
func (s *Snapshot) Err() error { return s.err }

// exporter cuts what it is given into Imports.
type exporter struct {
	*logv1.Import
	yield   func(*logv1.Import) bool
	bytes   int
	reads   int
	stopped bool
}

func (s *Snapshot) export(fill func(*exporter) error) iter.Seq[*logv1.Import] {
	return func(yield func(*logv1.Import) bool) {
		e := &exporter{Import: &logv1.Import{Revision: s.Revision()}, yield: yield}
		if err := fill(e); err != nil {
			s.err = err
		} else if e.bytes > 0 {
			e.flush()
		}
	}
}

func (e *exporter) flush() {
	e.stopped = e.stopped || !e.yield(e.Import)
	e.Import = &logv1.Import{Revision: e.Revision}
	e.bytes = 0
	e.reads = 0
}

func put[M framing.Message](e *exporter, list *[]M, m M) {
	*list = append(*list, m)
	e.bytes += m.SizeVT()
	if e.bytes >= ImportBytes || e.reads >= maxFetchBytes {
		e.flush()
	}
}

// gone names a timer of a size as gone.
func (e *exporter) gone(namespace, id string, size int) {
	e.reads += size
	put(e, &e.Gone, &Pair{Key: namespace, Value: id})
}

// recordGone is gone for a record of a view.
func (e *exporter) recordGone(v *view, r *record) {
	e.gone(v.namespace(r), string(v.id(r)), int(v.memoryOf(r)))
}

// farGone names the far timers of a part as gone.
func (e *exporter) farGone(v *farView, p Part) error {
	if v == nil {
		return nil
	}
	return v.each(summaryPrefix, func(c *farRecord) bool {
		if p.has(c) {
			namespace, id := splitFarName(strings.Clone(c.name))
			e.gone(namespace, id, c.size())
		}
		return !e.stopped
	})
}

// Records gives all timers for a backup, in the order of their stored due times and of their acceptance. Each has its
// true due time if this replica knows it (read.go). As all Imports, they are good until Release.
func (s *Snapshot) Records() iter.Seq[*logv1.Import] {
	return s.export(func(e *exporter) error {
		inTable, _ := s.sorted(runtime.Gosched)
		putTableBefore := func(end position) {
			for ; len(inTable) > 0 && !e.stopped && inTable[0].order().before(end); inTable = inTable[1:] {
				r := record{where: inTable[0].where}
				r.read(s.view.inner(r.where))
				if !s.view.profiles[r.profile].isSideRecord() {
					put(e, &e.Records, withDue(new(recordMessage).of(&s.view, &r), s.f.unchangedDue(&s.view, &r)))
				}
			}
		}
		// The store is in the order of waking, and some timers wake before they are due: they wait here for their turn.
		var waiting minheap.Heap[positioned[*logv1.Record]]
		putFarUpTo := func(end position) {
			for waiting.Len() > 0 && !e.stopped && !end.before(waiting.Min().at) {
				putTableBefore(waiting.Min().at)
				put(e, &e.Records, waiting.Pop().item)
			}
		}
		err := s.far.each(recordPrefix, func(c *farRecord) bool {
			if c.profile.isSideRecord() {
				return true
			}
			order := position{wake: c.record.nextDue, accepted: c.record.accepted}
			waiting.Push(positioned[*logv1.Record]{at: order, item: withDue(c.message(), s.f.farDue(c))})
			putFarUpTo(c.at)
			return !e.stopped
		})
		if err == nil {
			putFarUpTo(lastPosition)
			putTableBefore(lastPosition)
		}
		return err
	})
}

// order is the place of a timer in a backup.
func (d dueItem) order() position { return position{wake: d.nextDue, accepted: d.accepted} }

// withDue gives a record of a backup its true due time.
func withDue(m *logv1.Record, due int64) *logv1.Record {
	if due == m.NextDueMs {
		return m
	}
	m.NextDueMs, m.Timer.DueMs = due, due
	x := m.Timer.Extra
	if x.Local != nil {
		x.Local.DueMs = due
	}
	endRevision(x)
	return m
}

// SnapshotToCopy is Snapshot for one that a later snapshot's Changes begin from. Until it is released, it notes the
// timers that move between table and store.
func (f *FSM) SnapshotToCopy() (*Snapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	snap, err := f.snapshot(f.viewFar)
	if err == nil {
		f.s.far.moveLogs = append(f.s.far.moveLogs, &snap.moved)
	}
	return snap, err
}

// stopNoting ends the noting of moves that SnapshotToCopy has begun. Called with mu held.
func (s *Snapshot) stopNoting() {
	far := &s.far.s.far
	far.moveLogs = slices.DeleteFunc(far.moveLogs, func(log *moveLog) bool { return log == &s.moved })
	s.moved = moveLog{}
}

// Changes gives what brings a copy of a part from an earlier SnapshotToCopy of this replica, or from nothing, to this
// snapshot. Remembered writes do not name their timers, so all go along.
func (s *Snapshot) Changes(since *Snapshot, p Part) iter.Seq[*logv1.Import] {
	since = cmp.Or(since, &Snapshot{})
	return s.export(func(e *exporter) error {
		changedTimers := s.changedTimers
		if since.owner != s.owner { // slots tell nothing if the table was replaced
			changedTimers = s.allTimersAnew
		}
		if err := changedTimers(e, since, p); err != nil {
			return err
		}
		for seq := max(s.finished.First(), since.finished.Last()+1); seq <= s.finished.Last(); seq++ {
			if s.finished.IsGap(seq) {
				continue
			}
			if it := finishedOf(s.finished.At(seq)); p.Has(it.namespace, it.id) {
				put(e, &e.Finished, finishedMessage(0, it))
			}
		}
		for seq := max(s.requests.First(), since.requests.Last()+1); seq <= s.requests.Last(); seq++ {
			put(e, &e.Requests, requestMessage(requestOf(s.requests.At(seq))))
		}
		return nil
	})
}

// allTimersAnew takes back all timers of an earlier snapshot, and gives all of this one.
func (s *Snapshot) allTimersAnew(e *exporter, since *Snapshot, p Part) error {
	since.view.each(func(r *record) {
		if p.needs(&since.view, r) {
			e.recordGone(&since.view, r)
		}
	})
	if err := e.farGone(since.far, p); err != nil {
		return err
	}
	s.view.each(func(r *record) {
		if !e.stopped && p.needs(&s.view, r) {
			put(e, &e.Records, new(recordMessage).of(&s.view, r))
		}
	})
	return s.far.each(recordPrefix, func(c *farRecord) bool {
		if p.has(c) {
			put(e, &e.Records, c.message())
		}
		return !e.stopped
	})
}

// changedTimers compares the tables of two snapshots slot by slot. A far timer cannot change without moving, so of the
// store it reads only the timers that have moved: those are taken back, and given again wherever they lie now.
func (s *Snapshot) changedTimers(e *exporter, since *Snapshot, p Part) error {
	var names []string
	s.f.locked(func() { names = since.moved.names })
	moved := map[string]bool{}
	for _, name := range names {
		namespace, id := splitFarName(name)
		mayBelong := kindOf(namespace) == deadLetterRecord || p.Has(TenantOf(namespace), id) // the key of a letter does not tell
		if !moved[name] && mayBelong {
			moved[name] = true
			e.gone(namespace, id, 0) // its size is not at hand, and no timer waits for the shard that is being filled
		}
	}
	for slot := range uint32(len(since.view.pages) * pageSize) {
		r := since.view.at(slot)
		if r.where != 0 && !s.view.hasSameRecord(slot, &since.view, &r) && p.needs(&since.view, &r) {
			e.recordGone(&since.view, &r)
		}
	}
	s.view.each(func(r *record) {
		changed := r.revision > since.Revision()
		changed = changed || len(moved) > 0 && moved[farName(s.view.namespace(r), wire.AsText(s.view.id(r)))]
		if changed && !e.stopped && p.needs(&s.view, r) {
			put(e, &e.Records, new(recordMessage).of(&s.view, r))
		}
	})
	for _, name := range slices.Sorted(maps.Keys(moved)) {
		c, err := s.far.get(name)
		if err != nil || e.stopped {
			return err
		}
		if c != nil && p.has(c) {
			put(e, &e.Records, c.message())
		}
	}
	return nil
}

// needs reports whether the shard which takes a part over needs a record: one of the part, or the last use of any key.
func (p Part) needs(v *view, r *record) bool {
	return v.profiles[r.profile].kind() == keyUseRecord || p.contains(v, r)
}

// Leftovers gives what deletes a part from the shard that has given it up. No Changes may begin from the snapshot
// afterwards: it stops noting moves, or it would keep the name of each far timer that is deleted.
func (s *Snapshot) Leftovers(p Part) iter.Seq[*logv1.Import] {
	s.f.locked(s.stopNoting)
	return s.export(func(e *exporter) error {
		s.view.each(func(r *record) {
			if p.contains(&s.view, r) && s.view.profiles[r.profile].kind() != keyUseRecord {
				e.recordGone(&s.view, r)
			}
		})
		return e.farGone(s.far, p)
	})
}

// unchangedDue is the true due time of a snapshot's record. It is known only while the timer is still at that revision;
// otherwise the result is the stored due time, which is never too early.
func (f *FSM) unchangedDue(v *view, r *record) int64 {
	h := v.header(r)
	if h.leeway() == 0 || v.profiles[r.profile].isSideRecord() {
		return r.nextDue
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	t := f.s.findInTable(v.namespace(r), wire.AsText(v.id(r)))
	if !t.found || t.record.revision != r.revision {
		return r.nextDue
	}
	return f.leader.trueDue(t.slot, &t.record, h)
}
