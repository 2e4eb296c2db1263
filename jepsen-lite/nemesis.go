package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// Nemesis breaks the cluster while the workload runs.
type Nemesis struct {
	Cluster *local.Cluster
	Client  *client.Client
	History *judge.History
	Random  *rand.Rand
	Log     func(format string, args ...any)
	// Aim is told a second ahead when a leader will be hit.
	Aim func(at time.Time)
}

// fault is one way to hurt a node, and the way back.
type fault struct {
	name   string
	strike func(n *Nemesis, ctx context.Context, p *local.Node) error
	// heal is nil if the node is well when strike returns.
	heal func(n *Nemesis, ctx context.Context, p *local.Node) error
}

// The faults that hit the leader of a random shard again and again.
var (
	// kill: SIGKILL, and a new start.
	kill = fault{"kill -9", func(_ *Nemesis, _ context.Context, p *local.Node) error { p.Kill(); return nil }, (*Nemesis).restart}
	// freeze: SIGSTOP, so that it wakes up as a leader of the past, and SIGCONT.
	freeze = fault{"SIGSTOP", signalling(syscall.SIGSTOP), signalling(syscall.SIGCONT)}
)

func signalling(sig syscall.Signal) func(*Nemesis, context.Context, *local.Node) error {
	return func(_ *Nemesis, _ context.Context, p *local.Node) error { p.Signal(sig); return nil }
}

// slow stops and continues a node in turn for two to four seconds, so that it lives and does little.
func slow(stopped, running time.Duration) fault {
	return fault{fmt.Sprintf("stop for %v of each %v", stopped, stopped+running), func(n *Nemesis, ctx context.Context, p *local.Node) error {
		defer p.Signal(syscall.SIGCONT)
		for end := time.Now().Add(2*time.Second + n.upTo(2*time.Second)); time.Now().Before(end); {
			p.Signal(syscall.SIGSTOP)
			if err := local.Pause(ctx, stopped); err != nil {
				return err
			}
			p.Signal(syscall.SIGCONT)
			if err := local.Pause(ctx, running); err != nil {
				return err
			}
		}
		return nil
	}, nil}
}

// HitLeaders strikes the leader of a random shard, with each fault in turn, leaves it for one to three seconds, and heals it; again and
// again.
func (n *Nemesis) HitLeaders(ctx context.Context, faults []fault, times int) error {
	for i := range times {
		shard, leader, err := n.someLeader(ctx)
		if err != nil {
			return err
		}
		if err := n.aim(ctx); err != nil {
			return err
		}
		b := faults[i%len(faults)]
		strike := judge.Event{Kind: judge.Strike, Worker: leader.Name}
		n.note(strike, "%s %s, the leader of shard %d (%d of %d)", b.name, leader.Name, shard, i+1, times)
		if err := b.strike(n, ctx, leader); err != nil {
			return err
		}
		if b.heal != nil {
			if err := n.rest(ctx); err != nil {
				return err
			}
			if err := b.heal(n, ctx, leader); err != nil {
				return err
			}
		}
		n.fault("%s is healed", leader.Name)
		if err := n.rest(ctx); err != nil {
			return err
		}
	}
	return nil
}

// aim says that a leader will be hit in a second, and waits for that instant.
func (n *Nemesis) aim(ctx context.Context) error {
	at := time.Now().Add(time.Second)
	n.Aim(at)
	return local.Pause(ctx, time.Until(at))
}

// rest waits for one to three seconds.
func (n *Nemesis) rest(ctx context.Context) error {
	return local.Pause(ctx, time.Second+n.upTo(2*time.Second))
}

func (n *Nemesis) upTo(d time.Duration) time.Duration {
	return time.Duration(n.Random.Int64N(int64(d)))
}

func (n *Nemesis) restart(ctx context.Context, p *local.Node) error {
	n.fault("start %s", p.Name)
	if err := p.Start(); err != nil {
		return err
	}
	return p.WaitReady(ctx)
}

func (n *Nemesis) fault(format string, args ...any) {
	n.note(judge.Event{Kind: judge.Fault}, format, args...)
}

// note adds an event that happens now to the history, and tells of it.
func (n *Nemesis) note(e judge.Event, format string, args ...any) {
	e.Start, e.Answer = time.Now().UnixNano(), fmt.Sprintf(format, args...)
	e.End = e.Start
	n.History.Add(e)
	n.Log("%s", e.Answer)
}

// someLeader picks a random shard and the process that leads it.
func (n *Nemesis) someLeader(ctx context.Context) (int, *local.Node, error) {
	for {
		shards, err := n.Client.Shards(ctx)
		if err == nil && len(shards) > 0 {
			shard := shards[n.Random.IntN(len(shards))]
			if p := n.node(shard.Leader); p != nil && p.Up() {
				return shard.ID, p, nil
			}
		}
		if err := local.Pause(ctx, 50*time.Millisecond); err != nil {
			return 0, nil, fmt.Errorf("no shard has a leader: %w", err)
		}
	}
}

// node finds a node by its ID; nil if there is none.
func (n *Nemesis) node(id string) *local.Node {
	for _, p := range n.Cluster.All() {
		if p.Name == id {
			return p
		}
	}
	return nil
}
