package liveness

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
)

// sources is all that one node knows of the others. It does not change while a View uses it.
type sources struct {
	state       *metadata.State
	gossip      map[string]gossip.Meta
	heard       []string
	unreachable []string
}

func (s *sources) Find(node string) (gossip.Peer, bool) {
	meta, found := s.gossip[node]
	return gossip.Peer{Meta: meta}, found
}

func (s *sources) Leaving(node string) bool         { return s.gossip[node].Leaving }
func (s *sources) LevelOf(m metadata.Member) uint32 { return m.Level }
func (s *sources) AskSeedsNow()                     { /* there are no seeds */ }
func (s *sources) Probe(context.Context, string)    { /* the result is fixed */ }
func (s *sources) SetDetour(string, string)         { /* Cuts shows it */ }
func (s *sources) Unreachable(node string) bool     { return slices.Contains(s.unreachable, node) }
func (s *sources) Hears(node string) bool           { return slices.Contains(s.heard, node) }
func (s *sources) HearsMember(node string) bool     { return s.Hears(node) }
func (s *sources) MemberIDs() []string              { return s.state.MemberIDs() }
func (s *sources) PeerAddr(node string) string      { return "stored-" + node }

func (s *sources) viewOf(node string, network *peerrpctest.Network) *View {
	return New(Deps{
		Gossip:    s,
		Network:   s,
		Stored:    s,
		State:     func() *metadata.State { return s.state },
		Peers:     network.Node(node),
		Monotonic: time.Now,
		Logger:    slog.New(slog.DiscardHandler),
	})
}

func TestWhoRuns(t *testing.T) {
	t.Parallel()
	s := &sources{
		state: metadatatest.State(1, "self", "gossiping", "heard", "leaving", "empty", "down"),
		gossip: map[string]gossip.Meta{
			"gossiping": {Cluster: "c", Member: metadata.Member{Addrs: metadata.Addrs{Peer: "moved"}}},
			"leaving":   {Cluster: "c", Leaving: true},
			"empty":     {Member: metadata.Member{Disk: "new"}},
		},
		heard: []string{"heard"},
	}
	v := s.viewOf("self", &peerrpctest.Network{})
	type verdict struct{ running, alive, stays, asMember bool }
	for node, want := range map[string]verdict{
		"self":      {running: true, alive: true, asMember: true},
		"gossiping": {running: true, alive: true, stays: true, asMember: true},
		"heard":     {running: true, alive: true, stays: true, asMember: true},
		"leaving":   {running: true, asMember: true},
		"empty":     {running: true, alive: true, stays: true},
		"down":      {},
	} {
		if got := (verdict{v.Running(node), v.Alive(node), v.Stays(node), v.RunsAsMember(node)}); got != want {
			t.Errorf("%s: got %+v, want %+v", node, got, want)
		}
	}
	if got := v.RunningPeers(); !slices.Equal(got, []string{"empty", "gossiping", "heard", "leaving"}) {
		t.Errorf("running peers: %v", got)
	}
	if got := v.DownMembers(s.state); !slices.Equal(got, []string{"down", "empty"}) {
		t.Errorf("down members: %v", got)
	}
	for node, want := range map[string]string{"gossiping": "moved", "down": "stored-down"} {
		if got, _ := v.PeerAddr(node); got != want {
			t.Errorf("%s is at %q, want %q", node, got, want)
		}
	}
}

func TestCutsAreReportedForRunningMembersOnly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var network peerrpctest.Network
		state := metadatatest.State(1, "self", "relay", "behind", "firewalled", "down")
		relay := &sources{state: state, heard: []string{"behind"}}
		relay.viewOf("relay", &network)
		own := &sources{
			state:       state,
			heard:       []string{"relay", "firewalled"},
			unreachable: []string{"behind", "firewalled", "down"},
		}
		v := own.viewOf("self", &network)
		var running sync.WaitGroup
		running.Go(func() { _ = v.Run(t.Context()) }) // it has no error
		t.Cleanup(running.Wait)

		time.Sleep(cutPatience / 2)
		if got := v.Undialable(); len(got) != 0 {
			t.Errorf("reported too early: %v", got)
		}
		time.Sleep(cutPatience)
		want := []string{
			"self cannot reach behind at stored-behind, and connects through relay: check the network between their peer ports",
			"self cannot reach firewalled at stored-firewalled: check the network between their peer ports",
		}
		if got := v.Problems(); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		if got := v.Undialable(); !slices.Equal(got, []string{"firewalled"}) {
			t.Errorf("undialable: %v", got)
		}
	})
}
