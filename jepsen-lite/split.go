package main

import (
	"strings"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// splitShards doubles the shards of a cluster with many timers.
func splitShards(o *operator) {
	if o.round == 0 {
		o.takeBallast()
	}
	o.doubleShards()
	o.has("ballast/", ballast)
}

// doubleShards has faults that wait for the moment in which timers are copied: after the round without faults the leader of
// the shard that is split dies, with that of the directory or alone, or it freezes and wakes when the new shard fires.
func (o *operator) doubleShards() {
	want := 2 * o.until("it is ready", func(s client.ClusterStatus) bool { return s.Ready }).Shards
	o.carillon("cluster", "split", "--no-wait")
	for attempt := 0; o.round%3 > 0 && o.err == nil; attempt++ {
		s := o.until("timers are copied", func(s client.ClusterStatus) bool {
			return s.Shards == want || len(s.Moves) > 0 && strings.HasPrefix(s.Moves[0].Reason, "moves half of its timers")
		})
		shards, _ := o.nemesis.Client.Shards(o.ctx)
		if s.Shards == want || o.err != nil {
			break
		}
		if parent := s.Moves[0].Shard; parent < len(shards) && shards[parent].Leader != "" {
			o.pause(o.nemesis.upTo(100 * time.Millisecond))
			o.hitSplit(attempt, o.nemesis.node(shards[parent].Leader), o.nemesis.node(s.DirectoryLeader))
		}
	}
	o.until("the shards are doubled", func(s client.ClusterStatus) bool {
		return s.Shards == want && len(s.Moves) == 0 && s.CopiesWhole == s.Copies
	})
	o.log("there are %d shards", want)
}

func (o *operator) hitSplit(attempt int, parent, directory *local.Node) {
	if o.round%3 == 2 && attempt%2 == 0 {
		o.nemesis.fault("SIGSTOP %s", parent.Name)
		parent.Signal(syscall.SIGSTOP)
		o.pause(2 * time.Second)
		parent.Signal(syscall.SIGCONT)
		return
	}
	if o.kill(parent); o.round%3 == 1 && directory != nil && directory != parent {
		o.kill(directory)
	}
	o.pause(500 * time.Millisecond)
	o.do(o.cluster.Start)
	o.do(func() error { return o.cluster.WaitReady(o.ctx) })
}
