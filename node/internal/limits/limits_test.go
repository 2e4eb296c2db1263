package limits

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/transport"
	"github.com/carillon-timers/carillon/transport/apierr"
)

const rulesWait = 30 * time.Second

var nodes = []string{"n1", "n2", "n3"}

// cluster is three Limiters that share one metadata store and one shard. n1 leads the shard, n2 has no replica of it,
// and that of n3 lags.
type cluster struct {
	t        *testing.T
	network  peerrpctest.Network
	store    *metadata.Store
	shard    *fakeShard
	follower *fakeShard
	limiters map[string]*Limiter
}

func newCluster(t *testing.T, tenancy *logv1.Tenancy) *cluster {
	c := &cluster{t: t, shard: &fakeShard{bytes: map[string]int64{}}, limiters: map[string]*Limiter{}}
	c.follower = &fakeShard{bytes: map[string]int64{}, follows: true}
	state := metadatatest.State(1, nodes...)
	state.Tenancy = metadata.NewTenancy(tenancy)
	c.store = metadatatest.Start(t, new(peerrpctest.Network).Node("n1"), state)
	for _, node := range nodes {
		c.limiters[node] = c.newLimiter(node, c.store, openDataDir(t, node))
	}
	for _, limiter := range c.limiters {
		var running sync.WaitGroup
		running.Go(func() { _ = limiter.Run(t.Context()) })
		t.Cleanup(running.Wait)
	}
	time.Sleep(time.Second)
	return c
}

func openDataDir(t *testing.T, node string) *datadir.Dir {
	dir, err := datadir.Open(disk.OS, t.TempDir(), node)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = dir.Close() })
	return dir
}

func (c *cluster) newLimiter(node string, store Metadata, dir DataDir) *Limiter {
	local := map[string]fakeShards{"n1": {c.shard}, "n3": {c.follower}}[node]
	return New(Config{TimeoutScale: 1, RulesWait: rulesWait}, Deps{
		Metadata:  store,
		DataDir:   dir,
		Peers:     c.network.Node(node),
		Liveness:  allRunning(node),
		Router:    c.shard,
		Shards:    local,
		Ready:     func(executor.Source, executor.Queue) {},
		TimeOf:    func(string) int64 { return time.Now().UnixMilli() },
		Now:       time.Now,
		Monotonic: time.Now,
		Logger:    slog.New(slog.DiscardHandler),
	})
}

// schedule schedules one timer in the namespace shop.
func (c *cluster) schedule(node, id string) error {
	return c.limiters[node].Apply(c.t.Context(), []*raftfsm.Command{scheduleCommand(id)})[0].Err
}

func scheduleCommand(id string) *raftfsm.Command {
	return &raftfsm.Command{Kind: &logv1.Command_Schedule{Schedule: &logv1.Schedule{Namespace: "shop", Id: id}}}
}

func withShop(ns *logv1.Namespace) *logv1.Tenancy {
	ns.Name = "shop"
	return &logv1.Tenancy{Namespaces: []*logv1.Namespace{ns}}
}

type allRunning string

func (allRunning) RunningMembers() []string { return nodes }
func (a allRunning) RunningPeers() []string { return stringset.Without(nodes, string(a)) }

type fakeShards []Shard

func (s fakeShards) All() []Shard { return s }

func (s fakeShards) Shard(id int) Shard {
	if id >= len(s) {
		return nil
	}
	return s[id]
}

// fakeShard is the only shard, and the router to it. It keeps the timers of the namespace shop.
type fakeShard struct {
	mu    sync.Mutex
	bytes map[string]int64 // by timer ID
	// follows makes it a replica that does not lead, and has applied less.
	follows bool
}

func (s *fakeShard) Layout() metadata.Layout { return metadata.Layout{Initial: 1, Count: 1} }

func (s *fakeShard) Apply(ctx context.Context, commands []*raftfsm.Command) []transport.Outcome {
	outcomes := make([]transport.Outcome, len(commands))
	s.ApplyRemaining(ctx, commands, outcomes)
	return outcomes
}

func (s *fakeShard) ApplyRemaining(_ context.Context, commands []*raftfsm.Command, outcomes []transport.Outcome) {
	time.Sleep(time.Millisecond) // the commit
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, command := range commands {
		if outcomes[i].Err == nil {
			s.bytes[command.GetSchedule().Id] = raftfsm.QuotaBytes(command.GetSchedule())
		}
	}
}

func (s *fakeShard) Usage(string) *logv1.ShardUsage {
	s.mu.Lock()
	defer s.mu.Unlock()
	used := &logv1.NamespaceUsage{Name: "shop", Timers: int64(len(s.bytes))}
	for _, bytes := range s.bytes {
		used.Bytes += bytes
	}
	usage := &logv1.ShardUsage{Index: 2, Namespaces: []*logv1.NamespaceUsage{used}}
	if s.follows {
		usage.Index = 1
	}
	return usage
}

func (*fakeShard) QueueUsedAt(string, string) int64 { return 0 }

func (s *fakeShard) UsageOf(_, id string) raftfsm.Usage {
	s.mu.Lock()
	defer s.mu.Unlock()
	if bytes, found := s.bytes[id]; found {
		return raftfsm.Usage{Timers: 1, Bytes: bytes}
	}
	return raftfsm.Usage{}
}

func (s *fakeShard) Holds() bool { return !s.follows }

func isFull(err error) bool {
	_, full := errors.AsType[*apierr.QuotaError](err)
	return full
}

// Each node is brought more than the whole quota at the same time.
func TestConcurrentBatchesFillTheQuotaExactly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, withShop(&logv1.Namespace{MaxTimers: 100}))
		var calls sync.WaitGroup
		for node, limiter := range c.limiters {
			var batch []*raftfsm.Command
			for i := range 200 {
				batch = append(batch, scheduleCommand(fmt.Sprint(node, "/", i)))
			}
			calls.Go(func() {
				for _, outcome := range limiter.Apply(t.Context(), batch) {
					if outcome.Err != nil && !strings.Contains(outcome.Err.Error(), "quota") {
						t.Errorf("refused for another reason: %v", outcome.Err)
					}
				}
			})
		}
		calls.Wait()
		if got := c.limiters["n2"].TimersIn(t.Context(), "shop"); got != 100 {
			t.Errorf("%d timers were admitted, want 100", got)
		}
	})
}

// A node without the timer's replica once refused to replace a timer in a full namespace.
func TestFullNamespaceStillReplacesTimers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, withShop(&logv1.Namespace{MaxTimers: 1}))
		for _, node := range nodes {
			if err := c.schedule(node, "first"); err != nil {
				t.Errorf("schedule the only timer at %s: %v", node, err)
			}
		}
		if err := c.schedule("n2", "second"); !isFull(err) {
			t.Errorf("a second timer: got %v, want a final refusal", err)
		}
		if got, want := c.limiters["n2"].Stats(), (Stats{RefusedTimers: 1}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

// A follower that had not yet applied a cancel took a new timer with that ID for a replacement, and let it pass the quota.
func TestLaggingFollowerKeepsTheQuota(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, withShop(&logv1.Namespace{MaxTimers: 1}))
		if err := c.schedule("n1", "successor"); err != nil {
			t.Fatal(err)
		}
		c.follower.mu.Lock()
		c.follower.bytes["cancelled"] = 0
		c.follower.mu.Unlock()
		if err := c.schedule("n3", "cancelled"); !isFull(err) {
			t.Errorf("got %v, want a final refusal", err)
		}
	})
}

func TestReserveBooksOnlyTimersThatDoNotExist(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, withShop(&logv1.Namespace{MaxTimers: 2}))
		if err := c.schedule("n1", "back"); err != nil {
			t.Fatal(err)
		}
		for _, node := range nodes {
			fit, release := c.limiters[node].Reserve(t.Context(), "shop", []string{"back", "fits", "too many"})
			release()
			if fit != 2 {
				t.Errorf("%d timers fit at %s, want 2", fit, node)
			}
		}
	})
}

// Three nodes that all want more get the rate of the cluster together, not each.
func TestNodesShareTheRates(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const rate, seconds = 30, 10
		c := newCluster(t, withShop(&logv1.Namespace{ScheduleRate: rate, DeliveryRate: rate}))
		scheduled, delivered := 0, 0
		for end := time.Now().Add(seconds * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			for node, limiter := range c.limiters {
				err := c.schedule(node, "timer")
				if err == nil {
					scheduled++
				} else if _, overloaded := errors.AsType[*shard.OverloadedError](err); !overloaded {
					t.Fatal(err)
				}
				allowed, _ := limiter.Allow("shop")
				limiter.Spend("shop", allowed)
				delivered += allowed
			}
		}
		// The buckets begin full, and each node takes the whole rate until the first announcement.
		least, most := rate*seconds, rate*(seconds+2)
		if min(scheduled, delivered) < least || max(scheduled, delivered) > most {
			t.Errorf("%d schedules and %d deliveries, want %d to %d", scheduled, delivered, least, most)
		}
		want := "namespace shop is at its quota of 30 deliveries a second"
		if got := c.limiters["n1"].QuotaWaitReason(&raftfsm.Record{Namespace: "shop"}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// A node has the whole rate while it alone uses it, and a third while all three do.
func TestBucketShares(t *testing.T) {
	t.Parallel()
	for others, want := range map[string]int{"": 3000, "n2 n3": 1000} {
		b := bucket{otherUsers: map[string]time.Time{"n4": {}}} // n4 has not announced itself for long
		now := time.Unix(0, 0)
		taken := -100 // the bucket begins full
		for range 1001 {
			for _, node := range strings.Fields(others) {
				b.otherUsers[node] = now
			}
			tokens, _ := b.refill(300, 3, now)
			b.tokens -= float64(tokens)
			taken += tokens
			now = now.Add(10 * time.Millisecond)
		}
		if taken < want-1 || taken > want {
			t.Errorf("beside %q: %d in 10 s, want %d", others, taken, want)
		}
	}
}

func TestNamespaceBeingDeletedTakesAndDeliversNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, withShop(&logv1.Namespace{Deleting: true}))
		if err := c.schedule("n1", "late"); err == nil {
			t.Error("a schedule was admitted")
		}
		if allowed, limited := c.limiters["n1"].Allow("shop"); allowed > 0 || !limited {
			t.Error("deliveries are allowed")
		}
		if _, limited := c.limiters["n1"].Allow("other"); limited {
			t.Error("another namespace is limited")
		}
	})
}

// A node opens its shards before it has the metadata. It must not deliver from a paused queue, or for a namespace that
// is being deleted, in that time.
func TestRestartedNodeWaitsForItsRules(t *testing.T) {
	t.Parallel()
	queue := executor.Queue{Namespace: "shop", Name: "q"}
	pause := &logv1.Queue{Namespace: "shop", Name: "q", PausedUntilMs: PausedForever}
	for name, test := range map[string]struct {
		tenancy *logv1.Tenancy
		held    bool
	}{
		"deletion": {tenancy: withShop(&logv1.Namespace{Deleting: true}), held: true},
		"pause":    {tenancy: &logv1.Tenancy{Queues: []*logv1.Queue{pause}}, held: true},
		"no rules": {tenancy: withShop(&logv1.Namespace{}), held: false},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, test.tenancy)
			before := c.limiters["n1"]
			if err := before.RememberRules(c.store.State()); err != nil {
				t.Fatal(err)
			}
			empty := metadatatest.NewStore(new(peerrpctest.Network).Node("n1"))
			restarted := c.newLimiter("n1", empty, before.deps.DataDir)
			if held := restarted.Throttle(queue).Paused(); held != test.held {
				t.Errorf("%s: the queue is held: %v, want %v", name, held, test.held)
			}
			if allowed, limited := restarted.Allow("shop"); allowed > 0 || !limited {
				t.Errorf("%s: the node delivers before it has asked for the latest metadata", name)
			}
			time.Sleep(rulesWait)
			if restarted.Throttle(queue) != nil {
				t.Errorf("%s: the queue is still held after %v", name, rulesWait)
			}
		})
	}
}

func TestThrottlesFollowTheSettings(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		settings := &logv1.Queue{Namespace: "shop", Name: "q", Concurrency: 7, PausedUntilMs: PausedForever}
		c := newCluster(t, &logv1.Tenancy{Queues: []*logv1.Queue{settings}})
		limiter := c.limiters["n1"]
		record := &raftfsm.Record{Namespace: "shop", Queue: "q"}
		if got, want := limiter.QueueWaitReason(record), `queue "q" is paused`; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		if got, want := limiter.DescribeQueue("shop", "q"), "concurrency 7, paused"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		throttle := limiter.Throttle(executor.Queue{Namespace: "shop", Name: "q"})
		_, err := c.store.UpdateTenancy(t.Context(), func(all *logv1.Tenancy) error {
			all.Queues = nil
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if throttle.Paused() {
			t.Error("a throttle that a shard still holds stays paused after its settings are gone")
		}
	})
}

// A node that was frozen for half a second assumed that the others held nothing, and exceeded a queue's concurrency.
func TestOneLateRoundGrantsNothing(t *testing.T) {
	t.Parallel()
	var limiter Limiter
	var grants []bool
	for _, late := range []bool{false, true, true, true, false, true} {
		grants = append(grants, limiter.permitsOfSilentNodes(late) == 0)
	}
	if want := []bool{true, false, true, true, true, false}; !slices.Equal(grants, want) {
		t.Errorf("got %v, want %v", grants, want)
	}
}

// A timer's own settings go first, and the two back-offs stay in order.
func TestRetryDefaults(t *testing.T) {
	t.Parallel()
	policy := func(lease, initial, most int64) *logv1.RetryPolicy {
		return &logv1.RetryPolicy{LeaseMs: lease, InitialBackoffMs: initial, MaxBackoffMs: most}
	}
	ns := &logv1.Namespace{LeaseMs: 500, InitialBackoffMs: 4000, MaxBackoffMs: 8000}
	for _, test := range []struct{ given, want *logv1.RetryPolicy }{
		{given: nil, want: policy(500, 4000, 8000)},
		{given: policy(900, 9000, 0), want: policy(900, 9000, 9000)},
		{given: policy(0, 0, 2000), want: policy(500, 2000, 2000)},
	} {
		command := &logv1.Schedule{Retry: test.given}
		setRetryDefaults(command, ns)
		if !proto.Equal(command.Retry, test.want) {
			t.Errorf("got %v, want %v", command.Retry, test.want)
		}
	}
}
