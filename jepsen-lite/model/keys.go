package model

import (
	"errors"
	"fmt"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// runKey is what the model knows of the deduplication key of a timer's present run. It outlasts every step and event but
// the end of the run.
type runKey struct {
	// runID is that of the run's first delivery; 0 before it.
	runID int64
	// keyedRun is the time of that run. A recurring timer may go to another run by itself, which has another key.
	keyedRun interval
}

// dedupKey is a deduplication key within a tenant, whose namespace an import changes.
type dedupKey struct {
	id    string
	runID int64
}

// hasKey reports whether the present run has been delivered.
func (t *timer) hasKey() bool {
	return t.runID != 0 && (!t.rule.recurs() || t.attempts > 0 || t.keyedRun.contains(t.run))
}

// moveKey is called before a step gives the present run another time.
func (t *timer) moveKey(to interval) {
	if !t.hasKey() {
		t.runID = 0
	}
	t.keyedRun = to
}

// checkKey checks that a delivery has the key of its run's earlier ones, and not that of a run which has ended.
func (t *tenant) checkKey(tm *timer, d *carillonv1.Delivery) error {
	comesAgain := tm.rule.recurs() && len(tm.chosen) > 0 // a run that a client has moved back can lead to one of before
	switch {
	case tm.hasKey() && d.RunId != tm.runID:
		return fmt.Errorf("its run ID is %d, and was %d in an earlier attempt", d.RunId, tm.runID)
	case t.endedKeys[dedupKey{id: d.Id, runID: d.RunId}] && !comesAgain:
		return errors.New("a run that has ended had its run ID")
	}
	tm.runKey = runKey{runID: d.RunId, keyedRun: exactly(tm.run)}
	return nil
}

// endKey is called when the present run of a timer has ended.
func (t *tenant) endKey(tm *timer) {
	t.endedKeys[dedupKey{id: tm.id, runID: tm.runID}] = true
	tm.runID = 0
}
