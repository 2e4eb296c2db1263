package liveness

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/node/internal/detour"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
)

// cutPatience is how long a running member may be unreachable before that is a problem. A dead member stops counting as
// running sooner than that.
const cutPatience = 5 * time.Second

// Run looks for detours to members that cannot be dialled, until the context ends.
func (v *View) Run(ctx context.Context) error { return v.detours.Run(ctx) }

// Cuts lists the members that run and that this node cannot dial directly.
func (v *View) Cuts() []detour.Cut {
	return slices.DeleteFunc(v.detours.Cuts(), func(cut detour.Cut) bool {
		if cut.Via != "" {
			return false // another member reaches it, so it runs
		}
		return !v.Running(cut.Node) || v.deps.Monotonic().Sub(cut.Since) < cutPatience
	})
}

// Undialable lists the members that this node hears but cannot dial, not even through a detour. That happens when a
// node dials out and accepts no connections. If it leads a shard, this node cannot fetch the due timers.
func (v *View) Undialable() []string {
	var nodes []string
	for _, cut := range v.Cuts() {
		if cut.Via == "" && v.deps.Network.Hears(cut.Node) {
			nodes = append(nodes, cut.Node)
		}
	}
	return nodes
}

// Problems describes each cut for an operator.
func (v *View) Problems() []string {
	var problems []string
	for _, cut := range v.Cuts() {
		addr, _ := v.PeerAddr(cut.Node)
		problem := fmt.Sprintf("%s cannot reach %s at %s", v.self, cut.Node, addr)
		if cut.Via != "" {
			problem += ", and connects through " + cut.Via
		}
		problems = append(problems, problem+": check the network between their peer ports")
	}
	return problems
}

func (v *View) askReaches(ctx context.Context, via, node string) (bool, error) {
	return peerrpc.Reaches.Call(ctx, v.deps.Peers, via, node)
}

// serveReaches reports whether this node can carry the caller's connections to a member.
func (v *View) serveReaches(_ context.Context, _ peerrpc.Caller, node string) (bool, error) {
	network := v.deps.Network
	return slices.Contains(v.StoredPeers(), node) && network.HearsMember(node) && !network.Unreachable(node), nil
}
