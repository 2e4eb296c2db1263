package backup

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// mergeLevel is the feature level of the Merge command.
const mergeLevel = 4

// merge is one attempt to merge a backup, at the node that was asked for it.
type merge struct {
	*Service
	*contents
	options *carillonv1.MergeOptions

	prepared bool
	// epoch and revision are those of logv1.Merge.
	epoch, revision uint64
	batch           []mergeItem
	batchBytes      int
	response        *carillonv1.RestoreResponse
}

// mergeItem is a timer on its way to its shard.
type mergeItem struct {
	command *raftfsm.Command
	// paused is true if the merge has paused it, because it is at-most-once.
	paused bool
}

// Merge adds to a cluster that is in use what it lacks of a backup. After an error, what was added so far stays; the
// same merge can be run again.
func (s *Service) Merge(
	ctx context.Context, from io.Reader, options *carillonv1.MergeOptions,
) (*carillonv1.RestoreResponse, error) {
	if err := s.deps.Metadata.RequireLevel(mergeLevel); err != nil {
		return nil, err
	}
	backup, err := s.openContents(from)
	if err != nil {
		return nil, err
	}
	m := &merge{Service: s, contents: backup, options: options, response: &carillonv1.RestoreResponse{}}
	if options.Namespace != "" {
		metadata.KeepOnlyNamespace(m.tenancy, options.Namespace)
	}
	if err := m.file.eachRecord(func(record *logv1.Record) error { return m.add(ctx, record) }); err != nil {
		return nil, err
	}
	if options.Namespace != "" && !m.prepared && len(m.batch) == 0 && m.tenancy.SizeVT() == 0 {
		return nil, apierr.InvalidBecause("namespace", apierr.Quote(options.Namespace), "the backup has nothing of it")
	}
	if err := m.flush(ctx); err != nil {
		return nil, err
	}
	r := m.response
	s.deps.Logger.Info("backup merged", "source_cluster", m.file.header.ClusterId, "namespace", options.Namespace,
		"added", r.Timers, "paused", r.Paused, "existing", r.Existing, "finished", r.Finished, "cancelled", r.Cancelled)
	return r, nil
}

// add queues a timer, and sends the queue once it is full.
func (m *merge) add(ctx context.Context, record *logv1.Record) error {
	namespace, id := raftfsm.TimerOf(record)
	if slices.Contains(m.deleted, namespace) || m.options.Namespace != "" && namespace != m.options.Namespace {
		return nil
	}
	item := mergeItem{paused: mayHaveFired(record, m.firedUpTo(), m.deps.Zones)}
	if item.paused {
		raftfsm.PauseRecord(record, m.file.header.TakenMs)
	}
	item.command = &raftfsm.Command{Kind: &logv1.Command_Merge{Merge: &logv1.Merge{
		Namespace:        namespace,
		Id:               id,
		Record:           record,
		TakenMs:          m.file.header.TakenMs,
		IncludeCancelled: m.options.IncludeCancelled,
	}}}
	m.batch = append(m.batch, item)
	m.batchBytes += item.command.SizeVT()
	if len(m.batch) < raftfsm.MaxBatchItems && m.batchBytes < raftfsm.MaxEntryBytes {
		return nil
	}
	return m.flush(ctx)
}

// flush sends the queue. The cluster is prepared only now, so that a merge with a mistyped namespace changes nothing.
func (m *merge) flush(ctx context.Context) error {
	if !m.prepared {
		if err := m.prepare(ctx); err != nil {
			return err
		}
		m.prepared = true
	}
	for _, item := range m.batch {
		command := item.command.GetMerge()
		command.Epoch = m.epoch
		command.Revision = m.revision
	}
	m.batchBytes = 0
	return m.deps.Peers.Retry(ctx, func() error { return m.send(ctx) })
}

// send leaves in the queue only the timers that have no answer yet.
func (m *merge) send(ctx context.Context) error {
	namespaces := m.deps.Metadata.State().Tenancy.Namespaces
	commands := make([]*raftfsm.Command, len(m.batch))
	for i, item := range m.batch {
		commands[i] = item.command
		if name := item.command.GetMerge().Namespace; namespaces[name].GetDeleting() {
			return metadata.DeletingError("namespace", name)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, m.deps.Peers.CommitTimeout())
	defer cancel()
	var unanswered []mergeItem
	var firstErr error
	for i, outcome := range m.deps.Router.Apply(ctx, commands) {
		if !m.count(m.batch[i], outcome) {
			unanswered = append(unanswered, m.batch[i])
			firstErr = cmp.Or(firstErr, outcome.Err)
		}
	}
	m.batch = unanswered
	return firstErr
}

// count adds the outcome of a timer to the response, and reports whether it is an answer.
func (m *merge) count(item mergeItem, outcome transport.Outcome) (answered bool) {
	switch r := m.response; {
	case outcome.Err == nil:
		r.Timers++
		if item.paused {
			r.Paused++
		}
	case outcome.Code == raftfsm.AlreadyExists:
		r.Existing++
	case outcome.Code == raftfsm.NotPending && outcome.State == raftfsm.Cancelled:
		r.Cancelled++
	case outcome.Code == raftfsm.NotPending:
		r.Finished++
	default:
		return false
	}
	return true
}

// prepare raises the terms and adds the settings. The settings come before the first timer, because a timer may fire
// at once, and must then obey the pause of its queue and its calendars.
func (m *merge) prepare(ctx context.Context) error {
	header := m.file.header
	state, err := m.deps.Metadata.Update(ctx, m.raiseTerms)
	if err != nil {
		return err
	}
	m.response.MapVersion = int64(state.Version)
	if state.ClusterID == header.ClusterId {
		m.dropWhatWasRemoved(state.Tenancy)
	} else {
		m.epoch = state.FirstTerms[0]
		for id := range state.Placement {
			m.epoch = min(m.epoch, state.FirstTerms[id])
		}
		m.revision = max(m.epoch, header.Revision) // revisions leap with the terms, as in a restore
	}
	m.response.Tokens, err = m.addSettings(ctx, m.tenancy)
	return err
}

// raiseTerms makes each shard go on in a term above all that the backup's cluster can have used, so that the fencing
// tokens of the merged timers keep growing. That costs each shard an election. It is not needed for a backup of this
// cluster, nor if the terms were raised after the backup was taken, as by an earlier attempt at this merge.
func (m *merge) raiseTerms(next *metadata.State) error {
	if err := next.CheckIdle(); err != nil {
		return err
	}
	header := m.file.header
	if next.ClusterID == header.ClusterId {
		return nil
	}
	needed := metadata.TermAbove(header.Epoch, time.UnixMilli(header.TakenMs))
	term := max(needed, metadata.TermAbove(highestTerm(header, next), m.deps.Now()))
	for id := range next.Placement {
		if next.FirstTerms[id] < needed {
			next.FirstTerms[id] = term
		}
	}
	return nil
}

// dropWhatWasRemoved is for a backup of this very cluster. A token or a queue setting that the cluster lacks was then
// removed on purpose: a queue that was resumed must not be paused again. Only a deleted namespace gets its queues back.
func (m *merge) dropWhatWasRemoved(cluster metadata.Tenancy) {
	m.tenancy.Tokens = nil
	metadata.Queues.DeleteFunc(m.tenancy, func(queue *logv1.Queue) bool { return !cluster.IsDeleted(queue.Namespace) })
}
