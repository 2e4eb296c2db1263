package client

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/connectivity"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// pick accepts these in place of a shard.
const (
	anyNode        = -1 // any node will do
	configuredNode = -2 // the response is that node's own view, so a configured address is preferred
)

// router knows the addresses, the members and the leaders, and picks the connection for a call.
type router struct {
	open      func(addr string) (*endpoint, error) // set once
	now       func() time.Time                     // set once
	namespace string                               // the namespace of all calls; set once
	proxied   bool                                 // only configured addresses are dialled; set once
	noLeader  [256]atomic.Bool                     // see leaderless

	mu        sync.Mutex
	endpoints map[string]*endpoint // by address; guarded by mu
	members   map[string]Member    // by node ID; guarded by mu
	leaders   []leader             // by shard; empty until the cluster is formed; guarded by mu
	changed   chan struct{}        // closed and replaced when the above or a connection changes; guarded by mu
}

// leader is the node that is believed to lead a shard.
type leader struct {
	node  string
	epoch int64
}

func newRouter(open func(addr string) (*endpoint, error), cfg *Config) *router {
	return &router{
		open:      open,
		now:       cfg.Now,
		namespace: cfg.Namespace,
		proxied:   cfg.usesProxy(),
		endpoints: make(map[string]*endpoint),
		members:   make(map[string]Member),
		changed:   make(chan struct{}),
	}
}

// wait returns a channel that is closed at the next change.
func (r *router) wait() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

func (r *router) notify() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notifyLocked()
}

func (r *router) notifyLocked() {
	close(r.changed)
	r.changed = make(chan struct{})
}

// add opens a connection to the address if there is none.
func (r *router) add(addr string, configured bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.addLocked(addr, configured)
}

func (r *router) addLocked(addr string, configured bool) error {
	if addr == "" || r.endpoints[addr] != nil || r.proxied && !configured {
		return nil
	}
	e, err := r.open(addr)
	if err != nil {
		return err
	}
	e.configured = configured
	r.endpoints[addr] = e
	r.notifyLocked()
	return nil
}

// update applies a node's view of the cluster. It ignores a leader whose epoch is older than the known one.
func (r *router) update(members *carillonv1.MembersResponse, shards *carillonv1.ShardsResponse) {
	r.mu.Lock()
	known := make(map[string]Member, len(members.GetMembers()))
	for _, pb := range members.GetMembers() {
		m := memberOf(pb)
		known[m.ID] = m
		// An invalid address is ignored: calls reach that node through the others.
		_ = r.addLocked(m.ClientAddr, false)
	}
	r.members = known
	if n := int(members.GetShards()); n != len(r.leaders) {
		r.leaders = make([]leader, n)
	}
	for _, s := range shards.GetShards() {
		id := int(s.GetId())
		if id < 0 || id >= len(r.leaders) || s.GetLeader() == "" || s.GetEpoch() < r.leaders[id].epoch {
			continue
		}
		r.leaders[id] = leader{node: s.GetLeader(), epoch: s.GetEpoch()}
	}
	gone := r.dropLocked()
	r.notifyLocked()
	r.mu.Unlock()
	for _, e := range gone {
		e.close()
	}
}

// dropLocked removes and returns the endpoints that are neither configured nor advertised by a member.
func (r *router) dropLocked() []*endpoint {
	var gone []*endpoint
	for addr, e := range r.endpoints {
		if !e.configured && !r.advertisedLocked(addr) {
			delete(r.endpoints, addr)
			gone = append(gone, e)
		}
	}
	return gone
}

// advertisedLocked reports whether a member advertises the address.
func (r *router) advertisedLocked(addr string) bool {
	for _, m := range r.members {
		if m.ClientAddr == addr {
			return true
		}
	}
	return false
}

// alive returns the IDs of the members that are alive.
func (r *router) alive() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var ids []string
	for id, m := range r.members {
		if m.Alive {
			ids = append(ids, id)
		}
	}
	return ids
}

// learnLeader records the leader that a node has named in a redirect.
func (r *router) learnLeader(shard int, hint *notLeaderError) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if shard < 0 || shard >= len(r.leaders) || hint.leader == "" {
		return
	}
	r.leaders[shard].node = hint.leader
	if _, ok := r.members[hint.leader]; !ok && hint.addr != "" {
		r.members[hint.leader] = Member{ID: hint.leader, ClientAddr: hint.addr, Alive: true}
		_ = r.addLocked(hint.addr, false)
	}
}

// pick returns the endpoint for a call about a shard: the leader's if that is connected, and otherwise any. It returns
// nil if none is connected.
func (r *router) pick(shard int) *endpoint {
	r.mu.Lock()
	defer r.mu.Unlock()
	if shard >= 0 && shard < len(r.leaders) {
		if e := r.nodeLocked(r.leaders[shard].node); e != nil && !e.suspect(r.now()) {
			return e
		}
	}
	var other *endpoint
	for _, e := range r.listLocked() {
		switch {
		case !e.ready():
		case shard != configuredNode || e.configured:
			return e
		case other == nil:
			other = e
		}
	}
	return other
}

// picker picks endpoints for the items of one call, once for each shard.
type picker struct {
	r      *router
	shards int         // 0 while their number is not known
	picked []*endpoint // by shard, if there are several items
}

func (r *router) picker(items int) picker {
	r.mu.Lock()
	p := picker{r: r, shards: len(r.leaders)}
	r.mu.Unlock()
	if items > 1 {
		p.picked = make([]*endpoint, p.shards)
	}
	return p
}

// assign sets the op's shard and endpoint. The endpoint is nil if none is connected.
func (p *picker) assign(o *op) {
	switch {
	case o.aboutNode:
		o.shard = configuredNode
	case o.ofShard && o.shard >= 0 && o.shard < p.shards: // it stays
	case o.id == "" || p.shards == 0:
		o.shard = anyNode
	default:
		o.shard = carillonv1.ShardOf(cmp.Or(o.namespace, p.r.namespace), o.id, p.shards)
	}
	if o.shard < 0 || p.picked == nil {
		o.via = p.r.pick(o.shard)
		return
	}
	if p.picked[o.shard] == nil {
		p.picked[o.shard] = p.r.pick(o.shard)
	}
	o.via = p.picked[o.shard]
}

// node returns a connected endpoint of the node itself: its advertised address, or a configured address that is known
// to lead to it. A proxy leads to every node, because the node that gets a call passes it on. It returns nil if there
// is none.
func (r *router) node(id string) *endpoint {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nodeLocked(id)
}

func (r *router) nodeLocked(id string) *endpoint {
	m, ok := r.members[id]
	if !ok {
		return nil
	}
	if e := r.endpoints[m.ClientAddr]; e != nil && e.ready() {
		return e
	}
	if r.proxied {
		if best := r.listLocked()[0]; best.ready() {
			return best
		}
	}
	for _, e := range r.endpoints {
		if e.node == id && e.ready() {
			return e
		}
	}
	return nil
}

// other returns a connected endpoint other than the given one, or nil.
func (r *router) other(than *endpoint) *endpoint {
	for _, e := range r.list() {
		if e != than && e.ready() {
			return e
		}
	}
	return nil
}

// leaderless is set while the last response about a shard said that it has no reachable leader. It is only a hint, so
// shards may share a flag.
func (r *router) leaderless(shard int) *atomic.Bool { return &r.noLeader[uint8(shard)] }

// list returns all endpoints by rank, the best first. Endpoints of equal rank are in random order.
func (r *router) list() []*endpoint {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.listLocked()
}

func (r *router) listLocked() []*endpoint {
	now := r.now()
	all := slices.Collect(maps.Values(r.endpoints))
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	slices.SortStableFunc(all, func(a, b *endpoint) int { return rank(a, now) - rank(b, now) })
	return all
}

// The ranks of endpoints.
const (
	rankReady = iota
	rankSuspect
	rankConnecting
	rankFailed
)

func rank(e *endpoint, now time.Time) int {
	switch e.conn.GetState() {
	case connectivity.Ready:
		if e.suspect(now) {
			return rankSuspect
		}
		return rankReady
	case connectivity.TransientFailure, connectivity.Shutdown:
		return rankFailed
	}
	return rankConnecting
}

// unnamed returns the connected endpoints that no member advertises. Only asking reveals which node is behind them.
func (r *router) unnamed() []*endpoint {
	r.mu.Lock()
	defer r.mu.Unlock()
	var list []*endpoint
	for addr, e := range r.endpoints {
		if !r.advertisedLocked(addr) && e.ready() {
			list = append(list, e)
		}
	}
	return list
}

// name records which node is behind an endpoint.
func (r *router) name(e *endpoint, node string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e.node != node {
		e.node = node
		r.notifyLocked()
	}
}

// markSuspect has an endpoint that did not respond avoided for a while.
func (r *router) markSuspect(e *endpoint) {
	e.suspectUntil.Store(r.now().Add(suspectFor).UnixNano())
}

// awaitReady returns when one endpoint has connected, or all have failed to connect.
func (r *router) awaitReady(ctx context.Context) {
	for {
		changed := r.wait()
		if all := r.list(); rank(all[0], r.now()) != rankConnecting {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
