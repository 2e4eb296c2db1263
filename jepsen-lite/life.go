package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// drill is what an operator does to a cluster, with the command line. It is done again and again: without faults, with the
// death of the directory's leader in the middle, and with that of the leader of a shard.
type drill func(o *operator)

var drills = map[string]drill{
	"grow": grow, "replace": replace, "copies": changeReplicas, "wipe": wipe, "backup": backUp, "split": splitShards, "majority": loseMajority,
	"besieged": besiege, "ailing": ail, "travel": travel,
	"refound": refound, "deleted": deleteDirectories, "pair": cutAPair,
	"domain": loseDomain, "autoreplace": replaceByItself,
	"upgrade": upgrade, "total-loss": totalLoss,

	"far-crashes":   withStock(crashInStore),
	"far-transfers": withStock(crashInTransfer),
	"far-damage":    withStock(damageStore),
	"far-moves":     withStock(moveFar),
	"far-outage":    withStock(outlastHorizon),

	"power":      cutPower(blackout.amongAcks, blackout.inRotation, blackout.inMoves),
	"power-bolt": cutPower(blackout.amongAcks, blackout.inGrowth, blackout.inMoves),
}

// operator is one round of a drill. After its first error it does nothing.
type operator struct {
	*run
	ctx   context.Context
	round int
	err   error
}

func (r *run) practise(ctx context.Context, s drill) error {
	o := &operator{run: r, ctx: ctx}
	for ; o.round < r.Rounds && o.err == nil; o.round++ {
		o.pause(2 * time.Second)
		s(o)
	}
	return o.err
}

// grow: a node joins; another is drained, changes its mind so that replicas come back to where they were, and is removed.
func grow(o *operator) {
	old := o.cluster.Nodes[0]
	o.add()
	o.until("the new node gets its share", func(s client.ClusterStatus) bool { return len(s.Moves) > 0 })
	o.disturb()
	o.change("cluster", "drain", old.Name)
	o.carillon("cluster", "drain", old.Name, "--undo", "--no-wait")
	o.pause(o.nemesis.upTo(3 * time.Second))
	o.cluster.Forget(old)
	o.change("cluster", "remove", old.Name)
	o.ends(old)
}

// replace: a node dies and another takes its place; the dead one comes back on its disk, in the middle or afterwards.
func replace(o *operator) {
	old := o.cluster.Nodes[0]
	o.kill(old)
	o.cluster.Forget(old)
	o.carillon("cluster", "replace", old.Name, "--no-wait")
	o.add()
	if o.round%2 == 1 {
		o.do(old.Start)
	}
	o.disturb()
	o.do(old.Start)
	o.ends(old)
}

// changeReplicas: on five nodes, from three replicas to five, to one, and to three.
func changeReplicas(o *operator) {
	for len(o.cluster.Nodes) < 5 && o.err == nil {
		o.add()
	}
	for _, replicas := range []int{5, 1, 3} {
		o.change("cluster", "copies", fmt.Sprint(replicas), "--fewer-copies")
		o.until("there are as many replicas", func(s client.ClusterStatus) bool {
			return s.CopiesWhole == replicas*s.Shards && len(s.Moves) == 0
		})
	}
}

// wipe: one node lags, the disk of another is emptied, and a leader dies as that one comes back.
func wipe(o *operator) {
	lags, wiped := o.cluster.Nodes[o.round%3], o.cluster.Nodes[(o.round+1)%3]
	lags.Signal(syscall.SIGSTOP)
	o.pause(3 * time.Second)
	o.kill(wiped)
	o.do(func() error { return os.RemoveAll(wiped.Dir) })
	lags.Signal(syscall.SIGCONT)
	o.do(wiped.Start)
	o.pause(4 * time.Second) // then it is admitted
	o.disturb()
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

// besiege: a leader dies while the clients are cut off from a node.
func besiege(o *operator) {
	p := o.cluster.Nodes[o.nemesis.Random.IntN(len(o.cluster.Nodes))]
	o.nemesis.fault("reject the clients of %s", p.Name)
	o.wall.Reject(p.Client)
	defer o.wall.Lift()
	o.pause(outsideFor / 2)
	o.disturb()
	o.pause(outsideFor / 2)
}

func (o *operator) do(f func() error) {
	if o.err == nil {
		o.err = f()
	}
}

func (o *operator) pause(d time.Duration) { o.do(func() error { return local.Pause(o.ctx, d) }) }

func (o *operator) kill(p *local.Node) {
	o.nemesis.fault("kill -9 %s", p.Name)
	p.Kill()
}

// command is the command line for a cluster.
func (o *operator) command(c *local.Cluster, args ...string) *exec.Cmd {
	o.nemesis.fault("carillon %s", strings.Join(args, " "))
	cmd := exec.CommandContext(o.ctx, o.Binary, args...)
	cmd.Env = append(os.Environ(), "CARILLON_ADDR="+strings.Join(c.Addrs(), ","))
	return cmd
}

func (o *operator) carillon(args ...string) {
	o.do(func() error { return said(o.command(o.cluster, args...).CombinedOutput()) })
}

func said(out []byte, err error) error {
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func (o *operator) change(args ...string) {
	o.carillon(append(args, "--no-wait")...)
	o.disturb()
}

func (o *operator) add() {
	o.do(func() error {
		p, err := o.cluster.Add()
		if err != nil {
			return err
		}
		return o.nemesis.restart(o.ctx, p)
	})
}

// until waits for a status, and returns it.
func (o *operator) until(what string, so func(client.ClusterStatus) bool) (s client.ClusterStatus) {
	for end := time.Now().Add(2 * time.Minute); o.err == nil; o.pause(50 * time.Millisecond) {
		var err error
		if s, err = o.nemesis.Client.Status(o.ctx); err == nil && so(s) {
			break
		}
		if time.Now().After(end) {
			o.err = errors.Join(fmt.Errorf("waited in vain until %s: %+v", what, s), err)
		}
	}
	return s
}

// ends waits until a node that is no member has ended by itself.
func (o *operator) ends(p *local.Node) {
	o.until(p.Name+" ends", func(client.ClusterStatus) bool { return !p.Up() })
}

// disturb strikes in the middle of what goes on, and waits until all replicas are in sync and at rest.
func (o *operator) disturb() {
	began := time.Now()
	o.pause(o.nemesis.upTo(time.Second))
	o.strike()
	o.awaitInSync()
	o.log("at rest after %v", time.Since(began).Round(time.Millisecond))
}

func (o *operator) awaitInSync() client.ClusterStatus {
	return o.until("all replicas are in sync", func(s client.ClusterStatus) bool {
		return s.Ready && len(s.Moves) == 0 && s.CopiesWhole == s.Copies
	})
}

// strike kills the leader whose round it is, if possible that of a shard that moves, and starts it again.
func (o *operator) strike() {
	if o.round%3 == 0 {
		return
	}
	var victim *local.Node
	o.until("there is a leader", func(s client.ClusterStatus) bool {
		leader := s.DirectoryLeader
		if shards, _ := o.nemesis.Client.Shards(o.ctx); o.round%3 == 2 && len(shards) > 0 {
			leader = shards[o.nemesis.Random.IntN(len(shards))].Leader
			if len(s.Moves) > 0 && s.Moves[0].Shard >= 0 && s.Moves[0].Shard < len(shards) {
				leader = shards[s.Moves[0].Shard].Leader
			}
		}
		victim = o.nemesis.node(leader)
		return victim != nil
	})
	if o.err == nil {
		o.kill(victim)
		o.pause(time.Second + o.nemesis.upTo(time.Second))
		o.do(victim.Start)
	}
}
