package nodereport

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

func TestGatherLeavesOutNodesThatHangOrDoNotRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := &peerrpctest.Network{}
		peers := map[string]*peerrpc.Peers{}
		for id, version := range map[string]uint64{"n1": 5, "n2": 4, "hung": 1, "gone": 1} {
			peers[id] = network.Node(id)
			peerrpc.Report.Handle(peers[id], func(context.Context, peerrpc.Caller, peerrpc.None) (*logv1.NodeReport, error) {
				return &logv1.NodeReport{MapVersion: version}, nil
			})
		}
		network.Set("hung", peerrpctest.Hung)
		running := func(node string) bool { return node != "gone" }
		c := New(Deps{Peers: peers["n1"], Running: running, Logger: slog.New(slog.DiscardHandler)})
		state := metadatatest.State(1, stringset.Keys(peers)...)

		began := time.Now()
		got := stringset.Keys(c.Gather(t.Context(), state))
		if took := time.Since(began); !slices.Equal(got, []string{"n1", "n2"}) || took != Timeout {
			t.Errorf("got the reports of %v after %v", got, took)
		}
		for version, want := range map[uint64]bool{4: true, 5: false} {
			state.Version = version
			if got := c.Spread(t.Context(), state); got != want {
				t.Errorf("version %d has spread: got %v, want %v", version, got, want)
			}
		}
	})
}

func TestOnlyALeadersOwnWordCounts(t *testing.T) {
	t.Parallel()
	leaders := Leaders(2, Reports{
		"n1": {Replicas: []*logv1.ReplicaReport{{Shard: 0, Leading: true, Epoch: 3}, {Shard: 1, Leader: "n3"}}},
		"n2": {Replicas: []*logv1.ReplicaReport{{Shard: 0, Leading: true, Epoch: 4}, {Shard: 2, Leading: true}}},
	})
	if len(leaders) != 2 || leaders[0].Node != "n2" || leaders[1] != (Leader{}) {
		t.Errorf("got %v, want n2 and nobody", leaders)
	}
}
