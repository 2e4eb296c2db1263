package liveness

import (
	"log/slog"
	"time"

	"github.com/carillon-timers/carillon/node/internal/detour"
	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
)

// Gossip is what a View needs of *gossip.Gossip.
type Gossip interface {
	Find(node string) (gossip.Peer, bool)
	Leaving(node string) bool
	LevelOf(member metadata.Member) uint32
	AskSeedsNow()
}

// Network is what a View needs of the peer port.
type Network interface {
	detour.Network
	// HearsMember is Hears for a process that belongs to this cluster.
	HearsMember(node string) bool
}

// Stored is the list of members in node.json, which is known before the metadata group has a leader.
type Stored interface {
	MemberIDs() []string
	// PeerAddr is empty for a node that is not listed.
	PeerAddr(node string) string
}

// Deps are what a View needs from the rest of the node.
type Deps struct {
	Gossip    Gossip
	Network   Network
	Stored    Stored
	State     func() *metadata.State
	Peers     *peerrpc.Peers
	Monotonic func() time.Time
	Logger    *slog.Logger
}

// View says which nodes run, and where. All its fields are set before sharing.
type View struct {
	deps    Deps
	self    string
	detours *detour.Finder
}

// New returns a View.
func New(deps Deps) *View {
	v := &View{deps: deps, self: deps.Peers.Self()}
	v.detours = detour.New(detour.Deps{
		Network:  deps.Network,
		Members:  v.StoredPeers,
		Reaches:  v.askReaches,
		Returned: func(string) { deps.Gossip.AskSeedsNow() },
		Now:      deps.Monotonic,
		Logger:   deps.Logger,
	})
	peerrpc.Reaches.Handle(deps.Peers, v.serveReaches)
	return v
}

// Running reports whether a node's process runs.
func (v *View) Running(node string) bool {
	_, inGossip := v.deps.Gossip.Find(node)
	return inGossip || node == v.self || v.deps.Network.Hears(node)
}

// Alive reports whether a node runs and has not begun to stop.
func (v *View) Alive(node string) bool { return v.Running(node) && !v.deps.Gossip.Leaving(node) }

// Stays reports whether a node is alive and is not this one.
func (v *View) Stays(node string) bool { return node != v.self && v.Alive(node) }

// RunsEmpty reports whether the process under a member's ID has another disk, and has not been admitted with it.
func (v *View) RunsEmpty(node string) bool {
	p, inGossip := v.deps.Gossip.Find(node)
	return inGossip && p.Cluster == "" && p.Disk != v.deps.State().Members[node].Disk
}

// RunsAsMember is Running, except for a process that has nothing of a member but its ID.
func (v *View) RunsAsMember(node string) bool { return v.Running(node) && !v.RunsEmpty(node) }

// ConnectedAsMember reports whether the peer port hears a process of this cluster under a node's ID. Unlike gossip, a
// connection ends as soon as its process dies.
func (v *View) ConnectedAsMember(node string) bool { return v.deps.Network.HearsMember(node) }

// RunningMembers lists the members that run, sorted. That includes those that are stopping: they lead their shards until
// they have transferred them.
func (v *View) RunningMembers() []string {
	return stringset.Filter(v.deps.State().MemberIDs(), v.Running)
}

// RunningPeers is RunningMembers without this node.
func (v *View) RunningPeers() []string { return stringset.Without(v.RunningMembers(), v.self) }

// DownMembers lists the members of a state that do not run as members, sorted.
func (v *View) DownMembers(state *metadata.State) []string {
	return stringset.Filter(state.MemberIDs(), func(id string) bool { return !v.RunsAsMember(id) })
}

// StoredPeers lists the other members by node.json, sorted, whether they run or not.
func (v *View) StoredPeers() []string { return stringset.Without(v.deps.Stored.MemberIDs(), v.self) }

// MembersBelow lists the members whose version does not know a feature level, sorted. A member that is down counts with
// what it last announced.
func (v *View) MembersBelow(state *metadata.State, level uint32) []string {
	return stringset.Filter(state.MemberIDs(), func(id string) bool {
		return v.deps.Gossip.LevelOf(state.Members[id]) < level
	})
}

// PeerAddr finds a node's peer address: where it runs now, else where it was last.
func (v *View) PeerAddr(node string) (addr string, known bool) {
	if p, inGossip := v.deps.Gossip.Find(node); inGossip {
		return p.Peer, true
	}
	addr = v.deps.Stored.PeerAddr(node)
	return addr, addr != ""
}

// ClientAddr finds a node's client address. It is empty if it is not known.
func (v *View) ClientAddr(node string) string {
	if p, inGossip := v.deps.Gossip.Find(node); inGossip {
		return p.Client
	}
	return v.deps.State().Members[node].Client
}
