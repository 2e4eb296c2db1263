package main

import (
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// drill is what an operator does to a cluster, with the command line. It is done again and again: without faults, with the
// death of the metadata group's leader in the middle, and with that of the leader of a shard.
type drill func(o *operator)

var drills = map[string]drill{
	"copies":      changeReplicas,
	"backup":      backUp,
	"majority":    loseMajority,
	"ailing":      ail,
	"travel":      travel,
	"refound":     refound,
	"deleted":     deleteDirectories,
	"pair":        cutAPair,
	"domain":      loseDomain,
	"autoreplace": replaceByItself,
	"upgrade":     upgrade,
	"total-loss":  totalLoss,

	"far-damage": withStock(damageStore),
	"far-outage": withStock(outlastHorizon),

	"power":      cutPower(blackout.amongAcks, blackout.inRotation, blackout.inMoves),
	"power-bolt": cutPower(blackout.amongAcks, blackout.inGrowth, blackout.inMoves),
}

// changeReplicas: on five nodes, from three replicas to five, to one, and to three.
func changeReplicas(o *operator) {
	for len(o.cluster.Nodes) < 5 && o.err == nil {
		o.add()
	}
	for _, replicas := range []int{5, 1, 3} {
		o.carillon("cluster", "copies", fmt.Sprint(replicas), "--fewer-copies", "--no-wait")
		o.disturb()
		o.until("there are as many replicas", func(s client.ClusterStatus) bool {
			return s.CopiesWhole == replicas*s.Shards && len(s.Moves) == 0
		})
	}
}

// loseMajority: two of three nodes are lost, and new ones join the third. One dies a moment before the other, so that
// the last has all that was acknowledged: only then is nothing to be missing.
func loseMajority(o *operator) {
	nodes := o.cluster.Nodes
	id, left := o.until("it is ready", func(s client.ClusterStatus) bool { return s.Ready }).ClusterID, nodes[0]
	o.kill(nodes[1])
	o.pause(3 * time.Second)
	o.kill(nodes[2])
	o.kill(left)
	o.cluster.Forget(nodes[1])
	o.cluster.Forget(nodes[2])
	o.carillon("recover", "--dir", left.Dir, "--keep", left.Name, "--accept-loss", id)
	o.do(left.Start)
	o.disturb()
	o.do(nodes[2].Start)
	o.ends(nodes[2])
	o.add()
	o.add()
	o.until("there are three replicas", func(s client.ClusterStatus) bool { return s.CopiesWhole == 3*s.Shards && len(s.Moves) == 0 })
}
