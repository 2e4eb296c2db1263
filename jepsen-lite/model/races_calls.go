package model

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// contest is the record of one race.
type contest struct {
	// id is that of the timer, and the name of its queue. Set before sharing, as cluster and latency.
	id      string
	cluster *cluster
	latency time.Duration
	// disturbed is true if a fault has struck.
	disturbed atomic.Bool
	names     atomic.Int64
	// newLeader is true if the shard has changed its leader, by a fault or by plan. Set when all calls have ended.
	newLeader bool

	mu sync.Mutex
	// What follows is guarded by mu.
	operations []*operation
	// repeats send the writes again, each with its request ID.
	repeats []func(context.Context)
	// wrong has what no order of the calls can explain.
	wrong []error
}

func (c *contest) newName() string { return fmt.Sprint(c.id, "-", c.names.Add(1)) }

// record adds a call that ends now, unless it says otherwise.
func (c *contest) record(o operation) {
	if o.end.IsZero() {
		o.end = time.Now()
	}
	o.disturbed = c.disturbed.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.operations = append(c.operations, &o)
}

func (c *contest) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wrong = append(c.wrong, err)
}

// check is called when all calls have ended.
func (c *contest) check() error {
	if err := errors.Join(append(c.wrong, c.findOrder())...); err != nil {
		return fmt.Errorf("in the race on %s: %w\n%s", c.id, err, listOperations(c.operations))
	}
	return nil
}

// racer is one client of a race. One goroutine uses it.
type racer struct {
	*contest
	random *rand.Rand
	// revision and token are the last that it has seen.
	revision int64
	token    []byte
}

func oneOf[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// open brings the timer into the state in which the race finds it.
func (r *racer) open(ctx context.Context) {
	if r.random.IntN(10) == 0 {
		return
	}
	r.schedule(ctx)
	if r.random.IntN(2) == 0 {
		r.receive(ctx)
	}
	if r.random.IntN(5) == 0 {
		r.pause(ctx)
	}
}

func (r *racer) race(ctx context.Context) {
	for range callsEach {
		time.Sleep(time.Duration(r.random.Int64N(int64(4 * r.latency))))
		calls := []func(context.Context){
			r.schedule, r.schedule, r.reschedule, r.reschedule, r.cancel, r.pause, r.resume, r.fire, r.get, r.receive, r.receive,
		}
		switch {
		case r.token != nil && r.random.IntN(2) == 0:
			r.answer(ctx)
		case r.random.IntN(50) == 0:
			r.runJob(ctx)
		default:
			oneOf(r.random, calls...)(ctx)
		}
	}
}

// close repeats all writes, which must change nothing. It then reads the timer, takes it if it is due, and cancels it.
func (r *racer) close(ctx context.Context) {
	for _, repeat := range r.repeats { // the racers have ended
		repeat(ctx)
	}
	err := poller.Retry(ctx, func() error {
		r.receive(ctx)
		if status := r.read(ctx); status.GetState() == pending && instantOf(status.NextDue) <= now() {
			return errors.New("a consumer waits and does not get the timer")
		}
		return nil
	})
	if err != nil {
		r.fail(err)
	}
	r.revision = 0
	r.cancel(ctx)
}

// drawDelay makes the timer due at once, during the race, or never.
func (r *racer) drawDelay() millis {
	soon := 1 + r.random.Int64N((raceLatencies * r.latency).Milliseconds())
	return oneOf(r.random, 0, 0, soon, hour+r.random.Int64N(hour))
}

// drawExpected returns the revision that a call expects; 0 for any.
func (r *racer) drawExpected() int64 { return oneOf(r.random, 0, 0, r.revision) }

func (r *racer) schedule(ctx context.Context) {
	s, delay := settings{queue: r.id, payload: r.newName()}, r.drawDelay()
	request := &carillonv1.ScheduleRequest{Timer: newTenant(raceNamespace).protoTimer(r.id, s), RequestId: r.newName()}
	request.Timer.When = &carillonv1.Timer_Delay{Delay: protoDuration(delay)}
	request.IfExists = oneOf(r.random, ifExistsFail, ifExistsKeep, ifExistsReplace, ifExistsReplace)
	if request.IfExists == ifExistsReplace {
		request.ExpectedRevision = r.drawExpected()
	}
	write(ctx, r, carillonv1.TimersClient.Schedule, request, scheduling(s, delay, request.IfExists, request.ExpectedRevision))
}

func (r *racer) reschedule(ctx context.Context) {
	delay := r.drawDelay()
	request := &carillonv1.RescheduleRequest{
		Namespace:        raceNamespace,
		Id:               r.id,
		When:             &carillonv1.RescheduleRequest_Delay{Delay: protoDuration(delay)},
		RequestId:        r.newName(),
		ExpectedRevision: r.drawExpected(),
	}
	write(ctx, r, carillonv1.TimersClient.Reschedule, request, rescheduling(delay, request.ExpectedRevision))
}

func (r *racer) cancel(ctx context.Context) {
	request := &carillonv1.CancelRequest{Namespace: raceNamespace, Id: r.id, RequestId: r.newName(), ExpectedRevision: r.drawExpected()}
	write(ctx, r, carillonv1.TimersClient.Cancel, request, cancelling(request.ExpectedRevision))
}

func (r *racer) pause(ctx context.Context) {
	request := &carillonv1.PauseRequest{Namespace: raceNamespace, Id: r.id, RequestId: r.newName(), ExpectedRevision: r.drawExpected()}
	request.Freeze = oneOf(r.random, false, true)
	write(ctx, r, carillonv1.TimersClient.Pause, request, pausing(request.Freeze, request.ExpectedRevision))
}

func (r *racer) resume(ctx context.Context) {
	request := &carillonv1.ResumeRequest{Namespace: raceNamespace, Id: r.id, RequestId: r.newName(), ExpectedRevision: r.drawExpected()}
	write(ctx, r, carillonv1.TimersClient.Resume, request, resuming(request.ExpectedRevision))
}

func (r *racer) fire(ctx context.Context) {
	request := &carillonv1.FireNowRequest{Namespace: raceNamespace, Id: r.id, RequestId: r.newName(), ExpectedRevision: r.drawExpected()}
	write(ctx, r, carillonv1.TimersClient.FireNow, request, firingNow(request.ExpectedRevision))
}

// write sends a request until it is answered. Some requests go out twice at once, as from a client that has lost its
// patience. Each copy must get the same answer, and so must the repetition after the race.
func write[Client any, Request, Response proto.Message](
	ctx context.Context, r *racer, m method[Client, Request, Response], request Request, rule writeRule,
) {
	name := fmt.Sprint(request.ProtoReflect().Descriptor().Name(), compact(request))
	sendCopy := func(ctx context.Context) reply {
		response, _, err := send(ctx, r.cluster, m, request)
		return replyOf(response, err)
	}
	start := time.Now()
	twin := make(chan reply, 1)
	hasTwin := r.random.IntN(5) == 0
	if hasTwin {
		go func() { twin <- sendCopy(ctx) }() // this function waits for it
	}
	first := sendCopy(ctx)
	r.record(operation{
		text:  fmt.Sprintf("%s -> %v", name, first),
		start: start,
		rule:  func(m *contested, o *operation) bool { return rule(m, o, first) },
	})
	compare := func(again reply) {
		if again != first {
			r.fail(fmt.Errorf("%s was answered with %v, and then with %v", name, first, again))
		}
	}
	if hasTwin {
		compare(<-twin)
	}
	r.revision = max(r.revision, first.revision)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.repeats = append(r.repeats, func(ctx context.Context) { compare(sendCopy(ctx)) })
}

func replyOf(response any, err error) reply {
	if err != nil && reasonOf(err) == "" {
		return reply{refusal: err.Error()}
	}
	if err != nil {
		return reply{refusal: reasonOf(err)}
	}
	answer := reply{revision: revisionOf(response)}
	if timed, ok := response.(interface{ GetDue() *timestamppb.Timestamp }); ok {
		answer.due = instantOf(timed.GetDue())
	}
	switch response := response.(type) {
	case *carillonv1.ScheduleResponse:
		answer.kept = response.Kept
	case *carillonv1.CancelResponse:
		answer.outcome = response.Outcome
	}
	return answer
}

func (r *racer) get(ctx context.Context) { r.read(ctx) }

// read returns nil if there is no such timer.
func (r *racer) read(ctx context.Context) *carillonv1.TimerStatus {
	start := time.Now()
	response, _, err := send(ctx, r.cluster, carillonv1.TimersClient.Get, &carillonv1.GetRequest{Namespace: raceNamespace, Id: r.id})
	if err != nil && reasonOf(err) != carillonv1.ReasonNotFound {
		r.fail(fmt.Errorf("get: %w", err))
		return nil
	}
	status := response.GetTimer()
	r.revision = status.GetRevision()
	r.record(operation{text: "get -> " + describe(status), start: start, rule: reading(status)})
	return status
}

// receive asks for the timer once. A delivery says itself in which millisecond it began.
func (r *racer) receive(ctx context.Context) {
	start := time.Now()
	wait := (raceLatencies * r.latency).Milliseconds() / 2
	request := &carillonv1.ReceiveRequest{Namespace: raceNamespace, Queue: r.id, Wait: protoDuration(wait)}
	response, err := attempt(ctx, r.cluster, carillonv1.DeliveriesClient.Receive, request)
	if err != nil && !unanswered(err) {
		r.fail(fmt.Errorf("receive: %w", err))
	}
	if r.disturbed.Load() { // the request may be held up somewhere, and take the timer at any later time
		never := start.Add(duration(day))
		r.record(operation{text: "a delivery may get lost", start: start, end: never, optional: true, rule: deliveringUnseen})
		r.record(operation{text: "and may be released", start: start, end: never, optional: true, rule: releasingUnseen})
	}
	for _, d := range response.GetDeliveries() {
		r.token = d.Token
		began := d.HandedOut.AsTime()
		text := fmt.Sprintf("delivery %x of %s, revision %d, attempt %d", d.Token, d.Payload, d.Revision, d.Attempt)
		r.record(operation{text: text, start: began, end: began.Add(time.Millisecond), rule: delivering(d)})
	}
}

// answer acks or nacks the last delivery that the racer has seen. Others may do so, too.
func (r *racer) answer(ctx context.Context) {
	start := time.Now()
	var nack *carillonv1.Nack
	text := fmt.Sprintf("ack of %x", r.token)
	if r.random.IntN(2) == 0 {
		nack = &carillonv1.Nack{Token: r.token, Delay: protoDuration(1 + r.drawDelay())}
		text = fmt.Sprintf("nack of %x for %v", r.token, nack.Delay.AsDuration())
	}
	var outcome carillonv1.SettleOutcome
	attempts := 0
	err := poller.Retry(ctx, func() error {
		attempts++
		response, err := r.attemptAnswer(ctx, nack)
		if err != nil {
			return err
		}
		outcome = response.Settled[0].Outcome
		if outcome == carillonv1.SettleOutcome_SETTLE_OUTCOME_FAILED {
			return errors.New("its outcome stays unknown")
		}
		return nil
	})
	if err != nil {
		r.fail(fmt.Errorf("%s: %w", text, err))
	}
	r.record(operation{
		text:  fmt.Sprintf("%s -> %v in attempt %d", text, outcome, attempts),
		start: start,
		rule:  answering(r.token, nack, outcome, attempts),
	})
	r.token = nil
}

func (r *racer) attemptAnswer(ctx context.Context, nack *carillonv1.Nack) (*carillonv1.SettleResponse, error) {
	if nack == nil {
		return attempt(ctx, r.cluster, carillonv1.DeliveriesClient.Ack, &carillonv1.AckRequest{Tokens: [][]byte{r.token}})
	}
	return attempt(ctx, r.cluster, carillonv1.DeliveriesClient.Nack, &carillonv1.NackRequest{Nacks: []*carillonv1.Nack{nack}})
}

// runJob lets a bulk job select the timer, and waits for its end.
func (r *racer) runJob(ctx context.Context) {
	start := time.Now()
	action := oneOf(r.random, "move", "move", "cancel", "pause")
	request := &carillonv1.JobRequest{Namespace: raceNamespace, Action: action, Prefix: r.id, RequestId: r.newName()}
	if action == "move" {
		request.By = protoDuration(racingMove)
	}
	var started *carillonv1.Job
	err := poller.Retry(ctx, func() (err error) {
		started, _, err = send(ctx, r.cluster, carillonv1.JobsClient.Start, request) // a repeated start shows the job
		if err == nil && started.State != "done" {
			err = fmt.Errorf("it does not end: %s", compact(started))
		}
		return err
	})
	if err != nil {
		r.fail(fmt.Errorf("the job %s: %w", compact(request), err))
		return
	}
	r.record(operation{text: "job " + compact(started), start: start, rule: runningJob(started)})
}
