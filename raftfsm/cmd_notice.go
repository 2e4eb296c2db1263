package raftfsm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/stablejson"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// A notice tells of a change in a timer's health. It is an ordinary timer, created on the same shard by the entry that
// makes the change. So there is exactly one for each change, whatever leader dies.
//
// No quota can refuse a notice. A timer that fails and recovers in turn would fill the memory with them while nobody
// takes any, so each takes the place of the last of its kind.

// NoticeKind is what a notice tells. The numbers are in the log.
type NoticeKind uint32

// The kinds. Each of the first three is raised once, until a success raises the last.
const (
	NoticeFailing NoticeKind = iota
	NoticeDead
	NoticeMissed
	NoticeRecovered
	noticeKinds
)

// String is the word in the ID, the label and the payload of a notice.
func (k NoticeKind) String() string {
	return [noticeKinds]string{"failing", "dead", "missed", "recovered"}[k]
}

// NoticeLabel is the label that marks a notice. Its value is the kind.
const NoticeLabel = "carillon.notice"

func (k NoticeKind) labels() []*Pair { return []*Pair{{Key: NoticeLabel, Value: k.String()}} }

// MaxNotifyingIDBytes bounds the ID of a timer with notices, since theirs begin with it.
const MaxNotifyingIDBytes = MaxIDBytes - len("{}/recovered@") - len("99999999999999")

// CanNotify reports whether the notices of a schedule's timer, and of its runs, can have IDs on its shard.
func CanNotify(m *logv1.Schedule) bool {
	id := m.Id
	if m.Extra.GetRepeat().GetOverlap() == overlapAllow {
		id, _ = childID(id, maxDueMillis) // empty if there is none
	}
	_, ok := noticeID(id, NoticeRecovered, 0)
	return ok && id != "" && len(id) <= MaxNotifyingIDBytes
}

// noticeID is the ID of a notice about a timer. It is not ok if no such ID is on the timer's shard.
func noticeID(timer string, kind NoticeKind, number int64) (id string, ok bool) {
	id = timer
	if hashTag(timer) == timer {
		id = "{" + timer + "}"
	}
	id += "/" + kind.String() + "@" + strconv.FormatInt(number, 10)
	return id, len(id) <= MaxIDBytes && hashTag(id) == hashTag(timer)
}

func (e *edit) notifies() bool { return e.extra.Reporting.GetNotify().GetQueue() != "" }

// lastNotice finds what a timer remembers of its last notice of a kind; nil if it has had none.
func lastNotice(health *logv1.Health, kind NoticeKind) *logv1.Notice {
	for _, notice := range health.GetNotices() {
		if notice.Kind == uint32(kind) {
			return notice
		}
	}
	return nil
}

// raise creates a notice about a run, unless the last of its kind is still open.
func (sm *machine) raise(m monitored, kind NoticeKind, run *logv1.Run) {
	last := lastNotice(m.health, kind)
	if !m.notifies() || last.GetOpen() {
		return
	}
	t, number, ok := sm.s.placeForNotice(&m.target, kind, max(sm.s.now(), last.GetNumber()+1))
	if !ok {
		return // only a redriven run that has outlived its recurring timer can have too long an ID
	}
	content := noticeContent{kind: kind, timer: m, run: run, at: sm.s.now()}
	if last == nil {
		last = &logv1.Notice{Kind: uint32(kind)}
		m.health.Notices = append(m.health.Notices, last)
	} else {
		content.replaces = sm.withdrawNotice(&m.target, kind, last.Number)
	}
	notify := m.extra.Reporting.Notify
	extra := &logv1.Extra{Webhook: notify.Webhook, Retention: m.extra.Retention, Follows: sm.s.pendingNotices(m)}
	last.Number, last.Open = number, kind != NoticeRecovered
	sm.create(&t, &command{namespace: t.namespace, id: t.id}, &logv1.Schedule{
		DueMs:       sm.s.now(),
		Queue:       notify.Queue,
		Payload:     content.payload(),
		ContentType: "application/json",
		Labels:      kind.labels(),
		Extra:       extra,
	})
	sm.observer.noticeRaised(kind)
}

// pendingNotices returns the IDs of a timer's notices that are still on their way to its present target.
func (s *state) pendingNotices(m monitored) (ids []string) {
	notify := m.extra.Reporting.Notify
	for _, notice := range m.health.Notices {
		kind := NoticeKind(notice.Kind)
		id, _ := noticeID(m.target.id, kind, notice.Number)
		t := s.find(m.target.namespace, id)
		if !s.isNotice(&t, kind) {
			continue
		}
		if e := s.edit(&t); e.profile.queue == notify.Queue && e.extra.Webhook == notify.Webhook {
			ids = append(ids, id)
		}
	}
	return ids
}

// placeForNotice finds the first ID, from a number on, that no timer has or is remembered to have had.
func (s *state) placeForNotice(about *target, kind NoticeKind, from int64) (t target, number int64, ok bool) {
	for number = from; ; number++ {
		id, ok := noticeID(about.id, kind, number)
		if !ok {
			return target{}, 0, false
		}
		t = s.find(about.namespace, id)
		if !t.found && s.finishedItem(&t) == nil {
			return t, number, true
		}
	}
}

// withdrawNotice removes an earlier notice that nobody has acked, or its dead letter. It returns its ID if there was one.
func (sm *machine) withdrawNotice(about *target, kind NoticeKind, number int64) (id string) {
	id, _ = noticeID(about.id, kind, number)
	if t := sm.s.find(about.namespace, id); sm.s.isNotice(&t, kind) {
		const mayBeInFlight = true // only the leader could tell
		sm.end(&t, nil, Cancelled, mayBeInFlight, life{})
		return id
	}
	letter := sm.s.newestLetter(about.namespace, id)
	if letter == nil {
		return ""
	}
	t := sm.s.find(letter.Namespace, letter.ID)
	if !sm.s.isNotice(&t, kind) {
		return ""
	}
	sm.s.remove(&t)
	return id
}

// isNotice tells a notice, or its dead letter, from a client's timer that has taken its ID.
func (s *state) isNotice(t *target, kind NoticeKind) bool {
	return t.found && wire.HasPairs(s.table.body(&t.record).labels, kind.labels())
}

// inheritNotices lets a timer that replaces another withdraw the other's notices. A full namespace can still replace its
// timers, so each replacement would otherwise add notices past the quota. None is open: the new timer has not failed.
func (s *state) inheritNotices(replaced *target, m *logv1.Schedule) {
	if !s.table.profiles[replaced.record.profile].extra {
		return
	}
	notices := s.edit(replaced).extra.Health.GetNotices()
	if len(notices) == 0 {
		return
	}
	for _, notice := range notices {
		notice.Open = false
	}
	m.Extra = cmp.Or(m.Extra, &logv1.Extra{})
	m.Extra.Health = &logv1.Health{Notices: notices}
}

// raiseRecovered closes the open notices of a timer whose run has succeeded, and says so if there were any.
func (sm *machine) raiseRecovered(m monitored, run *logv1.Run) {
	if !slices.ContainsFunc(m.health.Notices, (*logv1.Notice).GetOpen) {
		return
	}
	for _, notice := range m.health.Notices {
		notice.Open = false
	}
	sm.raise(m, NoticeRecovered, run)
}

// reviveNotices is for the health of a dead letter that is redriven. The timer is failing until it succeeds, and may die
// again.
func reviveNotices(health *logv1.Health) {
	dead := lastNotice(health, NoticeDead)
	if !dead.GetOpen() {
		return
	}
	dead.Open = false
	if failing := lastNotice(health, NoticeFailing); failing != nil {
		failing.Open = true
		return
	}
	health.Notices = append(health.Notices, &logv1.Notice{Kind: uint32(NoticeFailing), Open: true})
}

// mayRaiseNotice reports whether a failed attempt of a timer may create a notice.
func (e *edit) mayRaiseNotice() bool {
	return e.notifies() && !lastNotice(e.extra.Health, NoticeFailing).GetOpen()
}

// The payload of a notice is replicated state: all replicas must write the same bytes for an entry, in every later
// version too. So a change here needs a feature level.

// noticeContent is what a notice tells.
type noticeContent struct {
	kind  NoticeKind
	timer monitored
	run   *logv1.Run
	at    int64
	// replaces is the ID of the notice that was withdrawn for this one; empty if none was.
	replaces string
}

// payload is a JSON object. Fields without a value are left out.
func (n noticeContent) payload() []byte {
	timer, health := n.timer, n.timer.health
	var o stablejson.Object
	o.Text("kind", n.kind.String())
	o.Text("text", n.sentence())
	o.Text("namespace", timer.target.namespace)
	o.Text("id", timer.target.id)
	o.Text("queue", PublicQueue(timer.profile.queue)) // of a webhook the origin, which has no credentials
	o.Instant("at", n.at)
	o.Instant("due", n.run.DueMs)
	o.Number("attempts", int64(n.run.Attempts))
	o.Number("failures_in_a_row", health.FailuresInARow)
	o.Instant("last_success", health.LastSuccessMs)
	if health.FailuresInARow > 0 {
		o.Text("error", health.LastFailureError)
	}
	if n.kind == NoticeMissed {
		o.Text("reason", health.Missed.Reason)
	}
	o.Text("replaces", n.replaces)
	return o.Close()
}

// sentence is the notice for people. Chat services show the field that has it.
func (n noticeContent) sentence() string {
	health := n.timer.health
	name := "Timer " + n.timer.target.id
	if namespace := n.timer.target.namespace; namespace != DefaultNamespace {
		name += " in namespace " + namespace
	}
	switch n.kind {
	case NoticeFailing:
		return name + " is failing. " + failuresText(health)
	case NoticeDead:
		return name + " has left a dead letter. " + failuresText(health)
	case NoticeMissed:
		return name + " has missed its run of " + stablejson.InstantText(n.run.DueMs) + ": " + health.Missed.Reason
	}
	return name + " has recovered."
}

// failuresText says how many attempts have failed since the last success, and how.
func failuresText(health *logv1.Health) string {
	text := "1 attempt has failed"
	if health.FailuresInARow > 1 {
		text = fmt.Sprintf("%d attempts have failed", health.FailuresInARow)
	}
	if health.LastFailureError != "" {
		text += ": " + health.LastFailureError
	}
	return text
}
