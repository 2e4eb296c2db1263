package model

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// list returns the timers of a tenant that match a filter, by ID.
func (r *run) list(ctx context.Context, t *tenant, filter *carillonv1.Filter) (map[string]*carillonv1.TimerStatus, error) {
	listed := map[string]*carillonv1.TimerStatus{}
	request := &carillonv1.ListRequest{Namespace: t.namespace, Filter: filter, Limit: 128}
	for {
		page, _, err := ask(ctx, r, carillonv1.TimersClient.List, request)
		if err != nil {
			return nil, fmt.Errorf("list: %w", err)
		}
		for _, status := range page.Timers {
			listed[status.Timer.Id] = status
		}
		if page.NextCursor == "" {
			return listed, nil
		}
		request.Cursor = page.NextCursor
	}
}

// deadLetters returns those of a tenant, in the order of their payloads.
func (r *run) deadLetters(ctx context.Context, t *tenant) ([]*carillonv1.DeadLetter, error) {
	request := &carillonv1.ListDeadLettersRequest{Namespace: t.namespace, Limit: 1000}
	page, _, err := ask(ctx, r, carillonv1.DeliveriesClient.ListDeadLetters, request)
	slices.SortStableFunc(page.GetLetters(), func(a, b *carillonv1.DeadLetter) int {
		return slices.Compare(a.Timer.Payload, b.Timer.Payload)
	})
	return page.GetLetters(), err
}

// comparePatience is how long a tenant may differ from the model. Its timers change by themselves, too, and a comparison
// takes several calls.
const comparePatience = time.Second

// compare holds all timers and dead letters of a tenant against the model, and adopts what the model did not know exactly.
func (r *run) compare(ctx context.Context, t *tenant) error {
	return poller.For(comparePatience).Retry(ctx, func() error { return r.compareOnce(ctx, t) })
}

func (r *run) compareOnce(ctx context.Context, t *tenant) error {
	start := now()
	listed, err := r.list(ctx, t, nil)
	if err != nil {
		return err
	}
	at := now()
	for id, status := range listed {
		if !isFamily(id) && !isNotice(status) {
			t.timer(id)
		}
	}
	var differences []error
	for _, tm := range t.all(func(*timer) bool { return true }) {
		if !t.match(tm, listed[tm.id], at) {
			differences = append(differences, fmt.Errorf("%s is %v, but the cluster has %s", tm.id, tm, describe(listed[tm.id])))
		}
	}
	if err := errors.Join(append(differences, t.compareFamilies(listed, at), r.compareLetters(ctx, t))...); err != nil {
		return err
	}
	return r.compareReporting(ctx, t, listed, start)
}

// compareReporting holds the health, the notices and the runs of all timers against the model, once the timers themselves
// agree. The list was begun at an instant.
func (r *run) compareReporting(ctx context.Context, t *tenant, listed map[string]*carillonv1.TimerStatus, at millis) error {
	var differences []error
	for _, tm := range t.all((*timer).live) {
		tm.noteDeadline()
		if err := tm.compareHealth(listed[tm.id], at); err != nil {
			difference := fmt.Errorf("%s is %v, and %w; but the cluster has %s", tm.id, tm, err, compact(listed[tm.id]))
			differences = append(differences, difference)
		}
	}
	differences = append(differences, r.compareNotices(t, listed), r.compareParents(ctx, t, listed, at))
	for _, tm := range t.all(func(tm *timer) bool { return tm.state != absent && tm.expiry == 0 }) {
		differences = append(differences, r.compareHistory(ctx, t, tm, listed[tm.id]))
	}
	if err := errors.Join(differences...); err != nil {
		return err
	}
	t.narrowMisses(at)
	return nil
}

func (r *run) compareLetters(ctx context.Context, t *tenant) error {
	if !r.has("dead-letters") {
		return nil
	}
	letters, err := r.deadLetters(ctx, t)
	if err != nil {
		return err
	}
	var payloads []string
	for _, letter := range letters {
		payloads = append(payloads, string(letter.Timer.Payload))
	}
	slices.Sort(t.letters)
	if !slices.Equal(payloads, t.letters) {
		return fmt.Errorf("the dead letters are %v, but the cluster has %v", t.letters, payloads)
	}
	return nil
}

func describe(status *carillonv1.TimerStatus) string {
	if status == nil {
		return "no such timer pending or paused"
	}
	return compact(status)
}

// match looks for the possibility of a timer that the cluster shows, and keeps that one. The status is nil if the list has none.
func (t *tenant) match(tm *timer, status *carillonv1.TimerStatus, at millis) bool {
	for possible := tm; possible != nil; possible = possible.otherwise {
		adopted := possible.copy()
		if adopted.matches(status, t.holidays, at) {
			*tm = *adopted
			tm.otherwise = nil
			return true
		}
	}
	return false
}

func (t *timer) matches(status *carillonv1.TimerStatus, h holidays, at millis) bool {
	if status == nil {
		if t.state == pending && t.mayHaveExpired(at) {
			t.finish(expired, exactly(at))
			if t.succeedWithin != 0 {
				t.expectMissedNotice()
			}
		}
		return !t.live()
	}
	if t.state == pending && t.delivery != nil && t.delivery.inDoubt && status.State == pending {
		t.delivery = nil
	}
	shown := t.state
	if shown == pending && t.delivery != nil {
		shown = firing
	}
	return status.State == shown && status.Attempt == t.attempts && t.sameSettings(status) && t.sameTime(status, h, at)
}

func (t *timer) sameSettings(status *carillonv1.TimerStatus) bool {
	shown := status.Timer
	return shown.GetQueue() == t.queue &&
		shown.Key == t.key &&
		string(shown.Payload) == t.payload &&
		shown.Labels[groupLabel] == t.group &&
		shown.Priority == t.priority &&
		(shown.Guarantee == carillonv1.Guarantee_GUARANTEE_AT_MOST_ONCE) == t.atMostOnce &&
		shown.Retry.GetMaxAttempts() == t.maxAttempts &&
		reportingOf(shown) == t.reporting &&
		(shown.Repeat != nil) == t.rule.recurs() &&
		(status.Bound == nil && t.bound.empty() || t.bound.contains(instantOf(status.Bound)))
}

// sameTime checks when the cluster says that the timer is due, and narrows the model's interval to that.
func (t *timer) sameTime(status *carillonv1.TimerStatus, h holidays, at millis) bool {
	switch {
	case t.frozen:
		left := status.TimeLeft.AsDuration().Milliseconds()
		same := t.left.contains(left)
		t.left = exactly(left)
		return same
	case t.state == paused && t.attempts > 0:
		return status.TimeLeft == nil && t.isDue(instantOf(status.RetryDue))
	case t.state == paused && t.rule.recurs():
		// The model does not adopt the run: a change of the calendar may or may not move it later on.
		return status.TimeLeft == nil && t.copy().locate(instantOf(status.Timer.GetDue()), h, at)
	case t.state == paused:
		return status.TimeLeft == nil && t.isDue(instantOf(status.Timer.GetDue()))
	case t.rule.recurs() && t.attempts == 0:
		return t.locate(instantOf(status.NextDue), h, at)
	}
	return t.isDue(instantOf(status.NextDue))
}

// isDue checks the due time of a timer that does not move by itself. That of a touched one may move later, within its slack.
func (t *timer) isDue(due millis) bool {
	same := t.nextDue().contains(due)
	if t.slack == 0 {
		t.due = exactly(due)
	}
	return same
}

// query checks that filters, counts and the forecast agree with the due times that the list shows.
func query(ctx context.Context, r *run, t *tenant) error {
	limit := now()/second*second + pick(r, second, 10*second, 45*minute, 90*minute)
	r.note("what is due before %s in %s", show(limit), t.namespace)
	return poller.Retry(ctx, func() error { // timers may move between the calls
		return errors.Join(r.compareQueries(ctx, t, limit), r.compareHealthQueries(ctx, t))
	})
}

// compareHealthQueries checks that the filters and the counts of the queues agree with the health that the list shows.
func (r *run) compareHealthQueries(ctx context.Context, t *tenant) error {
	listed, err := r.list(ctx, t, nil)
	if err != nil {
		return err
	}
	failing, failingErr := r.list(ctx, t, &carillonv1.Filter{Failing: true})
	missed, missedErr := r.list(ctx, t, &carillonv1.Filter{Missed: true})
	queues, _, err := ask(ctx, r, carillonv1.QueuesClient.List, &carillonv1.ListQueuesRequest{Namespace: t.namespace})
	if err := errors.Join(failingErr, missedErr, err); err != nil {
		return err
	}
	failingIn, missedIn := map[string]int64{}, map[string]int64{}
	for id, status := range listed {
		if status.Failing != (failing[id] != nil) || (status.Missed != nil) != (missed[id] != nil) {
			return fmt.Errorf("a filter by health disagrees with the list, which has %s", compact(status))
		}
		if status.Failing {
			failingIn[status.Timer.GetQueue()]++
		}
		if status.Missed != nil {
			missedIn[status.Timer.GetQueue()]++
		}
	}
	for _, q := range queues.Queues {
		if q.Failing != failingIn[q.Name] || q.Missed != missedIn[q.Name] {
			return fmt.Errorf("the list has %d failing and %d missed timers in %s", failingIn[q.Name], missedIn[q.Name], compact(q))
		}
	}
	return nil
}

func (r *run) compareQueries(ctx context.Context, t *tenant, limit millis) error {
	listed, err := r.list(ctx, t, nil)
	if err != nil {
		return err
	}
	filter := &carillonv1.Filter{States: []carillonv1.State{pending, firing}, DueBefore: protoInstant(limit)}
	filtered, err := r.list(ctx, t, filter)
	if err != nil {
		return err
	}
	for id, status := range listed {
		due := status.NextDue != nil && instantOf(status.NextDue) < limit
		if due != (filtered[id] != nil) {
			return fmt.Errorf("the filter disagrees with the list, which has %s", compact(status))
		}
	}
	count, _, err := ask(ctx, r, carillonv1.TimersClient.Count, &carillonv1.CountRequest{Namespace: t.namespace, Filter: filter})
	if err != nil {
		return err
	}
	request := &carillonv1.ForecastRequest{Namespace: t.namespace, From: protoInstant(limit), Step: protoDuration(second), Steps: 1}
	forecast, _, err := ask(ctx, r, carillonv1.ClusterClient.Forecast, request)
	if err != nil {
		return err
	}
	var before int64
	for _, series := range forecast.Series {
		before += series.Before
	}
	if want := int64(len(filtered)); count.Count != want || before != want {
		return fmt.Errorf("the list has %d such timers, the count %d and the forecast %d", want, count.Count, before)
	}
	return nil
}
