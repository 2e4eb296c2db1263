package node

import (
	"context"
	"errors"
	"time"

	"github.com/carillon-timers/carillon/node/internal/deadlines"
	"github.com/carillon-timers/carillon/node/internal/delivery"
	"github.com/carillon-timers/carillon/node/internal/jobs"
	"github.com/carillon-timers/carillon/node/internal/router"
	"github.com/carillon-timers/carillon/node/internal/testclock"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
)

// This file builds the components that a timer passes through.

func (n *Node) buildTimerLoops() {
	options := executor.LoopOptions{Now: n.now, Monotonic: n.mono, Logger: n.log}
	if n.deps.Simulation != nil {
		options.Sleeper = executor.NewTimerSleeper()
	}
	for range n.config.Loops {
		n.loops = append(n.loops, executor.NewLoop(options))
	}
}

func (n *Node) buildRouter() {
	n.router = router.New(router.Config{Timeout: n.config.RouteTimeout}, router.Deps{
		Peers:         n.peers,
		Cluster:       n.clusterView(),
		Local:         n.localShard,
		CheckWritable: n.fence.CheckShard,
		WaitReason:    func(status raftfsm.Status) string { return n.dispatcher.WaitReason(status) },
		Monotonic:     n.mono,
	})
}

func (n *Node) buildJobs() {
	n.jobs = jobs.New(jobs.Config{CommitTimeout: n.peers.CommitTimeout()}, jobs.Deps{
		Metadata:  n.metadata,
		Router:    n.router,
		Quotas:    n.limits,
		Now:       n.now,
		Monotonic: n.mono,
		Logger:    n.log,
	})
}

// loadTestClocks reads the test clocks, or makes sure that the data directory has none.
func (n *Node) loadTestClocks() error {
	if n.clocks.Simulated() {
		if n.config.BootstrapExpect != 1 {
			return invalid("BootstrapExpect", n.config.BootstrapExpect, "1 with a test clock")
		}
		n.config.Cluster = "test-clock" // so that no other node joins it
	}
	err := n.clocks.Load(n.dataDir)
	if errors.Is(err, testclock.ErrStartTooFar) {
		return invalid("TestClock", n.config.TestClock.Format(time.RFC3339), "within 50 years of today")
	}
	return err
}

// testClock reads the clock of a namespace on a server for tests. It is nil on any other.
func (n *Node) testClock() func(namespace string) int64 {
	if !n.clocks.Simulated() {
		return nil
	}
	return n.clocks.Now
}

func (n *Node) newClockService() *testclock.Service {
	return testclock.NewService(testclock.Deps{
		Clocks: n.clocks,
		State:  n.metadata.State,
		Local: func(id int) testclock.Shard {
			if open := n.replicas.Shard(id); open != nil {
				return open
			}
			return nil
		},
		Get:        n.router.Get,
		PostsOnce:  n.webhooks.PostsOnce,
		MissPassed: func(ctx context.Context) string { return n.deadlines.MissPassed(ctx) }, // it is built later
		QuotaUsed:  n.limits.QuotaUsage,
	})
}

func (n *Node) buildWebhooks() error {
	poster, err := n.config.Webhooks.config()
	if err != nil {
		return err
	}
	poster.Now = n.now
	poster.Monotonic = n.mono
	poster.Logger = n.log
	poster.Tracer = n.tracer
	poster.UserAgent = "Carillon/" + n.config.Version
	if simulated := n.deps.Simulation; simulated != nil {
		poster.Resolve, poster.Dial = simulated.ResolveWebhook, simulated.DialWebhook
	}
	poster.Dial = n.ports.GuardDial(poster.Dial)
	poster.AutoTotal = min(poster.AutoTotal, n.ports.WebhookDescriptors())
	// Posts may take all the time of a stop: other nodes lead by then, so they hold up nobody.
	poster.StopTimeout = n.config.StopTimeout
	config := delivery.WebhooksConfig{Poster: poster, SecretsFile: n.config.Webhooks.SecretsFile}
	n.webhooks, err = delivery.NewWebhooks(config, n.router)
	return err
}

// buildDelivery needs the client port, which has the hub of the workers.
func (n *Node) buildDelivery() {
	n.dispatcher = delivery.NewDispatcher(delivery.DispatcherDeps{
		Workers:  n.server.Hub(),
		Webhooks: n.webhooks,
		TimeOf:   n.clocks.Now,
		Holds: []func(*raftfsm.Record) string{
			n.limits.QueueWaitReason,
			n.limits.QuotaWaitReason,
			n.recurring.WaitReason,
		},
		Backlog: n.backlogBefore,
	})
	n.deadlines = deadlines.New(deadlines.Config{CommitTimeout: n.peers.CommitTimeout()}, deadlines.Deps{
		Shards: func() map[int]deadlines.Shard {
			shards := map[int]deadlines.Shard{}
			for id, open := range n.replicas.OpenShards() {
				shards[id] = open
			}
			return shards
		},
		WaitReason: n.dispatcher.WaitReason,
		Logger:     n.log,
	})
	n.unsentHandover = delivery.NewHandover(delivery.HandoverConfig{CallTimeout: n.config.ElectionTimeout}, delivery.HandoverDeps{
		Unsent:  n.limits.Unsent(),
		Added:   n.limits.Wake,
		Peers:   n.peers,
		Members: n.liveness,
		Dir:     n.dataDir,
		Logger:  n.log,
	})
}
