package tenant

import (
	"context"
	"errors"
	"log/slog"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/scan"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport"
)

const (
	// deletePiece is how many timers are deleted with one entry of a shard's log.
	deletePiece = 200
	// passEvery is the pause between two passes over the namespaces that are being deleted.
	passEvery = metadata.SpreadTimeout / 2
)

// errInterrupted ends a pass because this node may not delete the namespace any more.
var errInterrupted = errors.New("deletion interrupted")

// Router reads and changes the shards at their leaders. *router.Router implements it.
type Router interface {
	scan.Shards
	Apply(ctx context.Context, commands []*raftfsm.Command) []transport.Outcome
	ApplyShard(ctx context.Context, shard int, command *raftfsm.Command) transport.Outcome
}

// DeleterDeps is what a Deleter needs of its node.
type DeleterDeps struct {
	Metadata Metadata
	Router   Router
	Logger   *slog.Logger
}

// Deleter empties the namespaces that are being deleted, and then ends their deletion. It keeps nothing that must
// survive: a new metadata leader begins again with what is left.
type Deleter struct {
	deps    DeleterDeps
	scanner *scan.Scanner
}

// NewDeleter returns a Deleter.
func NewDeleter(deps DeleterDeps) *Deleter {
	return &Deleter{deps: deps, scanner: scan.New(deps.Router)}
}

// Run works while this node leads the metadata group, and returns when the context ends.
func (d *Deleter) Run(ctx context.Context) error {
	d.deps.Metadata.RunAsLeader(ctx, func(ctx context.Context, leader *metadata.Replica) {
		var empty map[string]bool
		loop.Every(ctx, passEvery, func() { empty = d.pass(ctx, leader, empty) })
	})
	return nil
}

// pass empties each namespace that is being deleted, and returns those that were empty already.
//
// A node that has not heard of the deletion yet may still add a timer. So a deletion ends only when two passes in a
// row have found nothing: in between, every node has learned that the namespace takes no more.
func (d *Deleter) pass(ctx context.Context, leader *metadata.Replica, emptyBefore map[string]bool) map[string]bool {
	empty := map[string]bool{}
	for name := range d.deps.Metadata.State().Tenancy.Namespaces {
		if !d.mayDelete(leader, name) {
			continue
		}
		found, err := d.deleteTimers(ctx, leader, name)
		empty[name] = err == nil && !found
		if empty[name] && emptyBefore[name] {
			_, err = d.deps.Metadata.UpdateTenancy(ctx, func(all *logv1.Tenancy) error {
				metadata.FinishDeletion(all, name)
				return nil
			})
		}
		if err != nil && !errors.Is(err, errInterrupted) && ctx.Err() == nil {
			d.deps.Logger.Warn("failed to delete namespace; retrying", "namespace", name, "error", err)
		}
	}
	return empty
}

// mayDelete is checked after each read. Otherwise a former leader that was frozen could delete the timers of a later
// namespace of the same name.
func (d *Deleter) mayDelete(leader *metadata.Replica, namespace string) bool {
	return leader.Holds() && d.deps.Metadata.State().Tenancy.Namespaces[namespace].GetDeleting()
}

// deleteTimers empties a namespace in all shards, and reports whether it found anything.
func (d *Deleter) deleteTimers(ctx context.Context, leader *metadata.Replica, namespace string) (found bool, err error) {
	query := raftfsm.ListQuery{Namespace: namespace, Limit: deletePiece}
	err = d.scanner.Run(ctx, query, func(ctx context.Context, piece scan.Piece) (scan.Verdict, error) {
		if !d.mayDelete(leader, namespace) {
			return scan.Again, errInterrupted
		}
		d.cancel(ctx, namespace, piece.Timers)
		purged, err := d.purge(ctx, namespace, piece.Shard)
		if err != nil {
			return scan.Again, err
		}
		if len(piece.Timers) == 0 && purged == 0 && !piece.More {
			return scan.Next, nil
		}
		found = true
		if piece.More {
			// Cancelled far timers stay on disk for a while. To begin again would mean to read them all for each piece.
			return scan.Next, nil
		}
		return scan.Again, nil
	})
	return found, err
}

// cancel cancels timers by revision: should this node be frozen meanwhile, the cancels hit nothing of a later
// namespace of that name. A timer whose cancel fails is found again, in the next pass at the latest.
func (d *Deleter) cancel(ctx context.Context, namespace string, timers []raftfsm.Status) {
	var commands []*raftfsm.Command
	for _, timer := range timers {
		cancel := &logv1.Cancel{Namespace: namespace, Id: timer.Record.ID, ExpectedRevision: timer.Record.Revision}
		commands = append(commands, &raftfsm.Command{Kind: &logv1.Command_Cancel{Cancel: cancel}})
	}
	d.deps.Router.Apply(ctx, commands)
}

// purge removes one piece of a shard's dead letters and one of its receipts, and returns how many went.
func (d *Deleter) purge(ctx context.Context, namespace string, shard int) (purged int64, err error) {
	for _, receipts := range []bool{false, true} {
		purge := &logv1.Purge{Namespace: namespace, Limit: deletePiece, Receipts: receipts}
		outcome := d.deps.Router.ApplyShard(ctx, shard, &raftfsm.Command{Kind: &logv1.Command_Purge{Purge: purge}})
		if outcome.Err != nil {
			return purged, outcome.Err
		}
		purged += outcome.Count
	}
	return purged, nil
}
