package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// A kill leaves the page cache alone, so it cannot show a missing flush. The drills power and power-bolt also take from
// each disk what was not flushed. Each cut waits for a step of a node, and the drill fails if that step does not come.

const (
	// powerShards is two, so that a replica is deleted from a log which another still uses.
	powerShards = 2
	// powerRate is the most timers a second: the steps bring their own load.
	powerRate = 50
	// A cut among acks comes when so many followers have been shown so many fired timers.
	followers, shownAcks = 8, 50
	// startPatience is how long a node may take to be ready after a cut.
	startPatience = 2 * time.Minute
)

// setBack is what a node logs if its log is shorter than the others remember, or if it takes its directory for a copy.
var setBack = regexp.MustCompile(`replica is possibly stale.*(its log ends at entry|is a copy)`)

// isPowerDrill reports whether the scenario cuts the power.
func (r *run) isPowerDrill() bool { return strings.HasPrefix(r.Scenario, "power") }

// blackout is a round of a power drill.
type blackout struct {
	*operator
	// victims are the nodes that lose their power when p has come to a step.
	victims func(p *local.Node) []*local.Node
}

// cutPower returns the drill that takes the steps twice: with cuts of one node, and with cuts of all nodes at once.
func cutPower(steps ...func(blackout)) drill {
	return withStock(func(o *operator) {
		one := blackout{operator: o, victims: func(p *local.Node) []*local.Node { return []*local.Node{p} }}
		all := blackout{operator: o, victims: func(*local.Node) []*local.Node { return o.cluster.Nodes }}
		for _, step := range steps {
			for _, b := range []blackout{one, all} {
				if o.err == nil {
					step(b)
				}
			}
		}
	})
}

// amongAcks cuts a leader while timers fire, and just after clients have been shown acks.
func (b blackout) amongAcks() {
	leader, _ := b.leaderOrFollower(true)
	following, stop := context.WithCancel(b.ctx)
	var shown atomic.Int64
	var all sync.WaitGroup
	for i := range followers {
		name := fmt.Sprintf("followed%d-%d", len(b.victims(leader)), i)
		all.Go(func() { b.workload.Follow(following, name, 20*time.Millisecond, func() { shown.Add(1) }) })
	}
	b.first("shown acks", func(*local.Node) bool { return shown.Load() >= shownAcks })
	b.cut(leader, "delivers timers and takes acks")
	stop()
	b.restore(leader)
	all.Wait()
}

// inRotation cuts a node that prepares the next segment of its log, and again when it begins that segment.
func (b blackout) inRotation() {
	p := b.someNode()
	b.underLargeWrites(p, "prepares a segment", appears(filepath.Join(p.Dir, "log", "spare")))
	b.underLargeWrites(p, "begins a segment", appears(filepath.Join(p.Dir, "log", "[0-9]*")))
}

// inGrowth cuts a node when the file of a bolt log has grown. Then it has the log cut, so that a new replica needs a snapshot.
func (b blackout) inGrowth() {
	p := b.someNode()
	pattern := filepath.Join(p.Dir, "shards", "*", "raft.db")
	before := sizeOf(pattern)
	b.underLargeWrites(p, "extends a bolt file", func() bool { return sizeOf(pattern) > before })
	if len(b.victims(p)) > 1 {
		b.outrunLog()
	}
}

// inMoves cuts a node that deletes a replica, and then a node that gets one back through a snapshot.
func (b blackout) inMoves() {
	held := map[*local.Node]int{}
	for _, p := range b.cluster.Nodes {
		held[p] = replicasOn(p)
	}
	b.carillon("cluster", "copies", "1", "--fewer-copies", "--no-wait")
	p := b.first("deleted a replica", func(p *local.Node) bool {
		record, _ := os.ReadFile(filepath.Join(p.Dir, "node.json")) // else the directories tell
		return bytes.Contains(record, []byte(`"dropped"`)) || replicasOn(p) < held[p]
	})
	b.cut(p, "deletes a replica")
	b.restore(p)
	b.until("each shard has files on one node only", func(client.ClusterStatus) bool {
		left := 0
		for _, p := range b.cluster.Nodes {
			left += replicasOn(p)
		}
		return left == b.Shards
	})

	steps := []string{"receive-file", "receive-done", "receive-stored"}
	step := steps[b.nemesis.Random.IntN(len(steps))]
	p = b.when(stepLine(step), func() { b.carillon("cluster", "copies", "3", "--no-wait") })
	b.cut(p, "receives a snapshot, at the step "+step)
	b.restore(p)
	b.until("there are three replicas", func(s client.ClusterStatus) bool { return s.CopiesWhole == 3*s.Shards })
}

func (b blackout) someNode() *local.Node {
	return b.cluster.Nodes[b.nemesis.Random.IntN(len(b.cluster.Nodes))]
}

// underLargeWrites fills the log until a node has come to a step, and cuts the power there.
func (b blackout) underLargeWrites(p *local.Node, step string, reached func() bool) {
	b.aside(b.cluster, func(cl *client.Client) error {
		writing, stop := context.WithCancel(b.ctx)
		var writer sync.WaitGroup
		var failed error
		writer.Go(func() {
			for failed == nil {
				failed = writeFiller(writing, cl, fillerBytes)
			}
		})
		b.first("come to where it "+step, func(other *local.Node) bool { return other == p && reached() })
		b.cut(p, step)
		stop()
		writer.Wait()
		if b.err != nil {
			return fmt.Errorf("%w; the large writes ended with: %w", b.err, failed)
		}
		return nil
	})
	b.restore(p)
}

// cut takes the power from the victims, because p has come to a step. The processes stand still first: one that ran on
// would see its disk fail, and would log that as damage or tell the others.
func (b blackout) cut(p *local.Node, step string) {
	if b.err != nil {
		return
	}
	victims := b.victims(p)
	for _, v := range victims {
		v.Signal(syscall.SIGSTOP)
	}
	var names []string
	for _, v := range victims {
		names = append(names, v.Name)
		b.do(func() error { return v.WaitStopped(b.ctx) })
		b.do(b.disks[v.Name].PowerOff)
	}
	for _, v := range victims {
		v.Kill()
	}
	b.nemesis.fault("power cut of %s, while %s %s", strings.Join(names, ", "), p.Name, step)
}

// restore gives the victims of a cut their power back. Each must start by itself, and find nothing damaged or missing.
func (b blackout) restore(p *local.Node) {
	for _, v := range b.victims(p) {
		b.do(b.disks[v.Name].PowerOn)
	}
	b.do(b.cluster.Start)
	b.do(func() error {
		starting, cancel := context.WithTimeout(b.ctx, startPatience)
		defer cancel()
		return errors.Join(b.cluster.WaitReady(starting), b.cluster.FindLogged(local.Damaged, local.Diverged, setBack))
	})
	b.awaitInSync()
}

// appears returns a function which says whether a file has come to match a pattern since its last call.
func appears(pattern string) func() bool {
	known := matches(pattern)
	return func() bool {
		before := known
		known = matches(pattern)
		return slices.ContainsFunc(known, func(path string) bool { return !slices.Contains(before, path) })
	}
}

// sizeOf adds up the sizes of the files that match a pattern.
func sizeOf(pattern string) (size int64) {
	for _, path := range matches(pattern) {
		if info, err := os.Stat(path); err == nil {
			size += info.Size()
		}
	}
	return size
}

// replicasOn counts the shards that have a directory on a node.
func replicasOn(p *local.Node) int { return len(matches(filepath.Join(p.Dir, "shards", "*"))) }

func matches(pattern string) []string {
	paths, _ := filepath.Glob(pattern) // the patterns are sound
	return paths
}

// outrunLog writes until the log of one shard does not reach back to what it has now, so that a replica which has stayed there
// needs a snapshot. A log keeps 32 MiB anyway, and as much again for a replica that lags.
func (o *operator) outrunLog() {
	const largeCalls = 300
	const smallCalls = 200 // the log is cut at a snapshot, of which a drill takes one in 100 entries
	o.aside(o.cluster, func(cl *client.Client) error {
		payloadBytes := fillerBytes
		for call := range largeCalls + smallCalls {
			if call == largeCalls {
				payloadBytes = 0
			}
			if err := writeFiller(o.ctx, cl, payloadBytes); err != nil {
				return err
			}
		}
		return nil
	})
}

// fillerBytes is the payload of a timer that is to fill a log.
const fillerBytes = 64 << 10

// writeFiller replaces the same four timers of one shard, so that its log grows and its state does not.
func writeFiller(ctx context.Context, cl *client.Client, payloadBytes int) error {
	timers, payload := make([]client.Timer, 4), make([]byte, payloadBytes)
	for i := range timers {
		timers[i] = client.Timer{ID: fmt.Sprint("{filler}/", i), Queue: "nobody", IfExists: client.Replace, Payload: payload}
	}
	_, err := cl.ScheduleBatch(ctx, timers)
	return err
}
