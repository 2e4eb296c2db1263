package client

import (
	"cmp"
	"context"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// These calls take the contract's own messages. They are for programs that pass on the requests of others, in any
// namespace and with any field. They are routed, batched and retried like the other calls.

// ScheduleRequest is Schedule, Touch or Apply for a request of the contract. It fills in the client's namespace and a
// request ID where the request has none. The errors are those of Schedule.
func (c *Client) ScheduleRequest(ctx context.Context, request *carillonv1.ScheduleRequest) (Scheduled, error) {
	timer := request.GetTimer()
	if timer == nil {
		return Scheduled{}, wrap("schedule", "", invalid("timer", "", "must be set"))
	}
	timer.Namespace = cmp.Or(timer.Namespace, c.cfg.Namespace)
	fillRequestID(&request.RequestId)
	o := c.newOps(1).forward(timer.Namespace, timer.Id, request)
	o.requestID = request.RequestId
	if request.IfExists != carillonv1.IfExists_IF_EXISTS_TOUCH { // see Touch.op
		o.delay = timer.GetDelay().AsDuration()
	}
	return c.runOne(ctx, "schedule", o)
}

// CancelRequest is CancelDetail for a request of the contract. It fills in the client's namespace and a request ID where
// the request has none.
func (c *Client) CancelRequest(ctx context.Context, request *carillonv1.CancelRequest) (CancelResult, error) {
	request.Namespace = cmp.Or(request.Namespace, c.cfg.Namespace)
	fillRequestID(&request.RequestId)
	o := c.newOps(1).forward(request.Namespace, request.Id, request)
	o.requestID = request.RequestId
	o.cancels = true
	return c.runCancel(ctx, o)
}

// forward encodes a request as it is.
func (b *ops) forward(namespace, id string, request message) *op {
	o := b.op(id)
	o.namespace = namespace
	o.item = b.encoder.item(request)
	o.err = checkSize(1, len(o.item))
	o.done = o.err != nil
	return o
}
