package client

import (
	"context"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Effect is what Touch or Apply has done.
type Effect int32

// The effects.
const (
	// Made: there was no such timer.
	Made = Effect(carillonv1.Effect_EFFECT_MADE)
	// Moved: it is due After from now.
	Moved = Effect(carillonv1.Effect_EFFECT_MOVED)
	// AtBound: it is due earlier, because of MaxWait.
	AtBound = Effect(carillonv1.Effect_EFFECT_AT_BOUND)
	// FiredBefore: it had been handed out, and was made anew.
	FiredBefore = Effect(carillonv1.Effect_EFFECT_FIRED_BEFORE)
	// Changed: Apply found settings that differ. Unchanged: it found none.
	Changed   = Effect(carillonv1.Effect_EFFECT_CHANGED)
	Unchanged = Effect(carillonv1.Effect_EFFECT_UNCHANGED)
	// Ended: the schedule that Apply was given has no run left before its end or expiry, so no such timer is pending now.
	Ended = Effect(carillonv1.Effect_EFFECT_ENDED)
)

func (e Effect) String() string { return enumWord(carillonv1.Effect(e), "EFFECT_", "effect") }

// Touch says how a timer is touched; the zero value is good.
type Touch struct {
	// MaxWait bounds the due time to so long after the first touch; 0 is no bound.
	MaxWait time.Duration
	// KeepFirst leaves payload and settings those of the first touch. Else a touch that brings others is written to the disks.
	KeepFirst bool
	// Slack is how late the timer may ring after a change of leader, and so how often a touch is written: up to 24 h; by default 30 s, or 25 times
	// After if that is less.
	Slack time.Duration
}

func (how Touch) op(b *ops, t *Timer) *op {
	o := b.scheduleAs(t, func(r *carillonv1.ScheduleRequest) {
		r.IfExists, r.MaxWait, r.KeepFirst, r.Slack = carillonv1.IfExists_IF_EXISTS_TOUCH, optional(how.MaxWait), how.KeepFirst, optional(how.Slack)
	})
	o.delay = 0 // it is not shortened for a later attempt, which would bring forward what others have touched meanwhile
	return o
}

// Touch makes the timer if it is not there, else moves it to After from now: an idle time-out, or a debounce. It never rings while it is being
// touched, but for MaxWait. The timer has no Due, Repeat, Window or Expiry. Errors are those of Schedule.
func (c *Client) Touch(ctx context.Context, t Timer, how Touch) (Scheduled, error) {
	return c.runOne(ctx, "touch", how.op(c.newOps(1), &t))
}

// TouchBatch is Touch for any number of timers, as ScheduleBatch.
func (c *Client) TouchBatch(ctx context.Context, timers []Timer, how Touch) ([]ScheduleResult, error) {
	return runBatch(ctx, c, "touch batch", timers, how.op, (*op).scheduled)
}

// Apply declares a timer that repeats, as a program does at each start. It makes it, or changes at once the settings that differ and leaves the rest:
// a due time that has come, a delivery, a pause, the grid of a period, the count. One that has ended is made anew. Errors are those of Schedule.
func (c *Client) Apply(ctx context.Context, t Timer) (Scheduled, error) {
	return c.runOne(ctx, "apply", c.newOps(1).scheduleAs(&t, func(r *carillonv1.ScheduleRequest) { r.IfExists = carillonv1.IfExists_IF_EXISTS_APPLY }))
}

// Plan answers as Apply would, and changes nothing.
func (c *Client) Plan(ctx context.Context, t Timer) (Scheduled, error) {
	return c.runOne(ctx, "apply", c.newOps(1).scheduleAs(&t, func(r *carillonv1.ScheduleRequest) {
		r.IfExists, r.Plan = carillonv1.IfExists_IF_EXISTS_APPLY, true
	}))
}
