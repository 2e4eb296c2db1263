package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/scan"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport"
)

// "500 of 500 changed" is not the whole truth if workers held some of those timers, or if others were left out. A job
// therefore counts both, and says in warnings what follows from them.

const (
	// reportLevel is the feature level from which the metadata keeps those counts.
	reportLevel = 4
	// reportEvery is how often a running job saves its count of timers in flight. The next leader counts the skipped
	// timers again, but cannot find out which ones were in flight.
	reportEvery = time.Second
)

// errSameID is why a redrive leaves a dead letter. The shard has answered OK, as it does to any repeated command of a job.
var errSameID = errors.New("another dead letter with this ID was redriven; redrive again when that timer has finished")

// errDueAlready is why a fire leaves a timer as it is.
var errDueAlready = errors.New("it is due already, and waits for a consumer")

// record takes in the outcomes of a piece, and decides whether the piece must be read again.
func (p *progress) record(job *logv1.Job, timers []raftfsm.Status, outcomes []transport.Outcome) (scan.Verdict, error) {
	var (
		skipped  int64
		stale    bool
		firstErr error
	)
	for i, outcome := range outcomes {
		timer := timers[i].Record
		outcome = timerOutcome(job, timer, outcome)
		switch {
		case outcome.Err == nil:
			if outcome.Answer == raftfsm.AnswerFiring && !timer.Extra.GetAtMostOnce() {
				p.inFlight++
			}
			if outcome.Warning == raftfsm.WarnExcepted || outcome.Warning == raftfsm.WarnExceptedLast {
				p.excepted++
			}
		case outcome.Code == raftfsm.NotFound:
			// The timer has finished meanwhile.
		case outcome.Code == raftfsm.RevisionMismatch && job.Undo:
			// A client has changed the timer after the job did, and that change stays.
		case isTransient(outcome):
			if firstErr == nil {
				firstErr = outcome.Err
			}
		case outcome.Code == raftfsm.RevisionMismatch && p.retries < maxPieceRetries:
			stale = true
		default:
			skipped++
			p.refusal = fmt.Sprintf("%s: %v", timerID(timer), outcome.Err)
		}
	}

	// A piece that is read again meets its skipped timers again, so they count only in its last attempt.
	if firstErr != nil {
		return scan.Again, firstErr
	}
	if stale {
		p.retries++
		return scan.Again, nil
	}
	p.retries = 0
	p.skipped += skipped
	return scan.Next, nil
}

// timerOutcome returns what became of the one timer of a command. A redrive has that in its items.
func timerOutcome(job *logv1.Job, timer *raftfsm.Record, outcome transport.Outcome) transport.Outcome {
	switch {
	case len(outcome.Items) > 0:
		return transport.Outcome{Result: outcome.Items[0], Err: shard.ErrOf(outcome.Items[0])}
	case outcome.Err == nil && job.Action == actionRedrive && !job.Undo:
		return transport.Outcome{Result: raftfsm.Result{Code: raftfsm.AlreadyExists}, Err: errSameID}
	case outcome.Err == nil && job.Action == actionFire && !job.Undo && outcome.Revision == timer.Revision:
		return transport.Outcome{Result: raftfsm.Result{Code: raftfsm.Invalid}, Err: errDueAlready}
	default:
		return outcome
	}
}

// isTransient reports whether a failed command may succeed later. With the code OK, no shard has answered it.
func isTransient(failed transport.Outcome) bool {
	return failed.Code == raftfsm.OK || failed.Code == raftfsm.NoCapacity || errors.Is(failed.Err, shard.ErrUnavailable)
}

// writeReport writes the counts into a job's record. They stay as they are while the job is undone.
func (m *Manager) writeReport(job *logv1.Job, p *progress) {
	if job.Undo || m.deps.Metadata.State().Level < reportLevel {
		return
	}
	job.InFlight = max(job.InFlight, p.inFlight)
	job.Skipped = max(job.Skipped, p.skipped)
	job.Excepted = max(job.Excepted, p.excepted) // no shard warns of one below the level of this field
}

// saveReport keeps the count of timers in flight from being lost with this leader.
func (m *Manager) saveReport(ctx context.Context, job *logv1.Job, p *progress) error {
	if p.inFlight <= job.InFlight || m.deps.Metadata.State().Level < reportLevel {
		return nil
	}
	now := m.deps.Monotonic()
	if now.Sub(p.savedAt) < reportEvery {
		return nil
	}
	p.savedAt = now
	_, err := m.deps.Metadata.UpdateTenancy(ctx, func(tenancy *logv1.Tenancy) error {
		if stored := metadata.Jobs.Find(tenancy, job.Namespace, job.Name); stored != nil {
			m.writeReport(stored, p)
		}
		return nil
	})
	return err
}

// warnings says what follows from the counts of a job.
func warnings(job *logv1.Job) []string {
	if job.Undo {
		return nil
	}
	var texts []string
	if job.InFlight > 0 {
		const text = "%d of the changed timers may have been with a worker: %s"
		texts = append(texts, fmt.Sprintf(text, job.InFlight, actions[job.Action].inFlightEffect))
	}
	if job.Excepted > 0 {
		const text = "%d of the changed runs are on a day that their schedule excepts, and are dropped"
		texts = append(texts, fmt.Sprintf(text, job.Excepted))
	}
	if job.Skipped > 0 {
		const text = "%d of the selected timers could not be changed; the last refusal says why"
		texts = append(texts, fmt.Sprintf(text, job.Skipped))
	}
	return texts
}

// planWarnings tells before a move that workers have some of its timers.
func (m *Manager) planWarnings(ctx context.Context, job *logv1.Job) ([]string, error) {
	firing := selectedStates(job, raftfsm.Firing)
	if job.Action != actionMove || len(firing) == 0 {
		return nil, nil
	}
	query := timersQuery(job)
	query.Filter.States = firing
	count, _, err := m.count(ctx, query)
	if err != nil || count == 0 {
		return nil, err
	}
	const text = "workers have %d of these timers now: %s; select the states pending and paused to leave them out"
	return []string{fmt.Sprintf(text, count, actions[job.Action].inFlightEffect)}, nil
}
