package node

import (
	"time"

	"github.com/carillon-timers/carillon/node/internal/limits"
	"github.com/carillon-timers/carillon/node/internal/recurring"
	"github.com/carillon-timers/carillon/node/internal/tenant"
	"github.com/carillon-timers/carillon/node/internal/tenant/calendars"
	"github.com/carillon-timers/carillon/node/internal/tenant/queues"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/transport/hub"
)

// This file builds the components that apply the settings of tenants: tokens, quotas, queue limits and calendars.

// rulesWait is how long a starting node fires nothing while it lacks the pauses, limits and calendars that it had before.
const rulesWait = 30 * time.Second

func (n *Node) buildLimits() {
	n.limits = limits.New(limits.Config{TimeoutScale: n.config.Timeouts, RulesWait: rulesWait}, limits.Deps{
		Metadata: n.metadata,
		DataDir:  n.dataDir,
		Peers:    n.peers,
		Liveness: n.liveness,
		Router:   n.router,
		Shards:   limitsShards{n.replicas},
		Loops:    n.loops,
		Ready: func(source executor.Source, queue executor.Queue) {
			n.dispatcher.Ready(source, queue) // the dispatcher is built later
		},
		TimeOf:    n.clocks.Now,
		Now:       n.now,
		Monotonic: n.mono,
		Logger:    n.log,
	})
}

func (n *Node) buildRecurring() {
	n.recurring = recurring.New(recurring.Config{TimeoutScale: n.config.Timeouts, RulesWait: rulesWait}, recurring.Deps{
		Metadata:       n.metadata,
		Peers:          n.peers,
		RunningMembers: n.liveness.RunningMembers,
		Shards: func() map[int]recurring.Shard {
			shards := map[int]recurring.Shard{}
			for id, open := range n.replicas.OpenShards() {
				shards[id] = open
			}
			return shards
		},
		BeginBooking: func(namespace string) recurring.Booking { return n.limits.BeginBooking(namespace) },
		RulesVersion: func() uint64 { return n.dataDir.Record().RulesVersion },
		TimeOf:       n.clocks.Now,
		Monotonic:    n.mono,
		Logger:       n.log,
	})
}

// buildTenants needs the time zones and the webhooks.
func (n *Node) buildTenants() error {
	if err := n.buildAuthenticator(); err != nil {
		return err
	}
	c := n.config.Auth
	onlyTokensGiveAdmin := c.Required && c.AdminTokenFile == "" && c.JWTIssuer == ""
	n.admin = tenant.NewAdmin(tenant.AdminConfig{KeepLastAdmin: onlyTokensGiveAdmin}, tenant.AdminDeps{
		Metadata:      n.metadata,
		Usage:         n.limits.Usage,
		WebhookOrigin: n.webhooks.Policy().CheckURL,
		Now:           n.now,
	})
	n.deleter = tenant.NewDeleter(tenant.DeleterDeps{
		Metadata: n.metadata,
		Router:   n.router,
		Logger:   n.log,
	})
	n.queues = queues.New(queues.Deps{
		Metadata:       n.metadata,
		Peers:          n.peers,
		Local:          localQueues{replicas: n.replicas, hub: func() *hub.Hub { return n.server.Hub() }},
		RunningMembers: n.liveness.RunningMembers,
		WebhookOrigin:  n.webhooks.Policy().CheckURL,
		TimeOf:         n.clocks.Now,
		LocalWorkers: func(namespace, queue string) []*carillonv1.ConnectedWorker {
			return n.server.Workers(namespace, queue) // the server is built later
		},
	})
	n.calendars = calendars.New(calendars.Deps{
		Metadata: n.metadata,
		Zones:    n.zones,
		Rearm:    n.recurring.RearmAll,
		TimeOf:   n.clocks.Now,
	})
	return nil
}

func (n *Node) buildAuthenticator() error {
	c := n.config.Auth
	secret, err := c.adminSecret()
	if err != nil {
		return err
	}
	provider, err := c.provider(n.log)
	if err != nil {
		return err
	}
	config := tenant.AuthConfig{Required: c.Required, AdminSecret: secret, Provider: provider}
	n.auth = tenant.NewAuthenticator(config, tenant.AuthDeps{
		Metadata:   n.metadata,
		FirstToken: n.deps.FirstToken,
		Now:        n.now,
		Monotonic:  n.mono,
		Logger:     n.log,
	})
	return nil
}
