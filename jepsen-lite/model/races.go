package model

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/bubble"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// In a race, several clients call on one timer at once, each call through any node. Nobody can predict their answers, so the
// run records them, and then looks for a serial order in which the model gives the same (races_order.go).
//
// Each race has a new timer that fires once, with a queue of its own. All races of a step are on one shard, so that a fault
// of its leader hits them all.

const (
	raceNamespace = "races"
	// racersEach is how many clients a race has, and callsEach how many calls each of them makes.
	racersEach, callsEach = 4, 3
	// raceLatencies is about how many latencies of the network the calls of a racer take.
	raceLatencies = 20
)

// fault is what happens to the leader of a shard during a race.
type fault struct {
	name   string
	strike func(r *run, leader *bubble.Node)
}

var faults = []fault{
	{name: "stops", strike: func(_ *run, leader *bubble.Node) { leader.Stop() }},
	{name: "is killed", strike: func(_ *run, leader *bubble.Node) { leader.Kill() }},
	{name: "loses its power", strike: func(r *run, leader *bubble.Node) { leader.CutPower(r.drawSurvival()) }},
	{name: "loses its power with all others", strike: func(r *run, _ *bubble.Node) {
		for _, node := range r.cluster.Nodes {
			node.CutPower(r.drawSurvival())
		}
	}},
	{name: "is cut off from the others", strike: func(r *run, leader *bubble.Node) {
		for _, other := range r.cluster.Nodes {
			r.world.Net.Cut(leader.Host, other.Host)
		}
	}},
	{name: "hears nothing from the others", strike: func(r *run, leader *bubble.Node) {
		for _, other := range r.cluster.Nodes {
			r.world.Net.CutOneWay(other.Host, leader.Host)
		}
	}},
}

// race is the step in which calls race with each other.
func race(ctx context.Context, r *run, _ *tenant) error {
	const races = 3
	return r.runRaces(ctx, races, nil)
}

// raceWithFaults is the event in which calls race with each of the faults in turn.
func raceWithFaults(ctx context.Context, r *run, _ *tenant) error {
	const races = 6
	r.doubtDeliveries()
	for _, f := range faults {
		if err := r.runRaces(ctx, races, &f); err != nil {
			return fmt.Errorf("while the leader %s: %w", f.name, err)
		}
	}
	return nil
}

// leadership is one term of a shard's leader.
type leadership struct {
	leader *bubble.Node
	epoch  int64
}

// leadershipOf waits until the shard of a hash tag has a leader.
func (r *run) leadershipOf(ctx context.Context, tag string) (found leadership, err error) {
	shard := carillonv1.ShardOf(raceNamespace, tag, r.cluster.shards)
	err = poller.Retry(ctx, func() error {
		list, _, err := ask(ctx, r, carillonv1.ClusterClient.Shards, &carillonv1.ShardsRequest{})
		if err != nil {
			return err
		}
		if len(list.Shards) < r.cluster.shards {
			return errors.New("a node has not heard of the last split")
		}
		for _, node := range r.cluster.Nodes {
			if node.Name == list.Shards[shard].Leader {
				found = leadership{leader: node, epoch: list.Shards[shard].Epoch}
				return nil
			}
		}
		return fmt.Errorf("shard %d has no leader", shard)
	})
	return found, err
}

// disturb lets a fault strike in the middle of some races, and mends it before or after the others have elected a leader.
func (r *run) disturb(ctx context.Context, contests []*contest, f *fault, leader *bubble.Node) error {
	time.Sleep(time.Duration(r.random.Int64N(int64(raceLatencies * r.latency))))
	for _, c := range contests {
		c.disturbed.Store(true)
	}
	r.note("%s %s", leader.Name, f.name)
	f.strike(r, leader)
	if err := local.Pause(ctx, pick(r, 100*time.Millisecond, 2*time.Second, 2*time.Second)); err != nil {
		return err
	}
	r.note("the fault is over")
	r.world.Net.HealAll()
	return r.cluster.startAll(ctx)
}

// runRaces runs some races side by side, on timers with one hash tag. The fault may be nil.
func (r *run) runRaces(ctx context.Context, count int, f *fault) error {
	tag := "{" + r.newName("race") + "}"
	before, err := r.leadershipOf(ctx, tag)
	if err != nil {
		return err
	}
	contests := make([]*contest, count)
	openers := make([]*racer, count)
	for i := range contests {
		contests[i] = &contest{id: fmt.Sprintf("%s/%d", tag, i), cluster: r.cluster, latency: r.latency}
		openers[i] = &racer{contest: contests[i], random: r.newRandom()}
	}
	var running sync.WaitGroup
	for _, opener := range openers {
		running.Go(func() { opener.open(ctx) })
	}
	running.Wait()

	for _, opener := range openers {
		for range racersEach {
			racer := *opener // all know the same revision and the same token
			racer.random = r.newRandom()
			running.Go(func() { racer.race(ctx) })
		}
	}
	if f != nil {
		err = r.disturb(ctx, contests, f, before.leader)
	}
	running.Wait()
	if err != nil {
		return err
	}

	for _, opener := range openers {
		running.Go(func() { opener.close(ctx) })
	}
	running.Wait()
	after, err := r.leadershipOf(ctx, tag)
	differences := []error{err}
	for _, c := range contests {
		r.note("%d calls on %s", len(c.operations), c.id)
		c.newLeader = after != before
		differences = append(differences, c.check())
	}
	return errors.Join(differences...)
}

// newRandom returns a generator for another goroutine.
func (r *run) newRandom() *rand.Rand { return rand.New(rand.NewPCG(r.random.Uint64(), 0)) }
