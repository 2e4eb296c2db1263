package client

import (
	"context"
	"slices"
	"strings"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Bulk describes a change to all timers that match.
type Bulk struct {
	// Action is "cancel", "pause", "resume", "move", "fire" or "redrive". The last applies to dead letters.
	Action string
	// Prefix selects timers by the start of their IDs. One of Prefix, Filter and All must be set.
	Prefix string
	Filter Filter
	All    bool
	// By moves each timer later, or earlier if it is negative. To gives all timers one due time instead.
	By time.Duration
	To time.Time
	// RequestID is as in Timer.
	RequestID string
}

func (b Bulk) request(namespace string) *carillonv1.JobRequest {
	fillRequestID(&b.RequestID)
	return &carillonv1.JobRequest{
		Namespace: namespace,
		Action:    b.Action,
		Prefix:    b.Prefix,
		Filter:    b.Filter.proto(),
		All:       b.All,
		By:        optional(b.By),
		To:        optionalTime(b.To),
		RequestId: b.RequestID,
	}
}

// JobPlan says how many timers a job would change, and which of them is due first.
type JobPlan struct {
	Count    int64
	FirstID  string
	FirstDue time.Time
}

// Job is a Bulk that the cluster is working on, or has finished.
type Job struct {
	// Selection describes the selected timers for people. State is "running", "done", "stopped", "undoing" or "undone".
	Name, Action, Selection, State string
	// Planned counts the timers that matched at the start, Changed those that the job has changed, and Undone the
	// changes that were undone.
	Planned, Changed, Undone int64
	// Refusal says why the last skipped timer could not be changed.
	Refusal string
	// UndoUntil is zero unless the job can be undone.
	Started, UndoUntil time.Time
	// InFlight counts the changed timers that were or may have been with a consumer; a moved one runs again. Skipped
	// counts the timers that matched but could not be changed. Warning says both for people, and is empty if both are
	// 0.
	InFlight, Skipped int64
	Warning           string
}

func jobOf(pb *carillonv1.Job) Job {
	return Job{
		Name:      pb.GetName(),
		Action:    pb.GetAction(),
		Selection: pb.GetSelection(),
		State:     pb.GetState(),
		Planned:   pb.GetPlanned(),
		Changed:   pb.GetChanged(),
		Undone:    pb.GetUndone(),
		Refusal:   pb.GetRefusal(),
		Started:   timeOf(pb.GetStarted()),
		UndoUntil: timeOf(pb.GetUndoUntil()),
		InFlight:  pb.GetInFlight(),
		Skipped:   pb.GetSkipped(),
		Warning:   strings.Join(pb.GetWarnings(), ". "),
	}
}

// PlanJob says what StartJob would find.
func (c *Client) PlanJob(ctx context.Context, b Bulk) (JobPlan, error) {
	method := onService(carillonv1.NewJobsClient, carillonv1.JobsClient.Plan)
	pb, err := read(ctx, c, "plan job", "", method, b.request(c.cfg.Namespace), b.Filter.check())
	return JobPlan{Count: pb.GetCount(), FirstID: pb.GetFirstId(), FirstDue: timeOf(pb.GetFirstDue())}, err
}

// StartJob starts a job, which then runs without the client. It may also change timers that are scheduled while it
// runs.
func (c *Client) StartJob(ctx context.Context, b Bulk) (Job, error) {
	method := onService(carillonv1.NewJobsClient, carillonv1.JobsClient.Start)
	pb, err := write(ctx, c, "start job", "", method, b.request(c.cfg.Namespace), b.Filter.check())
	return jobOf(pb), err
}

// Jobs lists the jobs that are running or have ended within the last hour, oldest first.
func (c *Client) Jobs(ctx context.Context) ([]Job, error) {
	method := onService(carillonv1.NewJobsClient, carillonv1.JobsClient.List)
	request := &carillonv1.ListJobsRequest{Namespace: c.cfg.Namespace}
	pb, err := read(ctx, c, "list jobs", "", method, request)
	return each(pb.GetJobs(), jobOf), err
}

// StopJob stops a job where it is.
func (c *Client) StopJob(ctx context.Context, name string) (Job, error) {
	method := onService(carillonv1.NewJobsClient, carillonv1.JobsClient.Stop)
	request := &carillonv1.JobName{Namespace: c.cfg.Namespace, Name: name}
	pb, err := write(ctx, c, "stop job", "", method, request)
	return jobOf(pb), err
}

// UndoJob starts undoing a job, up to an hour after its end. It leaves alone the timers that have fired or changed
// meanwhile.
func (c *Client) UndoJob(ctx context.Context, name string) (Job, error) {
	method := onService(carillonv1.NewJobsClient, carillonv1.JobsClient.Undo)
	request := &carillonv1.JobName{Namespace: c.cfg.Namespace, Name: name}
	pb, err := write(ctx, c, "undo job", "", method, request)
	return jobOf(pb), err
}

// jobPoll is how often AwaitJob asks.
const jobPoll = 100 * time.Millisecond

// AwaitJob waits for the end of a job that StartJob or UndoJob has returned. It calls progress, if that is not nil,
// each time it polls.
func (c *Client) AwaitJob(ctx context.Context, job Job, progress func(Job)) (Job, error) {
	var missingFor time.Duration
	for job.State == "running" || job.State == "undoing" {
		if progress != nil {
			progress(job)
		}
		if err := c.sleep(ctx, jobPoll, nil); err != nil {
			return job, wrap("await job", job.Name, err)
		}
		all, err := c.Jobs(ctx)
		if err != nil {
			return job, err
		}
		// A node that has just come back may not have heard of the start, or of the undo.
		i := slices.IndexFunc(all, func(j Job) bool { return j.Name == job.Name })
		if i < 0 {
			missingFor += jobPoll
			if missingFor > c.cfg.CallTimeout {
				return job, wrap("await job", job.Name, ErrNotFound)
			}
			continue
		}
		predatesUndo := job.State == "undoing" && (all[i].State == "done" || all[i].State == "running")
		if !predatesUndo {
			job = all[i]
		}
	}
	return job, nil
}
