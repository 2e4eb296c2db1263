package rebalance

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/group"
)

const settleTime = 5 * time.Second

// cluster runs the Rebalancer of node a, which leads the metadata group, over model groups.
type cluster struct {
	*Rebalancer
	Replicas
	store   *metadata.Store
	started time.Time

	mu     sync.Mutex
	groups *modelGroups // guarded by mu
}

func startCluster(t *testing.T, members ...string) *cluster {
	return startOver(t, newModelGroups(t, members), Config{SettleTime: settleTime})
}

func startOver(t *testing.T, groups *modelGroups, config Config) *cluster {
	c := &cluster{groups: groups, started: time.Now()}
	network := &peerrpctest.Network{}
	peers := map[string]*peerrpc.Peers{}
	for _, id := range groups.state.MemberIDs() {
		peers[id] = network.Node(id)
		peerrpc.Reconfigure.Handle(peers[id], c.onStep)
	}
	c.store = metadatatest.Start(t, peers["a"], c.groups.state)
	c.Rebalancer = New(config, Deps{
		Peers:         peers["a"],
		Metadata:      c.store,
		Reports:       c,
		Liveness:      c,
		Gossip:        c,
		Replicas:      c,
		Shard:         func(id int) (Shard, bool) { return modelShard{cluster: c, id: id}, true },
		CanLead:       func(node string) bool { return node != "a" && c.Alive(node) },
		FinishRestore: func(context.Context, *metadata.Replica, *metadata.State) error { return nil },
		Stopping:      func() bool { return false },
		Monotonic:     time.Now,
		Logger:        slog.New(slog.DiscardHandler),
	})
	go func() { _ = c.Run(t.Context()) }()
	return c
}

func (c *cluster) with(do func(*modelGroups)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.groups.state = c.store.State()
	do(c.groups)
}

func (c *cluster) onStep(_ context.Context, from peerrpc.Caller, s *logv1.Step) (peerrpc.None, error) {
	if s.Node != "" {
		c.with(func(m *modelGroups) {
			m.take(min(int(from.Group), len(m.servers)-1), step{change: group.Change(s.Change), transfer: s.HandOver, node: s.Node})
		})
	}
	return peerrpc.None{}, nil
}

func (c *cluster) Gather(context.Context, *metadata.State) (reports nodereport.Reports) {
	c.with(func(m *modelGroups) { reports = m.reports() })
	return reports
}

func (c *cluster) Ask(ctx context.Context, node string) (*logv1.NodeReport, error) {
	report := c.Gather(ctx, nil)[node]
	for _, r := range report.GetReplicas() {
		r.LastIndex = c.lastIndexAt(time.Now().Add(-group.DefaultConfig().DeferLimit)) // as a spare follower's
		r.Applied = r.LastIndex
	}
	return report, nil
}

// lastIndexAt is how far each shard's log had come. It grows by an entry every millisecond.
func (c *cluster) lastIndexAt(t time.Time) uint64 {
	return uint64(max(1, t.Sub(c.started).Milliseconds()))
}

func (c *cluster) Alive(node string) (alive bool) {
	c.with(func(m *modelGroups) { alive = !slices.Contains(m.down, node) })
	return alive
}

func (c *cluster) Running(node string) bool { return c.Alive(node) }

func (c *cluster) DownMembers(state *metadata.State) []string {
	return stringset.Filter(state.MemberIDs(), func(node string) bool { return !c.Alive(node) })
}

func (c *cluster) Find(node string) (gossip.Peer, bool) {
	return gossip.Peer{Meta: gossip.Meta{Member: c.store.State().Members[node]}, Since: c.started}, c.Alive(node)
}

func (c *cluster) StateAfterRecovery(*metadata.State) *metadata.State { return nil }

func (c *cluster) moves() string {
	return fmt.Sprint(c.Moves(c.store.State(), c.Gather(context.Background(), nil)))
}

// modelShard is node a's replica of a model group.
type modelShard struct {
	Shard
	cluster *cluster
	id      int
}

func (s modelShard) Status() shard.Status {
	return shard.Status{Status: group.Status{Applied: s.cluster.lastIndexAt(time.Now())}}
}

func (s modelShard) Epoch() (epoch uint64) {
	s.cluster.with(func(m *modelGroups) {
		if m.leaders[s.id] == "a" {
			epoch = 1
		}
	})
	return epoch
}

func (s modelShard) Transfer(_ context.Context, to string) error {
	s.cluster.with(func(m *modelGroups) { m.leaders[s.id] = to })
	return nil
}

func TestANewNodeWaitsAndThenGetsItsShare(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "a", "b", "c", "d")
		time.Sleep(settleTime)
		if c.store.State().HasReplicas("d") || !strings.Contains(c.moves(), "gets its share in") {
			t.Errorf("before its time: d has %v, and the moves are %s", c.store.State().ShardsOf("d"), c.moves())
		}
		time.Sleep(time.Minute)
		if state := c.store.State(); len(state.ShardsOf("d")) != 6 || !state.Members["d"].Voter || c.moves() != "[]" {
			t.Errorf("got the placement %v and the moves %s", state.Placement, c.moves())
		}
	})
}

func TestARemovedNodeStaysAMemberUntilItsSuccessorHasAll(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "a", "b", "c", "d")
		c.with(func(m *modelGroups) { m.down = []string{"d"} })
		if _, err := c.Remove(t.Context(), &carillonv1.RemoveRequest{Node: "c"}); !strings.Contains(fmt.Sprint(err), "2 would be left") {
			t.Errorf("without a successor: %v", err)
		}
		if _, err := c.Remove(t.Context(), &carillonv1.RemoveRequest{Node: "c", Replace: true}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if len(c.store.State().ShardsOf("c")) != 8 || !strings.Contains(c.moves(), "waits for a node to take its place") {
			t.Errorf("c has %v, and the moves are %s", c.store.State().ShardsOf("c"), c.moves())
		}
		c.with(func(m *modelGroups) { m.down = nil })
		time.Sleep(time.Minute)
		if state := c.store.State(); !slices.Equal(state.Voters(), []string{"a", "b", "d"}) || state.Removed["c"] != 1 {
			t.Errorf("got the voters %v, the removed %v and the moves %s", state.Voters(), state.Removed, c.moves())
		}
	})
}

func TestLeadershipReturnsToThePreferredNodeOnceThatRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "a", "b", "c")
		c.with(func(m *modelGroups) {
			m.down = []string{"c"}
			m.leaders = slices.Repeat([]string{"a"}, len(m.leaders))
		})
		expect := func(after time.Duration, preferredAreBack ...string) {
			t.Helper()
			time.Sleep(after)
			c.with(func(m *modelGroups) {
				for id, nodes := range m.state.Placement {
					if back := m.leaders[id] == nodes[0]; back != slices.Contains(preferredAreBack, nodes[0]) {
						t.Errorf("shard %d of %v is led by %s", id, nodes, m.leaders[id])
					}
				}
			})
		}
		expect(settleTime-time.Second, "a")
		expect(time.Minute, "a", "b")
		c.with(func(m *modelGroups) { m.down = nil })
		expect(time.Minute, "a", "b", "c")
	})
}

func TestRequestsThatCannotBeMet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "a", "b", "c")
		refusal := func(_ *carillonv1.ChangeResponse, err error) string { return fmt.Sprint(err) }
		for want, got := range map[string]string{
			"the members are a, b, c": refusal(c.Drain(t.Context(), &carillonv1.DrainRequest{Node: "z"})),
			"1, 3 or 5":               refusal(c.SetCopies(t.Context(), &carillonv1.SetCopiesRequest{Copies: 2})),
			"at most 3, the number":   refusal(c.SetCopies(t.Context(), &carillonv1.SetCopiesRequest{Copies: 5})),
			"twice the 8":             refusal(c.Split(t.Context(), &carillonv1.SplitRequest{Shards: 32})),
		} {
			if !strings.Contains(got, want) {
				t.Errorf("got %s, want %q", got, want)
			}
		}
	})
}
