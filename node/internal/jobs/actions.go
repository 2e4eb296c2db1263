package jobs

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// The actions of a job, as clients name them and the metadata stores them.
const (
	actionCancel  = "cancel"
	actionPause   = "pause"
	actionResume  = "resume"
	actionMove    = "move"
	actionFire    = "fire"
	actionRedrive = "redrive"
)

// fireLevel is the feature level from which any node that may run a job knows the action fire.
const fireLevel = 5

// action is what a job does to each of its timers.
type action struct {
	// command makes the command for a timer as it was found.
	command func(job *logv1.Job, timer *raftfsm.Record) *raftfsm.Command
	// inFlightEffect says what the action means for a timer that a consumer has.
	inFlightEffect string
}

var actions = map[string]action{
	actionCancel: {
		command:        cancelCommand,
		inFlightEffect: "a cancel does not stop a delivery that has begun",
	},
	actionPause: {
		command:        pauseCommand,
		inFlightEffect: "a pause does not stop a delivery that has begun",
	},
	actionResume: {
		command:        resumeCommand,
		inFlightEffect: "a resumed timer is delivered again, and the earlier ack does not count",
	},
	actionMove: {
		command:        moveCommand,
		inFlightEffect: "a moved timer runs again at its new due time, and the earlier ack does not count",
	},
	actionFire: {
		command:        fireCommand,
		inFlightEffect: "such a timer is delivered again",
	},
	actionRedrive: {
		command: redriveCommand,
	},
}

func cancelCommand(job *logv1.Job, timer *raftfsm.Record) *raftfsm.Command {
	cancel := &logv1.Cancel{Namespace: job.Namespace, Id: timer.ID, ExpectedRevision: timer.Revision}
	return &raftfsm.Command{Kind: &logv1.Command_Cancel{Cancel: cancel}}
}

func pauseCommand(job *logv1.Job, timer *raftfsm.Record) *raftfsm.Command {
	pause := &logv1.Pause{Namespace: job.Namespace, Id: timer.ID, ExpectedRevision: timer.Revision}
	return &raftfsm.Command{Kind: &logv1.Command_Pause{Pause: pause}}
}

func resumeCommand(job *logv1.Job, timer *raftfsm.Record) *raftfsm.Command {
	resume := &logv1.Resume{Namespace: job.Namespace, Id: timer.ID, ExpectedRevision: timer.Revision}
	return &raftfsm.Command{Kind: &logv1.Command_Resume{Resume: resume}}
}

func moveCommand(job *logv1.Job, timer *raftfsm.Record) *raftfsm.Command {
	move := &logv1.Reschedule{Namespace: job.Namespace, Id: timer.ID, ExpectedRevision: timer.Revision}
	switch {
	case job.ByMs == 0:
		move.DueMs = job.ToMs
	case timer.Extra.GetFrozen():
		// Its due time moves with the clock, so a timestamp would be out of date when it is applied.
		move.IsDelay = true
		move.DelayMs = max(0, timer.Extra.LeftMs+job.ByMs)
	default:
		move.DueMs = timer.NextDue + job.ByMs
	}
	return &raftfsm.Command{Kind: &logv1.Command_Reschedule{Reschedule: move}}
}

func fireCommand(job *logv1.Job, timer *raftfsm.Record) *raftfsm.Command {
	fire := &logv1.Reschedule{Namespace: job.Namespace, Id: timer.ID, ExpectedRevision: timer.Revision, Now: true}
	return &raftfsm.Command{Kind: &logv1.Command_Reschedule{Reschedule: fire}}
}

func redriveCommand(job *logv1.Job, letter *raftfsm.Record) *raftfsm.Command {
	redrive := &logv1.Redrive{Namespace: job.Namespace, Keys: []string{letter.ID}}
	return &raftfsm.Command{Kind: &logv1.Command_Redrive{Redrive: redrive}}
}

// commandFor makes the command of a job for a timer, or that of its undo for a copy.
func commandFor(job *logv1.Job, timer *raftfsm.Record) *raftfsm.Command {
	if job.Undo {
		undo := &logv1.Undo{Namespace: job.Namespace, Id: timer.ID, Job: job.Name}
		return &raftfsm.Command{Kind: &logv1.Command_Undo{Undo: undo}}
	}
	command := actions[job.Action].command(job, timer)
	command.Job = job.Name
	return command
}

// timersQuery finds the timers that a job has to change: those of its filter that its action applies to.
func timersQuery(job *logv1.Job) raftfsm.ListQuery {
	query := raftfsm.ListQuery{Namespace: job.Namespace, Prefix: job.Prefix, Filter: proto.CloneOf(job.Filter)}
	switch job.Action {
	case actionPause:
		query.Filter.States = selectedStates(job, raftfsm.Pending, raftfsm.Firing)
	case actionResume:
		query.Filter.States = selectedStates(job, raftfsm.Paused)
	case actionFire:
		query.Filter.States = selectedStates(job, raftfsm.Pending)
	case actionRedrive:
		query.Dead = true
		query.Filter.States = nil
		query.Filter.OfLetters = true
	}
	return query
}

// selectedStates returns those of the states that a job's filter lets through.
func selectedStates(job *logv1.Job, states ...raftfsm.State) []uint32 {
	var selected []uint32
	for _, state := range states {
		if len(job.Filter.States) == 0 || slices.Contains(job.Filter.States, uint32(state)) {
			selected = append(selected, uint32(state))
		}
	}
	return selected
}

// copiesQuery finds the copies that the shards keep of the timers which a job has changed.
func copiesQuery(job *logv1.Job) raftfsm.ListQuery {
	return raftfsm.ListQuery{Namespace: raftfsm.JobNamespace(job.Namespace, job.Name)}
}

// timerID is the ID by which a client knows a record. That of a dead letter is the letter's key.
func timerID(record *raftfsm.Record) string {
	return cmp.Or(record.Extra.GetDead().GetId(), record.ID)
}
