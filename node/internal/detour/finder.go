package detour

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// Interval is how often an unreachable member is dialled.
	Interval = 200 * time.Millisecond
	// askTimeout bounds one question to another member.
	askTimeout = time.Second
)

// Network is what a Finder needs of the peer port.
type Network interface {
	// Probe dials a node directly. Unreachable says whether the last direct dial got no answer.
	Probe(ctx context.Context, node string)
	Unreachable(node string) bool
	// Hears reports whether a node is connected, on whatever way.
	Hears(node string) bool
	// SetDetour has connections to a node go through another node, or directly if via is empty.
	SetDetour(node, via string)
}

// Deps are what a Finder needs of its node.
type Deps struct {
	Network Network
	// Members lists the other members.
	Members func() []string
	// Reaches asks the member via whether it reaches a node directly.
	Reaches func(ctx context.Context, via, node string) (bool, error)
	// Returned is called when an unreachable member answers again. It must not wait.
	Returned func(node string)
	Now      func() time.Time
	Logger   *slog.Logger
}

// Cut is a member that this node cannot dial.
type Cut struct {
	Node string
	// Via is the member that carries the connections; empty if there is no detour.
	Via   string
	Since time.Time
}

// search is a cut, and how far the search for a detour has come.
type search struct {
	Cut
	candidate string // said at the last check that it reaches the node
	asked     int    // how many members were asked
	checking  bool   // a goroutine is checking the node
}

// Finder keeps the detours of one node.
type Finder struct {
	deps Deps // set before sharing

	mu       sync.Mutex
	searches map[string]search // by node; guarded by mu
}

// New makes a Finder; Run starts it.
func New(deps Deps) *Finder { return &Finder{deps: deps, searches: map[string]search{}} }

// Cuts lists the members that cannot be dialled, sorted by ID.
func (f *Finder) Cuts() []Cut {
	f.mu.Lock()
	defer f.mu.Unlock()
	var cuts []Cut
	for _, node := range slices.Sorted(maps.Keys(f.searches)) {
		cuts = append(cuts, f.searches[node].Cut)
	}
	return cuts
}

// Run checks the unreachable members until the context ends.
func (f *Finder) Run(ctx context.Context) error {
	var checks sync.WaitGroup
	defer checks.Wait()
	tick := time.NewTicker(Interval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		members := f.deps.Members()
		unreachable := slices.DeleteFunc(slices.Clone(members), f.reachable)
		for _, s := range f.begin(unreachable) {
			checks.Go(func() { f.check(ctx, s, members) })
		}
	}
}

func (f *Finder) reachable(node string) bool { return !f.deps.Network.Unreachable(node) }

// begin adds searches for the nodes, and returns all that no goroutine is checking.
func (f *Finder) begin(unreachable []string) (due []search) {
	now := f.deps.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, node := range unreachable {
		if _, known := f.searches[node]; !known {
			f.searches[node] = search{Cut: Cut{Node: node, Since: now}}
		}
	}
	for node, s := range f.searches {
		if !s.checking {
			due = append(due, s)
			s.checking = true
			f.searches[node] = s
		}
	}
	return due
}

// check dials one node, and takes one step in the search for a detour if that fails.
func (f *Finder) check(ctx context.Context, s search, members []string) {
	if !slices.Contains(members, s.Node) {
		f.end(s)
		return
	}
	f.deps.Network.Probe(ctx, s.Node)
	if f.reachable(s.Node) {
		f.end(s)
		f.deps.Returned(s.Node)
		return
	}
	next := f.step(ctx, s, members)
	f.reroute(s, next.Via)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.searches[s.Node] = next
}

func (f *Finder) end(s search) {
	f.reroute(s, "")
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.searches, s.Node)
}

// step asks one member. A member has to say twice that it reaches the node, with a failed dial in between: a node that
// has just started may answer that member a moment before it answers this one.
func (f *Finder) step(ctx context.Context, s search, members []string) search {
	helpers := slices.DeleteFunc(slices.Clone(members), func(id string) bool {
		return !f.reachable(id) || !f.deps.Network.Hears(id)
	})
	if !slices.Contains(helpers, s.candidate) {
		s.candidate, s.Via = "", ""
	}
	if len(helpers) == 0 {
		return s
	}
	helper := s.candidate
	if helper == "" {
		helper = helpers[s.asked%len(helpers)]
		s.asked++
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	reaches, err := f.deps.Reaches(ctx, helper, s.Node)
	switch {
	case err != nil && s.Via != "": // a slow answer is no reason to give up a detour
	case err != nil || !reaches:
		s.candidate, s.Via = "", ""
	case helper == s.candidate:
		s.Via = helper
	default:
		s.candidate = helper
	}
	return s
}

func (f *Finder) reroute(s search, via string) {
	if via == s.Via {
		return
	}
	f.deps.Network.SetDetour(s.Node, via)
	if via == "" {
		f.deps.Logger.Info("detour to peer ended", "node", s.Node, "via", s.Via)
	} else {
		f.deps.Logger.Warn("peer unreachable; connecting through another node", "node", s.Node, "via", via)
	}
}
