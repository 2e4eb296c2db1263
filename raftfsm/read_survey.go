package raftfsm

// A count or a list by time walks the IDs in many calls, which would read every summary of the store. A survey answers in
// one call instead, from the counts of the queues and a range of records. Timers move between table and store meanwhile,
// so it looks at views of both from one instant: each timer is in exactly one of them.

// survey is one under way. It gathers what it finds as a list by time does.
type survey struct {
	*timeScan
	table  view
	onDisk *coldView
	pace   *pacer
}

// survey answers a count or a list by time for the whole shard. It declines if a walk reads no more of the store.
func (f *FSM) survey(q ListQuery, pace Pace) (page ListPage, ok bool) {
	if q.ByTime == nil {
		q.Limit = 1 // the first timer
	}
	s := &survey{
		timeScan: &timeScan{walk: f.newWalk(q), until: q.ByTime.GetUntil()},
		pace:     &pacer{pace: pace},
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
	s.fillPage()
	if q.ByTime == nil {
		s.page.End = nil
	}
	return s.page, true
}

// begin takes the views, if the survey is worth it. Called with mu held.
func (s *survey) begin() {
	f := s.f
	if f.poison != nil || s.prefix != "" || !f.s.cold.mayFit(s.namespace, s.query.Filter) {
		return
	}
	onDisk := f.viewCold()
	if !s.hasDueRange(onDisk) && !onDisk.selection(s.namespace, s.query.Filter).exact {
		onDisk.close()
		return
	}
	s.table, s.onDisk = f.s.table.share(), onDisk
}

// end gives the views up. Called with mu held.
func (s *survey) end() {
	s.onDisk.close()
	s.onDisk.s.table.release()
	s.f.reader = nil // it may refer to the view of the table
}

// hasDueRange says that the query may leave cold timers out for their due time.
func (s *survey) hasDueRange(onDisk *coldView) bool {
	filter := s.query.Filter
	return filter.GetHasBefore() || filter.GetHasFrom() && filter.FromMs > onDisk.next.wake
}

// readTable considers the timers that were in memory.
func (s *survey) readTable() {
	v := &s.table
	slots := make([]uint32, 0, scanStep)
	for slot := range uint32(len(v.pages) * pageSize) {
		if r := v.at(slot); r.where == 0 || !v.profiles[r.profile].fits(s.namespace, s.query.Filter.GetQueue()) {
			continue
		}
		slots = append(slots, slot)
		if len(slots) == scanStep {
			s.considerSlots(slots)
			slots = slots[:0]
		}
		if !s.pace.next() {
			return
		}
	}
	s.considerSlots(slots)
	s.trim()
}

// considerSlots considers timers of the table's view. What the leader remembers of a slot counts as long as the timer is
// in it.
func (s *survey) considerSlots(slots []uint32) {
	f := s.f
	f.locked(func() {
		past := f.readerOf(&s.table)
		fitsNow, fitted := f.choice(s.query), past.choice(s.query)
		for _, slot := range slots {
			in, fits, r := past, fitted, s.table.at(slot)
			if f.s == s.onDisk.s && f.s.table.isAt(slot, &s.table, &r) {
				in, fits, r = f, fitsNow, f.s.table.at(slot)
			} else {
				slot = noSlot
			}
			if fits(slot, &r) && in.owns(&r) {
				s.consider(in, slot, &r)
			}
		}
	})
	if len(s.candidates) > 2*s.query.Limit {
		s.trim()
	}
}

// readStore considers the timers that were cold. If the counts tell how many fit, it reads only those for the page.
func (s *survey) readStore() error {
	v := s.onDisk
	if s.hasDueRange(v) {
		return s.readSelection(v.selection(s.namespace, s.query.Filter), false)
	}
	if err := v.uncountStrays(s.namespace, s.pace); err != nil {
		return err
	}
	selection := v.selection(s.namespace, s.query.Filter)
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

// readSelection considers cold timers, a batch under the lock at a time. With forPage it ends as soon as no further timer
// can belong to the page.
func (s *survey) readSelection(selection *coldSelection, forPage bool) error {
	var batch view
	var records []record
	all := s.page.Count + selection.most
	read, size := 0, scanStep
	if forPage {
		size = min(size, s.query.Limit+1)
	}
	flush := func() {
		if len(records) > 0 {
			s.considerCold(&batch, records)
			batch, records = view{}, records[:0]
		}
		switch {
		case s.page.Count == all:
			selection.before = selection.from
		case forPage && s.until != nil:
			selection.before = min(selection.before-1, s.until.Ms) + 1
		}
	}
	err := s.onDisk.eachSelected(selection, s.pace, func(c *coldRecord) {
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

func (s *survey) considerCold(batch *view, records []record) {
	before := len(s.candidates)
	s.f.locked(func() {
		in := s.f.readerOf(batch)
		fits := in.choice(s.query)
		for i := range records {
			if r := &records[i]; fits(noSlot, r) && in.owns(r) {
				s.consider(in, noSlot, r)
			}
		}
	})
	if len(s.candidates) > before {
		s.trim()
	}
}
