package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/node/internal/clocksync"
	"github.com/carillon-timers/carillon/node/internal/testclock"
	"github.com/carillon-timers/carillon/raftfsm"
)

// Node is one process of a cluster.
type Node struct {
	// New sets these.
	config Config
	deps   Deps
	log    *slog.Logger
	clock  *clocksync.Clock
	clocks *testclock.Clocks
	now    func() time.Time // the wall clock, guarded against steps and skew
	mono   func() time.Time // for durations
	boot   string           // names this run of the process; a later run has a greater one
	// knownLevel is the highest feature level that this node knows. Tests lower it to play an older version.
	knownLevel uint32
	// followerDelay, unless zero, replaces the time in which an idle shard leader tells its followers what is committed.
	// Tests shorten it, because a node that starts is not ready before it has heard that.
	followerDelay time.Duration

	components // Run builds them before anything runs

	addrs            atomic.Pointer[Addrs]
	listening, ready chan struct{} // closed once
	ran, stopping    atomic.Bool
	scrapedAt        atomic.Pointer[time.Time] // when /metrics was last read; nil before
	// fail stops the node with an error. Run sets it before the tasks start.
	fail       context.CancelCauseFunc
	goroutines sync.WaitGroup
}

// New returns a node that Run will open and run. New checks the config; Run checks the disk and the network.
func New(c Config, d Deps) (*Node, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if d.FirstToken == nil && c.Auth.Required && c.Auth.AdminTokenFile == "" {
		return nil, invalid("Auth.Required", true, "only with Auth.AdminTokenFile or Deps.FirstToken")
	}
	c = c.scaled()
	d = d.withDefaults()
	log := d.Logger.With("self", c.ID)
	clock := clocksync.NewClock(clocksync.Sources{Wall: d.Now, Monotonic: time.Now, Suspended: d.Suspended}, c.ClockGuard, log)
	return &Node{
		config:     c,
		deps:       d,
		log:        log,
		clock:      clock,
		clocks:     testclock.NewClocks(c.TestClock, clock.Now),
		now:        clock.Now,
		mono:       time.Now,
		boot:       fmt.Sprintf("%016x", clock.Now().UnixNano()),
		knownLevel: raftfsm.NewestLevel,
		listening:  make(chan struct{}),
		ready:      make(chan struct{}),
	}, nil
}

// Listening is closed when all ports are open, which is before the node is ready.
func (n *Node) Listening() <-chan struct{} { return n.listening }

// Ready is closed when the node is ready for the first time: it belongs to a cluster, and each of its shards has a leader.
func (n *Node) Ready() <-chan struct{} { return n.ready }

// Addrs returns the addresses that the node listens on. They are empty before Listening is closed.
func (n *Node) Addrs() Addrs {
	if addrs := n.addrs.Load(); addrs != nil {
		return *addrs
	}
	return Addrs{}
}

// Run opens the node and runs it until the context ends or the node fails. It then stops the node within
// Config.StopTimeout. It can be called once.
func (n *Node) Run(ctx context.Context) error {
	if n.ran.Swap(true) {
		return errors.New("node: Run was called before")
	}
	if err := n.open(); err != nil {
		return fmt.Errorf("node %s: %w", n.config.ID, errors.Join(err, n.closeOpened()))
	}
	running, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	n.fail = fail
	tasks := n.startTasks()
	close(n.listening)
	n.log.Info("node started", "addrs", n.Addrs(), "boot", n.boot, "version", n.config.Version)
	n.warnIfOpen()
	n.logLevelHold()

	<-running.Done()
	cause := context.Cause(running)
	n.log.Info("node stopping", "reason", cause)
	err := n.stop(tasks)
	if cause != context.Cause(ctx) { // a task has failed; nobody asked the node to stop
		err = errors.Join(cause, err)
	}
	if err != nil {
		return fmt.Errorf("node %s: %w", n.config.ID, err)
	}
	return nil
}
