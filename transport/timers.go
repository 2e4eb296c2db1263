package transport

import (
	"context"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/convert"
)

// timerService serves carillon.v1.Timers. This file has the methods that change timers, and timers_read.go the others.
// Server.interceptUnary has authorized each call and checked the fields that all requests share.
type timerService struct {
	carillonv1.UnimplementedTimersServer
	server *Server
}

func (t *timerService) Schedule(ctx context.Context, r *carillonv1.ScheduleRequest) (*carillonv1.ScheduleResponse, error) {
	if err := t.server.checkReuse(ctx, r.Timer); err != nil {
		return nil, err
	}
	env := t.server.Env()
	var late convert.LateSchedules
	cmd, err := late.Command(r, env)
	if err != nil {
		return nil, err
	}
	result, err := t.server.applyOne(ctx, cmd)
	if err != nil {
		return nil, late.Explain(r, err)
	}
	resp := &carillonv1.ScheduleResponse{}
	t.fillScheduleResponse(resp, r.Timer, result, env)
	return resp, nil
}

func (t *timerService) fillScheduleResponse(
	resp *carillonv1.ScheduleResponse, timer *carillonv1.Timer, result raftfsm.Result, env convert.Env,
) {
	convert.FillScheduleResponse(resp, timer, result, env)
	resp.Shard = int32(t.server.backend.ShardOf(timer.Namespace, timer.Id))
	if warning := t.server.reuseWarning(timer); warning != "" {
		resp.Warnings = append(resp.Warnings, warning)
	}
}

func (t *timerService) Touch(ctx context.Context, r *carillonv1.ScheduleRequest) (*carillonv1.ScheduleResponse, error) {
	return t.scheduleWith(ctx, r, carillonv1.IfExists_IF_EXISTS_TOUCH)
}

func (t *timerService) Apply(ctx context.Context, r *carillonv1.ScheduleRequest) (*carillonv1.ScheduleResponse, error) {
	return t.scheduleWith(ctx, r, carillonv1.IfExists_IF_EXISTS_APPLY)
}

// scheduleWith is Schedule for a method that implies the policy for an existing timer.
func (t *timerService) scheduleWith(
	ctx context.Context, r *carillonv1.ScheduleRequest, policy carillonv1.IfExists,
) (*carillonv1.ScheduleResponse, error) {
	if r.IfExists != carillonv1.IfExists_IF_EXISTS_UNSPECIFIED && r.IfExists != policy {
		return nil, apierr.Invalid("if_exists", r.IfExists.String(), "unset, or "+policy.String())
	}
	r.IfExists = policy
	return t.Schedule(ctx, r)
}

func (t *timerService) ScheduleBatch(
	ctx context.Context, r *carillonv1.ScheduleBatchRequest,
) (*carillonv1.ScheduleBatchResponse, error) {
	if err := convert.CheckBatch(len(r.Items), encodedSize(ctx, r)); err != nil {
		return nil, err
	}
	env := t.server.Env()
	var late convert.LateSchedules
	commands := authorizedCommands(ctx, r.Items, func(item *carillonv1.ScheduleRequest) (*raftfsm.Command, error) {
		if err := t.server.checkReuse(ctx, item.GetTimer()); err != nil {
			return nil, err
		}
		return late.Command(item, env)
	})
	outcomes, err := t.server.applyBatch(ctx, r.Atomic, len(r.Items), commands)
	err = late.ExplainAtomic(r.Items, err)
	for i := range outcomes {
		outcomes[i].Err = late.Explain(r.Items[i], outcomes[i].Err)
	}
	auditItems(ctx, t.server, carillonv1.Timers_Schedule_FullMethodName, r.Items, outcomes, err)
	if err != nil {
		return nil, err
	}

	resp := &carillonv1.ScheduleBatchResponse{Results: make([]*carillonv1.ScheduleResult, len(outcomes))}
	slab := make([]struct { // one allocation in place of three for each item
		result   carillonv1.ScheduleResult
		ok       carillonv1.ScheduleResult_Ok
		response carillonv1.ScheduleResponse
	}, len(outcomes))
	for i, outcome := range outcomes {
		item := &slab[i]
		resp.Results[i] = &item.result
		if outcome.Err != nil {
			item.result.Outcome = &carillonv1.ScheduleResult_Error{Error: apierr.FailureOf(outcome.Err).Item()}
			continue
		}
		t.fillScheduleResponse(&item.response, r.Items[i].Timer, outcome.Result, env)
		item.ok.Ok = &item.response
		item.result.Outcome = &item.ok
	}
	return resp, nil
}

func (t *timerService) Cancel(ctx context.Context, r *carillonv1.CancelRequest) (*carillonv1.CancelResponse, error) {
	cmd, err := convert.CancelCommand(r)
	if err != nil {
		return nil, err
	}
	result, err := t.server.applyOne(ctx, cmd)
	if err != nil {
		return nil, err
	}
	return cancelResponse(result), nil
}

func cancelResponse(r raftfsm.Result) *carillonv1.CancelResponse {
	return &carillonv1.CancelResponse{Outcome: carillonv1.CancelOutcome(r.Answer), Revision: int64(r.Revision)}
}

func (t *timerService) CancelBatch(
	ctx context.Context, r *carillonv1.CancelBatchRequest,
) (*carillonv1.CancelBatchResponse, error) {
	if err := convert.CheckBatch(len(r.Items), encodedSize(ctx, r)); err != nil {
		return nil, err
	}
	commands := authorizedCommands(ctx, r.Items, convert.CancelCommand)
	outcomes, err := t.server.applyBatch(ctx, r.Atomic, len(r.Items), commands)
	auditItems(ctx, t.server, carillonv1.Timers_Cancel_FullMethodName, r.Items, outcomes, err)
	if err != nil {
		return nil, err
	}
	resp := &carillonv1.CancelBatchResponse{Results: make([]*carillonv1.CancelResult, len(outcomes))}
	for i, outcome := range outcomes {
		result := &carillonv1.CancelResult{}
		if outcome.Err != nil {
			result.Outcome = &carillonv1.CancelResult_Error{Error: apierr.FailureOf(outcome.Err).Item()}
		} else {
			result.Outcome = &carillonv1.CancelResult_Ok{Ok: cancelResponse(outcome.Result)}
		}
		resp.Results[i] = result
	}
	return resp, nil
}

func (t *timerService) Reschedule(
	ctx context.Context, r *carillonv1.RescheduleRequest,
) (*carillonv1.RescheduleResponse, error) {
	env := t.server.Env()
	cmd, err := convert.RescheduleCommand(r, env)
	if err != nil {
		return nil, err
	}
	result, err := t.server.applyOne(ctx, cmd)
	if err != nil {
		return nil, err
	}
	warnings := convert.ResultWarnings(result)
	warnings.Add(convert.DelayWarning(r.GetDelay(), env.Now))
	warnings.Add(convert.PastWarning(r.GetDue(), env.Now))
	return &carillonv1.RescheduleResponse{
		Due:              convert.Timestamp(result.Due),
		Revision:         int64(result.Revision),
		DeliveryUnderWay: convert.DeliveryInFlight(result),
		Warnings:         warnings,
	}, nil
}

func (t *timerService) Pause(ctx context.Context, r *carillonv1.PauseRequest) (*carillonv1.PauseResponse, error) {
	result, err := t.server.applyOne(ctx, convert.PauseCommand(r))
	if err != nil {
		return nil, err
	}
	return &carillonv1.PauseResponse{
		Revision:         int64(result.Revision),
		DeliveryUnderWay: convert.DeliveryInFlight(result),
	}, nil
}

func (t *timerService) Resume(ctx context.Context, r *carillonv1.ResumeRequest) (*carillonv1.ResumeResponse, error) {
	result, err := t.server.applyOne(ctx, convert.ResumeCommand(r))
	if err != nil {
		return nil, err
	}
	return &carillonv1.ResumeResponse{
		Due:              convert.Timestamp(result.Due),
		Revision:         int64(result.Revision),
		DeliveryUnderWay: convert.DeliveryInFlight(result),
		Warnings:         convert.ResultWarnings(result),
	}, nil
}

func (t *timerService) FireNow(ctx context.Context, r *carillonv1.FireNowRequest) (*carillonv1.FireNowResponse, error) {
	result, err := t.server.applyOne(ctx, convert.FireNowCommand(r))
	if err != nil {
		return nil, err
	}
	return &carillonv1.FireNowResponse{
		Due:              convert.Timestamp(result.Due),
		Revision:         int64(result.Revision),
		DeliveryUnderWay: convert.DeliveryInFlight(result),
		Warnings:         convert.ResultWarnings(result),
	}, nil
}
