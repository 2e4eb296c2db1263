package limits

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/node/internal/limits/quota"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// quotaRetry is when a schedule is worth another try if its refusal is not final.
const quotaRetry = time.Second

// errSendFirst says that a call must send what it has booked before it asks for more. Otherwise two calls that each
// hold half of the capacity would wait for each other.
var errSendFirst = errors.New("the admitted commands must be sent first")

// Apply routes the commands that their namespaces admit, and refuses the others. It gives new timers the defaults of
// their namespace. The outcomes are in the order of the commands.
func (l *Limiter) Apply(ctx context.Context, commands []*raftfsm.Command) []transport.Outcome {
	state := l.deps.Metadata.State()
	if len(state.Tenancy.Namespaces) == 0 {
		return l.deps.Router.Apply(ctx, commands)
	}
	outcomes := make([]transport.Outcome, len(commands))
	for from := 0; from < len(commands); {
		r := l.beginRound(state)
		r.commands = commands[from:]
		to := from
		for ; to < len(commands); to++ {
			err := r.admit(ctx, commands[to])
			if errors.Is(err, errSendFirst) {
				break
			}
			outcomes[to].Err = err
		}
		l.deps.Router.ApplyRemaining(ctx, commands[from:to], outcomes[from:to])
		r.end()
		from = to
	}
	return outcomes
}

// round is the part of a call that is booked and then sent together. It is for one goroutine.
type round struct {
	limiter *Limiter
	state   *metadata.State
	began   time.Time
	booked  map[*quota.Account]raftfsm.Usage
	// commands are those that the call has left; nil if the caller cannot send some of them first.
	commands []*raftfsm.Command
	// existing has, by namespace, what the cluster said about the timers of the commands.
	existing map[string]existingTimers
}

func (l *Limiter) beginRound(state *metadata.State) *round {
	return &round{limiter: l, state: state, began: l.deps.Monotonic(), booked: map[*quota.Account]raftfsm.Usage{}}
}

// end releases what the round has booked. Its commands have their outcomes.
func (r *round) end() {
	for capacity, booked := range r.booked {
		capacity.Release(booked)
	}
}

// schedulesOf returns the schedule that a command is, or those of an atomic batch, which share their namespace.
func schedulesOf(command *raftfsm.Command) []*logv1.Schedule {
	if schedule := command.GetSchedule(); schedule != nil {
		return []*logv1.Schedule{schedule}
	}
	var schedules []*logv1.Schedule
	for _, part := range command.GetAtomic().GetCommands() {
		if schedule := part.GetSchedule(); schedule != nil {
			schedules = append(schedules, schedule)
		}
	}
	return schedules
}

// admit gives the timers of a command their defaults, and refuses it if they exceed a quota.
func (r *round) admit(ctx context.Context, command *raftfsm.Command) error {
	schedules := schedulesOf(command)
	if len(schedules) == 0 {
		return nil
	}
	ns := r.state.Tenancy.Namespaces[schedules[0].Namespace]
	if ns == nil {
		return nil // nobody has created it, so it has no quotas and no defaults
	}
	for _, schedule := range schedules {
		if err := setDefaults(schedule, ns, r.state.ShardCount()); err != nil {
			return err
		}
	}
	err := r.takeSchedules(ctx, ns, schedules)
	if _, isFull := errors.AsType[*apierr.QuotaError](err); isFull {
		learned := r.lookUpExisting(ctx, ns.Name)
		if learned {
			err = r.takeSchedules(ctx, ns, schedules)
		}
	}
	if full, isFull := errors.AsType[*apierr.QuotaError](err); isFull {
		return r.refuseFull(ns, full, len(schedules))
	}
	return err
}

func (r *round) takeSchedules(ctx context.Context, ns *logv1.Namespace, schedules []*logv1.Schedule) error {
	var adds raftfsm.Usage
	for _, schedule := range schedules {
		adds = adds.Plus(r.growth(ns, schedule))
	}
	return r.take(ctx, ns, adds, int64(len(schedules)))
}

// lookUpExisting asks the cluster which of the call's timers exist, because this node's replicas may lack them or lag.
// A full namespace can still replace and touch those. It asks once in a round, and reports whether it learned anything.
func (r *round) lookUpExisting(ctx context.Context, namespace string) (learned bool) {
	if _, asked := r.existing[namespace]; asked {
		return false
	}
	var ids []string
	for _, command := range r.commands {
		for _, schedule := range schedulesOf(command) {
			if schedule.Namespace == namespace {
				ids = append(ids, schedule.Id)
			}
		}
	}
	if r.existing == nil {
		r.existing = map[string]existingTimers{}
	}
	found := r.limiter.findTimers(ctx, namespace, ids)
	r.existing[namespace] = found
	return len(found.byID) > 0
}

// refuseFull counts a refusal. It is final unless a shard has not answered, or a split has timers in two shards.
func (r *round) refuseFull(ns *logv1.Namespace, full *apierr.QuotaError, schedules int) error {
	if full.Quota == quota.MaxTimers {
		r.limiter.refusedTimers.Add(int64(schedules))
	} else {
		r.limiter.refusedBytes.Add(int64(schedules))
	}
	if !r.existing[ns.Name].complete || r.state.SplitTo > r.state.ShardCount() {
		return &shard.OverloadedError{Limit: full.Limit, RetryAfter: quotaRetry}
	}
	return full
}

// growth is what a schedule adds to its namespace. If the timer exists, the schedule repeats or replaces it, and adds
// no timer.
func (r *round) growth(ns *logv1.Namespace, schedule *logv1.Schedule) raftfsm.Usage {
	adds := raftfsm.Usage{Timers: 1, Bytes: raftfsm.QuotaBytes(schedule)}
	if !limitsCapacity(ns) {
		return adds
	}
	adds = adds.Minus(r.knownUsage(schedule.Namespace, schedule.Id))
	adds.Bytes = max(0, adds.Bytes)
	return adds
}

// knownUsage is what a timer takes now, as far as the round can tell without asking other nodes. A follower cannot
// tell: it may still have a timer that is gone, and would take a new one with that ID for a replacement.
func (r *round) knownUsage(namespace, id string) raftfsm.Usage {
	if usage, found := r.existing[namespace].byID[id]; found {
		return usage
	}
	deps := &r.limiter.deps
	if local := deps.Shards.Shard(deps.Router.Layout().ShardOf(namespace, id)); local != nil && local.Holds() {
		return local.UsageOf(namespace, id)
	}
	return raftfsm.Usage{}
}

func limitsCapacity(ns *logv1.Namespace) bool { return ns.MaxTimers != 0 || ns.MaxBytes != 0 }

// take charges a number of schedules to a namespace's rate and books what they add, or does neither.
func (r *round) take(ctx context.Context, ns *logv1.Namespace, adds raftfsm.Usage, schedules int64) error {
	if ns.Deleting {
		return metadata.DeletingError("namespace", ns.Name)
	}
	if err := r.limiter.spendRate(ns, schedules); err != nil {
		return err
	}
	if err := r.book(ctx, ns, adds); err != nil {
		r.limiter.refundRate(ns, schedules)
		return err
	}
	return nil
}

// book books capacity under the limits on timers and bytes.
func (r *round) book(ctx context.Context, ns *logv1.Namespace, adds raftfsm.Usage) error {
	if !limitsCapacity(ns) {
		return nil
	}
	capacity := r.limiter.accounts.capacity(ns.Name)
	request := quota.Request{
		Limits: raftfsm.Usage{Timers: ns.MaxTimers, Bytes: ns.MaxBytes},
		Adds:   adds,
		Since:  r.began,
		Nodes:  len(r.state.Members),
	}
	canSendFirst := r.commands != nil
	if !canSendFirst {
		request.Holds = r.booked[capacity]
	}
	booked, err := capacity.TryBook(request)
	if !booked && err == nil {
		if canSendFirst && len(r.booked) > 0 {
			return errSendFirst
		}
		err = capacity.Book(ctx, request)
	}
	if err != nil {
		return quotaError(ns, err)
	}
	r.booked[capacity] = r.booked[capacity].Plus(adds)
	return nil
}

// quotaError turns an error of package quota into that of the public API.
func quotaError(ns *logv1.Namespace, err error) error {
	full, isFull := errors.AsType[*quota.FullError](err)
	switch {
	case isFull && full.Quota == quota.MaxTimers:
		return &apierr.QuotaError{Quota: full.Quota, Limit: quotaText(ns, ns.MaxTimers, "timer", "")}
	case isFull:
		rest := fmt.Sprintf(" of payloads and attributes such as headers, with %d for each run to keep", raftfsm.RunBytes)
		return &apierr.QuotaError{Quota: full.Quota, Limit: quotaText(ns, ns.MaxBytes, "byte", rest)}
	case errors.Is(err, quota.ErrBusy):
		return &shard.OverloadedError{Limit: fmt.Sprintf("namespace %s: %v", ns.Name, err), RetryAfter: quotaRetry}
	}
	return err
}
