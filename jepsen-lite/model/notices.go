package model

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/poll"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// A notice is a timer that the cluster creates. Each comparison looks at those that are new, and finds the period of a
// timer's health (health.go) that accounts for each. They stay in their queue until a step takes them, so they meet
// every event, and later notices of their kind.

const (
	// noticeQueue gets all notices, and nothing else. noNotices turns the default of a namespace off.
	noticeQueue = "ops"
	noNotices   = "none"
	noticeLabel = "carillon.notice"
)

// noticeKind indexes noticeKinds.
type noticeKind int

const (
	failingNotice noticeKind = iota
	deadNotice
	missedNotice
	recoveredNotice
)

var noticeKinds = [...]string{"failing", "dead", "missed", "recovered"}

// noticeState is what a period has told and has to tell.
type noticeState struct {
	// open has the kinds that are not raised again, owed counts the notices that must come, and seen those that have.
	open       [len(noticeKinds)]bool
	owed, seen [len(noticeKinds)]int
	// succeeded says that a success has ended the period, and recovers that the timer had notices then.
	succeeded, recovers bool
	// overtaken is true if a notice of the period was replaced before the run could see it.
	overtaken bool
}

// notice is one that the run has seen.
type notice struct {
	kind noticeKind
	// life is that of the timer which it is about.
	life *period
	// waits is true if it has been neither acked nor replaced.
	waits bool
}

// noticePayload has the fields that the model checks.
type noticePayload struct {
	Kind, ID, Replaces, Error, Reason string
	At                                time.Time
	LastSuccess                       time.Time `json:"last_success"`
}

func isNotice(status *carillonv1.TimerStatus) bool { return status.Timer.Labels[noticeLabel] != "" }

// raise expects a notice, unless the last of its kind is still open.
func (t *timer) raise(kind noticeKind) {
	if t.notifies() && !t.open[kind] {
		t.open[kind] = true
		t.owed[kind]++
	}
}

// expectMissedNotice is called when the timer is known to have been missed in its period.
func (t *timer) expectMissedNotice() {
	if t.notifies() && !t.reconfigured {
		t.owed[missedNotice] = 1
	}
}

// accountsFor reports whether a notice which has not been seen before may be one of the period.
func (p *period) accountsFor(kind noticeKind, payload noticePayload) bool {
	samePeriod := p.lastSuccess.contains(payload.LastSuccess.UnixMilli()) || p.lastSuccess.empty() && payload.LastSuccess.IsZero()
	switch {
	case p.timerID != payload.ID || !samePeriod:
		return false
	case kind == missedNotice:
		return p.seen[kind] == 0 && p.mayMiss.contains(payload.At.UnixMilli())
	case kind == recoveredNotice:
		return p.seen[kind] == 0 && p.recovers
	}
	return p.seen[kind] < p.owed[kind]
}

// checkComplete checks that the period has had all its notices, and a recovery only after one of them.
func (p *period) checkComplete() error {
	if p.overtaken {
		return nil
	}
	owed := p.owed
	if p.recovers && (p.open[failingNotice] || p.open[deadNotice] || p.seen[missedNotice] > 0) {
		owed[recoveredNotice] = 1
	}
	for kind, name := range noticeKinds {
		if p.seen[kind] < owed[kind] {
			return fmt.Errorf("%s has had no notice %s", p.timerID, name)
		}
	}
	if p.seen[recoveredNotice] > owed[recoveredNotice] {
		return fmt.Errorf("%s has recovered, and nothing was wrong", p.timerID)
	}
	return nil
}

// compareNotices checks that there is exactly one notice for each change of a timer's health, and that none is lost.
func (r *run) compareNotices(t *tenant, listed map[string]*carillonv1.TimerStatus) error {
	var differences []error
	for _, id := range slices.Sorted(maps.Keys(listed)) {
		status := listed[id]
		switch known := t.notices[id]; {
		case !isNotice(status):
		case known == nil:
			if err := t.adoptNotice(status.Timer); err != nil {
				differences = append(differences, fmt.Errorf("%w: %s %s", err, id, status.Timer.Payload))
			} else {
				r.note("  notice %s %s", id, status.Timer.Payload)
			}
		case !known.waits:
			differences = append(differences, fmt.Errorf("%s is there again", id))
		}
	}
	latest := map[notice]string{}
	for _, id := range t.waitingNotices() {
		if listed[id] == nil {
			differences = append(differences, fmt.Errorf("%s is gone", id))
		}
		if earlier, found := latest[*t.notices[id]]; found {
			differences = append(differences, fmt.Errorf("%s has not replaced %s", id, earlier))
		}
		latest[*t.notices[id]] = id
	}
	for _, p := range t.periods {
		differences = append(differences, p.checkComplete())
	}
	return errors.Join(differences...)
}

// adoptNotice checks a notice that the run has not seen before, and counts it for its period.
func (t *tenant) adoptNotice(timer *carillonv1.Timer) error {
	var payload noticePayload
	if err := json.Unmarshal(timer.Payload, &payload); err != nil {
		return err
	}
	kind := noticeKind(slices.Index(noticeKinds[:], payload.Kind))
	switch {
	case kind < 0 || timer.Labels[noticeLabel] != payload.Kind || !strings.HasPrefix(timer.Id, payload.ID+"/"+payload.Kind+"@"):
		return errors.New("ID, label and payload of a notice disagree")
	case timer.GetQueue() != noticeQueue || timer.Notify != "" || timer.Retry.GetMaxAttempts() != 0:
		return errors.New("a notice is for its queue, never gives up, and has no notices itself")
	case kind == missedNotice && payload.Reason == "", kind <= deadNotice && payload.Error == "":
		return errors.New("a notice does not say why")
	}
	for i, p := range slices.Backward(t.periods) {
		if !p.accountsFor(kind, payload) {
			continue
		}
		p.seen[kind]++
		t.notices[timer.Id] = &notice{kind: kind, life: p.life, waits: true}
		return t.replaceNotice(payload.Replaces, t.notices[timer.Id], t.periods[:i])
	}
	return errors.New("no change of a timer's health accounts for a notice")
}

// replaceNotice takes away the notice with an ID, if there is one, in whose place another has come.
func (t *tenant) replaceNotice(id string, by *notice, earlier []*period) error {
	if id == "" {
		return nil
	}
	if replaced := t.notices[id]; replaced != nil {
		if *replaced != *by {
			return poll.Final(errors.New("a notice replaces one that is of another timer or kind, or does not wait"))
		}
		replaced.waits = false
		return nil
	}
	found := false
	for _, p := range earlier {
		if p.life == by.life {
			p.overtaken = true
			found = true
		}
	}
	if !found {
		return poll.Final(errors.New("a notice replaces one that has never been"))
	}
	for _, known := range t.notices {
		if known != by && *known == *by {
			known.waits = false // the notice that the run has not seen has replaced it
		}
	}
	return nil
}

func (t *tenant) waitingNotices() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(t.notices)), func(id string) bool { return !t.notices[id].waits })
}

// outage fails the deliveries of a queue several times in a row, which single answers rarely do.
func outage(ctx context.Context, r *run, t *tenant) error {
	queue := pick(r, queueNames...)
	for range 3 {
		before := len(t.inFlight)
		if _, err := r.receiveOnce(ctx, t, queue, 5, len(t.owed(queue, now()+1)) > 0); err != nil {
			return err
		}
		for _, d := range slices.Clone(t.inFlight[before:]) {
			nack := &carillonv1.Nack{Token: d.token, Delay: protoDuration(1), Error: d.note()}
			if err := r.settle(ctx, t, d, nack); err != nil {
				return err
			}
		}
		if err := r.compare(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

// takeNotices receives notices until all that wait have come, and acks them.
func takeNotices(ctx context.Context, r *run, t *tenant) error {
	owed := t.waitingNotices()
	return poller.Retry(ctx, func() error {
		owed = slices.DeleteFunc(owed, func(id string) bool { return !t.notices[id].waits })
		if len(owed) == 0 {
			return nil
		}
		request := &carillonv1.ReceiveRequest{Namespace: t.namespace, Queue: noticeQueue, Max: 100, Wait: protoDuration(2 * second)}
		response, _, err := ask(ctx, r, carillonv1.DeliveriesClient.Receive, request)
		if err != nil {
			return poll.Final(err)
		}
		if err := r.compare(ctx, t); err != nil { // some may be new
			return poll.Final(err)
		}
		for _, d := range response.Deliveries {
			if err := r.ackNotice(ctx, t, d); err != nil {
				return poll.Final(err)
			}
		}
		return fmt.Errorf("a consumer waits and does not get %s", strings.Join(owed, ", "))
	})
}

func (r *run) ackNotice(ctx context.Context, t *tenant, d *carillonv1.Delivery) error {
	known := t.notices[d.Id]
	if known == nil {
		return fmt.Errorf("%s was delivered, and is in no list", d.Id)
	}
	retries := r.retries
	done, _, err := r.ack(ctx, "", d.Token)
	r.note("ack of %s -> counted %v", d.Id, done)
	if done && !known.waits {
		return fmt.Errorf("%s was acked after it had been acked or replaced", d.Id)
	}
	if done || r.retries > retries {
		known.waits = false
	}
	return err
}
