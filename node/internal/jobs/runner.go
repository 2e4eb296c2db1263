package jobs

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/scan"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/raftfsm"
)

const (
	// pieceSize is how many timers one log entry changes, and pieceScanLimit how many a shard looks at to find them.
	pieceSize      = 100
	pieceScanLimit = 2000
	// maxPieceRetries is how often a piece is read again whose timers change meanwhile.
	maxPieceRetries = 20
	// retryPause is the wait after a round in which no job got on.
	retryPause = 80 * time.Millisecond
	// idlePause is the wait while no job runs. A change of the metadata ends it.
	idlePause = time.Hour
)

// runName names one run of a job. Its undo is another run.
type runName struct {
	job  metadata.RecordName
	undo bool
}

// progress is how far a run has come under this leader. Only the runner's goroutine touches it.
type progress struct {
	cursor  scan.Cursor
	retries int // of the piece at the cursor
	// refusal is why the last skipped timer was not changed.
	refusal string
	// atQuota is true if an undo has met the quota of its namespace, and stops.
	atQuota bool
	// inFlight, skipped and excepted are the counts of the job's report (report.go), which was last saved at savedAt.
	inFlight, skipped, excepted int64
	savedAt                     time.Time
}

// Run runs the jobs whenever this node leads the metadata group, until the context ends.
func (m *Manager) Run(ctx context.Context) error {
	m.deps.Metadata.RunAsLeader(ctx, m.lead)
	return nil
}

// lead does one piece of each running job in turn, so that a large job holds up no small one.
func (m *Manager) lead(ctx context.Context, leader *metadata.Replica) {
	runs := map[runName]*progress{}
	for ctx.Err() == nil {
		state, changed := m.deps.Metadata.Watch()
		earlier := runs
		runs = map[runName]*progress{} // this drops the runs that have ended
		pause := idlePause
		for _, job := range metadata.Jobs.All(state.Tenancy.Stored) {
			if !isRunning(job) {
				continue
			}
			pause = min(pause, retryPause)
			if !leader.Holds() {
				break
			}
			name := runName{job: metadata.RecordName{Namespace: job.Namespace, Name: job.Name}, undo: job.Undo}
			p := earlier[name]
			if p == nil {
				p = &progress{inFlight: job.InFlight, excepted: job.Excepted}
			}
			runs[name] = p
			if err := m.step(ctx, job, p); err != nil {
				m.deps.Logger.Debug("failed to run a piece of a job; retrying", "job", job.Name, "error", err)
				continue
			}
			pause = 0
		}
		loop.Wait(ctx, pause, changed)
	}
}

// step does the next piece of a job, or ends the job.
func (m *Manager) step(ctx context.Context, job *logv1.Job, p *progress) error {
	if job.Stop || p.atQuota || m.isOverdue(job) || m.scanner.Done(p.cursor) {
		return m.finish(ctx, job, p)
	}
	ctx, cancel := context.WithTimeout(ctx, m.config.CommitTimeout)
	defer cancel()
	query := timersQuery(job)
	if job.Undo {
		query = copiesQuery(job)
	}
	query.Limit = pieceSize
	query.ScanLimit = pieceScanLimit
	err := m.scanner.Step(ctx, &p.cursor, query, func(ctx context.Context, piece scan.Piece) (scan.Verdict, error) {
		return m.applyPiece(ctx, job, p, piece)
	})
	if err != nil {
		return err
	}
	return m.saveReport(ctx, job, p)
}

// applyPiece changes the timers of one piece.
func (m *Manager) applyPiece(ctx context.Context, job *logv1.Job, p *progress, piece scan.Piece) (scan.Verdict, error) {
	timers, release := m.reserveQuota(ctx, job, p, piece.Timers)
	defer release()
	commands := make([]*raftfsm.Command, len(timers))
	for i, timer := range timers {
		commands[i] = commandFor(job, timer.Record)
	}
	outcomes := m.deps.Router.ApplyShardBatch(ctx, piece.Shard, commands)
	return p.record(job, timers, outcomes)
}

// reserveQuota reserves quota for the cancelled timers that an undo brings back, and cuts the piece off at the first that
// does not fit. Only their number matters: the bytes of a copy have counted all the time.
func (m *Manager) reserveQuota(
	ctx context.Context, job *logv1.Job, p *progress, timers []raftfsm.Status,
) (fitting []raftfsm.Status, release func()) {
	var ids []string
	var indexes []int
	for i, timer := range timers {
		if timer.Record.Extra.GetBefore().GetCancelled() {
			ids = append(ids, timer.Record.ID)
			indexes = append(indexes, i)
		}
	}
	if len(ids) == 0 {
		return timers, func() {}
	}
	fit, release := m.deps.Quotas.Reserve(ctx, job.Namespace, ids)
	if fit == len(ids) {
		return timers, release
	}
	quota := m.deps.Metadata.State().Tenancy.Namespaces[job.Namespace].GetMaxTimers()
	p.atQuota = true
	p.refusal = fmt.Sprintf("namespace %s is at its quota of %s: make room, and undo again",
		job.Namespace, input.Count(quota, "timer"))
	return timers[:indexes[fit]], release
}

// isOverdue reports whether the first copies of a job have expired. A new leader would change their timers a second time.
func (m *Manager) isOverdue(job *logv1.Job) bool {
	return m.nowMillis() >= job.StartedMs+raftfsm.UndoMillis
}

// finish marks a job as ended, and stores its final counts.
func (m *Manager) finish(ctx context.Context, job *logv1.Job, p *progress) error {
	copies, _, err := m.count(ctx, copiesQuery(job))
	if err != nil {
		return err
	}
	_, err = m.deps.Metadata.UpdateTenancy(ctx, func(tenancy *logv1.Tenancy) error {
		stored := metadata.Jobs.Find(tenancy, job.Namespace, job.Name)
		if !proto.Equal(stored, job) {
			return nil // a client has changed the job meanwhile; the next round decides again
		}
		stored.EndedMs = m.nowMillis()
		stored.Stop = job.Stop || p.atQuota
		if p.refusal != "" {
			stored.Refusal = p.refusal
		}
		if m.isOverdue(job) {
			stored.Stop = true
			stored.Refusal = "a job ends after two hours"
		}
		setProgress(stored, copies)
		m.writeReport(stored, p)
		return nil
	})
	if err != nil {
		return err
	}
	*p = progress{} // an undo that is asked for again at once must begin at the beginning
	return nil
}
