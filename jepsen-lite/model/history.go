package model

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// The outcomes of runs that have ended.
const (
	runSucceeded = carillonv1.RunOutcome_RUN_OUTCOME_SUCCEEDED
	runFailed    = carillonv1.RunOutcome_RUN_OUTCOME_FAILED
	runSent      = carillonv1.RunOutcome_RUN_OUTCOME_SENT
	runSkipped   = carillonv1.RunOutcome_RUN_OUTCOME_SKIPPED
)

const (
	// anyNote stands for a note that the cluster words.
	anyNote = "*"
	// recentOutcomes is how many outcomes a list shows of a timer.
	recentOutcomes = 20
)

func sameNote(shown, known string) bool { return shown == known || known == anyNote && shown != "" }

// endedRun is a run with its last attempt. The start of an at-most-once run is not known exactly, and is 0.
type endedRun struct {
	due, started millis
	ended        interval
	attempts     int32
	outcome      carillonv1.RunOutcome
	note         string
}

// history is what the model knows of the runs that a timer keeps. It has those that were delivered. The cluster skips
// others by itself, and the model checks that they fill the gaps.
type history struct {
	// runs are in the order in which they ended.
	runs []endedRun
	// smallestKeep is the least keep_runs that the timer has had. In a history of that size, runs may have been pushed out.
	smallestKeep int32
	// firstRun is the first due time of a recurring timer's rule. It is empty once a step has taken the timer off that
	// rule, or has changed its calendar.
	firstRun interval
}

func (h *history) addRun(run endedRun, keep int32) {
	h.runs = append(slices.Clip(h.runs), run) // copies of the timer share the array
	h.trim(keep)
}

func (h *history) trim(keep int32) { h.runs = h.runs[max(0, len(h.runs)-int(keep)):] }

// keep changes how many runs are kept.
func (h *history) keep(runs int32) {
	h.trim(runs)
	if h.smallestKeep == 0 {
		h.firstRun = noInterval
		h.smallestKeep = runs
	}
	h.smallestKeep = min(h.smallestKeep, runs)
}

// compareHistory holds the runs of a timer against the model, if it has changed since the last comparison. The status is nil
// if it has finished.
func (r *run) compareHistory(ctx context.Context, t *tenant, tm *timer, status *carillonv1.TimerStatus) error {
	seen := fmt.Sprint(tm.state, tm.delivery != nil, status.GetRevision(), status.GetRecentOutcomes())
	if tm.keepRuns == 0 || t.comparedRuns[tm.id] == seen {
		return nil
	}
	request := &carillonv1.ListRunsRequest{Namespace: t.namespace, Id: tm.id}
	response, at, err := ask(ctx, r, carillonv1.TimersClient.ListRuns, request)
	if err == nil {
		err = tm.compareRuns(response, t.holidays, at)
	}
	if err != nil {
		return fmt.Errorf("the runs of %s: %w; the cluster has %s", tm.id, err, compact(response))
	}
	t.comparedRuns[tm.id] = seen
	return nil
}

func (t *timer) compareRuns(response *carillonv1.ListRunsResponse, h holidays, at interval) error {
	ended, err := t.withoutPresentRun(response.Runs)
	if err != nil {
		return err
	}
	var outcomes []carillonv1.RunOutcome
	var delivered []*carillonv1.Run
	for _, run := range ended {
		outcomes = append(outcomes, run.Outcome)
		switch {
		case run.Outcome == carillonv1.RunOutcome_RUN_OUTCOME_CANCELLED && t.state == cancelled:
		case run.Outcome != runSkipped:
			delivered = append(delivered, run)
		case !t.rule.recurs() || run.Note == "" || run.Attempts != 0 || instantOf(run.Due) > at.to:
			return errors.New("a skipped run is of a recurring timer, has come, has no attempts, and has a reason")
		}
	}
	full := len(ended) >= int(t.smallestKeep)
	switch {
	case len(ended) > int(t.keepRuns):
		return fmt.Errorf("it keeps %d", t.keepRuns)
	case !slices.Equal(response.Timer.RecentOutcomes, outcomes[:min(len(outcomes), recentOutcomes)]):
		return errors.New("its recent outcomes are not those of its runs")
	case len(delivered) > len(t.runs), len(delivered) < len(t.runs) && !full:
		return fmt.Errorf("it has had %+v", t.runs)
	}
	known := slices.Clone(t.runs[len(t.runs)-len(delivered):])
	slices.Reverse(known)
	slices.SortStableFunc(known, func(a, b endedRun) int { return cmp.Compare(b.due, a.due) })
	for i, run := range delivered {
		if !known[i].matches(run) {
			return fmt.Errorf("it has had %+v", known[i])
		}
	}
	if full || t.firstRun.empty() || !t.live() {
		return nil
	}
	return t.checkNoGaps(ended, instantOf(response.Timer.Timer.GetDue()), h, at)
}

// withoutPresentRun checks the run that has not ended, and returns the others.
func (t *timer) withoutPresentRun(runs []*carillonv1.Run) ([]*carillonv1.Run, error) {
	if t.rule.overlap == carillonv1.Overlap_OVERLAP_ALLOW { // it has one for each child, and those come by themselves
		return slices.DeleteFunc(slices.Clone(runs), isPresent), nil
	}
	var present *carillonv1.Run
	if len(runs) > 0 && isPresent(runs[0]) {
		present, runs = runs[0], runs[1:]
	}
	want, attempts := carillonv1.RunOutcome_RUN_OUTCOME_UNSPECIFIED, int32(0)
	switch {
	case !t.live():
	case t.state == pending && t.delivery != nil:
		want, attempts = carillonv1.RunOutcome_RUN_OUTCOME_RUNNING, t.attempts+1
	case t.attempts > 0:
		want, attempts = carillonv1.RunOutcome_RUN_OUTCOME_RETRYING, t.attempts
	case t.state == pending && present != nil:
		want = carillonv1.RunOutcome_RUN_OUTCOME_WAITING
	}
	if present.GetOutcome() != want || present.GetAttempts() != attempts {
		return nil, fmt.Errorf("its present run is %v with %d attempts", want, attempts)
	}
	return runs, nil
}

func isPresent(run *carillonv1.Run) bool {
	return run.Outcome >= carillonv1.RunOutcome_RUN_OUTCOME_WAITING
}

func (e endedRun) matches(run *carillonv1.Run) bool {
	if instantOf(run.Due) != e.due || run.Outcome != e.outcome || run.Attempts != e.attempts || !sameNote(run.Note, e.note) {
		return false
	}
	if run.Started == nil {
		return true // a leader that has taken over may not know
	}
	started := instantOf(run.Started)
	return e.ended.contains(started+run.Duration.AsDuration().Milliseconds()) && (e.started == 0 || started == e.started)
}

// checkNoGaps checks that the runs, the newest first, account for each due time of the rule exactly once, from the first
// up to the one that is next.
func (t *timer) checkNoGaps(ended []*carillonv1.Run, nextDue millis, h holidays, at interval) error {
	expected := t.firstRun
	for _, run := range slices.Backward(ended) {
		first := t.rule.gridPoint(instantOf(run.Due))
		if !expected.contains(first) {
			return fmt.Errorf("the run of %s should be that of %v", show(first), expected)
		}
		if excepted := strings.HasPrefix(run.Note, "except"); excepted != (t.rule.skipHolidays && h.has(first)) {
			return fmt.Errorf("the run of %s has the wrong reason", show(first))
		}
		expected = exactly(first + run.Count*t.rule.every)
	}
	holidayToCome := t.rule.skipHolidays && h.has(expected.to) && (expected.to >= at.from || t.state == paused)
	if !holidayToCome && !expected.contains(t.rule.gridPoint(nextDue)) {
		return fmt.Errorf("none is that of %v", expected)
	}
	return nil
}
