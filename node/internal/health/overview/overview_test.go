package overview

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// fakeCluster is what n1 knows of its cluster. A node without a report is down.
type fakeCluster struct {
	recovering bool
	state      *metadata.State
	reports    nodereport.Reports
	empty      []string
	dataGone   []string
}

// newCluster returns three healthy nodes with two shards, which n1 leads.
func newCluster() *fakeCluster {
	c := &fakeCluster{state: metadatatest.State(2, "n1", "n2", "n3"), reports: nodereport.Reports{}}
	for _, node := range c.state.MemberIDs() {
		c.reports[node] = &logv1.NodeReport{}
		for shard := range uint32(2) {
			replica := &logv1.ReplicaReport{Shard: shard, Leading: node == "n1", Firing: node == "n1", Pending: 5}
			c.reports[node].Replicas = append(c.reports[node].Replicas, replica)
		}
	}
	return c
}

func (c *fakeCluster) State() *metadata.State                        { return c.state }
func (c *fakeCluster) Replica() *metadata.Replica                    { return nil }
func (c *fakeCluster) RunsAsMember(node string) bool                 { return c.reports[node] != nil }
func (c *fakeCluster) RunsEmpty(node string) bool                    { return slices.Contains(c.empty, node) }
func (c *fakeCluster) MembersBelow(*metadata.State, uint32) []string { return nil }
func (c *fakeCluster) Find(string) (gossip.Peer, bool)               { return gossip.Peer{}, false }
func (c *fakeCluster) Absence(metadata.Member) time.Duration         { return 0 }
func (c *fakeCluster) SecondCluster() string                         { return "" }
func (c *fakeCluster) DataGone() []string                            { return c.dataGone }
func (c *fakeCluster) NotDurable() error                             { return nil }
func (c *fakeCluster) ExpectedHosts(state *metadata.State) []string  { return state.MemberIDs() }

func (c *fakeCluster) Moves(*metadata.State, nodereport.Reports) []*carillonv1.Move { return nil }

func (c *fakeCluster) Survival(*metadata.State, nodereport.Reports, []string) *carillonv1.Survival {
	return nil
}

func (c *fakeCluster) DownMembers(state *metadata.State) []string {
	return stringset.Filter(state.MemberIDs(), func(node string) bool { return !c.RunsAsMember(node) })
}

func (c *fakeCluster) viewer() *Viewer {
	network := &peerrpctest.Network{}
	peers := map[string]*peerrpc.Peers{}
	for node, report := range c.reports {
		peers[node] = network.Node(node)
		peerrpc.Report.Handle(peers[node], func(context.Context, peerrpc.Caller, peerrpc.None) (*logv1.NodeReport, error) {
			return report, nil
		})
	}
	reports := nodereport.New(nodereport.Deps{Peers: peers["n1"], Running: c.RunsAsMember, Logger: slog.New(slog.DiscardHandler)})
	return New(Config{Node: "n1"}, Deps{
		Peers:      peers["n1"],
		Reports:    reports,
		Metadata:   c,
		Liveness:   c,
		Gossip:     c,
		Fence:      c,
		Rebalancer: c,
		Backups:    func() *carillonv1.BackupStatus { return nil },
		Recovering: func() bool { return c.recovering },
		CheckReady: func() error { return errors.New("not joined") },
		Now:        time.Now,
	})
}

func TestTheViewsWithOneNodeDown(t *testing.T) {
	t.Parallel()
	c := newCluster()
	delete(c.reports, "n3")
	viewer := c.viewer()
	status := viewer.Status(t.Context())
	if !status.Ready || status.MembersAlive != 2 || status.Pending != 10 || status.Copies != 6 || status.CopiesWhole != 4 {
		t.Errorf("status: %v", status)
	}
	members, err := viewer.Members(t.Context())
	if err != nil || members.Members[0].Leads != 2 || members.Members[2].Alive || len(members.Members[2].Troubles) != 2 {
		t.Errorf("members: %v, %v", members, err)
	}
	shards, err := viewer.Shards(t.Context())
	if err != nil || shards.Shards[1].Leader != "n1" || len(shards.Shards[1].Troubles) != 1 {
		t.Errorf("shards: %v, %v", shards, err)
	}
}

func TestTheStatusSaysWhyItIsNotReady(t *testing.T) {
	t.Parallel()
	for want, fault := range map[string]func(*fakeCluster){
		"not joined": func(c *fakeCluster) { c.state = &metadata.State{} },
		"1 of 2 shards have no leader that fires": func(c *fakeCluster) { c.reports["n1"].Replicas[0].Firing = false },
		"1 of 2 shards have no majority: n2 has lost its data, n3 does not answer": func(c *fakeCluster) {
			c.reports["n1"].Replicas[0].Firing = false
			c.empty = []string{"n2"}
			delete(c.reports, "n2")
			delete(c.reports, "n3")
		},
		// The operator has just been told never to start the lost nodes again.
		"1 of 2 shards wait for the recovery": func(c *fakeCluster) {
			c.recovering = true
			c.reports["n1"].Replicas[0].Firing = false
			delete(c.reports, "n2")
			delete(c.reports, "n3")
		},
	} {
		c := newCluster()
		fault(c)
		if status := c.viewer().Status(t.Context()); status.Ready || !strings.Contains(status.NotReady, want) {
			t.Errorf("got ready %v and %q, want %q", status.Ready, status.NotReady, want)
		}
	}
}

// What the nodes report, and what they do not, in the order of nodes and shards.
func TestReportedProblems(t *testing.T) {
	t.Parallel()
	state := metadatatest.State(3, "n1", "n2", "n3")
	state.Placement[2] = []string{"n2"}
	problems := newCluster().viewer().reportedProblems(state, nodereport.Reports{
		"n1": {DirectoryFailed: "unknown entry", Replicas: []*logv1.ReplicaReport{{Shard: 0, Failed: "damaged"}, {Shard: 1}}},
		"n2": {Replicas: []*logv1.ReplicaReport{{Shard: 0}, {Shard: 1, Waits: nodereport.NoLeader}}},
	})
	var got []string
	for _, p := range problems {
		got = append(got, fmt.Sprintf("%s %d %v %s", p.Node, p.Shard, p.Failed, p.Reason))
	}
	want := []string{
		"n1 -1 true unknown entry",
		"n1 0 true damaged",
		"n2 1 false has no leader",
		"n2 2 false is not open",
		"n3 0 false the node does not answer",
		"n3 1 false the node does not answer",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}

func TestOlderTimeZonesAreAProblem(t *testing.T) {
	t.Parallel()
	// n3 runs a version that tells no release, and n4 does not answer.
	reports := nodereport.Reports{"n1": {ZoneRelease: "2026f"}, "n2": {ZoneRelease: "2027a"}, "n3": {}}
	got := zoneProblems(metadatatest.State(1, "n1", "n2", "n3", "n4"), reports)
	if len(got) != 1 || got[0].Node != "n1" || !strings.Contains(got[0].Reason, "IANA 2026f, and n2 those of 2027a") {
		t.Errorf("got %v", got)
	}
}

func TestWeakerSecurityIsAProblem(t *testing.T) {
	t.Parallel()
	for want, reports := range map[string]nodereport.Reports{
		"accepts no JWTs of idp":        {"n1": {Auth: true, Issuer: "idp"}, "n2": {Auth: true}},
		"runs without --auth":           {"n1": {Auth: true}, "n2": {}},
		"is none, that of others allow": {"n1": {Tls: 1}, "n2": {}},
	} {
		if got := securityProblems(reports); len(got) != 1 || got[0].Node != "n2" || !strings.Contains(got[0].Reason, want) {
			t.Errorf("got %v, want %q of n2", got, want)
		}
	}
}

// Two of three data directories were deleted under running nodes. Their replicas went on replicating into deleted files,
// so the status called all of them healthy.
func TestReplicasWithoutADataDirectoryAreNotInSync(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.dataGone = []string{"n2", "n3"}
	c.reports["n3"].Replicas[0].Waits = nodereport.NotCaughtUp // is not counted twice
	if status := c.viewer().Status(t.Context()); status.Copies != 6 || status.CopiesWhole != 2 {
		t.Errorf("%d of %d replicas are in sync, want 2 of 6", status.CopiesWhole, status.Copies)
	}
}

// A restore that the operator had asked to hold read like an outage.
func TestAHeldRestoreIsNotReadyOnPurpose(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.state.Restore.Phase = metadata.RestoreHeld
	status := c.viewer().Status(t.Context())
	for _, want := range []string{"on purpose", "carillon restore --release ends the hold", "--abort"} {
		if status.Ready || !strings.Contains(status.NotReady, want) {
			t.Errorf("got ready %v and %q, want %q", status.Ready, status.NotReady, want)
		}
	}
}

func TestTheMetadataLeaderSpeaksOfDeadNodes(t *testing.T) {
	t.Parallel()
	status := &carillonv1.StatusResponse{DirectoryLeader: "n2"}
	addDeadNodes(status, metadatatest.State(1, "n1", "n2", "n3"), nodereport.Reports{
		"n1": {DeadNodes: []*logv1.DeadNodeReport{{Node: "n2"}}}, // a leader of the past
		"n2": {ReplaceDeadAfterMs: 60_000, DeadNodes: []*logv1.DeadNodeReport{{Node: "n1"}, {Node: "n3", Blocked: true}, {Node: "gone"}}},
	})
	dead := status.DeadNodes
	if status.ReplaceDeadAfter.AsDuration() != time.Minute || len(dead) != 1 || dead[0].Node != "n3" || !dead[0].Blocked {
		t.Errorf("status: %v", status)
	}
	if got := status.Troubles; len(got) != 1 || got[0].Node != "n1" || !strings.Contains(got[0].Reason, "has --replace-dead-after 0s") {
		t.Errorf("problems: %v", got)
	}
}
