package model

import (
	"context"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// quotaOvershoot is by how many timers a namespace may pass its quota.
const quotaOvershoot = 3

// expectReason checks that a call was refused for a reason, or, if that is empty, that it succeeded.
func expectReason(err error, reason string) error {
	switch {
	case reason == "" || reasonOf(err) != reason && err != nil:
		return err
	case err == nil:
		return fmt.Errorf("the call succeeded, but should be refused with %s", reason)
	}
	return nil
}

// refusedByQuota reports whether a call which would add a timer was refused, and checks the answer against the quota.
func (t *tenant) refusedByQuota(id string, err error) (bool, error) {
	if t.maxTimers == 0 || t.timer(id).live() {
		return false, nil
	}
	least, most := t.usage()
	refused := reasonOf(err) == carillonv1.ReasonLimit
	switch {
	case refused && most < t.maxTimers:
		return true, fmt.Errorf("refused with at most %d of %d timers: %w", most, t.maxTimers, err)
	case err == nil && least >= t.maxTimers+quotaOvershoot:
		return true, fmt.Errorf("accepted with at least %d of %d timers", least, t.maxTimers)
	}
	return refused, nil
}

func schedule(ctx context.Context, r *run, t *tenant) error {
	id, s, delay := r.drawSchedule()
	request := &carillonv1.ScheduleRequest{
		Timer:     t.protoTimer(id, s),
		IfExists:  pick(r, ifExistsFail, ifExistsKeep, ifExistsReplace),
		RequestId: r.newName("request"),
	}
	var localDue millis
	switch {
	case s.rule.recurs():
	case s.window == 0 && s.expiry == 0 && r.uses("local-times", 0.25):
		localDue = (now()+delay)/second*second + second
		request.Timer.Local = localTime(localDue)
	default:
		request.Timer.When = &carillonv1.Timer_Delay{Delay: protoDuration(delay)}
	}
	response, at, err := call(ctx, r, carillonv1.TimersClient.Schedule, request)
	if refused, err := t.refusedByQuota(id, err); refused {
		return err
	}
	if s.expiry != 0 && s.expiry <= at.to+delay && reasonOf(err) == carillonv1.ReasonInvalid {
		return nil // the call was so slow that the timer would expire before it is due
	}
	remember(r, t, carillonv1.TimersClient.Schedule, request, response, err)
	exists := t.timer(id).live()
	switch {
	case exists && request.IfExists == ifExistsFail:
		return expectReason(err, carillonv1.ReasonAlreadyExists)
	case err != nil:
		return err
	case response.Kept != (exists && request.IfExists == ifExistsKeep):
		return fmt.Errorf("kept is %v, and the timer was %v", response.Kept, t.timer(id))
	case !response.Kept:
		t.create(id, t.withDefaults(s), delay, at)
		if localDue != 0 {
			t.timer(id).setDue(exactly(localDue), at)
		}
	}
	return nil
}

// localTime writes an instant by the clock of a zone that is five and a half hours ahead of UTC all year.
func localTime(at millis) string {
	return time.UnixMilli(at+5*hour+30*minute).UTC().Format(time.DateTime) + " Asia/Kolkata"
}

func (r *run) drawSchedule() (id string, s settings, delay millis) {
	if r.uses("recurring", 0.3) {
		id, key := r.drawID(recurring)
		return id, r.drawRecurring(key), 0
	}
	id, key := r.drawID(once)
	s, delay = r.drawSettings(key), r.drawDelay()
	switch {
	case r.uses("expiry", 0.15):
		id = r.newName(id[:strings.Index(id, "/")] + "/expiring") // with its hash tag
		s.group = ""
		s.expiry = now() + delay + pick(r, second, 5*second)
	case r.uses("windows", 0.2):
		s.window = pick(r, second, 10*minute)
	}
	return id, s, delay
}

// create adds a timer that a call has scheduled with a delay, or by its rule.
func (t *tenant) create(id string, s settings, delay millis, at interval) {
	tm := newTimer(id, s, at.plus(interval{from: delay, to: delay + s.window}))
	if s.rule.recurs() {
		tm.awaitRun(tm.runsAfter(t.holidays, at), at)
	}
	t.put(tm, at)
	if s.rule.recurs() {
		tm.firstRun = tm.runsAfter(holidays{}, at)
	}
}

func touch(ctx context.Context, r *run, t *tenant) error {
	const slack = 20 * second
	id, key := r.drawID(once)
	s, delay, maxWait := r.drawSettings(key), r.drawDelay(), pick(r, 0, 0, 90*minute)
	tm := t.timer(id)
	if tm.delivery != nil && (tm.state == paused || tm.delivery.inDoubt) {
		return nil // the manual does not say whether such a timer begins anew
	}
	if tm.live() && r.chance(0.6) {
		s = tm.settings // such a touch may stay in the leader's memory
		s.window = 0
	}
	request := &carillonv1.ScheduleRequest{Timer: t.protoTimer(id, s), Slack: protoDuration(slack)}
	request.Timer.When = &carillonv1.Timer_Delay{Delay: protoDuration(delay)}
	if maxWait != 0 {
		request.MaxWait = protoDuration(maxWait)
	}
	_, at, err := call(ctx, r, carillonv1.TimersClient.Touch, request)
	if refused, err := t.refusedByQuota(id, err); refused {
		return err
	}
	if err != nil {
		return err
	}
	s = t.withDefaults(s)
	if !tm.live() || tm.delivery != nil {
		tm = newTimer(id, s, at.shifted(delay))
		t.put(tm, at)
	}
	tm.changeSettings(s)
	tm.touch(delay, maxWait, slack, at)
	return nil
}

func apply(ctx context.Context, r *run, t *tenant) error {
	id, key := r.drawID(recurring)
	tm := t.timer(id)
	s := r.drawRecurring(key)
	if tm.live() {
		s = r.drawChange(tm.settings)
	}
	request := &carillonv1.ScheduleRequest{Timer: t.protoTimer(id, s), RequestId: r.newName("request")}
	response, at, err := call(ctx, r, carillonv1.TimersClient.Apply, request)
	if refused, err := t.refusedByQuota(id, err); refused {
		return err
	}
	if err != nil {
		return err
	}
	s = t.withDefaults(s)
	want := carillonv1.Effect_EFFECT_CHANGED
	switch {
	case !tm.live():
		want = carillonv1.Effect_EFFECT_MADE
		t.create(id, s, 0, at)
	case s == tm.settings:
		want = carillonv1.Effect_EFFECT_UNCHANGED
	default:
		tm.apply(s, t.holidays, at)
	}
	if response.Effect != want {
		return fmt.Errorf("the effect is %v, but should be %v", response.Effect, want)
	}
	return nil
}

// drawChange changes at most one setting of a recurring timer, or its reporting.
func (r *run) drawChange(s settings) settings {
	if r.uses("runs", 0.15) {
		s.reporting = r.drawReporting()
		return s
	}
	switch r.random.IntN(6) {
	case 0:
		s.payload = r.newName("payload")
	case 1:
		s.queue = pick(r, queueNames...)
	case 2:
		s.priority = pick[int32](r, 0, 9)
	case 3:
		if s.window == 0 {
			s.rule.every = pick(r, 2*second, 3*second, hour)
		}
	default:
		s.rule.skipYear = pick(r, 0, 2100, 2101)
	}
	return s
}

func cancel(ctx context.Context, r *run, t *tenant) error {
	id, _ := r.drawID(pick(r, once, once, recurring))
	return r.cancelTimer(ctx, t, t.timer(id))
}

func (r *run) cancelTimer(ctx context.Context, t *tenant, tm *timer) error {
	request := &carillonv1.CancelRequest{Namespace: t.namespace, Id: tm.id, RequestId: r.newName("request")}
	response, at, err := call(ctx, r, carillonv1.TimersClient.Cancel, request)
	remember(r, t, carillonv1.TimersClient.Cancel, request, response, err)
	if !tm.live() {
		tm.noteChange(at) // no undo brings it back
		return checkLateCancel(tm, response, err)
	}
	if err != nil {
		return err
	}
	// After a change of leader, a timer that has been due may have been delivered, as far as the cluster knows.
	mayBeFiring := tm.state == paused || tm.lapsed || tm.nextDue().from <= at.to+failoverMargin || tm.atMostOnce && tm.rule.recurs()
	// For a moment a deposed leader may still deliver the timer as it was before its last change, also one by the misfire policy.
	mayBeFiring = mayBeFiring || min(max(tm.changed, tm.movedOn), r.cluster.lastElection.Load()) > at.from-failoverMargin
	fits := response.Outcome == saysFiring && mayBeFiring || response.Outcome == saysCancelled && tm.delivery == nil
	if !fits {
		return fmt.Errorf("the answer is %v, and the timer was %v", response.Outcome, tm)
	}
	tm.finish(cancelled, at)
	return nil
}

// checkLateCancel checks the answer for a timer that is finished or has never been.
func checkLateCancel(tm *timer, response *carillonv1.CancelResponse, err error) error {
	switch {
	case tm.state == absent && reasonOf(err) == carillonv1.ReasonNotPending:
		return nil // a dead letter of the ID has come along in a restore
	case tm.state == absent:
		return expectReason(err, carillonv1.ReasonNotFound)
	case tm.state == dead:
		return expectReason(err, carillonv1.ReasonNotPending)
	case err != nil:
		return err
	case (tm.state == fired) != (response.Outcome == saysFired):
		return fmt.Errorf("the answer is %v, and the timer was %v", response.Outcome, tm)
	}
	return nil
}

func reschedule(ctx context.Context, r *run, t *tenant) error {
	tm := r.drawTimer(t, (*timer).live)
	if tm == nil {
		return nil
	}
	delay := r.drawDelay()
	request := &carillonv1.RescheduleRequest{
		Namespace: t.namespace,
		Id:        tm.id,
		When:      &carillonv1.RescheduleRequest_Delay{Delay: protoDuration(delay)},
		RequestId: r.newName("request"),
	}
	response, at, err := call(ctx, r, carillonv1.TimersClient.Reschedule, request)
	remember(r, t, carillonv1.TimersClient.Reschedule, request, response, err)
	tm.reschedule(at.shifted(delay), at)
	return err
}

// fireNow makes a timer due that is far from it.
func fireNow(ctx context.Context, r *run, t *tenant) error {
	tm := r.drawTimer(t, func(tm *timer) bool {
		return tm.state == pending && !tm.rule.recurs() && tm.due.from > now()+10*minute
	})
	if tm == nil {
		return nil
	}
	request := &carillonv1.FireNowRequest{Namespace: t.namespace, Id: tm.id, RequestId: r.newName("request")}
	_, at, err := call(ctx, r, carillonv1.TimersClient.FireNow, request)
	tm.setDue(at, at)
	return err
}

func pause(ctx context.Context, r *run, t *tenant) error {
	tm := r.drawTimer(t, (*timer).live)
	if tm == nil {
		return nil
	}
	request := &carillonv1.PauseRequest{Namespace: t.namespace, Id: tm.id, Freeze: r.chance(0.5), RequestId: r.newName("request")}
	response, at, err := call(ctx, r, carillonv1.TimersClient.Pause, request)
	remember(r, t, carillonv1.TimersClient.Pause, request, response, err)
	tm.alsoOffHoliday(t.holidays, at, func(tm *timer) { tm.pause(request.Freeze, nil, at) })
	return err
}

func resume(ctx context.Context, r *run, t *tenant) error {
	tm := r.drawTimer(t, func(tm *timer) bool { return tm.state == paused })
	if tm == nil {
		return nil
	}
	request := &carillonv1.ResumeRequest{Namespace: t.namespace, Id: tm.id, RequestId: r.newName("request")}
	response, at, err := call(ctx, r, carillonv1.TimersClient.Resume, request)
	remember(r, t, carillonv1.TimersClient.Resume, request, response, err)
	tm.resume(at)
	return err
}

func wait(ctx context.Context, r *run, _ *tenant) error {
	return local.Pause(ctx, pick(r, 100*time.Millisecond, 400*time.Millisecond, time.Second))
}

// request is one that was answered, and can be sent again with its request ID.
type request struct {
	namespace string
	answered  millis
	// repeat sends it again, and compares the answers.
	repeat func(ctx context.Context) error
}

func remember[Client any, Request, Response proto.Message](
	r *run, t *tenant, m method[Client, Request, Response], sent Request, first Response, firstErr error,
) {
	repeat := func(ctx context.Context) error {
		again, _, err := call(ctx, r, m, sent)
		if t.maxTimers != 0 && reasonOf(err) == carillonv1.ReasonLimit {
			return nil // a quota refuses before the request ID is looked up
		}
		if reasonOf(err) != reasonOf(firstErr) || err == nil && revisionOf(again) != revisionOf(first) {
			return fmt.Errorf("the first answer was %s %s", compact(first), reasonOf(firstErr))
		}
		return nil
	}
	r.requests = append(r.requests, request{namespace: t.namespace, answered: now(), repeat: repeat})
}

func revisionOf(response any) int64 {
	return response.(interface{ GetRevision() int64 }).GetRevision()
}

// repeatRequest sends a request again. It must get its first answer and change nothing.
func repeatRequest(ctx context.Context, r *run, t *tenant) error {
	var recent []request
	for _, sent := range r.requests {
		if sent.namespace == t.namespace && sent.answered > now()-5*minute {
			recent = append(recent, sent)
		}
	}
	if len(recent) == 0 {
		return nil
	}
	return pick(r, recent...).repeat(ctx)
}
