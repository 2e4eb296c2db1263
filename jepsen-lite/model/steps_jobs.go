package model

import (
	"context"
	"fmt"
	"slices"
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// groups are the values of the label by which jobs select timers.
var groups = []string{"red", "blue"}

// job is a bulk job that can be undone.
type job struct {
	name, action string
	changes      []change
}

// change is what a job has done to one timer: it was as before, and has had the version since.
type change struct {
	before  *timer
	version int
}

func startJob(ctx context.Context, r *run, t *tenant) error {
	group, by := pick(r, groups...), pick(r, 10*minute, -10*minute, 500)
	j := &job{action: pick(r, "cancel", "pause", "pause", "resume", "move", "move", "fire")}
	request := &carillonv1.JobRequest{
		Namespace: t.namespace,
		Action:    j.action,
		Filter:    &carillonv1.Filter{Labels: map[string]string{groupLabel: group}},
		RequestId: r.newName("request"),
	}
	if j.action == "move" {
		request.By = protoDuration(by)
	}
	far := now() + 5*minute
	if j.action == "fire" { // as the step fireNow, it takes the timers that fire once and are far from due
		request.Filter.Search, request.Filter.DueFrom = once, protoInstant(far)
		if len(t.all(func(tm *timer) bool { return tm.state == pending && tm.nextDue().contains(far) })) > 0 {
			return nil
		}
	}
	started, at, err := call(ctx, r, carillonv1.JobsClient.Start, request)
	if err != nil {
		return err
	}
	j.name = started.Name
	if err := r.awaitJob(ctx, t, j, "done"); err != nil {
		return err
	}
	at = since(at.from)
	for _, tm := range t.all(func(tm *timer) bool { return tm.live() && tm.group == group }) {
		before := tm.copy()
		switch {
		case j.action == "cancel":
			tm.finish(cancelled, at)
		case j.action == "pause":
			tm.pause(false, j, at)
		case j.action == "resume" && tm.state == paused:
			tm.resume(at)
		case j.action == "move":
			tm.alsoOffHoliday(t.holidays, at, func(tm *timer) { tm.moveBy(by, at) })
		case j.action == "fire" && tm.state == pending && strings.Contains(tm.id, once) && tm.due.from > far:
			tm.setDue(at, at)
		}
		if tm.version != before.version {
			j.changes = append(j.changes, change{before: before, version: tm.version})
		}
	}
	t.jobs = append(t.jobs, j)
	return nil
}

func (r *run) awaitJob(ctx context.Context, t *tenant, j *job, state string) error {
	return poller.Retry(ctx, func() error {
		list, _, err := ask(ctx, r, carillonv1.JobsClient.List, &carillonv1.ListJobsRequest{Namespace: t.namespace})
		for _, listed := range list.GetJobs() {
			if listed.Name == j.name && listed.State == state {
				r.note("  %s", compact(listed))
				return nil
			}
		}
		return fmt.Errorf("job %s is not %s: %s %v", j.name, state, compact(list), err)
	})
}

// undoJob undoes the last job.
func undoJob(ctx context.Context, r *run, t *tenant) error {
	if len(t.jobs) == 0 || t.maxTimers != 0 {
		return nil // at a quota an undo stops after any of its timers
	}
	j := t.jobs[len(t.jobs)-1]
	t.jobs = t.jobs[:len(t.jobs)-1]
	_, at, err := call(ctx, r, carillonv1.JobsClient.Undo, &carillonv1.JobName{Namespace: t.namespace, Name: j.name})
	if err != nil {
		return err
	}
	if err := r.awaitJob(ctx, t, j, "undone"); err != nil {
		return err
	}
	for _, c := range j.changes {
		t.undo(j, c, since(at.from))
	}
	return nil
}

// undo takes one change back, unless the timer has fired or a client has changed it since.
func (t *tenant) undo(j *job, c change, at interval) {
	tm := t.timer(c.before.id)
	unchanged := tm.version == c.version
	left := tm.copy()
	switch {
	case j.action == "pause" && tm.state == paused && tm.pausedBy == j:
		tm.resume(at)
		tm.version = c.before.version
		if left.delivery != nil {
			tm.delivery = left.delivery // its answer may go on counting
			tm.delivery.inDoubt = true
		}
		if !unchanged || left.mayHaveChanged {
			tm.version = left.version + 1
			tm.otherwise = left // it depends on who has changed the timer, and how
		}
	case j.action == "resume" && tm.state == pending:
		tm.pause(c.before.frozen, nil, at)
		if unchanged && left.delivery == nil {
			asItIs := tm.copy()
			t.putBack(c.before, at)
			t.timer(tm.id).mayBeJudgedAs(left)
			t.timer(tm.id).otherwise = asItIs // if it has been due, it is paused as it is
		} else {
			tm.otherwise = left // it may be another timer of the ID
		}
	case j.action == "cancel" && unchanged:
		t.putBack(c.before, at)
	case j.action == "cancel" && !tm.live():
		tm.otherwise = c.before.restored(at) // it depends on how a later timer of the ID has ended
	case (j.action == "move" || j.action == "fire") && unchanged && tm.delivery == nil:
		t.putBack(c.before, at)
		// A calendar may have re-armed the timer, which is a change, and the list does not show a paused timer's next run.
		t.timer(tm.id).mayHaveChanged = left.state == paused && left.rule.skipHolidays || left.mayHaveChanged
		if left.rule.recurs() || left.mayHaveChanged || left.nextDue().from <= at.to+failoverMargin {
			t.timer(tm.id).mayBeJudgedAs(left)
			onHoliday := func(chosen interval) bool { return t.holidays.has(chosen.from) }
			if left.rule.skipHolidays && slices.ContainsFunc(left.chosen, onHoliday) { // both can show the run after that day
				t.timer(tm.id).chosen = slices.Concat(t.timer(tm.id).chosen, left.chosen)
			}
			t.timer(tm.id).orElse(left) // its rule has moved it, or the cluster cannot rule out a delivery
		}
	}
}

// mayBeJudgedAs is for a timer that an undo has put back, or else has left as the other one. Both can show the same run,
// which the misfire policy may have judged already.
func (t *timer) mayBeJudgedAs(left *timer) {
	if t.judged == 0 {
		t.judged = left.judged
	}
}

func (t *tenant) putBack(before *timer, at interval) {
	tm := before.restored(at)
	if len(t.formerHolidays) > 0 {
		tm.followCalendar(t.holidays, at)
	}
	t.timers[tm.id] = tm
}

// restored is a timer as an undo brings it back: what was in flight comes again.
func (t *timer) restored(at interval) *timer {
	tm := t.copy()
	tm.delivery = nil
	tm.changed = at.to
	tm.mayRestartDeadline(at)
	return tm
}
