package node

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport"
)

const (
	// usageFresh is how long what a namespace was found to use is believed, and how long the other nodes may take to tell.
	usageFresh = 200 * time.Millisecond
	// Meanwhile all nodes together admit one of usageShare parts of what was left. So a quota is exact when little is.
	usageShare = 8
	// A node that has used a rate tells the others every demandEvery, who leave it its share for demandLasts.
	demandEvery, demandLasts = 250 * time.Millisecond, time.Second
	// quotaRetry is when a timer that a quota has refused is worth another try.
	quotaRetry = time.Second
)

// quotas keeps the namespaces within theirs. A call is judged by the node that takes it, before it reaches a shard, so one that is refused
// costs other tenants nothing.
type quotas struct {
	n *Node
	// refused counts schedules, by the quota; held how often deliveries had to wait.
	refused struct{ timers, bytes, rate atomic.Int64 }
	held    atomic.Int64
	// informed is set once the node has waited for the latest metadata, after its start.
	informed atomic.Bool

	mu       sync.Mutex
	accounts map[string]*account // guarded by mu, as all that is in them
}

type account struct {
	// used is what the namespace had at usedAt, added what this node has admitted that may not be in it, flying what of that is not answered yet.
	used, added, flying raftfsm.Usage
	usedAt              time.Time
	// schedules and deliveries are this node's share of the rates.
	schedules, deliveries bucket
}

// bucket is a token bucket for a node's share of a rate. The nodes that use it have equal shares.
type bucket struct {
	tokens float64
	at     time.Time            // when it was asked last
	others map[string]time.Time // when they said so last
}

// fill returns how many tokens there are, and how long one more takes. The buckets of all members together hold those of a second.
func (b *bucket) fill(rate int64, members int, now time.Time) (tokens int, each time.Duration) {
	maps.DeleteFunc(b.others, func(_ string, at time.Time) bool { return now.Sub(at) > demandLasts })
	share := float64(rate) / float64(1+len(b.others))
	b.tokens, b.at = min(b.tokens+share*now.Sub(b.at).Seconds(), max(1, float64(rate)/float64(members))), now
	return max(0, int(b.tokens)), time.Duration(float64(time.Second) / share)
}

// account is called with mu held.
func (q *quotas) account(name string) *account {
	if q.accounts[name] == nil {
		q.accounts[name] = &account{schedules: bucket{others: map[string]time.Time{}}, deliveries: bucket{others: map[string]time.Time{}}}
	}
	return q.accounts[name]
}

// Apply is that of the router, for the commands that their namespaces admit.
func (b *backend) Apply(ctx context.Context, commands []*raftfsm.Command) []transport.Outcome {
	state := b.n.state()
	if len(state.Tenancy.namespaces) == 0 {
		return b.router.Apply(ctx, commands)
	}
	out := make([]transport.Outcome, len(commands))
	for from, to := 0, 0; to < len(commands); from = to {
		round := b.n.quotas.begin(state)
		for ; to < len(commands) && !round.spent; to++ {
			out[to].Err = round.admit(ctx, commands[to])
		}
		b.router.apply(ctx, commands[from:to], out[from:to], b.router.propose)
		round.end()
	}
	return out
}

// admission is what a call does between two counts.
type admission struct {
	*quotas
	state *clusterState
	began time.Time
	taken map[*account]raftfsm.Usage
	// spent says that it has taken this node's part of what is left of a quota. The SDK gives each node a part of a batch at the same time.
	spent bool
}

func (q *quotas) begin(state *clusterState) *admission {
	return &admission{quotas: q, state: state, began: q.n.mono(), taken: map[*account]raftfsm.Usage{}}
}

// admit gives the timers of a command their defaults, and refuses it if they are too much. Those of an atomic batch share their namespace.
func (c *admission) admit(ctx context.Context, command *raftfsm.Command) error {
	var ns *logv1.Namespace
	var adds raftfsm.Usage
	var schedules int64
	for _, part := range append([]*raftfsm.Command{command}, command.GetAtomic().GetCommands()...) {
		if s := part.GetSchedule(); s != nil && c.state.Tenancy.namespaces[s.Namespace] != nil {
			ns = c.state.Tenancy.namespaces[s.Namespace]
			adds, schedules = adds.Plus(c.growth(ns, s)), schedules+1
			setDefaults(s, ns, c.state.count())
		}
	}
	return c.take(ctx, ns, adds, schedules)
}

// take books what is added to a namespace, by so many schedules, or refuses it. One that nobody created, nil, has no quotas.
func (c *admission) take(ctx context.Context, ns *logv1.Namespace, adds raftfsm.Usage, schedules int64) error {
	switch {
	case ns == nil:
		return nil
	case ns.Deleting:
		return deleting("namespace", ns.Name)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	a := c.account(ns.Name)
	if c.unsure(ns, a, adds) {
		c.refresh(ctx, ns.Name, a)
	}
	if err := c.judge(ns, a, adds, schedules); err != nil {
		return err
	}
	a.added, a.flying, c.taken[a] = a.added.Plus(adds), a.flying.Plus(adds), c.taken[a].Plus(adds)
	over := func(most, used, taken int64) bool {
		return most > 0 && taken > 0 && 2*int64(len(c.state.Members))*taken >= most-used
	}
	c.spent = over(ns.MaxTimers, a.used.Timers, c.taken[a].Timers) || over(ns.MaxBytes, a.used.Bytes, c.taken[a].Bytes)
	return nil
}

// growth is what a schedule adds. One of a timer that this node's replica has is a repeated write, or replaces it: no quota is in the way of that.
func (c *admission) growth(ns *logv1.Namespace, s *logv1.Schedule) raftfsm.Usage {
	adds := raftfsm.Usage{Timers: 1, Bytes: int64(len(s.Payload))}
	if r := c.n.replicas.get(c.n.router.layout().shardOf(s.Namespace, s.Id)); r != nil && ns.MaxTimers|ns.MaxBytes != 0 {
		if open := r.open.Load(); open != nil {
			adds = adds.Minus(open.UsageOf(s.Namespace, s.Id))
		}
	}
	adds.Bytes = max(0, adds.Bytes)
	return adds
}

// unsure says that the other nodes have to be asked what the namespace uses. They are not while it is known to be full.
func (c *admission) unsure(ns *logv1.Namespace, a *account, adds raftfsm.Usage) bool {
	near := func(most, used, added, adds int64) bool {
		return most > 0 && (c.began.Sub(a.usedAt) > usageFresh || used+adds <= most && added+adds > (most-used)/int64(usageShare*len(c.state.Members)))
	}
	return a.usedAt.Before(c.began) &&
		(near(ns.MaxTimers, a.used.Timers, a.added.Timers, adds.Timers) || near(ns.MaxBytes, a.used.Bytes, a.added.Bytes, adds.Bytes))
}

// refresh asks them. It is called with mu held, and lets go of it meanwhile.
func (c *admission) refresh(ctx context.Context, name string, a *account) {
	asked, last, answered := c.n.mono(), a.usedAt, a.added.Minus(a.flying)
	c.mu.Unlock()
	all, whole := c.n.usage(context.WithoutCancel(ctx), name) // others will go by it
	c.mu.Lock()
	used := all[name]
	if known := a.used.Plus(answered); !whole { // followers lack what was committed last
		used = raftfsm.Usage{Timers: max(used.Timers, known.Timers), Bytes: max(used.Bytes, known.Bytes)}
	}
	if a.usedAt.Equal(last) { // else another call was quicker
		a.used, a.usedAt, a.added = used, asked, a.added.Minus(answered)
	}
}

func (c *admission) judge(ns *logv1.Namespace, a *account, adds raftfsm.Usage, schedules int64) error {
	refuse := func(count *atomic.Int64, quota int64, unit string, retry time.Duration) error {
		count.Add(schedules)
		return &shard.OverloadedError{Limit: fmt.Sprintf("the quota of namespace %s, %d %s", ns.Name, quota, unit), RetryAfter: retry}
	}
	switch would := a.used.Plus(a.added).Plus(adds); {
	case ns.MaxTimers > 0 && adds.Timers > 0 && would.Timers > ns.MaxTimers:
		return refuse(&c.refused.timers, ns.MaxTimers, "timers", quotaRetry)
	case ns.MaxBytes > 0 && adds.Bytes > 0 && would.Bytes > ns.MaxBytes:
		return refuse(&c.refused.bytes, ns.MaxBytes, "bytes of payload", quotaRetry)
	case ns.ScheduleRate > 0 && schedules > 0:
		if tokens, each := a.schedules.fill(ns.ScheduleRate, len(c.state.Members), c.n.mono()); tokens == 0 {
			return refuse(&c.refused.rate, ns.ScheduleRate, "schedules a second", max(each, quotaRetry/10))
		}
		a.schedules.tokens -= float64(schedules) // an atomic batch may leave a debt
	}
	return nil
}

func (c *admission) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for a, taken := range c.taken {
		a.flying = a.flying.Minus(taken)
	}
}

// Allow implements executor.Limiter.
func (q *quotas) Allow(namespace string) (int, bool) {
	if !q.informed.Load() {
		return 0, true
	}
	state := q.n.state()
	ns := state.Tenancy.namespaces[namespace]
	if ns.GetDeleting() {
		return 0, true
	}
	if ns.GetDeliveryRate() == 0 {
		return 0, false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	tokens, _ := q.account(ns.Name).deliveries.fill(ns.DeliveryRate, len(state.Members), q.n.mono())
	if tokens == 0 {
		q.held.Add(1)
	}
	return tokens, true
}

// Spend implements executor.Limiter.
func (q *quotas) Spend(namespace string, deliveries int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.account(namespace).deliveries.tokens -= float64(deliveries)
}

// waits says that the deliveries of a namespace wait, and why; empty if they do not.
func (q *quotas) waits(namespace string) string {
	ns := q.n.state().Tenancy.namespaces[namespace]
	if ns.GetDeleting() {
		return fmt.Sprintf("namespace %s is being deleted", namespace)
	}
	rate := ns.GetDeliveryRate()
	q.mu.Lock()
	defer q.mu.Unlock()
	if a := q.accounts[namespace]; rate == 0 || a == nil || a.deliveries.tokens >= 1 || q.n.mono().Sub(a.deliveries.at) > demandLasts {
		return ""
	}
	return fmt.Sprintf("namespace %s is at its quota of %d deliveries a second", namespace, rate)
}

// run tells the other nodes which rates this one uses.
func (q *quotas) run(ctx context.Context) error {
	q.n.awaitLatestState(ctx)
	q.informed.Store(true)
	for ; ctx.Err() == nil; sleep(ctx, demandEvery) {
		if demand := q.demand(); demand.SizeVT() > 0 {
			ctx, cancel := context.WithTimeout(ctx, demandEvery)
			askAll(except(q.n.state().memberIDs(), []string{q.n.config.ID}), func(node string) ([]byte, error) {
				return q.n.call(ctx, node, methodDemand, directoryGroup, demand) // who is not told takes more than its share
			})
			cancel()
		}
	}
	return nil
}

func (q *quotas) demand() *logv1.Demand {
	demand, since, created := &logv1.Demand{}, q.n.mono().Add(-2*demandEvery), q.n.state().Tenancy.namespaces
	q.mu.Lock()
	defer q.mu.Unlock()
	maps.DeleteFunc(q.accounts, func(name string, _ *account) bool { return created[name] == nil })
	for name, a := range q.accounts {
		if a.schedules.at.After(since) {
			demand.Schedules = append(demand.Schedules, name)
		}
		if a.deliveries.at.After(since) {
			demand.Deliveries = append(demand.Deliveries, name)
		}
	}
	return demand
}

func (q *quotas) onDemand(_ context.Context, from string, demand *logv1.Demand) (message, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, name := range demand.Schedules {
		q.account(name).schedules.others[from] = q.n.mono()
	}
	for _, name := range demand.Deliveries {
		q.account(name).deliveries.others[from] = q.n.mono()
	}
	return &logv1.Demand{}, nil
}

// usage is what a namespace keeps, or each if none is named. Of each shard the replica counts that has come furthest among those that answer;
// whole says that all did whom gossip sees.
func (n *Node) usage(ctx context.Context, namespace string) (all map[string]raftfsm.Usage, whole bool) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(float64(usageFresh)*n.config.Timeouts))
	defer cancel()
	answers, silent := askAll(n.seenMembers(), func(node string) (*logv1.NodeUsage, error) {
		return answered[logv1.NodeUsage](n.call(ctx, node, methodUsage, directoryGroup, &logv1.Read{Namespace: namespace}))
	})
	var furthest [MaxShards]*logv1.ShardUsage
	for _, answer := range answers {
		for _, s := range answer.Shards {
			if s.Shard < MaxShards && s.Index >= furthest[s.Shard].GetIndex() {
				furthest[s.Shard] = s
			}
		}
	}
	all = map[string]raftfsm.Usage{}
	for _, s := range furthest {
		for _, u := range s.GetNamespaces() {
			all[u.Name] = all[u.Name].Plus(raftfsm.Usage{Timers: u.Timers, Bytes: u.Bytes})
		}
	}
	return all, len(silent) == 0
}

func (n *Node) onUsage(_ context.Context, _ string, r *logv1.Read) (message, error) {
	answer := &logv1.NodeUsage{}
	for _, replica := range n.replicas.all() {
		if open := replica.open.Load(); open != nil {
			answer.Shards = append(answer.Shards, open.Usage(r.Namespace))
		}
	}
	return answer, nil
}
