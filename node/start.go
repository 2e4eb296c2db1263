package node

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/carillon-timers/carillon/node/internal/metadata"
)

// tasks are the running components, grouped and ordered as stop ends them.
type tasks struct {
	clientPort, webhooks *task
	background           []*task
	timerLoops           []*task
	farTimers            *task
	shards, metadata     *task
	segmentLog           *task // nil with the bolt log store
	seeds                *task
	// last are needed until everything else has stopped: to talk to other nodes, and to tell that this one is stopping.
	last []*task
}

func (n *Node) startTasks() tasks {
	n.unsentHandover.Restore() // this deletes the file of unsent timers, so nothing that can fail may follow
	t := tasks{
		last: []*task{
			n.start("peer port", func(ctx context.Context) error { return n.mux.Run(ctx, n.ports.Peer) }),
			n.start("heartbeats", n.replicas.RunHeartbeats),
		},
		clientPort: n.start("client port", func(ctx context.Context) error { return n.server.Run(ctx, n.ports.Client) }),
		webhooks:   n.start("webhooks", n.webhooks.Run),
		farTimers:  n.start("far timers", n.farTimers.Run),
		shards:     n.start("shards", n.runShards),
		metadata:   n.start("metadata group", n.replicas.RunMetadata),
		seeds:      n.start("gossip seeds", n.gossip.Run),
		background: []*task{
			n.start("certificates", n.ports.Run),
			n.start("tokens", n.auth.Run),
			n.start("limits", n.limits.Run),
			n.start("namespace deletion", n.deleter.Run),
			n.start("bulk jobs", n.jobs.Run),
			n.start("membership", n.membership.Run),
			n.start("replica manager", n.replicas.Run),
			n.start("rebalancer", n.rebalancer.Run),
			n.start("clock comparison", n.clockSync.Run),
			n.start("auditor", n.auditor.Run),
			n.start("history", n.history.Run),
			n.start("status watcher", n.watcher.Run),
			n.start("readiness", n.health.Run),
			n.start("garbage collector pacing", n.paceCollector),
			n.start("memory and disk guard", n.resources.Run),
			n.start("liveness", n.liveness.Run),
			n.start("write fence", n.fence.Run),
			n.start("erasure", n.eraser.Run),
		},
	}
	if log := n.dataDir.Segments(); log != nil {
		t.segmentLog = n.start("segment log", log.Run) // a write or flush that fails ends the node
	}
	for i, timerLoop := range n.loops {
		t.timerLoops = append(t.timerLoops, n.start(fmt.Sprintf("timer loop %d", i), timerLoop.Run))
	}
	if n.backupSchedule != nil {
		t.background = append(t.background, n.start("scheduled backups", n.backupSchedule.Run))
	}
	if n.tracer != nil {
		t.last = append(t.last, n.start("traces", n.tracer.Run))
	}
	if n.http != nil {
		t.last = append(t.last, n.start("HTTP port", n.http.Run))
	}
	return t
}

// runShards runs the shards' replicas, and for just as long the loops that serve their recurring timers and deadlines.
func (n *Node) runShards(ctx context.Context) error {
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { n.recurring.Run(ctx) })
	loops.Go(func() { n.deadlines.Run(ctx) })
	return n.replicas.RunShards(ctx)
}

// task is the Run method of a component, on a goroutine of its own.
type task struct {
	name   string
	cancel context.CancelFunc
	done   chan struct{} // closed when it has ended
	err    error         // what it returned after it was cancelled; set before done is closed
}

// start runs a task. If that fails before it is cancelled, the node stops.
func (n *Node) start(name string, run func(ctx context.Context) error) *task {
	ctx, cancel := context.WithCancel(context.Background())
	t := &task{name: name, cancel: cancel, done: make(chan struct{})}
	n.goroutines.Go(func() {
		defer close(t.done)
		err := run(ctx)
		switch {
		case err == nil:
		case ctx.Err() == nil && errors.Is(err, metadata.ErrDiskChanged):
			n.fail(err) // it concerns the whole node, whichever task has noticed it
		case ctx.Err() == nil:
			n.fail(fmt.Errorf("%s: %w", name, err))
		case !errors.Is(err, context.Canceled):
			t.err = fmt.Errorf("%s: %w", name, err)
		}
	})
	return t
}

var errStillRunning = errors.New("did not stop in time")

// wait waits for a task that has been cancelled, for as long as ctx lasts.
func (t *task) wait(ctx context.Context) error {
	select {
	case <-t.done:
		return t.err
	case <-ctx.Done():
		return fmt.Errorf("%s %w", t.name, errStillRunning)
	}
}
