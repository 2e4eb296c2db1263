package raftfsm

import (
	"cmp"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// reader shows timers and tells which of them a filter chooses. It asks the leader what the table cannot tell: whether a
// timer is in flight, and when it is truly due. Guarded by FSM.mu.
type reader struct {
	*liveState
	leader *leader
}

// get is FSM.Get.
func (rd *reader) get(namespace, id string) (Status, bool) {
	t := rd.s.find(namespace, id)
	if t.pending {
		st := rd.pending(t.slot, &t.record)
		rd.countShownRuns(st.Record)
		st.Epochs, st.Returned = rd.s.epochs, rd.leader.returnedOf(namespace, id, st.Record.Created)
		if st.State == Pending && len(st.Record.Extra.GetFollows()) > 0 {
			st.Waits = rd.s.noticeWaitReason(&t.record)
		}
		return st, true
	}
	it := rd.s.finishedItem(&t)
	if it == nil {
		it = rd.s.receipt(namespace, id)
		if it == nil {
			return rd.deadStatus(namespace, id)
		}
	}
	return rd.finishedStatus(namespace, id, it), true
}

// finishedStatus is the status of a timer that has finished.
func (rd *reader) finishedStatus(namespace, id string, it *finishedItem) Status {
	l := it.known()
	record := &Record{
		Namespace: strings.Clone(namespace),
		ID:        strings.Clone(id),
		Queue:     strings.Clone(it.queue),
		Due:       it.due,
		NextDue:   it.due,
		Revision:  it.revision,
		Attempt:   it.attempt,
		Created:   it.created,
	}
	if len(l.failures) > 0 || l.health != nil || l.unanswered {
		record.Extra = &logv1.Extra{Failures: l.failures, Health: l.health, AtMostOnce: l.unanswered}
	}
	if it.state == Dead {
		if letter := rd.s.letterOf(namespace, id, it.revision); letter != nil {
			record.LastError, record.Extra, record.Retry = letter.LastError, letter.Extra, letter.Retry
		}
	}
	return Status{
		Record:        record,
		State:         it.state,
		FinishedAt:    cmp.Or(l.testEnd, it.at),
		DispatchedAt:  l.dispatched,
		DispatchEpoch: l.epoch,
		Fired:         l.fired,
		Epochs:        rd.s.epochs,
		DeadRuns:      l.deadRuns,
		Returned:      rd.leader.returnedOf(namespace, id, it.created),
	}
}

// letterOf is the dead letter of a timer that died in the entry of the revision; nil if it is gone.
func (s *state) letterOf(namespace, id string, revision uint64) *Record {
	var letter *Record
	namespace = deadLetterNamespace(namespace)
	s.order.from(namespace, letterKey(revision, 0), func(slot uint32) bool {
		r := s.table.at(slot)
		if r.revision != revision || s.table.namespace(&r) != namespace {
			return false
		}
		c := s.table.body(&r)
		if c.more().GetDead().GetId() == id {
			letter = s.table.build(&r)
		}
		return letter == nil
	})
	return letter
}

// pending is the status of a record in the table.
func (rd *reader) pending(slot uint32, r *record) Status {
	st := Status{Record: rd.s.table.build(r), State: rd.stateOf(slot, r)}
	if st.State == Firing {
		st.DispatchedAt = rd.leader.flags.DispatchedAt(slot)
		if rd.leader.wasDispatched(slot) { // else under an epoch before
			st.DispatchEpoch = rd.leader.epoch
		}
	}
	if x := st.Record.Extra; x.GetRepeat() != nil {
		st.Fired, st.DeadRuns = x.Repeat.Fired, x.Repeat.DeadRuns
		rd.showExceptedRuns(st.Record)
	}
	shown := st.Record
	shown.NextDue = rd.dueOf(slot, r)
	if shown.NextDue != r.nextDue && !shown.Extra.Frozen {
		shown.Due = shown.NextDue
		if shown.Extra.Local != nil {
			shown.Extra.Local.DueMs = shown.Due
		}
	}
	return st
}

// stateOf is how far a record in the table has come.
func (rd *reader) stateOf(slot uint32, r *record) State {
	p := &rd.s.table.profiles[r.profile]
	switch {
	case p.isDeadLetter():
		return Dead
	case p.parked:
		return Paused
	case rd.leader.flags.At(slot)&inflight.InFlight != 0:
		return Firing
	}
	return Pending
}

// needOrder brings the timers of a snapshot into order, a step under the lock at a time.
func (f *FSM) needOrder() {
	for f.orderStep() {
	}
}

// orderStep says whether more timers wait.
func (f *FSM) orderStep() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.s.order.late > 0 && f.s.order.step()
}

// List returns a page of pending timers, or their number. A limit that is not positive, or above MaxPageItems, means
// MaxPageItems; a page holds at least one timer, if one is found among those that the call looks at.
func (f *FSM) List(q ListQuery) ListPage { return f.ListAtPace(q, nil) }

// ListAtPace is List with a say in how fast it goes. A count or a list by time may look at more than q.ScanLimit timers,
// to answer in one call (read_survey.go).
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

// applyLimits puts the highest value in place of a limit that is missing or too high.
func (q *ListQuery) applyLimits() {
	if q.Limit <= 0 || q.Limit > MaxPageItems {
		q.Limit = MaxPageItems
	}
	if q.ScanLimit <= 0 || q.ScanLimit > MaxScan {
		q.ScanLimit = MaxScan
	}
}

// listByID is List in the order in which the table is indexed.
func (f *FSM) listByID(q ListQuery) (page ListPage) {
	w := f.newWalk(q)
	if q.readsErrors() {
		q.ScanLimit = min(q.ScanLimit, maxErrorScan)
	}
	w.rangeAfter = 1 + q.ScanLimit/2 // a page that fills sooner has no need of it
	start, last, size, looked := w.prefix, "", 0, 0
	if q.After >= start && q.After != "" {
		start = q.After + "\x00" // the first ID behind After; no ID holds a zero byte
	}
	if !q.Count {
		page.Timers = []Status{}
	}
	stretch := min(coldStretch, q.ScanLimit+1)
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
		return deadLetterNamespace(space(q.Namespace)), ""
	case q.Finished:
		return receiptNamespace(space(q.Namespace)), q.Prefix
	}
	return space(q.Namespace), q.Prefix
}

// isOfTimers says that the query is not for dead letters, receipts or the copies of a job.
func (q ListQuery) isOfTimers() bool {
	namespace, _ := q.indexRange()
	return kindOf(namespace) == timerRecord
}

// noSlot is no number of a slot.
const noSlot = ^uint32(0)

// size is about what the timer takes in an answer, in bytes.
func (v *view) size(r *record) int {
	c, p := v.body(r), &v.profiles[r.profile]
	n := 96 + len(p.namespace) + len(c.id) + len(p.queue) + len(c.payload) + len(p.contentType) + len(c.lastError) + len(c.extra)
	return n + pairsSize(c.headers) + pairsSize(c.labels)
}

// pairsSize is about what pairs take in an answer.
func pairsSize(pairs []byte) (size int) {
	if len(pairs) == 0 {
		return 0
	}
	count, b := wire.CutUvarint(pairs)
	for range 2 * count {
		var text string
		text, b = wire.CutText(b)
		size += 4 + len(text)
	}
	return size
}

// Stats counts what the shard keeps. Finished timers and requests that are over their retention count until they are
// dropped.
func (f *FSM) Stats() Stats {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.s
	return Stats{
		Pending:      s.records() - s.paused - s.cold.paused - s.dead - s.receipts.count,
		Paused:       s.paused + s.cold.paused,
		Dead:         s.dead,
		Finished:     s.finished.Len(),
		Requests:     s.requests.Len(),
		PayloadBytes: s.payloads,
		AppliedIndex: s.index,
		Epoch:        s.epoch,
		Clock:        s.clock,
		EpochClock:   s.epochClock,
		Cold:         s.coldStats(),
	}
}

// Hash is the hash of the replicated state. It is equal on replicas at one index; see HashAt to have both.
func (f *FSM) Hash() uint64 {
	_, hash := f.HashAt()
	return hash
}

// HashAt is the index of the last entry and the hash of the state after it. It costs nothing: the hash is kept up to
// date.
func (f *FSM) HashAt() (index, hash uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.s.index, f.s.digest()
}
