package raftfsm

import (
	"iter"
	"math"
	"slices"
)

// A survey answers a count or a list by time in one call, and looks at as few timers as it can. For the table it asks the
// indexes (scan_lookup.go). For the store it has counters, and reads a range of records or of tags (scan_far.go). Timers
// move between table and store meanwhile, so it looks at views of both from one instant: each timer is in exactly one
// of them.

// survey is a count or a list by time that is under way. It gathers what it finds as a list by time does.
type survey struct {
	*timeScan
	pace *stepCounter
	// All of these are of one instant.
	table     view
	lookup    lookup
	onDisk    *farView
	selection *farSelection
}

// survey answers a count or a list by time for the whole shard. It declines if a walk reads no more.
func (f *FSM) survey(q ListQuery, pace Pace) (page ListPage, ok bool) {
	if q.Prefix != "" || !q.isOfTimers() {
		return ListPage{}, false
	}
	if q.ByTime == nil {
		q.Limit = 1 // the first timer
	}
	s := &survey{
		timeScan: &timeScan{walk: f.newWalk(q), until: q.ByTime.GetUntil()},
		pace:     &stepCounter{pace: pace},
	}
	s.prepare()
	if s.pace.stopped {
		return ListPage{}, true
	}
	f.locked(s.begin)
	if s.onDisk == nil {
		return ListPage{}, false
	}
	defer f.locked(s.end)
	s.readTable()
	if s.readStore() != nil || s.pace.stopped {
		return ListPage{}, true // the caller asks for Err, and knows that it has ended the read
	}
	if len(s.candidates) > 0 {
		f.needOrder()
	}
	s.fillPage()
	if q.ByTime == nil {
		s.page.End = nil
	}
	return s.page, true
}

// prepare makes the indexes ready that the survey can use.
func (s *survey) prepare() {
	s.f.lookForStrays(s.pace)
	needed := false
	s.f.locked(func() {
		plan := s.planLookup()
		needed = s.needsDueIndex(&plan)
	})
	if needed {
		s.f.needDueIndex(s.pace)
	}
}

// begin takes the views and asks the indexes, if the survey is worth it. Called with mu held.
func (s *survey) begin() {
	f, filter := s.f, s.query.Filter
	if f.poison != nil {
		return
	}
	s.lookup = s.planLookup()
	if s.needsDueIndex(&s.lookup) && !f.s.hasDueIndex() {
		s.lookup = lookup{way: lookAtAll}
	}
	onDisk := f.viewFar()
	s.selection = onDisk.selection(s.namespace, filter)
	f.s.far.narrowByLabels(s.selection, s.namespace, filter)
	storeHelps := f.s.far.mayFit(s.namespace, filter, f.leader.nowIn(s.namespace)) && (s.hasDueRange(onDisk) || s.selection.exact)
	if s.lookup.way == lookAtAll && !storeHelps {
		onDisk.close()
		return
	}
	s.table, s.onDisk = f.s.table.share(), onDisk
	s.lookUp(&s.lookup)
}

// end gives the views up. Called with mu held.
func (s *survey) end() {
	s.onDisk.close()
	s.onDisk.s.table.release()
	s.f.viewReader = nil // it may refer to the view of the table
}

// hasDueRange reports whether the query may leave far timers out for their due time.
func (s *survey) hasDueRange(onDisk *farView) bool {
	filter := s.query.Filter
	return filter.GetHasBefore() || filter.GetHasFrom() && filter.FromMs > onDisk.firstWake
}

// readTable considers the timers in memory that the indexes have left to it.
func (s *survey) readTable() {
	l := &s.lookup
	s.considerEach(func(yield func(uint32) bool) {
		for _, e := range l.unseen {
			if (s.until == nil || e.due <= s.until.Ms) && !yield(e.slot) {
				return
			}
		}
	})
	s.page.Count = l.counted
	switch l.way {
	case lookAtAll:
		s.considerEach(s.table.allSlots())
	case lookAtLabelled:
		s.considerEach(slices.Values(l.labelled.slots()))
	}
	s.considerEach(slices.Values(l.uncounted))
	s.trim()
}

// considerEach considers timers of the table's view, a batch under the lock at a time.
func (s *survey) considerEach(slots iter.Seq[uint32]) {
	v := &s.table
	var batch []uint32
	for slot := range slots {
		if r := v.at(slot); !v.profiles[r.profile].fits(s.namespace, s.query.Filter.GetQueue()) {
			continue
		}
		batch = append(batch, slot)
		if len(batch) == scanStep {
			s.considerSlots(batch)
			batch = batch[:0]
		}
		if !s.pace.next() {
			return
		}
	}
	if len(batch) > 0 {
		s.considerSlots(batch)
	}
}

// considerSlots considers timers of the table's view.
func (s *survey) considerSlots(slots []uint32) {
	f := s.f
	f.locked(func() {
		past := f.readerOf(&s.table)
		fitsNow, fitted := f.reader.filterFor(s.query), past.filterFor(s.query)
		for _, slot := range slots {
			in, slot, r := f.newestReader(past, s.onDisk.s, slot)
			fits := fitted
			if in == &f.reader {
				fits = fitsNow
			}
			if fits(slot, &r) && in.s.owns(&r) {
				s.consider(in, slot, &r)
			}
		}
	})
	if len(s.candidates) > 2*s.query.Limit {
		s.trim()
	}
}

// readStore considers the timers that were far. If the counts tell how many fit, it reads only those for the page.
func (s *survey) readStore() error {
	v, selection := s.onDisk, s.selection
	if selection.most == 0 {
		return nil
	}
	if s.hasDueRange(v) || !selection.exact {
		return s.readSelection(selection, false)
	}
	if v.strays {
		if err := v.uncountStrays(s.namespace, s.pace); err != nil {
			return err
		}
		selection = v.selection(s.namespace, s.query.Filter)
	}
	total := s.page.Count + selection.most
	var err error
	if s.wantsTimers() {
		if after := s.query.ByTime.GetAfter(); after != nil {
			selection.dueFrom(after.Ms)
		}
		err = s.readSelection(selection, true)
	}
	s.page.Count = total
	return err
}

// readSelection considers far timers, a batch under the lock at a time. With forPage it ends as soon as no further timer
// can belong to the page.
func (s *survey) readSelection(selection *farSelection, forPage bool) error {
	var batch view
	var records []record
	all := s.page.Count + selection.most
	read, size := 0, scanStep
	if forPage {
		size = min(size, s.query.Limit+1)
	}
	flush := func() {
		if len(records) > 0 {
			s.considerFar(&batch, records)
			batch, records = view{}, records[:0]
		}
		switch {
		case s.page.Count == all:
			selection.before = selection.from
		case forPage && s.until != nil:
			selection.dueBefore(min(s.until.Ms, math.MaxInt64-1) + 1)
		}
	}
	err := s.onDisk.eachSelected(selection, s.pace, func(c *farRecord) {
		if c.profile.fits(s.namespace, s.query.Filter.GetQueue()) {
			c.summarize()
			records = append(records, batch.add(c))
		}
		read++
		if read%size == 0 {
			flush()
		}
	})
	flush()
	s.trim()
	return err
}

func (s *survey) considerFar(batch *view, records []record) {
	before := len(s.candidates)
	s.f.locked(func() {
		in := s.f.readerOf(batch)
		fits := in.filterFor(s.query)
		for i := range records {
			if r := &records[i]; fits(noSlot, r) && in.s.owns(r) {
				s.consider(in, noSlot, r)
			}
		}
	})
	if len(s.candidates) > before {
		s.trim()
	}
}

// needDueIndex builds the index by due time, a step under the lock at a time, or keeps it for longer. If the read ends
// first, the next one goes on from there.
func (f *FSM) needDueIndex(pace *stepCounter) {
	for f.dueIndexStep() && pace.rest() {
	}
}

// dueIndexStep brings some more slots into the index, and reports whether more wait.
func (f *FSM) dueIndexStep() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.s
	if s.due == nil {
		s.due = &dueIndex{table: &s.table}
	}
	x := s.due
	x.keepUntil = max(s.clock, f.leader.nowIn(DefaultNamespace)) + dueIndexKeptMillis
	for n := 0; n < scanStep && x.covered < s.table.length; n++ {
		if r := s.table.at(x.covered); r.where != 0 && s.table.profiles[r.profile].isTimer() {
			x.add(s.table.dueKeyOf(&r))
		}
		x.covered++
	}
	if x.covered >= s.table.length {
		x.covered = noSlot
	}
	return x.covered != noSlot
}

// After a split a shard has timers that belong to another one, until they are deleted. Counters and indexes include these
// strays, so a read relies on them only once it knows that all strays are gone.

// lookForStrays finds out whether the strays are gone, unless that is known. It stops at the first one.
func (f *FSM) lookForStrays(pace *stepCounter) {
	f.mu.Lock()
	s := f.s
	if f.poison != nil || s.ownsAll() {
		f.mu.Unlock()
		return
	}
	table, onDisk := s.table.share(), f.viewFar()
	f.mu.Unlock()
	defer f.locked(s.table.release)
	defer onDisk.close()

	part := onDisk.part
	for slot := range table.allSlots() {
		r := table.at(slot)
		isStray := table.profiles[r.profile].isTimer() && !part.contains(&table, &r)
		if isStray || !pace.next() {
			return
		}
	}
	clean := true
	if onDisk.strays {
		err := onDisk.each(summaryPrefix, func(c *farRecord) bool {
			clean = part.has(c) && pace.next()
			return clean
		})
		clean = clean && err == nil // an error has stopped the replica
	}
	f.locked(func() {
		if clean && s.ownership.Modulus == part.Modulus {
			s.cleanModulus, s.far.strays = part.Modulus, false
		}
	})
}
