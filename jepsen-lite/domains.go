package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

const (
	// survivesADomain is what the status says of nodes that are spread over zones.
	survivesADomain = "any one node; any one of 3 domains"
	// deadAfter is the --replace-dead-after of the drill autoreplace.
	deadAfter = 10 * time.Second
)

var zones = []string{"zone-a", "zone-b", "zone-c"}

// loseDomain: three nodes grow to six and get their domains in a rolling restart. Then both nodes of a domain fail at
// once: they are killed, or in every third round frozen. The domain of the metadata leader goes first.
func loseDomain(o *operator) {
	if o.round == 0 {
		o.growToSix()
		o.labelNodes()
	}
	status := o.awaitSpread()
	zone := zones[o.nemesis.Random.IntN(len(zones))]
	if leader := o.nemesis.node(status.DirectoryLeader); leader != nil && o.round%3 == 0 {
		zone = zoneOf(leader)
	}
	lost := o.nodesIn(zone)
	if o.round%3 == 2 {
		o.nemesis.fault("SIGSTOP of %s", zone)
		signalAll(lost, syscall.SIGSTOP)
	} else {
		o.killAll(zone, lost)
	}
	o.until("the cluster works without "+zone, func(s client.ClusterStatus) bool {
		return s.Ready && s.MembersAlive == len(o.cluster.Nodes)-len(lost) && s.Survives.NodeFailures == 0 &&
			s.DirectoryLeader != "" && zoneOf(o.nemesis.node(s.DirectoryLeader)) != zone
	})
	o.log("all shards fire without %s", zone)
	o.carillon("queue", "set", "outage", "--concurrency", fmt.Sprint(o.round+1)) // the metadata group commits too
	o.pause(5 * time.Second)
	o.nemesis.fault("%s returns", zone)
	signalAll(lost, syscall.SIGCONT)
	o.do(o.cluster.Start)
	o.awaitSpread()
}

func (o *operator) growToSix() {
	for len(o.cluster.Nodes) < 6 && o.err == nil {
		o.add()
	}
	o.until("the new nodes get their share", func(s client.ClusterStatus) bool { return s.Members == 6 && len(s.Moves) > 0 })
	o.awaitInSync()
}

// labelNodes restarts each node with a domain. Neighbours get the same, so that many replicas have to move.
func (o *operator) labelNodes() {
	for i, p := range o.cluster.Nodes {
		p.Args = append(p.Args, "--failure-domain", zones[i*len(zones)/len(o.cluster.Nodes)])
		o.nemesis.fault("SIGTERM %s, to give it a domain", p.Name)
		p.Stop()
		o.do(func() error { return o.nemesis.restart(o.ctx, p) })
	}
}

// replaceByItself: the last node of a domain dies. It is not replaced by the spare in another domain, but by a node that
// joins its own. Meanwhile the leader of the round dies. The dead node then returns with its disk.
func replaceByItself(o *operator) {
	if o.round == 0 {
		o.labelNodes()
		o.addIn(zones[0])
	}
	o.awaitSpread()
	zone := zones[1+o.round%2]
	dead := o.nodesIn(zone)[0]
	o.kill(dead)
	o.cluster.Forget(dead)
	killed := time.Now()
	o.until(dead.Name+" waits for a spare", func(s client.ClusterStatus) bool {
		return len(s.DeadNodes) == 1 && s.DeadNodes[0].Blocked && strings.Contains(s.DeadNodes[0].Reason, "no spare node")
	})
	if waited := time.Since(killed); o.err == nil && waited < deadAfter {
		o.err = fmt.Errorf("the time of %s was up after %v", dead.Name, waited)
	}
	o.addIn(zone)
	o.strike()
	o.until(dead.Name+" is no member", func(s client.ClusterStatus) bool {
		return s.Members == len(o.cluster.Nodes) && len(s.DeadNodes) == 0
	})
	o.awaitSpread()
	o.do(dead.Start)
	o.ends(dead)
}

func (o *operator) addIn(zone string) {
	o.do(func() error {
		p, err := o.cluster.Add()
		if err != nil {
			return err
		}
		p.Args = append(p.Args, "--failure-domain", zone)
		return o.nemesis.restart(o.ctx, p)
	})
}

// awaitSpread waits until the cluster says that it survives the loss of a domain, and checks that against its shards.
func (o *operator) awaitSpread() client.ClusterStatus {
	status := o.until("the cluster survives a domain", func(s client.ClusterStatus) bool {
		return s.Survives.Summary == survivesADomain && s.MembersAlive == len(o.cluster.Nodes) && len(s.Moves) == 0
	})
	o.awaitMapVersion(status.MapVersion)
	o.do(func() error {
		shards, err := o.nemesis.Client.Shards(o.ctx)
		for _, shard := range shards {
			var in []string
			for _, node := range shard.Replicas {
				in = append(in, zoneOf(o.nemesis.node(node)))
			}
			if slices.Sort(in); !slices.Equal(in, zones) {
				err = errors.Join(err, fmt.Errorf("shard %d is on %v, in %v", shard.ID, shard.Replicas, in))
			}
		}
		return err
	})
	o.log("the cluster survives %s", status.Survives.Summary)
	return status
}

// awaitMapVersion waits until every node has applied a version of the shard map. Each node answers from its own copy, and
// a follower's may be a moment behind.
func (o *operator) awaitMapVersion(version int64) {
	for _, p := range o.cluster.Nodes {
		o.until(fmt.Sprintf("%s has version %d of the shard map", p.Name, version), func(client.ClusterStatus) bool {
			metrics, err := p.Metrics(o.ctx)
			return err == nil && metrics.Sum("carillon_map_version") >= float64(version)
		})
	}
}

func (o *operator) nodesIn(zone string) []*local.Node {
	return slices.DeleteFunc(slices.Clone(o.cluster.Nodes), func(p *local.Node) bool { return zoneOf(p) != zone })
}

// killAll kills nodes at the same moment, as one fault.
func (o *operator) killAll(zone string, nodes []*local.Node) {
	o.nemesis.fault("kill -9 of %s", zone)
	signalAll(nodes, syscall.SIGKILL)
	for _, p := range nodes {
		p.Kill() // waits for its end
	}
}

func signalAll(nodes []*local.Node, signal syscall.Signal) {
	for _, p := range nodes {
		p.Signal(signal)
	}
}

func zoneOf(p *local.Node) string {
	if at := slices.Index(p.Args, "--failure-domain"); at >= 0 {
		return p.Args[at+1]
	}
	return ""
}
