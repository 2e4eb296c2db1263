package model

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/poll"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// setUp gives a new namespace the settings that the model has for its tenant.
func (r *run) setUp(ctx context.Context, t *tenant) error {
	_, _, err := call(ctx, r, carillonv1.AdminClient.CreateNamespace, &carillonv1.NamespaceRequest{Name: t.namespace})
	if err != nil {
		return err
	}
	if t.maxAttempts != 0 || t.notify != "" {
		if err := r.sendDefaults(ctx, t); err != nil {
			return err
		}
	}
	for _, name := range queueNames {
		if err := r.sendLimits(ctx, t, name); err != nil {
			return err
		}
		if err := r.sendPause(ctx, t, name); err != nil {
			return err
		}
	}
	_, err = r.sendCalendar(ctx, t)
	return err
}

func (r *run) sendLimits(ctx context.Context, t *tenant, name string) error {
	q := t.queues[name]
	q.limits++
	if r.has("new-limits") {
		t.countInFlight(name)
	}
	rate := "0"
	if q.oncePerKey {
		rate = "1/1h"
	}
	limits := &carillonv1.QueueSettings{Concurrency: &q.concurrency, PerKeyConcurrency: &q.keyConcurrency, PerKeyRate: &rate}
	if r.has("queue-rates") {
		limits.Rate = new(queueRates[q.spacing])
	}
	request := &carillonv1.SetQueueRequest{Namespace: t.namespace, Queue: name, Settings: limits}
	_, _, err := call(ctx, r, carillonv1.QueuesClient.Set, request)
	return err
}

func limitKeys(ctx context.Context, r *run, t *tenant) error {
	name := pick(r, queueNames...)
	t.queues[name].keyConcurrency = pick[int32](r, 0, 1, 1, 1, 2)
	return r.sendLimits(ctx, t, name)
}

func limitQueue(ctx context.Context, r *run, t *tenant) error {
	name := pick(r, queueNames...)
	t.queues[name].concurrency = pick[int32](r, 0, 1, 3)
	return r.sendLimits(ctx, t, name)
}

func limitRate(ctx context.Context, r *run, t *tenant) error {
	name := pick(r, queueNames...)
	q := t.queues[name]
	q.oncePerKey = !q.oncePerKey
	clear(q.spent)
	return r.sendLimits(ctx, t, name)
}

// queueRates are the rates of a whole queue, by the time between two deliveries.
var queueRates = map[millis]string{0: "0", 50: "20/s", hour: "1/1h"}

func limitQueueRate(ctx context.Context, r *run, t *tenant) error {
	name := pick(r, queueNames...)
	q := t.queues[name]
	q.spacing = pick(r, 0, 50, 50, hour)
	q.lastSlot = 0
	return r.sendLimits(ctx, t, name)
}

// changeDefaults changes what the timers take that are scheduled from now on.
func changeDefaults(ctx context.Context, r *run, t *tenant) error {
	t.maxAttempts = pick[int32](r, 0, 2, 3)
	t.notify = pick(r, "", noticeQueue)
	return r.sendDefaults(ctx, t)
}

func (r *run) sendDefaults(ctx context.Context, t *tenant) error {
	defaults := &carillonv1.NamespaceSettings{MaxAttempts: new(int64(t.maxAttempts)), Notify: new(t.notify)}
	_, _, err := call(ctx, r, carillonv1.AdminClient.UpdateNamespace, &carillonv1.NamespaceRequest{Name: t.namespace, Settings: defaults})
	return err
}

func (r *run) sendPause(ctx context.Context, t *tenant, name string) (err error) {
	if t.queues[name].paused {
		_, _, err = call(ctx, r, carillonv1.QueuesClient.Pause, &carillonv1.PauseQueueRequest{Namespace: t.namespace, Queue: name})
	} else {
		_, _, err = call(ctx, r, carillonv1.QueuesClient.Resume, &carillonv1.ResumeQueueRequest{Namespace: t.namespace, Queue: name})
	}
	return err
}

// toggleQueue pauses or resumes a queue.
func toggleQueue(ctx context.Context, r *run, t *tenant) error {
	name := pick(r, queueNames...)
	t.queues[name].paused = !t.queues[name].paused
	return r.sendPause(ctx, t, name)
}

func (r *run) sendCalendar(ctx context.Context, t *tenant) (interval, error) {
	days := []string{"2099-12-31"} // a calendar cannot be empty
	for first := range t.holidays {
		days = append(days, time.UnixMilli(first).UTC().Format(time.DateOnly))
	}
	slices.Sort(days)
	request := &carillonv1.PutCalendarRequest{Namespace: t.namespace, Name: calendarName, Days: days}
	_, at, err := call(ctx, r, carillonv1.CalendarsClient.Put, request)
	return at, err
}

// changeCalendar adds today or tomorrow to the holidays, or takes it away.
func changeCalendar(ctx context.Context, r *run, t *tenant) error {
	first := dayOf(now()) + pick(r, 0, 0, day)
	added := !t.holidays.has(first)
	if added {
		t.holidays[first] = 0
	} else {
		delete(t.holidays, first)
	}
	at, err := r.sendCalendar(ctx, t)
	if added {
		t.holidays[first] = at.to
		t.formerHolidays[first] = at.to
	}
	for _, tm := range t.all((*timer).live) {
		tm.followCalendar(t.holidays, at)
	}
	return err
}

// changeQuota sets a quota near to what the tenant has, or takes it away.
func changeQuota(ctx context.Context, r *run, t *tenant) error {
	if len(t.parents) > 0 {
		return nil // a quota may drop their runs, and the model would not know which
	}
	if t.maxTimers != 0 {
		return r.setQuota(ctx, t, 0)
	}
	least, _ := t.usage()
	return r.setQuota(ctx, t, max(1, least+pick[int64](r, -4, 0, 2)))
}

func (r *run) setQuota(ctx context.Context, t *tenant, maxTimers int64) error {
	t.maxTimers = maxTimers
	request := &carillonv1.NamespaceRequest{Name: t.namespace, Settings: &carillonv1.NamespaceSettings{MaxTimers: &maxTimers}}
	_, _, err := call(ctx, r, carillonv1.AdminClient.UpdateNamespace, request)
	return err
}

// deleteNamespace deletes a tenant with all that it has, and goes on with a new one.
func deleteNamespace(ctx context.Context, r *run, t *tenant) error {
	if err := r.delete(ctx, t.namespace); err != nil {
		return err
	}
	*t = *r.drawTenant()
	return r.setUp(ctx, t)
}

// delete deletes a namespace while a consumer asks for its timers. It must get none, and nothing may be left.
func (r *run) delete(ctx context.Context, namespace string) error {
	if _, _, err := call(ctx, r, carillonv1.AdminClient.DeleteNamespace, &carillonv1.DeleteNamespaceRequest{Name: namespace}); err != nil {
		return err
	}
	queues := append([]string{noticeQueue}, queueNames...)
	return poller.Retry(ctx, func() error {
		request := &carillonv1.ReceiveRequest{Namespace: namespace, Queues: queues, Wait: protoDuration(100)}
		response, _, _ := ask(ctx, r, carillonv1.DeliveriesClient.Receive, request) // a refusal delivers nothing, either
		if len(response.GetDeliveries()) > 0 {
			return poll.Final(fmt.Errorf("%s was delivered from a namespace that is being deleted", response.Deliveries[0].Id))
		}
		list, _, err := ask(ctx, r, carillonv1.AdminClient.ListNamespaces, &carillonv1.ListNamespacesRequest{})
		for _, left := range list.GetNamespaces() {
			if left.Name == namespace {
				return fmt.Errorf("the namespace is still there: %s", compact(left))
			}
		}
		return err
	})
}
