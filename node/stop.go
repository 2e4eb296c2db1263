package node

import (
	"context"
	"errors"
	"time"

	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	"github.com/carillon-timers/carillon/shard/group"
)

const (
	// announceStopWait is how long the other nodes get to hear that this one is stopping.
	announceStopWait = 50 * time.Millisecond
	// Each of these steps may take Config.StopTimeout divided by its number.
	transferParts = 4  // a round of leadership transfers
	drainParts    = 4  // the client port, and each Raft group
	gossipParts   = 20 // leaving gossip
)

// stop ends the node within Config.StopTimeout. The error names what has not stopped in time.
//
// The order lets clients notice as little as possible. Other nodes take over the leaderships while this one still serves
// calls. Nothing is delivered after the deliveries in flight have been recorded. Raft stops before its log, and the data
// directory is unlocked last.
func (n *Node) stop(t tasks) error {
	ctx, cancel := context.WithTimeout(context.Background(), n.config.StopTimeout)
	defer cancel()
	began := n.mono()
	var failed error
	stop := func(together ...*task) {
		for _, one := range together {
			one.cancel()
		}
		for _, one := range together {
			failed = errors.Join(failed, one.wait(ctx))
			n.log.Debug("task stopped", "task", one.name, "after", n.mono().Sub(began))
		}
	}

	n.stopping.Store(true) // the node is not ready from here on
	n.gossip.Update(announceStopWait, func(m *gossip.Meta) { m.Leaving = true })
	t.webhooks.cancel() // posts that have begun get most of the time that there is
	n.replicas.TransferLeaderships(ctx, n.successor)

	stop(t.clientPort, t.webhooks)
	t.seeds.cancel()
	stop(t.background...)
	n.replicas.TransferLeaderships(ctx, n.successor) // those that have come back meanwhile
	failed = errors.Join(failed, n.replicas.SaveInFlight(), n.unsentHandover.HandOver(ctx))

	stop(t.timerLoops...)
	stop(t.farTimers, t.shards)
	n.farTimers.Close()
	stop(t.metadata)
	logInUse := false
	if t.segmentLog != nil {
		stop(t.segmentLog)
		// What has not stopped may still use the segment log. Its files then stay open, and the data directory locked,
		// until the process ends.
		logInUse = errors.Is(failed, errStillRunning) || errors.Is(failed, group.ErrSlowStop)
		if !logInUse {
			failed = errors.Join(failed, n.dataDir.CloseLog())
		}
	}

	failed = errors.Join(failed, n.gossip.Close(n.config.StopTimeout/gossipParts))
	stop(t.seeds) // only now, because a seed that does not answer may have held it up
	stop(t.last...)
	if !logInUse {
		failed = errors.Join(failed, n.dataDir.Close())
	}
	n.log.Info("node stopped", "took", n.mono().Sub(began))
	return failed
}

// successor chooses who leads a shard after this node: a replica on a node that is staying, if possible one whose clock
// is right. It is empty if there is none.
func (n *Node) successor(state *metadata.State, shard int) string {
	staying := stringset.Filter(state.ReplicasOf(shard), n.liveness.Stays)
	if len(staying) == 0 {
		return ""
	}
	if node := n.clockSync.Successor(state, shard); node != "" {
		return node
	}
	return staying[0]
}
