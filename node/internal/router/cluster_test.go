package router

import (
	"context"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
)

// fakeShard is a replica that answers what it is told to. A test changes its settings only between calls.
type fakeShard struct {
	leader string // who leads, as far as it knows
	err    error
	page   raftfsm.ListPage
	rows   []*raftfsm.ForecastRow

	mu        sync.Mutex
	proposals int      // guarded by mu; failed ones too
	applied   []string // guarded by mu; IDs in the order of their arrival
	settled   int      // guarded by mu; how many of them came by Settle
}

// follower is a replica that knows the leader, or none.
func follower(leader string) *fakeShard {
	return &fakeShard{leader: leader, err: &shard.NotLeaderError{Leader: leader}}
}

func (f *fakeShard) Leader() string { return f.leader }

// Propose gives each command the position in applied, from 1 on, as its revision.
func (f *fakeShard) Propose(_ context.Context, commands []*raftfsm.Command) ([]raftfsm.Result, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.proposals++
	if f.err != nil {
		return nil, f.err
	}
	results := make([]raftfsm.Result, len(commands))
	for i, command := range commands {
		f.applied = append(f.applied, command.GetCancel().GetId())
		results[i] = raftfsm.Result{Revision: uint64(len(f.applied))}
	}
	return results, nil
}

func (f *fakeShard) Settle(ctx context.Context, commands []*raftfsm.Command) ([]raftfsm.Result, error) {
	f.mu.Lock()
	f.settled += len(commands)
	f.mu.Unlock()
	return f.Propose(ctx, commands)
}

func (f *fakeShard) Get(_ context.Context, namespace, id string) (raftfsm.Status, error) {
	if f.err != nil {
		return raftfsm.Status{}, f.err
	}
	record := &raftfsm.Record{Namespace: namespace, ID: id, Payload: []byte("p")}
	return raftfsm.Status{State: raftfsm.Pending, Record: record}, nil
}

func (f *fakeShard) List(context.Context, raftfsm.ListQuery) (raftfsm.ListPage, error) {
	return f.page, f.err
}

func (f *fakeShard) Forecast(context.Context, raftfsm.ForecastQuery) ([]*raftfsm.ForecastRow, error) {
	return f.rows, f.err
}

// ExtendLease ends each lease at its length.
func (f *fakeShard) ExtendLease(_ context.Context, _ []raftfsm.Token, leases []int64) ([]int64, error) {
	return leases, f.err
}

// testCluster is a real router on each node, joined in memory. It implements Cluster for all of them.
type testCluster struct {
	network peerrpctest.Network
	routers map[string]*Router
	layout  metadata.Layout
	level   uint32
	nodes   []string // the placement of every shard

	mu       sync.Mutex
	replicas map[replicaName]Shard // guarded by mu
}

type replicaName struct {
	node  string
	shard int
}

// testTimeout is the Config.Timeout of all routers.
const testTimeout = time.Second

func newTestCluster(shards int, nodes ...string) *testCluster {
	c := &testCluster{
		routers:  map[string]*Router{},
		layout:   metadata.Layout{Initial: shards, Count: shards},
		level:    raftfsm.NewestLevel,
		nodes:    nodes,
		replicas: map[replicaName]Shard{},
	}
	for _, node := range nodes {
		c.addRouter(node)
	}
	return c
}

// addRouter adds a node without changing the placement.
func (c *testCluster) addRouter(node string) *Router {
	c.routers[node] = New(Config{Timeout: testTimeout}, Deps{
		Peers:   c.network.Node(node),
		Cluster: c,
		Local: func(s int) Shard {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.replicas[replicaName{node: node, shard: s}]
		},
		CheckWritable: func(int, []*raftfsm.Command) error { return nil },
		WaitReason:    func(raftfsm.Status) string { return "waits at " + node },
		Monotonic:     time.Now,
	})
	return c.routers[node]
}

// routerOver returns the router of a single node with the given replicas, one for each shard.
func routerOver[S Shard](replicas ...S) *Router {
	c := newTestCluster(len(replicas), "n1")
	for s, replica := range replicas {
		c.set("n1", s, replica)
	}
	return c.routers["n1"]
}

func (c *testCluster) set(node string, s int, replica Shard) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replicas[replicaName{node: node, shard: s}] = replica
}

// lead gives a node a replica that leads.
func (c *testCluster) lead(node string, s int) *fakeShard {
	leader := &fakeShard{leader: node}
	c.set(node, s, leader)
	return leader
}

func (c *testCluster) Layout() metadata.Layout       { return c.layout }
func (c *testCluster) Level() uint32                 { return c.level }
func (c *testCluster) ReplicasOf(int) []string       { return c.nodes }
func (c *testCluster) Alive(string) bool             { return true }
func (c *testCluster) ClientAddr(node string) string { return node + ":7400" }

func cancelCommand(id string) *raftfsm.Command {
	return &raftfsm.Command{Kind: &logv1.Command_Cancel{Cancel: &logv1.Cancel{Namespace: "default", Id: id}}}
}

// cancelOne applies one command, and returns its error.
func cancelOne(ctx context.Context, r *Router) error {
	return r.Apply(ctx, []*raftfsm.Command{cancelCommand("t")})[0].Err
}

func sure[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
