package backup

import (
	"context"
	"fmt"
	"maps"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard"
)

// attempt is one try to take a backup, at the node that was asked for it.
type attempt struct {
	deps          Deps
	id            string
	includeTokens bool
	// allowPartial lets this attempt go on without a leader of a shard or of the metadata group.
	allowPartial bool
	// missing is what the backup lacks for that reason.
	missing logv1.PartialBackup
	// shardsByLeader has the nodes that take part, each with the shards that it leads.
	shardsByLeader map[string][]uint32
	header         *logv1.BackupHeader
}

// Backup sends a backup in chunks. The request may be nil.
//
// Even if it may be partial, it first tries for as long as an election takes. Otherwise any failover would cost a shard.
func (s *Service) Backup(
	ctx context.Context, request *carillonv1.BackupRequest, send func(*carillonv1.BackupChunk) error,
) error {
	if err := s.deps.Metadata.RequireLevel(metadata.UpdatesLevel); err != nil {
		return err
	}
	election, cancel := context.WithTimeout(ctx, s.deps.Peers.CommitTimeout())
	defer cancel()
	var a *attempt
	err := s.deps.Peers.Retry(ctx, func() error {
		a = &attempt{
			deps:          s.deps,
			id:            datadir.NewUUID(),
			includeTokens: request.GetIncludeTokens(),
			allowPartial:  request.GetAllowPartial() && election.Err() != nil,
		}
		err := a.snapshot(ctx)
		if err != nil {
			a.end(ctx)
		}
		return err
	})
	if err != nil {
		return err
	}
	defer a.end(ctx)
	return a.stream(ctx, send)
}

// snapshot has all leaders take snapshots of one instant, and fills in the header.
func (a *attempt) snapshot(ctx context.Context) error {
	before, err := a.readMetadata(ctx)
	if err != nil {
		return err
	}
	if err := before.CheckIdle(); err != nil {
		return err
	}
	if err := a.findLeaders(ctx, before); err != nil {
		return err
	}
	held, err := a.step(ctx, a.leaders(), stepHold)
	if err != nil {
		return err
	}
	a.header = &logv1.BackupHeader{ClusterId: before.ClusterID, TakenMs: a.deps.Now().UnixMilli()}
	for _, frame := range held {
		addToHeader(a.header, frame.Header)
	}
	if before.Level >= metadata.RecordsLevel {
		a.header.Level = before.Level
		saved := before.Tenancy.ForBackup()
		if a.includeTokens {
			saved.Tokens = before.Tenancy.TokensForBackup()
		}
		a.header.Owned, _ = saved.MarshalVT() // it never fails
	}
	if _, err := a.step(ctx, a.leaders(), stepResume); err != nil {
		return err
	}
	if err := a.checkUndisturbed(ctx, before); err != nil {
		return err
	}
	if len(a.missing.LeftOut) > 0 || a.missing.StaleSettings {
		a.missing.Shards = uint32(len(before.Placement))
		a.header.Partial = &a.missing
	}
	return nil
}

// readMetadata returns the latest state. A partial backup makes do with this node's, if there is no leader to ask.
func (a *attempt) readMetadata(ctx context.Context) (*metadata.State, error) {
	state, err := a.deps.Metadata.Latest(ctx)
	if err != nil && a.allowPartial {
		a.missing.StaleSettings = true
		return a.deps.Metadata.State(), nil
	}
	return state, err
}

func (a *attempt) findLeaders(ctx context.Context, state *metadata.State) error {
	byLeader := map[string][]uint32{}
	for id, leader := range nodereport.Leaders(len(state.Placement), a.deps.Reports.Gather(ctx, state)) {
		switch {
		case leader.Node != "":
			byLeader[leader.Node] = append(byLeader[leader.Node], uint32(id))
		case a.allowPartial:
			a.missing.LeftOut = append(a.missing.LeftOut, uint32(id))
		default:
			return fmt.Errorf("%w: shard %d %s", shard.ErrUnavailable, id, nodereport.NoLeader)
		}
	}
	if len(byLeader) == 0 {
		return fmt.Errorf("%w: no shard has a leader", shard.ErrUnavailable)
	}
	a.shardsByLeader = byLeader
	return nil
}

func (a *attempt) leaders() []string { return stringset.Keys(a.shardsByLeader) }

// checkUndisturbed fails if a split, a restore or the deletion of a namespace began or ended around the snapshots. They
// would then not fit the metadata in the header.
func (a *attempt) checkUndisturbed(ctx context.Context, before *metadata.State) error {
	after, err := a.readMetadata(ctx)
	if err != nil {
		return err
	}
	if after.CheckIdle() != nil || !maps.Equal(after.FirstTerms, before.FirstTerms) || !metadata.SameDeletions(after, before) {
		return fmt.Errorf("%w: %w", shard.ErrUnavailable, metadata.ErrChanged)
	}
	return nil
}

// stream reads the snapshots, a frame from each leader in turn, and sends the file.
func (a *attempt) stream(ctx context.Context, send func(*carillonv1.BackupChunk) error) error {
	var encoder Encoder
	var sent uint64
	write := func(frame *logv1.BackupFrame) error {
		data, err := encoder.Encode(frame)
		if err != nil {
			return err
		}
		sent += uint64(len(frame.Records))
		return send(&carillonv1.BackupChunk{Data: data, Done: int64(sent), Timers: int64(a.header.Timers)})
	}
	if err := write(&logv1.BackupFrame{Header: a.header}); err != nil {
		return err
	}
	unfinished := a.leaders()
	for len(unfinished) > 0 {
		frames, err := a.step(ctx, unfinished, stepRead)
		if err != nil {
			return err
		}
		unfinished = stringset.Filter(unfinished, func(node string) bool { return !frames[node].End })
		for _, node := range unfinished {
			if err := write(frames[node]); err != nil {
				return err
			}
		}
	}
	if sent != a.header.Timers {
		return fmt.Errorf("%w: the leaders sent %d of %d timers", shard.ErrUnavailable, sent, a.header.Timers)
	}
	return write(&logv1.BackupFrame{End: true})
}

// step has some leaders take a step concurrently, and fails if any of them does.
func (a *attempt) step(ctx context.Context, nodes []string, step uint32) (map[string]*logv1.BackupFrame, error) {
	timeout := a.deps.Peers.CommitTimeout()
	if step == stepRead {
		timeout = idleTimeout / 2 // the first read of a shard sorts its timers
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	frames, errs := loop.All(nodes, func(node string) (*logv1.BackupFrame, error) {
		return peerrpc.Backup.Call(ctx, a.deps.Peers, node, &logv1.BackupStep{Id: a.id, Step: step, Shards: a.shardsByLeader[node]})
	})
	if failed := stringset.Keys(errs); len(failed) > 0 {
		return nil, fmt.Errorf("%w: backup at %s: %s", shard.ErrUnavailable, failed[0], errs[failed[0]].Error())
	}
	return frames, nil
}

// end lets the leaders release their snapshots. One that is not reached does so after idleTimeout.
func (a *attempt) end(ctx context.Context) {
	_, _ = a.step(context.WithoutCancel(ctx), a.leaders(), stepEnd)
}

// addToHeader adds the timers of a part to a header, and keeps the highest epoch and revision.
func addToHeader(header, part *logv1.BackupHeader) {
	header.Timers += part.GetTimers()
	header.Epoch = max(header.Epoch, part.GetEpoch())
	header.Revision = max(header.Revision, part.GetRevision())
}
