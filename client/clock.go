package client

import (
	"context"
	"fmt"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Clock is the time of a namespace.
type Clock struct {
	Now time.Time
	// Test is true for a test clock, which stands still until it is advanced. "carillon dev --clock" has such clocks.
	Test bool
}

// Clock returns the time of the client's namespace.
func (c *Client) Clock(ctx context.Context) (Clock, error) {
	return c.NamespaceClock(ctx, c.cfg.Namespace)
}

// NamespaceClock returns the time of any namespace.
func (c *Client) NamespaceClock(ctx context.Context, namespace string) (Clock, error) {
	method := onService(carillonv1.NewClockClient, carillonv1.ClockClient.Get)
	pb, err := read(ctx, c, "clock", "", method, &carillonv1.GetClockRequest{Namespace: namespace})
	return Clock{Now: timeOf(pb.GetNow()), Test: pb.GetTest()}, err
}

// detectTestClock asks once whether the server has a test clock. Only a cluster of one node can have one, so larger
// clusters are spared the call.
func (c *Client) detectTestClock(ctx context.Context, e *endpoint, members int) {
	if members > 1 || c.clockAsked.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	clock, err := carillonv1.NewClockClient(e.conn).Get(ctx, &carillonv1.GetClockRequest{Namespace: c.cfg.Namespace})
	if err != nil && retriable(errorOf(err)) {
		return // the next refresh asks again
	}
	c.testClock.Store(clock.GetTest())
	c.clockAsked.Store(true)
}

// elapsedOnServer returns how far the server's clock has moved since the call was made, or 0 for the first attempt. A
// retry shortens its delay by that much. A test clock stands still, so there a shorter delay would make the timer early.
func (c *Client) elapsedOnServer(o *op, now time.Time) time.Duration {
	if c.testClock.Load() {
		return 0
	}
	return o.since(now)
}

// AdvanceClock moves a test clock forward. The timers that fall due meanwhile fire in order, each at its own time. It
// returns when consumers have acked or nacked the last one. If the clock cannot move for Config.CallTimeout, or the
// context ends, the error names the timer that it waits for.
func (c *Client) AdvanceClock(ctx context.Context, by time.Duration) (Clock, error) {
	clock, err := c.Clock(ctx)
	if err != nil {
		return clock, err
	}
	method := onService(carillonv1.NewClockClient, carillonv1.ClockClient.Advance)
	request := &carillonv1.AdvanceClockRequest{
		Namespace: c.cfg.Namespace,
		To:        optionalTime(clock.Now.Add(by)),
		Wait:      optional(min(c.cfg.CallTimeout/4, time.Second/4)),
	}
	lastProgress := c.cfg.Now()
	waitsFor := ""
	for {
		pb, err := write(ctx, c, "advance clock", "", method, request)
		if now := timeOf(pb.GetNow()); err == nil && (now.After(clock.Now) || pb.WaitsFor != waitsFor) {
			clock.Now = now
			lastProgress = c.cfg.Now()
			waitsFor = pb.WaitsFor
		}
		switch {
		case waitsFor != "" && (ctx.Err() != nil || c.cfg.Now().Sub(lastProgress) > c.cfg.CallTimeout):
			at := clock.Now.Format(time.RFC3339Nano)
			return clock, fmt.Errorf("advance clock: it stands at %s and waits for %s", at, waitsFor)
		case err != nil || waitsFor == "":
			return clock, err
		}
	}
}
