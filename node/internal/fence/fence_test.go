package fence

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
)

// world is all that the fence of node n1 sees.
type world struct {
	record    datadir.Record
	missing   string
	announced gossip.Meta
	peers     map[string]gossip.Peer
	otherName string
	connected bool
	down      string
}

func (w *world) Record() *datadir.Record                           { return &w.record }
func (w *world) MissingFile() string                               { return w.missing }
func (w *world) Peers() map[string]gossip.Peer                     { return w.peers }
func (w *world) Update(_ time.Duration, change func(*gossip.Meta)) { change(&w.announced) }
func (w *world) OnChange(loop.Signal)                              { /* the tests refresh by hand */ }
func (w *world) HasOtherName(cluster string) bool                  { return cluster == w.otherName }

func (w *world) fence(pinned string) *Fence {
	return New(Config{Node: "n1", PinnedCluster: pinned}, Deps{
		DataDir:      w,
		Gossip:       w,
		State:        func() *metadata.State { return metadatatest.State(1, "n1", "n2", "n3") },
		Connected:    func(string) bool { return w.connected },
		RunsAsMember: func(node string) bool { return node != w.down },
		Monotonic:    time.Now,
		Logger:       slog.New(slog.DiscardHandler),
	})
}

var (
	aWrite = []*raftfsm.Command{{}}
	anAck  = []*raftfsm.Command{{Kind: &logv1.Command_Complete{Complete: &logv1.Complete{}}}}
)

func TestWritesNeedAMajorityOfIntactReplicas(t *testing.T) {
	t.Parallel()
	deleted := map[string]gossip.Peer{"n2": {Meta: gossip.Meta{DataGone: true}}}
	for name, c := range map[string]struct {
		world   world
		gone    []string
		refused bool
	}{
		"nothing deleted":      {world: world{down: "n3"}},
		"another node's files": {world: world{peers: deleted}, gone: []string{"n2"}},
		"this node's files":    {world: world{missing: "node.json"}, gone: []string{"n1"}},
		"two of three": {
			world:   world{missing: "node.json", peers: deleted},
			gone:    []string{"n1", "n2"},
			refused: true,
		},
		"one deleted, and one down": {
			world:   world{peers: deleted, down: "n3"},
			gone:    []string{"n2"},
			refused: true,
		},
	} {
		f := c.world.fence("")
		f.checkOwnFiles()
		f.refreshDataGone()
		if got := f.DataGone(); !slices.Equal(got, c.gone) {
			t.Errorf("%s: the data of %v is gone, want %v", name, got, c.gone)
		}
		for _, err := range []error{f.CheckShard(0, aWrite), f.CheckMetadata()} {
			if errors.Is(err, shard.ErrUnavailable) != c.refused {
				t.Errorf("%s: a write gets %v", name, err)
			}
		}
		if err := f.CheckShard(0, anAck); err != nil {
			t.Errorf("%s: an ack gets %v", name, err)
		}
		ownGone, problem := c.world.missing != "", f.DataDirProblem()
		if c.world.announced.DataGone != ownGone || (problem != "") != ownGone {
			t.Errorf("%s: announces %+v, with the problem %q", name, c.world.announced, problem)
		}
		if ownGone && strings.Contains(problem, "Restart no node") != c.refused {
			t.Errorf("%s: the advice is %q", name, problem)
		}
	}
}

func TestAnEmptyNodeDoesNotBootstrapWhileItIsClaimed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{connected: true}
		f := w.fence("")
		f.NoteDial("n2", "old")
		time.Sleep(2 * claimLasts)
		if f.CheckBootstrap("") == nil || f.CheckBootstrap("new") == nil || f.CheckBootstrap("old") != nil {
			t.Error("while the caller is connected, only its own cluster may be created")
		}
		w.connected = false
		if err := f.CheckBootstrap(""); err != nil || f.anyClaims.Load() {
			t.Errorf("the claim has not expired: %v", err)
		}
		if w.fence("pinned").CheckBootstrap("") == nil {
			t.Error("a node with --cluster-id bootstraps")
		}
	})
}

func TestOnlyALoneNodeIsFencedByADial(t *testing.T) {
	t.Parallel()
	created := func(nodes ...string) datadir.Record {
		return datadir.Record{ClusterID: "new", Bootstrap: &datadir.Bootstrap{Nodes: nodes}}
	}
	grown := created("n1")
	grown.Members = map[string]datadir.MemberAddrs{"n1": {}, "n2": {}}
	for name, c := range map[string]struct {
		world   world
		pinned  string
		refused bool
	}{
		"alone":                {world: world{record: created("n1")}, refused: true},
		"pinned":               {world: world{record: created("n1")}, pinned: "new"},
		"another cluster name": {world: world{record: created("n1"), otherName: "old"}},
		"created with others":  {world: world{record: created("n1", "n2")}},
		"grown since":          {world: world{record: grown}},
		"joined":               {world: world{record: datadir.Record{ClusterID: "new"}}},
	} {
		f := c.world.fence(c.pinned)
		f.NoteDial("n2", "old")
		if err := f.CheckShard(0, aWrite); (err != nil) != c.refused {
			t.Errorf("%s: a write gets %v", name, err)
		}
	}
}
