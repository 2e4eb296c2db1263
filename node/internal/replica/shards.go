package replica

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/group"
)

// Replica is one shard on this node, from when it is placed here until it has moved away. It outlives reopenings.
type Replica struct {
	// These are set before sharing.
	*supervisor
	id int
	// founders are the shard's first voters, the preferred leader first. They are nil once it has been founded.
	founders []string
	// placed ends when the replica moves away or the node stops.
	placed context.Context
	cancel context.CancelFunc
	// done is closed when the supervisor has returned, with err.
	done chan struct{}
	err  error

	shard      atomic.Pointer[shard.Shard] // nil while it is not open
	catchUp    catchUp
	divergence atomicText // written by Compare alone

	mu sync.Mutex
	// past has the totals of the runs that have ended. Guarded by mu; its histograms are replaced, never modified.
	past Totals
}

// ID returns the shard's number.
func (r *Replica) ID() int { return r.id }

// Shard returns the shard while it is open, else nil.
func (r *Replica) Shard() *shard.Shard { return r.shard.Load() }

// Reopened returns how often the replica stopped by itself and was opened again.
func (r *Replica) Reopened() int64 { return r.reopened.Load() }

// Failure says why the replica stays closed. It is "" unless the replica has failed.
func (r *Replica) Failure() string { return r.failure.get() }

// Joining reports whether the replica is on its way to this node.
func (r *Replica) Joining() bool { return slices.Contains(r.m.state().Moves[r.id].Joining, r.m.self) }

// AnyJoining reports whether any replica is on its way to this node.
func (m *Manager) AnyJoining() bool { return slices.ContainsFunc(m.All(), (*Replica).Joining) }

// add has a replica of a shard supervised, unless there is one. It never blocks: the channel has room for every shard,
// and a shard is added again only after its supervisor has returned.
func (m *Manager) add(id int, founders []string) {
	if m.Replica(id) != nil {
		return
	}
	r := &Replica{
		supervisor: &supervisor{
			m:       m,
			group:   uint32(id),
			name:    datadir.GroupName(uint32(id)),
			log:     m.log.With("shard", id),
			holders: func() []string { return m.state().ReplicasOf(id) },
		},
		id:       id,
		founders: founders,
		done:     make(chan struct{}),
	}
	r.placed, r.cancel = context.WithCancel(context.Background())
	if former := m.movedAway[id].Load(); former != nil {
		r.past = former.Totals()
		r.reopened.Store(former.Reopened())
	}
	m.shards[id].Store(r)
	m.added <- r
}

// remove closes the replica of a shard, if there is one. It returns nil only when nothing uses its files any more.
func (m *Manager) remove(ctx context.Context, id int) error {
	r := m.Replica(id)
	if r == nil {
		return nil
	}
	r.cancel()
	select {
	case <-r.done:
	case <-ctx.Done():
		return ctx.Err()
	}
	if errors.Is(r.err, group.ErrSlowStop) {
		return r.err
	}
	m.movedAway[id].Store(r)
	m.shards[id].Store(nil)
	return nil
}

// RunShards supervises the shards' replicas until ctx ends, and returns when all have stopped. The error names those
// that did not stop cleanly.
func (m *Manager) RunShards(ctx context.Context) error {
	var supervisors sync.WaitGroup
	for ctx.Err() == nil {
		select {
		case r := <-m.added:
			supervisors.Go(func() {
				defer close(r.done)
				stopWatching := context.AfterFunc(ctx, r.cancel)
				defer stopWatching()
				r.err = r.supervise(r.placed, r.runOnce)
				if !errors.Is(r.err, group.ErrSlowStop) { // a shard that has not stopped keeps its files
					m.deps.ReleaseShard(r.id)
				}
			})
		case <-ctx.Done():
		}
	}
	supervisors.Wait()
	var errs []error
	for _, r := range m.All() {
		errs = append(errs, r.err)
	}
	return errors.Join(errs...)
}

func (r *Replica) runOnce(ctx context.Context) error {
	var setup ShardSetup
	var open *shard.Shard
	return r.run(ctx, opening{
		firstServers: r.bootstrapServers(),
		open: func(config group.Config, deps group.Deps) (_ raftGroup, err error) {
			deps.SnapshotSlots = r.m.snapshotSlots
			deps.Turns = r.m.turns
			setup, err = r.m.deps.SetUpShard(config)
			if err != nil {
				return nil, err
			}
			setup.Deps.Deps = deps
			setup.Deps.SendInFlight = r.sendInFlight
			open, err = shard.Open(setup.Config, setup.Deps)
			return open, err
		},
		started: func() {
			r.m.restoreInFlight(r.id, open)
			r.catchUp.reset()
			r.shard.Store(open)
		},
		stopped: func() {
			r.markClosed()
			setup.Closed()
		},
	})
}

// bootstrapServers returns the shard's first configuration if this node has to provide it. The preferred node does so
// for the cluster's first shards. All nodes do so, alike, for a shard that a split is founding.
func (r *Replica) bootstrapServers() []raft.Server {
	move := r.m.state().Moves[r.id]
	if len(r.founders) == 0 || move.Founded {
		return nil
	}
	if move.Founding || r.founders[0] == r.m.self {
		return firstServers(r.founders, len(r.founders))
	}
	return nil
}
