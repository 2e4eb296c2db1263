package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

// This file has the steps of which drills are made.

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

func (o *operator) do(f func() error) {
	if o.err == nil {
		o.err = f()
	}
}

func (o *operator) pause(d time.Duration) { o.do(func() error { return local.Pause(o.ctx, d) }) }

// poll repeats a check until it passes. The drill fails if it never does, or if a step within the check has failed.
func (o *operator) poll(poller poll.Poller, check func() error) {
	if o.err != nil {
		return
	}
	err := poller.Retry(o.ctx, func() error {
		if err := check(); o.err == nil {
			return err
		}
		return poll.Final(o.err)
	})
	if err != nil {
		o.err = errors.Join(err, o.ctx.Err())
	}
}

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
	o.poll(poll.Every(50*time.Millisecond).For(2*time.Minute), func() (err error) {
		if s, err = o.nemesis.Client.Status(o.ctx); err == nil && so(s) {
			return nil
		}
		return errors.Join(fmt.Errorf("waited in vain until %s: %+v", what, s), err)
	})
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

// when does something, and returns within a millisecond of a node's logging a line, with that node.
func (o *operator) when(line string, cause func()) *local.Node {
	pattern, read := regexp.MustCompile(line), map[*local.Node]int64{}
	news := func(p *local.Node) []byte {
		f, err := os.Open(p.Log)
		if err != nil {
			return nil // one that has not run has none
		}
		defer f.Close()
		text, _ := io.ReadAll(io.NewSectionReader(f, read[p], math.MaxInt64)) // the next look tries again
		read[p] += int64(bytes.LastIndexByte(text, '\n') + 1)
		return text
	}
	for _, p := range o.cluster.All() {
		news(p)
	}
	cause()
	return o.first(fmt.Sprintf("logged %q", line), func(p *local.Node) bool { return pattern.Match(news(p)) })
}

// first returns within a millisecond of a node's having done something, with that node. It fails after a minute.
func (o *operator) first(what string, has func(*local.Node) bool) *local.Node {
	found := o.cluster.Nodes[0]
	o.poll(poll.Every(time.Millisecond/2).For(time.Minute), func() error {
		for _, p := range o.cluster.All() {
			if has(p) {
				found = p
				return nil
			}
		}
		return fmt.Errorf("no node has %s", what)
	})
	return found
}

// shard waits until the first shard fires and is so, and returns its nodes, the leader first.
func (o *operator) shard(what string, so func(client.Shard) bool) (nodes []*local.Node) {
	nodes = o.cluster.Nodes
	o.until(what, func(client.ClusterStatus) bool {
		all, _ := o.nemesis.Client.Shards(o.ctx)
		if len(all) == 0 || !all[0].Firing || !so(all[0]) {
			return false
		}
		nodes = []*local.Node{o.nemesis.node(all[0].Leader)}
		for _, name := range all[0].Replicas {
			if name != all[0].Leader {
				nodes = append(nodes, o.nemesis.node(name))
			}
		}
		return true
	})
	return nodes
}

// preferred is shard when the node leads that is meant to.
func (o *operator) preferred() []*local.Node {
	return o.shard("the preferred replica leads", func(s client.Shard) bool { return s.Leader == s.Replicas[0] })
}

// heal starts all nodes after a while, and waits until nothing is amiss.
func (o *operator) heal() {
	o.pause(3 * time.Second)
	o.restartAll()
	o.until("no replica has a problem", func(s client.ClusterStatus) bool { return len(s.Troubles) == 0 })
}

// leaderOrFollower returns the node that leads the first shard, or another.
func (o *operator) leaderOrFollower(leader bool) (p *local.Node, role string) {
	nodes := o.shard("the shard has a leader", func(client.Shard) bool { return true })
	if leader {
		return nodes[0], "leader"
	}
	return nodes[1+o.nemesis.Random.IntN(len(nodes)-1)], "follower"
}

// restartAll starts the nodes that are down, and waits until all replicas are in sync.
func (o *operator) restartAll() {
	o.do(o.cluster.Start)
	o.do(func() error { return o.cluster.WaitReady(o.ctx) })
	o.awaitInSync()
}
