package node

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/carillon-timers/carillon/node/internal/backup"
	"github.com/carillon-timers/carillon/node/internal/backup/schedule"
	"github.com/carillon-timers/carillon/node/internal/clocksync"
	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/deadlines"
	"github.com/carillon-timers/carillon/node/internal/delivery"
	"github.com/carillon-timers/carillon/node/internal/diagnostics"
	"github.com/carillon-timers/carillon/node/internal/erasure"
	"github.com/carillon-timers/carillon/node/internal/fartimers"
	"github.com/carillon-timers/carillon/node/internal/fence"
	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/health"
	"github.com/carillon-timers/carillon/node/internal/health/history"
	"github.com/carillon-timers/carillon/node/internal/health/overview"
	"github.com/carillon-timers/carillon/node/internal/httpserver"
	"github.com/carillon-timers/carillon/node/internal/jobs"
	"github.com/carillon-timers/carillon/node/internal/limits"
	"github.com/carillon-timers/carillon/node/internal/listen"
	"github.com/carillon-timers/carillon/node/internal/liveness"
	"github.com/carillon-timers/carillon/node/internal/membership"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metrics"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/rebalance"
	"github.com/carillon-timers/carillon/node/internal/recurring"
	"github.com/carillon-timers/carillon/node/internal/replica"
	"github.com/carillon-timers/carillon/node/internal/resources"
	"github.com/carillon-timers/carillon/node/internal/router"
	"github.com/carillon-timers/carillon/node/internal/tenant"
	"github.com/carillon-timers/carillon/node/internal/tenant/calendars"
	"github.com/carillon-timers/carillon/node/internal/tenant/queues"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/shard/recur"
	"github.com/carillon-timers/carillon/transport"
	"github.com/carillon-timers/carillon/transport/peer"
	"github.com/carillon-timers/carillon/transport/tracing"
)

// components are what a node consists of, roughly in the order in which they are built.
type components struct {
	// What the node takes from the machine.
	dataDir   *datadir.Dir
	ports     *listen.Ports
	gossip    *gossip.Gossip
	zones     *recur.Zones    // nil stands for the embedded ones
	tracer    *tracing.Tracer // nil without traces
	resources *resources.Guard
	farTimers *fartimers.Manager

	// The cluster.
	mux        *peer.Mux
	peers      *peerrpc.Peers
	liveness   *liveness.View
	clockSync  *clocksync.Monitor
	fence      *fence.Fence
	reports    *nodereport.Collector
	metadata   *metadata.Store
	replicas   *replica.Manager
	membership *membership.Manager
	eraser     *erasure.Eraser

	// The path of a timer.
	loops          []*executor.Loop
	router         *router.Router
	limits         *limits.Limiter
	recurring      *recurring.Timers
	deadlines      *deadlines.Watcher
	webhooks       *delivery.Webhooks
	dispatcher     *delivery.Dispatcher
	unsentHandover *delivery.Handover
	meter          executor.Meter // all shards count into meter and skips
	skips          raftfsm.Skips
	notices        raftfsm.NoticeCounts

	// What tenants and operators ask for.
	auth           *tenant.Authenticator
	admin          *tenant.Admin
	deleter        *tenant.Deleter
	queues         *queues.Service
	calendars      *calendars.Service
	jobs           *jobs.Manager
	backups        *backup.Service
	backupSchedule *schedule.Scheduler // nil without one
	rebalancer     *rebalance.Rebalancer
	diagnostics    *diagnostics.Service

	// How the node is doing, and its ports for clients.
	health   *health.Readiness
	reporter *health.Reporter
	auditor  *health.Auditor
	history  *history.Recorder
	overview *overview.Viewer
	watcher  *overview.Watcher
	metrics  *prometheus.Registry
	server   *transport.Server
	http     *httpserver.Server // nil without an HTTP address
}

// open takes the data directory and the ports, and builds all components. Nothing runs yet but memberlist.
func (n *Node) open() error {
	for _, step := range []func() error{n.openDataDir, n.openPorts, n.openGossip, n.readZones, n.buildTracer} {
		if err := step(); err != nil {
			return err
		}
	}
	n.buildResources()
	n.buildFarTimers()

	n.buildPeerPort()
	n.buildLiveness()
	n.buildClockSync()
	n.buildFence()
	n.buildMetadata()
	n.buildReplicas()
	n.buildMembership()
	n.buildEraser()

	n.buildTimerLoops()
	n.buildRouter()
	n.buildLimits()
	n.buildRecurring()
	if err := n.buildWebhooks(); err != nil {
		return err
	}

	if err := n.buildTenants(); err != nil {
		return err
	}
	n.buildJobs()
	n.buildBackups()
	if err := n.buildBackupSchedule(); err != nil {
		return err
	}
	n.buildRebalancer()

	n.buildHealth()
	n.metrics = metrics.NewRegistry(n.readMetrics)
	n.buildDiagnostics()
	n.buildClientPort()
	n.buildDelivery()
	n.buildHTTPServer()
	return nil
}

// closeOpened gives back what an open that has failed had taken.
func (n *Node) closeOpened() error {
	var errs []error
	if n.ports != nil {
		errs = append(errs, n.ports.Close())
	}
	if n.gossip != nil {
		errs = append(errs, n.gossip.Close(0))
	}
	if n.farTimers != nil {
		n.farTimers.Close()
	}
	if n.dataDir != nil {
		errs = append(errs, n.dataDir.CloseLog(), n.dataDir.Close())
	}
	return errors.Join(errs...)
}
