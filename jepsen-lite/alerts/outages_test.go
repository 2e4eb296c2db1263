package alerts

import (
	"syscall"
	"time"
)

// withoutMajority is what else is true of a cluster that has lost its majority, if that lasts.
const withoutMajority = "NodeDown NoLeader NoMetadataLeader NodeNotReady ReplicasNotInSync"

func startAndScrapeAll(d *drill) {
	d.startNodes()
	d.scrape(d.Nodes...)
}

var outages = []scenario{
	{
		name:    "outage/one-node-dies",
		strike:  func(d *drill) { d.n3.Kill() },
		fires:   "NodeDown",
		mayFire: "ReplicasNotInSync NodeNotScraped",
		mend:    (*drill).startNodes,
	},
	{
		name: "outage/one-pod-is-pending",
		strike: func(d *drill) {
			d.n3.Stop()
			d.scrape(d.n1, d.n2)
		},
		fires:   "NodeDown",
		mayFire: "ReplicasNotInSync NodeNotScraped",
		mend:    startAndScrapeAll,
	},
	{
		// The shards that the node leads must not look leaderless.
		name:   "outage/a-running-node-leaves-discovery",
		strike: func(d *drill) { d.scrape(d.n2, d.n3) },
		fires:  "NodeNotScraped",
		mend:   startAndScrapeAll,
	},
	{
		name: "outage/all-pods-are-pending",
		strike: func(d *drill) {
			d.scrape()
			d.Kill()
		},
		fires: "ClusterDown",
		// Service discovery may list the nodes one by one.
		mayFire: "NodeNotScraped",
		mend:    startAndScrapeAll,
	},
	{
		name: "outage/all-nodes-hang",
		strike: func(d *drill) {
			for _, n := range d.Nodes {
				n.Signal(syscall.SIGSTOP)
			}
		},
		fires:   "ClusterDown",
		mayFire: "NoLeader NodeNotScraped",
		mend: func(d *drill) {
			for _, n := range d.Nodes {
				n.Signal(syscall.SIGCONT)
			}
		},
	},
	{
		name: "outage/the-majority-dies",
		strike: func(d *drill) {
			d.n2.Kill()
			d.n3.Kill()
		},
		fires:   "NodeDown NoLeader NoMetadataLeader",
		mayFire: withoutMajority + " NodeNotScraped",
		mend:    (*drill).startNodes,
	},
	{
		// This node knows the cluster only from its node.json.
		name: "lasting/one-node-restarts-alone",
		strike: func(d *drill) {
			d.Kill()
			d.check(d.n1.Start())
		},
		fires:   "NodeDown NoLeader NoMetadataLeader NodeNotReady",
		mayFire: "ClusterDown",
		mend:    (*drill).startNodes,
	},
	{
		name:    "lasting/a-disk-is-lost",
		strike:  func(d *drill) { d.wipe(d.n2) },
		fires:   "NodeDown ReplicasNotInSync",
		mayFire: "NodeNotScraped NodeNotReady",
		mend:    (*drill).startNodes,
	},
	{
		name: "lasting/a-node-keeps-crashing",
		strike: func(d *drill) {
			d.repeat(5*time.Second, func(int) {
				d.n3.Kill()
				if err := d.n3.Start(); err != nil {
					d.Error(err)
				}
			})
		},
		fires:   "NodeRestarts",
		mayFire: "NodeDown NodeNotScraped ReplicasNotInSync NodeNotReady",
	},
	{
		name:    "network/two-nodes-are-cut-apart",
		prepare: func(d *drill) { d.check(d.AddProxies()) },
		strike:  func(d *drill) { d.Proxies.Cut("n1", "n2") },
		fires:   "PeerUnreachable",
		mend:    func(d *drill) { d.check(d.Proxies.Heal()) },
	},
	{
		// The isolated node sees no leader anywhere. That must not outweigh what the others see.
		name:    "network/one-peer-port-is-blocked",
		prepare: func(d *drill) { d.check(d.AddProxies()) },
		strike:  func(d *drill) { d.Proxies.Isolate("n3") },
		fires:   "PeerUnreachable NodeNotReady ReplicasNotInSync",
		mend:    func(d *drill) { d.check(d.Proxies.Heal()) },
	},
	{
		name: "network/leaders-stall",
		args: []string{},
		strike: func(d *drill) {
			d.repeat(pollEvery, func(int) {
				if leader := d.leader(); leader != nil {
					d.freeze(leader, 1200*time.Millisecond)
				}
			})
		},
		fires:   "LeadersChangeOften",
		mayFire: "NoLeader NodeNotScraped ReplicasNotInSync",
	},
}
