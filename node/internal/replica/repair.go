package replica

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/group"
)

const (
	// holdersPoll is how often a damaged replica looks whether the placement is known.
	holdersPoll = 200 * time.Millisecond
	// askSnapshotEvery is the pause after all other nodes have been asked for a snapshot in vain.
	askSnapshotEvery = 5 * time.Second
	// snapshotTimeout bounds one request: the other node writes the snapshot at a limited rate, and then sends it. A
	// terabyte of far timers takes five hours. The transport ends a transfer that stalls within seconds.
	snapshotTimeout = 48 * time.Hour
)

// replaceDamagedSnapshots waits until a replica whose snapshots are damaged has one from another node. It returns false
// for other failures, and if there is no other node.
func (s *supervisor) replaceDamagedSnapshots(ctx context.Context, failure error) bool {
	if !areDamagedSnapshots(failure) {
		return false
	}
	for len(s.holders()) == 0 && ctx.Err() == nil { // after a start, shards open before the metadata is known
		loop.Sleep(ctx, holdersPoll)
	}
	if len(s.holders()) < 2 {
		if ctx.Err() == nil && !areUnreadableSnapshots(failure) {
			s.log.Error("replica snapshots are damaged, and no other node has a replica; keep the data directory: "+
				"an older copy of it, or a backup restored into a new cluster, lacks the newer timers", "error", failure)
		}
		return false
	}
	s.log.Error("replica snapshots are damaged; asking the other nodes for one", "error", failure)
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	asking.Go(func() { s.askForSnapshot(ctx) })
	dir := s.m.deps.DataDir
	return group.ReceiveSnapshot(ctx, dir.FS(), dir.GroupDir(s.group), s.m.deps.Network.Group(s.group), s.log) == nil
}

// askForSnapshot asks the group's other nodes in turn until one has sent its snapshot. The snapshot of a node that is
// far behind may not help, so each reopening starts with another node.
func (s *supervisor) askForSnapshot(ctx context.Context) {
	for ctx.Err() == nil {
		nodes := s.holders()
		for i := range nodes {
			node := nodes[(int(s.reopened.Load())+i)%len(nodes)]
			if node == s.m.self || ctx.Err() != nil {
				continue
			}
			call, cancel := context.WithTimeout(ctx, snapshotTimeout)
			_, err := peerrpc.SendSnapshot.CallGroup(call, s.m.deps.Peers, node, s.group, peerrpc.None{})
			cancel()
			if err == nil {
				return
			}
			s.log.Debug("failed to get a snapshot", "node", node, "error", err)
		}
		loop.Sleep(ctx, askSnapshotEvery)
	}
}

// serveSnapshot sends a snapshot of a group to the node that asks.
func (m *Manager) serveSnapshot(ctx context.Context, from peerrpc.Caller, _ peerrpc.None) (peerrpc.None, error) {
	running := m.runningGroup(from.Group)
	if running == nil {
		return peerrpc.None{}, shard.ErrUnavailable
	}
	return peerrpc.None{}, running.SendSnapshot(ctx, from.Node)
}

// discardDamagedLog empties a replica whose log is damaged, once enough other voters answer to restore it. It returns
// false for other failures, and if no other node can restore it.
func (s *supervisor) discardDamagedLog(ctx context.Context, failure error) bool {
	dir := s.m.deps.DataDir
	if !isDamagedLog(failure) || !dir.Record().CanRestoreFromPeers() {
		return false
	}
	s.log.Error("replica log is damaged; it is discarded once the other voters answer", "error", failure)
	err := s.m.guard.AwaitQuorum(ctx, s.group, s.waitsFor.set)
	s.waitsFor.set("")
	if err == nil {
		err = dir.DiscardLog(s.group)
	}
	if err != nil {
		s.log.Error("failed to discard the damaged log", "error", err)
	}
	return err == nil
}

func isDamagedLog(err error) bool {
	var damaged *group.DamagedError
	return errors.As(err, &damaged) && !damaged.Snapshots
}

func areDamagedSnapshots(err error) bool {
	var damaged *group.DamagedError
	return errors.As(err, &damaged) && damaged.Snapshots
}

// areUnreadableSnapshots reports damage that is only an I/O error. If another node has a replica, its snapshot is the
// quickest cure. If none has, the files are the only copy, and they may well be intact once the disk answers again.
func areUnreadableSnapshots(err error) bool {
	return areDamagedSnapshots(err) && errors.Is(err, syscall.EIO)
}
