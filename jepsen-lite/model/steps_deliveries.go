package model

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/carillon-timers/carillon/jepsen-lite/poll"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// settled is how long after a change the run expects a timer to have its place in the order of deliveries.
const settled = 2 * second

// receive asks for a few deliveries of one queue and leaves them in flight. If the model has one to deliver, one must come.
func receive(ctx context.Context, r *run, t *tenant) error {
	queue, most := pick(r, queueNames...), pick[int32](r, 1, 1, 2, 5)
	return poller.Retry(ctx, func() error {
		owed := t.owed(queue, now())
		count, err := r.receiveOnce(ctx, t, queue, most, len(owed) > 0)
		if err != nil {
			return poll.Final(err)
		}
		if count == 0 && len(owed) > 0 {
			return notDelivered(owed)
		}
		return nil
	})
}

// drain answers all that is in flight, then receives and acks until each timer that was due at its start has come.
func drain(ctx context.Context, r *run, t *tenant) error {
	start := now()
	for _, queue := range queueNames {
		err := poller.Retry(ctx, func() error {
			for len(t.inFlight) > 0 {
				if err := r.settle(ctx, t, t.inFlight[0], nil); err != nil {
					return poll.Final(err)
				}
			}
			owed := t.owed(queue, start)
			if len(owed) == 0 {
				return nil
			}
			if _, err := r.receiveOnce(ctx, t, queue, 100, true); err != nil {
				return poll.Final(err)
			}
			return notDelivered(owed)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// owed returns the timers of a queue that must be delivered.
func (t *tenant) owed(queue string, at millis) []*timer {
	return t.all(func(tm *timer) bool { return tm.queue == queue && t.mustDeliver(tm, at) })
}

func notDelivered(owed []*timer) error {
	var names []string
	for _, tm := range owed {
		names = append(names, fmt.Sprintf("%s (%v)", tm.id, tm))
	}
	return fmt.Errorf("a consumer waits and does not get %s", strings.Join(names, ", "))
}

// receiveOnce makes one call of Receive, and checks each delivery against the model.
func (r *run) receiveOnce(ctx context.Context, t *tenant, queue string, most int32, expected bool) (int, error) {
	request := &carillonv1.ReceiveRequest{Namespace: t.namespace, Queue: queue, Max: most}
	if expected {
		request.Wait = protoDuration(2 * second)
	}
	response, at, err := ask(ctx, r, carillonv1.DeliveriesClient.Receive, request)
	if err != nil {
		return 0, err
	}
	r.note("%s -> %d deliveries", compact(request), len(response.Deliveries))
	if len(response.Deliveries) > int(most) {
		return 0, errors.New("there are more deliveries than were asked for")
	}
	return len(response.Deliveries), r.accept(ctx, t, queue, response.Deliveries, at)
}

// accept checks what a consumer of a queue has got in an interval, and puts it in flight. It answers children and
// at-most-once runs at once.
func (r *run) accept(ctx context.Context, t *tenant, queue string, deliveries []*carillonv1.Delivery, at interval) error {
	for _, tm := range t.all(func(tm *timer) bool { return tm.state == pending && tm.queue == queue }) {
		tm.noteJudged(at)
	}
	for _, d := range deliveries {
		r.note("  %s due %s, attempt %d, dispatched %s", d.Id, show(instantOf(d.Due)), d.Attempt, show(instantOf(d.HandedOut)))
		if err := t.receive(d, queue, r.cluster.shards, at); err != nil {
			return fmt.Errorf("%s was delivered, but %w", d.Id, err)
		}
		if isFamily(d.Id) {
			if err := r.answerChild(ctx, t, d); err != nil {
				return err
			}
		} else if tm := t.timer(d.Id); tm.atMostOnce {
			if err := r.answerSent(ctx, t, tm, d, at); err != nil {
				return err
			}
		}
	}
	return nil
}

// answerSent acks or nacks an at-most-once run that was sent in an interval, or leaves its outcome unknown.
func (r *run) answerSent(ctx context.Context, t *tenant, tm *timer, sent *carillonv1.Delivery, at interval) error {
	d := &delivery{id: tm.id, token: sent.Token, dispatched: instantOf(sent.HandedOut)}
	run := endedRun{due: instantOf(sent.Due), ended: at, attempts: 1, outcome: runSent, note: anyNote}
	if tm.succeedWithin != 0 || r.chance(0.7) { // the model follows no deadline of a timer that has ended
		nack, retries := r.drawNack(d), r.retries
		done, answered, err := r.sendAnswer(ctx, d, nack)
		if err != nil {
			return err
		}
		if done != tm.monitored() && r.retries == retries {
			return fmt.Errorf("the answer for %s should count if and only if its health is kept; it is %v", tm.id, tm)
		}
		run.ended, run.outcome, run.note = answered, runSucceeded, d.note()
		if nack != nil {
			run.outcome, run.note = runFailed, nack.Error
		}
	}
	t.settleSent(tm, run, at)
	return nil
}

// receive checks that the model allows a delivery, and puts it in flight.
func (t *tenant) receive(d *carillonv1.Delivery, queue string, shards int, at interval) error {
	if t.queues[queue].paused {
		return errors.New("its queue is paused")
	}
	if err := t.queues[queue].countForRate(instantOf(d.HandedOut)); err != nil {
		return err
	}
	if isFamily(d.Id) {
		return t.receiveChild(d)
	}
	tm := t.timer(d.Id)
	if tm.delivery != nil && tm.delivery.inDoubt {
		tm.delivery = nil
	}
	err := errors.Join(t.checkDelivery(tm, d, queue), t.checkKey(tm, d), t.checkLimits(tm), t.checkOrder(tm, shards, at))
	if err != nil {
		return fmt.Errorf("%w; it is %v", err, tm)
	}
	q := t.queues[queue]
	q.used[tm.key] = true
	q.spent[tm.key] = q.oncePerKey
	if tm.atMostOnce {
		return nil
	}
	tm.delivery = &delivery{
		id:         tm.id,
		queue:      queue,
		key:        tm.key,
		token:      d.Token,
		due:        instantOf(d.Due),
		dispatched: instantOf(d.HandedOut),
		limits:     q.limits,
	}
	t.inFlight = append(t.inFlight, tm.delivery)
	return nil
}

func (t *tenant) checkDelivery(tm *timer, d *carillonv1.Delivery, queue string) error {
	dispatchedAt, due := instantOf(d.HandedOut), instantOf(d.Due)
	firstOfRun := tm.rule.recurs() && tm.attempts == 0
	switch {
	case tm.state != pending || tm.delivery != nil:
		return errors.New("it is not waiting for a delivery")
	case queue != tm.queue || string(d.Payload) != tm.payload || d.Attempt != tm.attempts+1:
		return fmt.Errorf("it should be in queue %s with payload %s", tm.queue, tm.payload)
	case d.WantsNote != (tm.keepRuns != 0):
		return fmt.Errorf("wants_note should be %v", !d.WantsNote)
	case firstOfRun && !tm.locate(due, t.holidays, dispatchedAt):
		return errors.New("that is not its next run")
	case firstOfRun && tm.tooLate(t.holidays):
		return fmt.Errorf("its misfire policy drops that run, for which no consumer asked before %s", show(tm.judged))
	case dispatchedAt < tm.due.from:
		return errors.New("it is early")
	case tm.expiry != 0 && dispatchedAt >= tm.expiry:
		return fmt.Errorf("it expired at %s", show(tm.expiry))
	}
	return nil
}

// countForRate checks that a delivery has a slot in the rate of its queue, and gives it the earliest.
func (q *queue) countForRate(dispatched millis) error {
	const mostAfterSlot, rounding = 50, 1
	q.everUsed = true
	slot := max(q.lastSlot+q.spacing, dispatched-mostAfterSlot-rounding)
	if q.spacing != 0 && slot > dispatched+rounding {
		return fmt.Errorf("its queue has a rate of one in %s, and no slot before %s", show(q.spacing), show(slot))
	}
	q.lastSlot = slot
	return nil
}

func (t *tenant) checkLimits(tm *timer) error {
	q := t.queues[tm.queue]
	if q == nil {
		return nil // the timer has never been
	}
	ofQueue, ofKey := t.holdPermits(tm.queue, tm.key)
	switch {
	case q.oncePerKey && tm.key != "" && q.spent[tm.key]:
		return errors.New("its key has had its one delivery of the hour")
	case tm.atMostOnce:
		return nil // it counts only for the rate
	case q.concurrency != 0 && ofQueue >= q.concurrency:
		return fmt.Errorf("its queue has %d deliveries in flight, which is its limit", ofQueue)
	case q.keyConcurrency != 0 && tm.key != "" && ofKey >= q.keyConcurrency:
		return fmt.Errorf("its key has %d deliveries in flight, which is its limit", ofKey)
	}
	return nil
}

// checkOrder checks that a first delivery has not overtaken an earlier one of its shard, queue, priority and key.
func (t *tenant) checkOrder(tm *timer, shards int, at interval) error {
	plain := func(tm *timer) bool {
		return tm.state == pending && tm.delivery == nil && tm.attempts == 0 && tm.firstTouch.empty() &&
			!tm.atMostOnce && !tm.rule.recurs() && tm.expiry == 0 && tm.changed < at.from-settled
	}
	if !plain(tm) {
		return nil
	}
	shard := carillonv1.ShardOf(t.namespace, tm.id, shards)
	for _, other := range t.all(plain) {
		sameLine := other.queue == tm.queue && other.priority == tm.priority && other.key == tm.key
		if sameLine && other.due.to < tm.due.from && carillonv1.ShardOf(t.namespace, other.id, shards) == shard {
			return fmt.Errorf("%s was due earlier, at %v", other.id, other.due)
		}
	}
	return nil
}

// answer acks or nacks one delivery in flight.
func answer(ctx context.Context, r *run, t *tenant) error {
	if len(t.inFlight) == 0 {
		return nil
	}
	d := pick(r, t.inFlight...)
	return r.settle(ctx, t, d, r.drawNack(d))
}

// drawNack returns a nack for a delivery, or nil for an ack.
func (r *run) drawNack(d *delivery) *carillonv1.Nack {
	if r.chance(0.6) {
		return nil
	}
	delay := pick(r, 1, 300, hour)
	return &carillonv1.Nack{Token: d.token, Delay: protoDuration(delay), Dead: r.uses("dead-letters", 0.2), Error: d.note()}
}

// lapse shortens the lease of a delivery and lets it end. That is a failed attempt, and a late ack counts for nothing.
func lapse(ctx context.Context, r *run, t *tenant) error {
	const shortLease, firstBackoff = 100, second
	const fewAttempts = 8 // the back-off after more is at its maximum
	tm := r.drawTimer(t, func(tm *timer) bool {
		return tm.state == pending && tm.delivery != nil && !tm.delivery.inDoubt && tm.attempts < fewAttempts
	})
	if tm == nil {
		return nil
	}
	d := tm.delivery
	extend := &carillonv1.Extend{Token: d.token, Lease: protoDuration(shortLease)}
	request := &carillonv1.ExtendLeaseRequest{Items: []*carillonv1.Extend{extend}}
	retries := r.retries
	response, at, err := ask(ctx, r, carillonv1.DeliveriesClient.ExtendLease, request)
	if err != nil {
		return err
	}
	if response.Results[0].LeaseEnd == nil && r.retries == retries {
		return fmt.Errorf("the lease of %s cannot be changed, but it is %v", tm.id, tm)
	}
	err = poller.Retry(ctx, func() error {
		got, _, err := ask(ctx, r, carillonv1.TimersClient.Get, &carillonv1.GetRequest{Namespace: t.namespace, Id: tm.id})
		if got.GetTimer().GetState() == firing {
			return fmt.Errorf("the lease of %s does not end", tm.id)
		}
		return err
	})
	if err != nil {
		return err
	}
	r.note("the lease of %s has lapsed", tm.id)
	at = since(at.from + shortLease)
	backoff := firstBackoff << tm.attempts // the default policy, which spreads it by a tenth
	tm.lapsed = true
	t.fail(tm, d.ending(tm, runFailed, anyNote, at), interval{from: backoff * 9 / 10, to: backoff*11/10 + 1}, false)
	return r.settle(ctx, t, d, nil)
}

// settle sends a nack, or an ack if there is none. The answer must count if and only if the timer has not changed since.
func (r *run) settle(ctx context.Context, t *tenant, d *delivery, nack *carillonv1.Nack) error {
	t.inFlight = slices.DeleteFunc(t.inFlight, func(other *delivery) bool { return other == d })
	retries := r.retries
	done, at, err := r.sendAnswer(ctx, d, nack)
	if err != nil {
		return err
	}
	tm, counts := t.timer(d.id), t.counts(d)
	if counts && r.retries > retries {
		done = true // an earlier try may have counted
	}
	switch {
	case done && (counts || d.inDoubt && tm.live()):
	case done:
		return fmt.Errorf("the answer for %s counted, but its delivery is outdated; it is %v", d.id, tm)
	case counts && !d.inDoubt && !tm.mayHaveExpired(at.to):
		return fmt.Errorf("the answer for %s was stale, but it is %v", d.id, tm)
	case counts:
		tm.delivery = nil
		return nil
	default:
		return nil
	}
	if nack == nil {
		t.succeed(tm, d.ending(tm, runSucceeded, d.note(), at))
	} else {
		t.fail(tm, d.ending(tm, runFailed, nack.Error, at), exactly(nack.Delay.AsDuration().Milliseconds()), nack.Dead)
	}
	return nil
}

// note is what the consumer says of a delivery. No other delivery of its timer has the same.
func (d *delivery) note() string { return "began " + show(d.dispatched) }

// ending is the run of a delivery, if the answer that was sent in an interval ends it.
func (d *delivery) ending(tm *timer, outcome carillonv1.RunOutcome, note string, at interval) endedRun {
	return endedRun{due: d.due, started: d.dispatched, ended: at, attempts: tm.attempts + 1, outcome: outcome, note: note}
}

func (r *run) sendAnswer(ctx context.Context, d *delivery, nack *carillonv1.Nack) (done bool, at interval, err error) {
	what := "ack"
	if nack != nil {
		what = fmt.Sprintf("nack (delay %v, dead %v)", nack.Delay.AsDuration(), nack.Dead)
	}
	switch {
	case d.stream != nil && nack == nil:
		done, at, err = d.stream.answer(&carillonv1.WorkRequest{Acks: [][]byte{d.token}, AckNotes: []string{d.note()}})
	case d.stream != nil:
		done, at, err = d.stream.answer(&carillonv1.WorkRequest{Nacks: []*carillonv1.Nack{nack}})
	case nack == nil:
		done, at, err = r.ack(ctx, d.note(), d.token)
	default:
		request := &carillonv1.NackRequest{Nacks: []*carillonv1.Nack{nack}}
		done, at, err = untilSettled(ctx, r, carillonv1.DeliveriesClient.Nack, request)
	}
	r.note("%s of %s -> counted %v", what, d.id, done)
	return done, at, err
}

func (r *run) ack(ctx context.Context, note string, token []byte) (done bool, at interval, err error) {
	request := &carillonv1.AckRequest{Tokens: [][]byte{token}, Notes: []string{note}}
	return untilSettled(ctx, r, carillonv1.DeliveriesClient.Ack, request)
}

// untilSettled sends answers again while their outcome is unknown. It says whether the first one has counted.
func untilSettled[Request any](
	ctx context.Context, r *run, m method[carillonv1.DeliveriesClient, Request, *carillonv1.SettleResponse], request Request,
) (done bool, at interval, err error) {
	start := now()
	err = poller.Retry(ctx, func() error {
		response, _, err := ask(ctx, r, m, request)
		if err != nil {
			return poll.Final(err)
		}
		for _, answer := range response.Settled {
			if answer.Outcome == carillonv1.SettleOutcome_SETTLE_OUTCOME_FAILED {
				r.retries++
				return errors.New("the outcome of an answer stays unknown")
			}
		}
		done = response.Settled[0].Outcome == carillonv1.SettleOutcome_SETTLE_OUTCOME_DONE
		return nil
	})
	return done, since(start), err
}

// redrive makes the dead letter of a timer that fires once a timer again, unless its ID is taken.
func redrive(ctx context.Context, r *run, t *tenant) error {
	letters, err := r.deadLetters(ctx, t)
	letters = slices.DeleteFunc(letters, func(l *carillonv1.DeadLetter) bool { return !strings.Contains(l.Timer.Id, once) })
	if err != nil || len(letters) == 0 {
		return err
	}
	letter := pick(r, letters...)
	request := &carillonv1.RedriveRequest{Namespace: t.namespace, Keys: []string{letter.Key}, RequestId: r.newName("request")}
	r.note("the dead letter of %s", letter.Timer.Id)
	response, at, err := call(ctx, r, carillonv1.DeliveriesClient.Redrive, request)
	if err != nil {
		return err
	}
	tm := t.timer(letter.Timer.Id)
	if tm.live() != (response.Redriven == 0) {
		return fmt.Errorf("%d letters were redriven, and the timer was %v", response.Redriven, tm)
	}
	if !tm.live() {
		i := slices.Index(t.letters, string(letter.Timer.Payload))
		t.letters = slices.Delete(t.letters, i, i+1)
		t.create(tm.id, settingsOf(letter.Timer), 0, at)
		t.revive(t.timer(tm.id), at)
	}
	return nil
}

// settingsOf are those of a dead letter of a timer that fires once.
func settingsOf(timer *carillonv1.Timer) settings {
	return settings{
		queue:       timer.GetQueue(),
		key:         timer.Key,
		payload:     string(timer.Payload),
		group:       timer.Labels[groupLabel],
		priority:    timer.Priority,
		maxAttempts: timer.Retry.GetMaxAttempts(),
		reporting:   reportingOf(timer),
	}
}

func reportingOf(timer *carillonv1.Timer) reporting {
	return reporting{keepRuns: timer.KeepRuns, succeedWithin: timer.SucceedWithin.AsDuration().Milliseconds(), notify: timer.Notify}
}
