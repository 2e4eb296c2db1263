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
	// Made means that the timer did not exist.
	Made = Effect(carillonv1.Effect_EFFECT_MADE)
	// Moved means that the timer is now due After from now.
	Moved = Effect(carillonv1.Effect_EFFECT_MOVED)
	// AtBound means that the timer is due earlier than that, because of MaxWait.
	AtBound = Effect(carillonv1.Effect_EFFECT_AT_BOUND)
	// FiredBefore means that the timer had been delivered, and was created again.
	FiredBefore = Effect(carillonv1.Effect_EFFECT_FIRED_BEFORE)
	// Changed means that Apply found settings that differ, and Unchanged that it found none.
	Changed   = Effect(carillonv1.Effect_EFFECT_CHANGED)
	Unchanged = Effect(carillonv1.Effect_EFFECT_UNCHANGED)
	// Ended means that the schedule given to Apply has no run left before its end or expiry, so no such timer is
	// pending now.
	Ended = Effect(carillonv1.Effect_EFFECT_ENDED)
)

func (e Effect) String() string { return enumWord(carillonv1.Effect(e), "EFFECT_", "effect") }

// Touch has the options of a touch. The zero value has the defaults.
type Touch struct {
	// MaxWait limits the due time to this long after the first touch. 0 means no limit.
	MaxWait time.Duration
	// KeepFirst keeps the payload and settings of the first touch. Otherwise a touch that changes them is always
	// written to disk.
	KeepFirst bool
	// Slack is how late the timer may fire after a change of leader, and so how often a touch is written to disk. It is
	// at most 24 h. The default is 30 s, or 25 times After if that is less.
	Slack time.Duration
}

// addTo makes a request a touch.
func (how Touch) addTo(r *carillonv1.ScheduleRequest) {
	r.IfExists = carillonv1.IfExists_IF_EXISTS_TOUCH
	r.MaxWait = optional(how.MaxWait)
	r.KeepFirst = how.KeepFirst
	r.Slack = optional(how.Slack)
}

func (how Touch) op(b *ops, t *Timer) *op {
	o := b.scheduleAs(t, how.addTo)
	// A retry keeps the full delay. A shortened one could bring forward a timer that others have touched meanwhile.
	o.delay = 0
	return o
}

// Touch creates the timer, or moves it to After from now. That makes an idle time-out or a debounce: the timer does not
// fire while it keeps being touched, unless MaxWait is reached. It must have no Due, Repeat, Window or Expiry. The
// errors are those of Schedule.
func (c *Client) Touch(ctx context.Context, t Timer, how Touch) (Scheduled, error) {
	return c.runOne(ctx, "touch", how.op(c.newOps(1), &t))
}

// TouchBatch touches any number of timers. Its results are as those of ScheduleBatch.
func (c *Client) TouchBatch(ctx context.Context, timers []Timer, how Touch) ([]ScheduleResult, error) {
	return runBatch(ctx, c, "touch batch", timers, how.op, (*op).scheduled)
}

// Apply declares a recurring timer, as a program does at each start. It creates the timer, or changes the settings that
// differ. It keeps a run that is already due, a delivery in flight, a pause, the alignment of a period, and the count
// of runs. A timer that has ended is created again. The errors are those of Schedule.
func (c *Client) Apply(ctx context.Context, t Timer) (Scheduled, error) {
	return c.runOne(ctx, "apply", c.newOps(1).scheduleAs(&t, func(r *carillonv1.ScheduleRequest) {
		r.IfExists = carillonv1.IfExists_IF_EXISTS_APPLY
	}))
}

// Plan returns what Apply would, and changes nothing.
func (c *Client) Plan(ctx context.Context, t Timer) (Scheduled, error) {
	return c.runOne(ctx, "apply", c.newOps(1).scheduleAs(&t, func(r *carillonv1.ScheduleRequest) {
		r.IfExists, r.Plan = carillonv1.IfExists_IF_EXISTS_APPLY, true
	}))
}
