package raftfsm

import (
	"cmp"
	"maps"
	"runtime"
	"slices"
	"strings"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// A list walks table and store together in the order of IDs, and leaves far timers where they are. It reads a stretch of
// summaries without the lock, and merges them with the table under it.

// farStretch is how many summaries are read at a time.
const farStretch = 512

// stretch is some summaries in the order of their keys, the hidden ones too.
type stretch struct {
	view   view
	timers []stretchTimer
	// more is true if the store has further keys in the range.
	more bool
	// store is what they were read from; nil if nothing was read.
	store farstore.View
	s     *state
}

type stretchTimer struct {
	name    string
	at      position
	record  record
	omitted int
}

// readStretch reads summaries from a key on and below another. It is called with mu held and lets go of it while it
// reads; when it returns, the summaries that no tombstone hides are the far timers of that range. The stretch must be
// closed.
func (f *FSM) readStretch(from, below []byte, most int) *stretch {
	for f.poison == nil && f.s.far.timers > 0 {
		st := &stretch{s: f.s, store: f.s.far.store.View()}
		generation := st.s.far.generation
		f.mu.Unlock()
		err := scanFar(st.store, from, below, nil, func(c *farRecord) bool {
			st.more = len(st.timers) == most
			if !st.more {
				c.summarize()
				timer := stretchTimer{name: strings.Clone(c.name), at: c.at, record: st.view.add(c), omitted: c.omitted}
				st.timers = append(st.timers, timer)
			}
			return !st.more
		})
		f.mu.Lock()
		if err != nil {
			_ = f.failFar(st.s, err) // the caller asks for Err
		} else if f.s == st.s && st.s.far.generation == generation {
			return st
		}
		st.close()
	}
	return &stretch{}
}

func (st *stretch) close() {
	if st.store != nil {
		st.store.Close()
	}
}

// walk is a list's way through the timers of its range.
type walk struct {
	f                 *FSM
	query             ListQuery
	namespace, prefix string
	// byLabel is true if the walk may leave out timers without a label of the filter.
	byLabel bool
	// stretch has the far timers that are being visited.
	stretch *stretch
	// summaries counts those that were read. From rangeAfter on, the query's range of due times is tried once; 0 for never.
	summaries, rangeAfter int
	// unfilled are the records of far timers that have been shown, and still lack payload and headers.
	unfilled map[*Record]stretchTimer
}

// visited is a timer on a walk. in is the reader for it; all of it is valid until visit returns, the ID longer.
type visited struct {
	in     *reader
	slot   uint32
	record record
	id     string
	choose func(slot uint32, r *record) bool
	// far is nil for a timer in the table.
	far *stretchTimer
}

func (f *FSM) newWalk(q ListQuery) *walk {
	w := &walk{f: f, query: q, byLabel: len(q.Filter.GetLabels()) > 0 && q.isOfTimers()}
	w.namespace, w.prefix = q.indexRange()
	return w
}

// fits reports whether the query chooses the timer, and the timer is this shard's.
func (t *visited) fits() bool { return t.choose(t.slot, &t.record) && t.in.s.owns(&t.record) }

// size is about what the timer takes in an answer.
func (t *visited) size() int {
	size := t.in.s.table.size(&t.record)
	if t.far != nil {
		size += t.far.omitted
	}
	return size
}

// show is the status of a visited timer. It is complete when from has returned.
func (w *walk) show(t *visited) Status {
	status := t.in.statusOf(t.slot, &t.record)
	if t.far != nil {
		if w.unfilled == nil {
			w.unfilled = map[*Record]stretchTimer{}
		}
		w.unfilled[status.Record] = *t.far
	}
	return status
}

// unshow takes back a status that is not needed after all.
func (w *walk) unshow(status Status) { delete(w.unfilled, status.Record) }

// from visits the timers from an ID on, under the lock, until visit returns false. It lets go of the lock after each
// stretch of so many far timers.
func (w *walk) from(start string, stretch int, visit func(*visited) bool) {
	for more := true; more; {
		w.f.locked(func() { start, more = w.step(start, stretch, visit) })
		w.fill()
		w.stretch.close()
	}
}

// at visits the timer with an ID, under the lock, if there is one.
func (w *walk) at(id string, visit func(*visited)) {
	f, inTable := w.f, false
	f.locked(func() {
		t := f.s.findInTable(w.namespace, id)
		inTable = t.found
		if inTable {
			visit(&visited{in: &f.reader, slot: t.slot, record: t.record, id: id, choose: f.reader.filterFor(w.query)})
		}
	})
	if inTable {
		return
	}
	w.from(id, 1, func(t *visited) bool {
		if t.id == id {
			visit(t)
		}
		return false
	})
}

// step visits one stretch, and returns where the next begins. Called with mu held.
func (w *walk) step(start string, most int, visit func(*visited) bool) (next string, more bool) {
	f := w.f
	w.stretch = w.read(start, most)
	rest, last := w.stretch.timers, ""
	inTable := visited{in: &f.reader, choose: f.reader.filterFor(w.query)}
	onDisk := visited{slot: noSlot}
	if len(rest) > 0 {
		_, last = splitFarName(rest[len(rest)-1].name)
		onDisk.in = f.readerOf(&w.stretch.view)
		onDisk.choose = onDisk.in.filterFor(w.query)
	}
	stopped := false
	visitFarUpTo := func(id string) {
		for ; len(rest) > 0 && !stopped && rest[0].name[len(w.namespace)+1:] <= id; rest = rest[1:] {
			if t := &rest[0]; f.s.far.hidden[t.name] == 0 {
				onDisk.record = t.record
				onDisk.id = t.name[len(w.namespace)+1:]
				onDisk.far = t
				stopped = !visit(&onDisk)
			}
		}
	}
	table := &f.s.table
	w.tableFrom(start, func(slot uint32) bool {
		inTable.slot, inTable.record = slot, table.at(slot)
		inTable.id = wire.AsText(table.id(&inTable.record))
		inRange := table.namespace(&inTable.record) == w.namespace && strings.HasPrefix(inTable.id, w.prefix)
		if !inRange || w.stretch.more && inTable.id > last {
			return false
		}
		visitFarUpTo(inTable.id)
		stopped = stopped || !visit(&inTable)
		return !stopped
	})
	visitFarUpTo(last)
	return last + "\x00", w.stretch.more && !stopped
}

// tableFrom visits the slots of the table in order, from an ID on, until visit returns false. Called with mu held.
func (w *walk) tableFrom(start string, visit func(slot uint32) bool) {
	slots, ok := w.withRareLabel(start)
	if !ok {
		w.f.s.order.from(w.namespace, start, visit)
		return
	}
	for _, slot := range slots {
		if !visit(slot) {
			return
		}
	}
}

// withRareLabel lists the slots with one label of the filter in order, from an ID on; false if no label is rare.
func (w *walk) withRareLabel(start string) (slots []uint32, ok bool) {
	if !w.byLabel {
		return nil, false
	}
	s := w.f.s
	profiles, ok := s.table.profilesOf(w.namespace, w.query.Filter.Queue)
	if !ok {
		return nil, false
	}
	found := s.withRarestLabel(profiles, w.query.Filter.Labels)
	if found.count > maxRareLabel {
		return nil, false
	}
	slots = slices.DeleteFunc(found.slots(), func(slot uint32) bool {
		_, id := s.table.key(slot)
		return wire.AsText(id) < start
	})
	slices.SortFunc(slots, s.order.compare)
	return slots, true
}

// read returns a stretch that has all far timers which may fit, from an ID on. It is called as readStretch is.
func (w *walk) read(start string, most int) *stretch {
	if w.rangeAfter > 0 && w.summaries >= w.rangeAfter {
		w.rangeAfter = 0
		if st := w.readDueRange(start); st != nil {
			return st
		}
	}
	if !w.f.s.far.mayFit(w.namespace, w.query.Filter, w.f.leader.nowIn(w.namespace)) {
		return &stretch{}
	}
	if !w.query.isOfTimers() {
		return w.readFrom(summaryPrefix+farName(w.namespace, ""), start, most)
	}
	if w.byLabel || asksHealth(w.query.Filter) {
		if st := w.readTagged(start, most); st != nil {
			return st
		}
	}
	return w.readFrom(summariesFor(w.query.Filter)+farName(w.namespace, ""), start, most)
}

// readFrom reads a stretch of the summaries or tags of the namespace, which have a prefix.
func (w *walk) readFrom(keys, start string, most int) *stretch {
	st := w.f.readStretch([]byte(keys+start), prefixEnd(keys+w.prefix), most)
	w.summaries += len(st.timers)
	return st
}

// readTagged makes a stretch of the timers with one label of the filter, or with its health; nil if the tags do not help.
func (w *walk) readTagged(start string, most int) *stretch {
	f, filter := w.f, w.query.Filter
	selection := f.describeFar().selection(w.namespace, filter)
	f.s.far.narrowByLabels(selection, w.namespace, filter)
	if selection.most == 0 {
		return &stretch{}
	}
	if !strings.HasPrefix(selection.summaries, tagPrefix) {
		return nil
	}
	st := w.readFrom(selection.summaries, start, most)
	if !f.s.far.tagsAllLabels(w.namespace) { // a spill has come between
		st.close()
		return nil
	}
	return st
}

// readDueRange makes the last stretch of a walk of the records in the query's range of due times; nil if there is no range,
// or it has too many. Without it, a list of a few timers would take a call for every ScanLimit summaries of the store.
func (w *walk) readDueRange(start string) *stretch {
	f, filter := w.f, w.query.Filter
	lead, ok := f.s.far.leadOf(w.namespace)
	if !ok || !hasRange(filter) || !w.query.isOfTimers() {
		return nil
	}
	first := firstPosition
	end := lastPosition
	if filter.HasFrom {
		first.wake = earliestWake(filter.FromMs, lead)
	}
	if filter.HasBefore {
		end.wake = max(wakesBefore(filter.BeforeMs, lead), first.wake)
	}
	st := f.readStretch(appendRecordKey(nil, first, ""), appendRecordKey(nil, end, ""), w.query.ScanLimit)
	if leadNow, ok := f.s.far.leadOf(w.namespace); st.more || !ok || leadNow > lead { // a spill may have come between
		st.close()
		return nil
	}
	from, prefix := farName(w.namespace, start), farName(w.namespace, w.prefix)
	st.timers = slices.DeleteFunc(st.timers, func(t stretchTimer) bool {
		return t.name < from || !strings.HasPrefix(t.name, prefix)
	})
	slices.SortFunc(st.timers, func(a, b stretchTimer) int { return strings.Compare(a.name, b.name) })
	return st
}

// fill reads what the summaries of the last stretch have left out. It is called without the lock.
func (w *walk) fill() {
	defer clear(w.unfilled)
	inStoreOrder := func(a, b *Record) int { return cmp.Compare(w.unfilled[a].at.wake, w.unfilled[b].at.wake) }
	for _, shown := range slices.SortedFunc(maps.Keys(w.unfilled), inStoreOrder) { // neighbours share blocks
		runtime.Gosched() // each may read a block from disk, and timers that are due come first
		t := w.unfilled[shown]
		var c farRecord
		if err := c.get(w.stretch.store, t.at, t.name); err != nil {
			w.f.locked(func() { _ = w.f.failFar(w.stretch.s, err) }) // the caller asks for Err
			return
		}
		shown.Headers = wire.ReadPairs(c.body.headers, nil)
		if len(c.body.payload) > 0 {
			shown.Payload = c.body.payload
		}
	}
}
