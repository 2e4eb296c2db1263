package raftfsm

import (
	"cmp"
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/errorgroup"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// A survey answers most lists by time from indexes (read_survey.go). Dead letters, receipts, a prefix and a text to search for
// have no index by time. Such a list walks the IDs, and keeps the positions of the timers that come first. The router merges
// the results of all calls to all shards. The cost: each page looks at all records of its namespace and prefix.

// scanStep is how many records a list by time looks at before it lets go of the lock.
const scanStep = 256

// Position is the place of a listed timer in a list by time.
func (s Status) Position() *logv1.ListPosition {
	switch id, x := s.Record.ID, s.Record.Extra; {
	case s.FinishedAt != 0:
		return &logv1.ListPosition{Ms: s.FinishedAt, Name: id}
	case x.GetDead() != nil:
		return &logv1.ListPosition{Ms: x.Dead.AtMs, Name: letterName(id, x.Dead.Id)}
	case x.GetFrozen():
		return &logv1.ListPosition{Ms: frozenPosition(x), Name: id}
	}
	return &logv1.ListPosition{Ms: s.Record.NextDue, Name: s.Record.ID}
}

// frozenPosition puts frozen timers last, by their time left. Their due times move with the clock, so by those they would
// come again on every page.
func frozenPosition(x *logv1.Extra) int64 { return maxDueMillis + 1 + max(x.LeftMs, 0) }

// letterName orders the dead letters of one millisecond. Two shards may use the same key, but not for the same timer.
func letterName(key, id string) string { return key + "/" + id }

// Compare orders two positions as the query's list by time does.
func (q ListQuery) Compare(a, b *logv1.ListPosition) int {
	order := cmp.Or(cmp.Compare(a.Ms, b.Ms), strings.Compare(a.Name, b.Name))
	if q.Dead || q.Finished {
		return -order
	}
	return order
}

// timeScan is one call's part of a list by time.
type timeScan struct {
	*walk
	page ListPage
	// candidates may belong to the page. No timer behind until does; until is nil while that is not known.
	candidates []candidate
	until      *logv1.ListPosition
}

// candidate is a record by its key in the index.
type candidate struct {
	key      string
	position *logv1.ListPosition
}

// listByTime is List for a query with ByTime. The page's More and Last are about the walk through the index.
func (f *FSM) listByTime(q ListQuery) ListPage {
	scan := &timeScan{walk: f.newWalk(q), until: q.ByTime.Until, page: ListPage{More: true, Last: q.After}}
	for left := q.ScanLimit; left > 0 && scan.page.More; left -= scanStep {
		scan.step(min(left, scanStep))
		if len(scan.candidates) > 2*q.Limit {
			scan.trim()
		}
	}
	scan.trim()
	scan.fillPage()
	return scan.page
}

// step looks at so many records behind the page's Last.
func (s *timeScan) step(records int) {
	start := s.prefix
	if s.page.Last != "" {
		start = max(start, s.page.Last+"\x00")
	}
	s.page.More = false
	s.from(start, records+1, func(t *visited) bool {
		if records == 0 {
			s.page.More = true
			return false
		}
		records--
		s.page.Last = t.id
		if t.fits() {
			s.consider(t.in, t.slot, &t.record)
		}
		return true
	})
	s.page.Last = strings.Clone(s.page.Last)
}

// consider counts a record that fits, and keeps it if it may belong to the page. Called with mu held.
func (s *timeScan) consider(in *reader, slot uint32, r *record) {
	t := &in.s.table
	s.page.Count++
	if !s.wantsTimers() {
		return
	}
	ms, name := s.positionOf(in, slot, r)
	if s.query.ByTime.GetGroupErrors() {
		s.page.Groups.Add(errorgroup.Of(t.body(r).lastError), 1, ms)
	}
	position := logv1.ListPosition{Ms: ms, Name: name}
	if after := s.query.ByTime.GetAfter(); after != nil && s.query.Compare(&position, after) <= 0 {
		return
	}
	if s.until != nil && s.query.Compare(&position, s.until) > 0 {
		return
	}
	s.candidates = append(s.candidates, candidate{
		key:      string(t.id(r)),
		position: &logv1.ListPosition{Ms: ms, Name: strings.Clone(name)},
	})
}

// wantsTimers is false for a survey that only counts.
func (s *timeScan) wantsTimers() bool { return s.query.ByTime != nil || s.query.First }

// positionOf is Status.Position for a record; but the first timer of a count goes by its due time even if it is frozen.
// The name may lie in the table. Called with mu held.
func (s *timeScan) positionOf(in *reader, slot uint32, r *record) (ms int64, name string) {
	t := &in.s.table
	switch {
	case s.query.Dead:
		c := t.body(r)
		id, died := c.death()
		return died, letterName(c.id, id)
	case s.query.Finished:
		c := t.body(r)
		return c.created, c.id // a receipt is created when its timer finishes
	case t.profiles[r.profile].parked && s.query.ByTime != nil:
		c := t.body(r)
		if x := c.more(); x.GetFrozen() {
			return frozenPosition(x), c.id
		}
	}
	return in.dueOf(slot, r), wire.AsText(t.id(r))
}

// trim sorts the candidates and drops those that the page has no room for.
func (s *timeScan) trim() {
	slices.SortFunc(s.candidates, func(a, b candidate) int { return s.query.Compare(a.position, b.position) })
	if len(s.candidates) > s.query.Limit {
		s.candidates = s.candidates[:s.query.Limit]
		s.until = s.candidates[s.query.Limit-1].position
		s.page.End = s.until
	}
}

// fillPage reads the candidates, and leaves the cold ones where they are. It leaves out those that have gone, moved or
// ceased to fit since they were seen.
func (s *timeScan) fillPage() {
	s.byLabel = false // their IDs find them sooner
	size, full := 0, false
	for i, c := range s.candidates {
		s.at(c.key, func(t *visited) {
			if !t.fits() {
				return
			}
			if ms, name := s.positionOf(t.in, t.slot, &t.record); ms != c.position.Ms || name != c.position.Name {
				return
			}
			size += t.size()
			full = len(s.page.Timers) > 0 && size > MaxPageBytes
			if !full {
				s.page.Timers = append(s.page.Timers, s.statusOf(t))
			}
		})
		if full {
			s.page.End = s.candidates[i-1].position
			return
		}
	}
}

// statusOf is the status of a record, or of the timer whose receipt it is. Called with mu held.
func (s *timeScan) statusOf(t *visited) Status {
	if !s.query.Finished {
		return s.show(t)
	}
	c := s.f.s.table.body(&t.record)
	status := s.f.reader.finishedStatus(space(s.query.Namespace), t.id, finishedFrom(c.more().Receipt))
	status.Epochs, status.Returned = nil, nil
	return status
}
