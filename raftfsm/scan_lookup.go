package raftfsm

import (
	"iter"
	"math"
	"slices"

	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
)

// A survey asks the table's counters and indexes under the lock, at the instant of its views. What they cannot tell it
// notes as slots, to be looked at afterwards, a few at a time.

const (
	// maxLookupProfiles bounds the profiles for which a read asks the indexes. With more, it looks at all timers.
	maxLookupProfiles = 4096
	// maxRareLabel is how many timers may have a label for a page to look at all of them. If more have it, a walk in the
	// page's order soon finds enough.
	maxRareLabel = 4096
	// maxLockedLooks bounds the timers that a lookup looks at itself.
	maxLockedLooks = 2 * MaxPageItems
	// maxLockedCopies bounds the entries that a read copies out of the index by due time. If it needs more, it does without
	// that index.
	maxLockedCopies = 8192
)

// lookupWay is how a survey counts the timers of the table.
type lookupWay int

const (
	// lookAtAll: no index helps.
	lookAtAll lookupWay = iota
	// lookAtLabelled: at those with the rarest label of the filter.
	lookAtLabelled
	// countProfiles, countLabelled and countGroups: that index knows the number.
	countProfiles
	countLabelled
	countGroups
)

// lookup is what the indexes tell a survey.
type lookup struct {
	way lookupWay
	// profiles are those of which all timers have the namespace, the queue and, unless they are in flight, a state of the
	// filter.
	profiles []uint32
	labelled labelled
	// counted timers fit. The unseen ones are among them, and may belong to the page. The uncounted ones may fit too.
	counted   int64
	unseen    []dueEntry
	uncounted []uint32
	// copies counts the entries that were to be copied out of the index by due time.
	copies int64
}

// profilesOf lists the profiles of a namespace's timers, or of one of its queues; false if they are too many.
func (t *table) profilesOf(namespace, queue string) (numbers []uint32, ok bool) {
	for n, refs := range t.index.refs {
		if refs > 0 && t.profiles[n].fits(namespace, queue) {
			numbers = append(numbers, uint32(n))
		}
	}
	return numbers, len(numbers) <= maxLookupProfiles
}

// planLookup chooses the way. Called with mu held.
func (s *survey) planLookup() (l lookup) {
	f, filter := s.f, s.query.Filter
	profiles, ok := f.s.table.profilesOf(s.namespace, filter.GetQueue())
	looksAtFlights := wantsState(filter, Pending) != wantsState(filter, Firing)
	if !ok || !f.s.ownsAll() || looksAtFlights && f.leader.flags.Len() > MaxScan {
		return lookup{way: lookAtAll}
	}
	l.profiles = slices.DeleteFunc(profiles, func(n uint32) bool {
		if f.s.table.profiles[n].parked {
			return !wantsState(filter, Paused)
		}
		return !wantsState(filter, Pending)
	})
	labels, searches := filter.GetLabels(), filter.GetSearch() != ""
	asksGroups := hasRange(filter) || filter.GetRecurring() || filter.GetFailing() || filter.GetMissed()
	l.labelled = f.s.withRarestLabel(l.profiles, labels)
	switch {
	case len(labels) == 1 && !searches && !asksGroups && (!s.wantsTimers() || l.labelled.count > maxRareLabel):
		l.way = countLabelled
	case len(labels) > 0:
		l.way = lookAtLabelled
	case searches:
		l.way = lookAtAll
	case asksGroups:
		l.way = countGroups
	default:
		l.way = countProfiles
	}
	return l
}

// needsDueIndex reports whether a lookup goes through the index by due time.
func (s *survey) needsDueIndex(l *lookup) bool {
	counts := l.way == countProfiles || l.way == countLabelled
	return len(l.profiles) > 0 && (l.way == countGroups || counts && s.wantsTimers())
}

// lookUp carries out a plan, or a simpler one if it would hold the lock for too long. Called with mu held.
func (s *survey) lookUp(l *lookup) {
	if s.tryLookUp(l) {
		return
	}
	s.page = ListPage{}
	s.candidates = nil
	s.until = s.query.ByTime.GetUntil()
	if l.way == countLabelled {
		*l = lookup{way: lookAtLabelled, labelled: l.labelled}
	} else {
		*l = lookup{way: lookAtAll}
	}
	s.tryLookUp(l) // these ways copy no entries
}

// tryLookUp gives up if it would copy more than maxLockedCopies.
func (s *survey) tryLookUp(l *lookup) bool {
	var groups []dueGroup
	if s.needsDueIndex(l) {
		groups = s.groupsOf(l.profiles)
	}
	switch l.way {
	case lookAtAll:
		return true
	case lookAtLabelled:
		l.labelled = l.labelled.clone()
	case countLabelled:
		l.counted = int64(l.labelled.count)
	case countProfiles:
		for _, n := range l.profiles {
			l.counted += int64(s.f.s.table.index.refs[n])
		}
	case countGroups:
		groups = s.countGroups(l, groups)
	}
	if s.wantsTimers() && len(groups) > 0 {
		s.beginPage(l, groups)
	}
	s.correctForFlights(l)
	return l.copies <= maxLockedCopies
}

// copyOut is dueIndex.between, but yields nothing once a lookup has asked for more than maxLockedCopies.
func (l *lookup) copyOut(x *dueIndex, from dueKey, before int64) iter.Seq[dueEntry] {
	l.copies += x.count(from, before)
	if l.copies > maxLockedCopies {
		before = math.MinInt64
	}
	return x.between(from, before)
}

// groupsOf lists the groups of some profiles that have the health that the filter asks for.
func (s *survey) groupsOf(profiles []uint32) (groups []dueGroup) {
	var wrong dueGroup // either is enough
	if s.query.Filter.GetFailing() {
		wrong |= groupFailing
	}
	if s.query.Filter.GetMissed() {
		wrong |= groupMissed
	}
	for _, n := range profiles {
		for _, g := range s.f.s.due.groupsOf(n) {
			if (wrong == 0 || g.is(wrong)) && (!s.query.Filter.GetRecurring() || g.is(groupRecurs)) {
				groups = append(groups, g)
			}
		}
	}
	return groups
}

// dueRange is the range of the filter, or all times.
func (s *survey) dueRange() (from, before int64) {
	from, before = math.MinInt64, math.MaxInt64
	if filter := s.query.Filter; filter.GetHasFrom() {
		from = filter.FromMs
	}
	if filter := s.query.Filter; filter.GetHasBefore() {
		before = filter.BeforeMs
	}
	return from, before
}

// canCount reports whether the index knows which timers of a group are in the range of the filter.
func (s *survey) canCount(g dueGroup) bool {
	return !hasRange(s.query.Filter) || !g.is(groupShifting|groupFrozen)
}

// countGroups counts the timers of the groups that it can, and returns those groups. The others' are uncounted.
func (s *survey) countGroups(l *lookup, groups []dueGroup) (counted []dueGroup) {
	x := s.f.s.due
	for _, g := range groups {
		from, before := s.dueRange()
		if s.canCount(g) {
			l.counted += x.count(g.at(from), before)
			counted = append(counted, g)
			continue
		}
		if g.is(groupFrozen) {
			before = math.MaxInt64
		}
		for e := range l.copyOut(x, g.begin(), before) {
			l.uncounted = append(l.uncounted, e.slot)
		}
	}
	return counted
}

// correctForFlights tells pending and firing timers apart, which no index does.
func (s *survey) correctForFlights(l *lookup) {
	f, table := s.f, &s.f.s.table
	wantsFiring := wantsState(s.query.Filter, Firing)
	if wantsFiring == wantsState(s.query.Filter, Pending) {
		return
	}
	fits := f.reader.filterFor(s.query)
	f.leader.flags.Each(func(slot uint32, _ inflight.Flags) {
		r := table.at(slot)
		switch {
		case f.reader.stateOf(slot, &r) != Firing || table.namespace(&r) != s.namespace:
		case wantsFiring:
			l.uncounted = append(l.uncounted, slot)
		case l.way != lookAtLabelled && s.canCount(table.dueKeyOf(&r).group) && fits(noSlot, &r): // as if it were pending
			l.counted--
		}
	})
}

// beginPage considers the first timers of each group, and notes the further ones that may belong to the page.
func (s *survey) beginPage(l *lookup, groups []dueGroup) {
	x := s.f.s.due
	var rests []dueKey
	looks := maxLockedLooks
	for _, g := range groups {
		switch {
		case g.is(groupFrozen) && s.query.ByTime == nil: // the first timer of a count does not go by its position
			for e := range l.copyOut(x, g.begin(), math.MaxInt64) {
				l.unseen = append(l.unseen, dueEntry{due: math.MinInt64, slot: e.slot})
			}
		case g.is(groupShifting):
			rests = append(rests, g.begin())
		default:
			if rest, more := s.considerFirst(g, &looks); more {
				rests = append(rests, rest)
			}
		}
	}
	s.trim()
	_, before := s.dueRange()
	if s.until != nil {
		before = min(before-1, s.until.Ms) + 1
	}
	for _, rest := range rests {
		l.unseen = slices.AppendSeq(l.unseen, l.copyOut(x, rest, before))
	}
}

// considerFirst considers the timers of a group in order, until the page is full. If it has used up its looks before
// that, it returns where to go on.
func (s *survey) considerFirst(g dueGroup, looks *int) (rest dueKey, more bool) {
	f, x := s.f, s.f.s.due
	from, before := s.dueRange()
	first := g.at(from)
	if after := s.query.ByTime.GetAfter(); after != nil && after.Ms >= from {
		first.due, first.id = after.Ms, after.Name
	}
	fits := f.reader.filterFor(s.query)
	for e := range x.between(first, before) {
		if s.until != nil && x.compare(e, &dueKey{dueEntry: g.at(s.until.Ms).dueEntry, id: s.until.Name}) > 0 {
			break
		}
		if *looks == 0 {
			return dueKey{dueEntry: e, id: x.idOf(e)}, true
		}
		*looks--
		if r := f.s.table.at(e.slot); fits(e.slot, &r) {
			s.consider(&f.reader, e.slot, &r)
		}
		if len(s.candidates) > s.query.Limit && s.until == nil || len(s.candidates) > 2*s.query.Limit {
			s.trim()
		}
	}
	return dueKey{}, false
}
