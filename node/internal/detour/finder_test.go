package detour

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// network is the view of node n1. A node that is down is cut from all.
type network struct {
	mu          sync.Mutex
	cut         map[[2]string]bool
	down        map[string]bool
	unreachable map[string]bool
	detours     map[string]string
}

func (n *network) locked(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
}

func (n *network) open(from, to string) (open bool) {
	n.locked(func() { open = !n.cut[[2]string{from, to}] && !n.down[from] && !n.down[to] })
	return open
}

func (n *network) Probe(_ context.Context, node string) {
	open := n.open("n1", node)
	n.locked(func() { n.unreachable[node] = !open })
}

func (n *network) Unreachable(node string) (is bool) {
	n.locked(func() { is = n.unreachable[node] })
	return is
}

func (n *network) Hears(node string) bool { return n.open("n1", node) }

func (n *network) SetDetour(node, via string) {
	n.locked(func() {
		n.detours[node] = via
		if via == "" {
			delete(n.detours, node)
		}
	})
}

// A detour must follow the network: one that outlives its cut or its helper keeps two healthy nodes apart.
func TestDetoursFollowTheNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{
			cut: map[[2]string]bool{}, down: map[string]bool{}, unreachable: map[string]bool{}, detours: map[string]string{},
		}
		members := []string{"n2", "n3", "n4"}
		finder := New(Deps{
			Network:  n,
			Members:  func() []string { return members },
			Reaches:  func(_ context.Context, via, node string) (bool, error) { return n.open(via, node), nil },
			Returned: func(string) {},
			Now:      time.Now,
			Logger:   slog.New(slog.DiscardHandler),
		})
		go finder.Run(t.Context())
		n1n2, n3n2 := [2]string{"n1", "n2"}, [2]string{"n3", "n2"}
		for _, step := range []struct {
			name   string
			change func()
			want   map[string]string
			cuts   int
		}{
			{"n2 is down", func() { n.down["n2"] = true }, nil, 1},
			{"n2 is back", func() { n.down["n2"] = false }, nil, 0},
			{"only n4 reaches n2", func() { n.cut[n1n2], n.cut[n3n2] = true, true }, map[string]string{"n2": "n4"}, 1},
			{"n3 reaches n2, too", func() { n.cut[n3n2] = false }, map[string]string{"n2": "n4"}, 1},
			{"n4 dies", func() { n.down["n4"] = true }, map[string]string{"n2": "n3"}, 2},
			{"the cut heals", func() { n.cut[n1n2] = false }, nil, 1},
		} {
			n.locked(step.change)
			for _, node := range members { // as Raft and the calls do
				if !n.Unreachable(node) {
					n.Probe(t.Context(), node)
				}
			}
			time.Sleep(2 * time.Second)
			synctest.Wait()
			if !maps.Equal(n.detours, step.want) || len(finder.Cuts()) != step.cuts {
				t.Errorf("%s: detours %v, cuts %v; want %v and %d cuts", step.name, n.detours, finder.Cuts(), step.want, step.cuts)
			}
		}
	})
}
