package jobs

import (
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/convert"
)

// describe returns a job as clients see it. The progress of a running job is not in its record, so the nodes are asked.
func (m *Manager) describe(ctx context.Context, job *logv1.Job) *carillonv1.Job {
	if isRunning(job) {
		job = proto.CloneOf(job)
		setProgress(job, m.deps.Quotas.TimersIn(ctx, copiesQuery(job).Namespace))
	}
	described := &carillonv1.Job{
		Name:      job.Name,
		Action:    job.Action,
		Selection: selectionText(job),
		State:     stateText(job),
		Planned:   job.Planned,
		Changed:   job.Changed,
		Undone:    job.Undone,
		Refusal:   job.Refusal,
		Started:   convert.Timestamp(job.StartedMs),
		InFlight:  job.InFlight,
		Skipped:   job.Skipped,
		Warnings:  warnings(job),
	}
	undone := job.Undo && !job.Stop
	if !isRunning(job) && !undone && undoDeadline(job) >= m.nowMillis() {
		described.UndoUntil = convert.Timestamp(undoDeadline(job))
	}
	return described
}

// setProgress works out a job's progress from the number of its copies. A change adds a copy, and an undo removes it.
func setProgress(job *logv1.Job, copies int64) {
	if job.Undo {
		job.Undone = max(0, job.Changed-copies)
	} else {
		job.Changed = copies
	}
}

func stateText(job *logv1.Job) string {
	switch {
	case isRunning(job) && job.Undo:
		return "undoing"
	case isRunning(job):
		return "running"
	case job.Stop:
		return "stopped"
	case job.Undo:
		return "undone"
	default:
		return "done"
	}
}

// selectionText says which timers a job selects and where it moves them, as in "prefix order-, queue mail, by 2h".
func selectionText(job *logv1.Job) string {
	var parts []string
	filter := job.Filter
	if job.Prefix != "" {
		parts = append(parts, "prefix "+job.Prefix)
	}
	if filter.Search != "" {
		parts = append(parts, "search "+filter.Search)
	}
	if filter.Queue != "" {
		parts = append(parts, "queue "+raftfsm.PublicQueue(filter.Queue))
	}
	if filter.HasFrom {
		parts = append(parts, "due from "+timestampText(filter.FromMs))
	}
	if filter.HasBefore {
		parts = append(parts, "due before "+timestampText(filter.BeforeMs))
	}
	for _, label := range filter.Labels {
		parts = append(parts, label.Key+"="+label.Value)
	}
	for _, state := range filter.States {
		parts = append(parts, raftfsm.State(state).String())
	}
	switch {
	case filter.Failing && filter.Missed:
		parts = append(parts, "failing or missed")
	case filter.Failing:
		parts = append(parts, "failing")
	case filter.Missed:
		parts = append(parts, "missed")
	}
	if filter.Recurring {
		parts = append(parts, "recurring")
	}
	if len(parts) == 0 {
		parts = append(parts, "all")
	}
	if job.ByMs != 0 {
		parts = append(parts, "by "+durationText(job.ByMs))
	}
	if job.ToMs != 0 {
		parts = append(parts, "to "+timestampText(job.ToMs))
	}
	return strings.Join(parts, ", ")
}

func timestampText(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339Nano) }

func durationText(millis int64) string {
	return input.FormatSpan(time.Duration(millis) * time.Millisecond)
}
