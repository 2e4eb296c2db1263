package raftfsm

import (
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/errorgroup"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// List returns a page of pending timers, or their number. A limit that is not positive, or above MaxPageItems, means
// MaxPageItems; a page holds at least one timer, if one is found among those that the call looks at.
func (f *FSM) List(q ListQuery) ListPage { return f.ListAtPace(q, nil) }

// ListAtPace is List with a say in how fast it goes. A count or a list by time may look at more than q.ScanLimit timers,
// to answer in one call (scan_survey.go).
func (f *FSM) ListAtPace(q ListQuery, pace Pace) ListPage {
	q.applyLimits()
	if q.After == "" && (q.Count || q.ByTime != nil) {
		if page, ok := f.survey(q, pace); ok {
			return page
		}
	}
	f.needOrder()
	if q.ByTime != nil {
		return f.listByTime(q)
	}
	return f.listByID(q)
}

// stepCounter counts the timers of a read, and calls its Pace once for every scanStep of them. A nil Pace never ends a
// read.
type stepCounter struct {
	pace    Pace
	timers  int
	stopped bool
}

// next counts a timer, and reports whether the read goes on.
func (p *stepCounter) next() bool {
	p.timers++
	if p.timers%scanStep == 0 {
		return p.rest()
	}
	return !p.stopped
}

// rest ends a step, and reports whether the read goes on.
func (p *stepCounter) rest() bool {
	if p.pace != nil && !p.stopped {
		p.stopped = !p.pace.Rest()
	}
	return !p.stopped
}

// needOrder brings the timers of a snapshot into order, a step under the lock at a time.
func (f *FSM) needOrder() {
	for f.orderStep() {
	}
}

// orderStep reports whether more timers wait.
func (f *FSM) orderStep() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.s.order.late > 0 && f.s.order.step()
}

// listByID is List in the order in which the table is indexed.
func (f *FSM) listByID(q ListQuery) (page ListPage) {
	w := f.newWalk(q)
	if q.readsErrors() {
		q.ScanLimit = min(q.ScanLimit, maxErrorScan)
	}
	w.rangeAfter = 1 + q.ScanLimit/2 // a page that fills sooner has no need of it
	start := w.prefix
	last := ""
	size := 0
	looked := 0
	if q.After >= start && q.After != "" {
		start = q.After + "\x00" // the first ID behind After; no ID holds a zero byte
	}
	if !q.Count {
		page.Timers = []Status{}
	}
	stretch := min(farStretch, q.ScanLimit+1)
	if q.Filter == nil && !q.Count {
		stretch = min(stretch, q.Limit+1)
	}
	w.from(start, stretch, func(t *visited) bool {
		looked++
		switch {
		case looked > q.ScanLimit:
			page.More = true
		case !t.fits():
		case q.Count:
			page.Count++
			if q.First {
				w.keepIfFirst(t, &page)
			}
		default:
			reached := q.Bytes > 0 && size >= q.Bytes
			size += t.size()
			page.More = len(page.Timers) == q.Limit || reached || size > MaxPageBytes && len(page.Timers) > 0
			if !page.More {
				page.Timers = append(page.Timers, w.show(t))
			}
		}
		if !page.More {
			last = t.id
		}
		return !page.More
	})
	if page.More {
		page.Last = strings.Clone(last)
	}
	return page
}

// keepIfFirst makes a timer the only one of a page if it is due before the one that is there.
func (w *walk) keepIfFirst(t *visited, page *ListPage) {
	if len(page.Timers) > 0 {
		if t.in.dueOf(t.slot, &t.record) >= page.Timers[0].Record.NextDue {
			return
		}
		w.unshow(page.Timers[0])
	}
	page.Timers = []Status{w.show(t)}
}

// indexRange is where the records of a query lie in the index: their namespace, and what their keys begin with.
func (q ListQuery) indexRange() (namespace, prefix string) {
	switch {
	case q.Dead:
		return deadLetterNamespace(namespaceOrDefault(q.Namespace)), ""
	case q.Finished:
		return receiptNamespace(namespaceOrDefault(q.Namespace)), q.Prefix
	}
	return namespaceOrDefault(q.Namespace), q.Prefix
}

// isOfTimers reports whether the query is not for dead letters or side records.
func (q ListQuery) isOfTimers() bool {
	namespace, _ := q.indexRange()
	return kindOf(namespace) == timerRecord
}

// A survey answers most lists by time from indexes (scan_survey.go). Dead letters, receipts, a prefix and a text to
// search for have no index by time. Such a list walks the IDs, and keeps the positions of the timers that come first.
// The router merges the results of all calls to all shards. The cost: each page looks at all records of its namespace
// and prefix.

// scanStep is how many records a list by time looks at before it lets go of the lock.
const scanStep = 256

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
		if x := c.decodedExtra(); x.GetFrozen() {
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

// fillPage reads the candidates, and leaves the far ones where they are. It leaves out those that have gone, moved or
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
	status := s.f.reader.finishedStatus(namespaceOrDefault(s.query.Namespace), t.id, finishedFrom(c.decodedExtra().Receipt))
	status.Epochs, status.Returned = nil, nil
	return status
}
