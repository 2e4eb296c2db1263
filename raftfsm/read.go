package raftfsm

import (
	"cmp"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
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
	if t.found {
		st := rd.statusOf(t.slot, &t.record)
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

// noticeWaitReason is the text for a timer that waits for an earlier notice; empty if it does not wait.
func (s *state) noticeWaitReason(r *record) string {
	if earlier := s.awaitedNotice(r); earlier.found {
		return "the earlier notice " + earlier.id + " must be delivered first"
	}
	return ""
}

// finishedStatus is the status of a timer that has finished.
func (rd *reader) finishedStatus(namespace, id string, it *finishedItem) Status {
	l := it.decodeLife()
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
			record.LastError = letter.LastError
			record.Extra = letter.Extra
			record.Retry = letter.Retry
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

// statusOf is the status of a record in the table.
func (rd *reader) statusOf(slot uint32, r *record) Status {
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

// deadStatus is what Get answers for a timer of which only a dead letter is left. It has the same form as the answer
// within the retention.
func (rd *reader) deadStatus(namespace, id string) (Status, bool) {
	r := rd.s.newestLetter(namespace, id)
	if r == nil {
		return Status{}, false
	}
	r.Namespace, r.ID = strings.Clone(namespace), strings.Clone(id)
	r.Payload = nil
	r.ContentType = ""
	r.Headers = nil
	r.Labels = nil
	status := Status{Record: r, State: Dead, FinishedAt: r.Extra.Dead.AtMs, Epochs: rd.s.epochs}
	if failures := r.Extra.Failures; len(failures) > 0 {
		last := failures[len(failures)-1]
		status.DispatchedAt, status.DispatchEpoch = last.HandedMs, last.Epoch
	}
	return status, true
}

// showExceptedRuns adds to a reader's copy of a timer the holidays that its history gets only with the next run.
func (rd *reader) showExceptedRuns(r *Record) {
	x := r.Extra
	if x.GetReporting().GetKeepRuns() == 0 || x.Paused {
		return
	}
	if excepted := rd.leader.exceptedRuns(x, r.Created, rd.leader.nowIn(r.Namespace)); excepted != nil {
		e := edit{extra: x}
		e.monitored(&target{}).addRun(excepted)
	}
}

// countShownRuns counts what showExceptedRuns has added. A list shows only outcomes, and does without.
func (rd *reader) countShownRuns(r *Record) {
	for _, run := range r.Extra.GetHealth().GetRuns() {
		if SkipReason(run.SkipReason) == SkipExcepted && run.Skipped == 0 && r.Extra.Repeat != nil {
			run.Skipped = rd.leader.countExcepted(r.Extra.Repeat, run.DueMs, rd.leader.nowIn(r.Namespace))
		}
	}
}

// The due time in a record is not always the true one:
//
//   - A touched timer is stored a slack later than it is due, and only the leader knows the touches since (cmd_schedule.go).
//   - A local-time timer follows the time-zone rules that the leader has today (leader_touch.go).
//   - A frozen timer has only the time that is left: its stored due time recedes into the past.
//
// So nothing that shows, selects, counts, sorts, moves or copies timers reads record.nextDue. It asks dueOf. A place in
// a window and the end of a back-off need no care: the record holds them.
//
// Apply cannot ask, because followers must come to the same result. The leader therefore writes its answer into the
// commands that keep a due time for later (prepareKnownDue).

// dueOf is when the next delivery of a timer may start. A paused timer counts as if it were resumed now.
func (rd *reader) dueOf(slot uint32, r *record) int64 {
	p := &rd.s.table.profiles[r.profile]
	if !p.extra || !p.isTimer() {
		return r.nextDue
	}
	if p.parked {
		c := rd.s.table.body(r)
		if x := c.decodedExtra(); x.Frozen {
			return rd.leader.nowIn(p.namespace) + x.LeftMs
		}
	}
	return rd.leader.trueDue(slot, r, rd.s.table.header(r))
}

// usage is FSM.Usage.
func (rd *reader) usage(namespace string) *logv1.ShardUsage {
	answer := &logv1.ShardUsage{Shard: rd.s.shard, Index: rd.s.index}
	report := func(name string, u namespaceUsage) {
		answer.Namespaces = append(answer.Namespaces, &logv1.NamespaceUsage{
			Name:           name,
			Timers:         u.timers,
			Bytes:          u.payloadBytes,
			AttributeBytes: u.attributeBytes,
		})
	}
	all := rd.s.usages.all
	for tenant, jobs := range rd.s.sideRecords.jobs {
		if namespace != "" && namespace != tenant {
			continue
		}
		for job := range jobs {
			copies := *all[job]
			copies.timers = 0
			if copies != (namespaceUsage{}) {
				report(tenant, copies)
			}
		}
	}
	if namespace != "" {
		dead := deadLetterNamespace(namespace)
		all = map[string]*namespaceUsage{namespace: all[namespace], dead: all[dead]}
	}
	for name, u := range all {
		if u != nil && (name == namespace || !kindOf(name).isSideRecord()) {
			report(TenantOf(name), *u)
		}
	}
	return answer
}

// eachQueue is FSM.EachQueue.
func (rd *reader) eachQueue(namespace string, visit func(queue string, timers, dead int64)) {
	for n, count := range rd.s.table.index.refs {
		switch p := &rd.s.table.profiles[n]; {
		case count == 0:
		case p.namespace == namespace:
			visit(p.queue, int64(count), 0)
		case p.isDeadLetter() && TenantOf(p.namespace) == namespace:
			visit(p.queue, 0, int64(count))
		}
	}
	for key, counts := range rd.s.far.queues {
		switch key.namespace {
		case namespace:
			visit(key.queue, counts.timers, 0)
		case deadLetterNamespace(namespace):
			visit(key.queue, 0, counts.timers)
		}
	}
}
