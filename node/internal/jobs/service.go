package jobs

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/convert"
)

const (
	// keepMillis is for how long after its end a job is listed, and can be undone.
	keepMillis = raftfsm.UndoMillis / 2
	// stopPoll is how often Stop looks whether the job has ended.
	stopPoll = 5 * time.Millisecond
)

// Plan counts the timers that a job would change, and changes nothing.
func (m *Manager) Plan(ctx context.Context, request *carillonv1.JobRequest) (*carillonv1.JobPlan, error) {
	job, plan, err := m.plan(ctx, request)
	if err != nil {
		return nil, err
	}
	plan.Warnings, err = m.planWarnings(ctx, job)
	return plan, err
}

func (m *Manager) plan(ctx context.Context, request *carillonv1.JobRequest) (*logv1.Job, *carillonv1.JobPlan, error) {
	job, err := parseRequest(request)
	if err != nil {
		return nil, nil, err
	}
	level := uint32(metadata.RecordsLevel)
	if job.Action == actionFire {
		level = fireLevel
	}
	if err := m.deps.Metadata.RequireLevel(level); err != nil {
		return nil, nil, err
	}
	query := timersQuery(job)
	query.First = true
	count, first, err := m.count(ctx, query)
	if err != nil {
		return nil, nil, err
	}
	plan := &carillonv1.JobPlan{Count: count}
	if first != nil {
		plan.FirstId = timerID(first)
		plan.FirstDue = convert.Timestamp(first.NextDue)
	}
	return job, plan, nil
}

// Start records a job, and returns without waiting for it. A repeated request returns the job that it has started.
func (m *Manager) Start(ctx context.Context, request *carillonv1.JobRequest) (*carillonv1.Job, error) {
	job, plan, err := m.plan(ctx, request)
	if err != nil {
		return nil, err
	}
	job.Name = fmt.Sprintf("%s-%08x", job.Action, rand.Uint32())
	job.Planned = plan.Count
	job.StartedMs = m.nowMillis()
	job.RequestId = request.RequestId
	err = m.deps.Metadata.UpdateRecords(ctx, job.Namespace, func(tenancy *logv1.Tenancy) error {
		metadata.Jobs.DeleteFunc(tenancy, m.isExpired)
		for _, other := range metadata.Jobs.Of(tenancy, job.Namespace) {
			// The name is there already if this update is repeated after a lost answer.
			sameRequest := job.RequestId != "" && other.RequestId == job.RequestId && other.Action == job.Action
			if other.Name == job.Name || sameRequest {
				job = other
				return nil
			}
		}
		return metadata.Jobs.Put(tenancy, job)
	})
	if err != nil {
		return nil, err
	}
	return m.describe(ctx, job), nil
}

// List returns the jobs of a namespace that run, or have ended recently.
func (m *Manager) List(ctx context.Context, request *carillonv1.ListJobsRequest) (*carillonv1.ListJobsResponse, error) {
	state := m.deps.Metadata.State()
	if !state.Formed() {
		return nil, metadata.ErrNotReady
	}
	namespace := convert.Namespace(request.Namespace)
	// Another node may have told the caller already that a job has ended. Without a leader to ask, no job ends.
	if slices.ContainsFunc(metadata.Jobs.Of(state.Tenancy.Stored, namespace), isRunning) {
		if latest, err := m.deps.Metadata.Latest(ctx); err == nil {
			state = latest
		}
	}
	response := &carillonv1.ListJobsResponse{}
	for _, job := range metadata.Jobs.Of(state.Tenancy.Stored, namespace) {
		if !m.isExpired(job) {
			response.Jobs = append(response.Jobs, m.describe(ctx, job))
		}
	}
	return response, nil
}

// Stop asks the runner to end a job, and returns when it has.
func (m *Manager) Stop(ctx context.Context, request *carillonv1.JobName) (*carillonv1.Job, error) {
	job, err := m.update(ctx, request, func(job *logv1.Job) error {
		if isRunning(job) {
			job.Stop = true
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for isRunning(job) {
		loop.Sleep(ctx, stopPoll)
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		// This node's state may not have the job yet.
		if latest := metadata.Jobs.Find(m.deps.Metadata.State().Tenancy.Stored, job.Namespace, job.Name); latest != nil {
			job = latest
		}
	}
	return m.describe(ctx, job), nil
}

// Undo has the runner put back the timers that an ended job has changed. An undo that was stopped goes on.
func (m *Manager) Undo(ctx context.Context, request *carillonv1.JobName) (*carillonv1.Job, error) {
	job, err := m.update(ctx, request, func(job *logv1.Job) error {
		switch {
		case job.Undo && !job.Stop:
			return nil // it is being undone, or has been
		case isRunning(job):
			return apierr.InvalidBecause("name", apierr.Quote(job.Name), "it still runs: stop it first")
		case undoDeadline(job) < m.nowMillis():
			reason := "it could be undone until " + timestampText(undoDeadline(job))
			return apierr.InvalidBecause("name", apierr.Quote(job.Name), reason)
		}
		job.Undo = true
		job.Stop = false
		job.EndedMs = 0
		job.Refusal = ""
		return nil
	})
	if err != nil {
		return nil, err
	}
	return m.describe(ctx, job), nil
}

// update changes the record of a job, and returns it.
func (m *Manager) update(ctx context.Context, name *carillonv1.JobName, change func(*logv1.Job) error) (*logv1.Job, error) {
	if err := m.deps.Metadata.RequireLevel(metadata.RecordsLevel); err != nil {
		return nil, err
	}
	namespace := convert.Namespace(name.Namespace)
	var job *logv1.Job
	_, err := m.deps.Metadata.UpdateTenancy(ctx, func(tenancy *logv1.Tenancy) error {
		job = metadata.Jobs.Find(tenancy, namespace, name.Name)
		if job == nil || m.isExpired(job) {
			const expected = "a job of namespace %s that runs, or ended within the last hour (carillon bulk list)"
			return apierr.Invalid("name", apierr.Quote(name.Name), fmt.Sprintf(expected, namespace))
		}
		return change(job)
	})
	return job, err
}

func isRunning(job *logv1.Job) bool { return job.EndedMs == 0 }

// isExpired reports whether a job ended so long ago that clients no longer see it. The next Start deletes its record.
func (m *Manager) isExpired(job *logv1.Job) bool {
	return !isRunning(job) && job.EndedMs+keepMillis < m.nowMillis()
}

// undoDeadline is until when an ended job can be undone. Its first copies must still be there.
func undoDeadline(job *logv1.Job) int64 {
	return min(job.EndedMs+keepMillis, job.StartedMs+raftfsm.UndoMillis)
}
