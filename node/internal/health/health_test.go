package health

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	"github.com/carillon-timers/carillon/node/internal/replica"
	"github.com/carillon-timers/carillon/node/internal/resources"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/histogram"
)

var quiet = slog.New(slog.DiscardHandler)

// fakeNode plays all components of n1, a member beside n2 and n3. Its zero value is healthy.
type fakeNode struct {
	stopping, awaitsTokens, stoodStill, metadataLost, shardFailed bool
	secondCluster, dataDir, clock, metadataFailure, shardProblem  string
	addressPending                                                error
	undialable                                                    []string
	gossiping                                                     map[string]gossip.Peer
	totals                                                        replica.Totals
	caughtUpAt                                                    time.Time
	comparisons                                                   int
}

func (f *fakeNode) MetadataFailure() string                     { return f.metadataFailure }
func (f *fakeNode) MetadataClosedReason() string                { return nodereport.NotOpen }
func (f *fakeNode) FollowsLeader(node string) bool              { return node == "n2" }
func (f *fakeNode) CheckCaughtUp(context.Context)               {}
func (f *fakeNode) StoodStill() bool                            { return f.stoodStill }
func (f *fakeNode) AnyJoining() bool                            { return false }
func (f *fakeNode) Diverged() string                            { return "" }
func (f *fakeNode) SecondCluster() string                       { return f.secondCluster }
func (f *fakeNode) DataDirProblem() string                      { return f.dataDir }
func (f *fakeNode) NotJoined() error                            { return errors.New("not joined") }
func (f *fakeNode) AddressPending() error                       { return f.addressPending }
func (f *fakeNode) StoredPeers() []string                       { return []string{"n2", "n3"} }
func (f *fakeNode) Undialable() []string                        { return f.undialable }
func (f *fakeNode) Problem() (string, bool)                     { return f.clock, f.clock != "" }
func (f *fakeNode) Stats() (time.Duration, uint64)              { return time.Second, 0 }
func (f *fakeNode) Totals() replica.Totals                      { return f.totals }
func (f *fakeNode) Compare(*metadata.State, nodereport.Reports) { f.comparisons++ }
func (f *fakeNode) FillReport(report *logv1.NodeReport)         { report.DirectoryApplied = 9 }
func (f *fakeNode) ProgressOf(string) map[uint32]uint64         { return map[uint32]uint64{0: 7} }
func (f *fakeNode) Disk() resources.Disk                        { return resources.Disk{FreeBytes: 100} }
func (f *fakeNode) DiskProblem() string                         { return "disk" }
func (f *fakeNode) MemoryProblem() string                       { return "memory" }
func (f *fakeNode) peers() map[string]gossip.Peer               { return f.gossiping }

func (f *fakeNode) ShardProblem(int) (string, bool) {
	if time.Now().Before(f.caughtUpAt) {
		return nodereport.NotCaughtUp, false
	}
	return f.shardProblem, f.shardFailed
}

func (f *fakeNode) readiness(store *metadata.Store) *Readiness {
	return NewReadiness("n1", ReadinessDeps{
		Metadata:     store,
		Replicas:     f,
		Fence:        f,
		Membership:   f,
		Liveness:     f,
		Clock:        f,
		Gossiping:    f.peers,
		IsLost:       func(uint32) bool { return f.metadataLost },
		AwaitsTokens: func() bool { return f.awaitsTokens },
		Stopping:     func() bool { return f.stopping },
		Logger:       quiet,
	})
}

func newPeers() *peerrpc.Peers { return new(peerrpctest.Network).Node("n1") }

func TestEachFaultMakesTheNodeUnready(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := metadatatest.Start(t, newPeers(), metadatatest.State(1, "n1"))
		for want, node := range map[string]fakeNode{
			"<nil>":                             {},
			"stopping":                          {stopping: true, dataDir: "deleted"},
			"two clusters":                      {secondCluster: "two clusters", dataDir: "deleted"},
			"deleted":                           {dataDir: "deleted", metadataFailure: "damaged"},
			"the metadata replica has failed":   {metadataFailure: "damaged"},
			"the metadata replica has lost":     {metadataLost: true},
			"the tokens of the cluster are not": {awaitsTokens: true},
			"the process was paused":            {stoodStill: true},
			"wrong clock":                       {clock: "wrong clock"},
			"new address":                       {addressPending: errors.New("new address")},
			"shard 0 has failed: damaged":       {shardProblem: "damaged", shardFailed: true},
			"shard 0 " + nodereport.NotCaughtUp: {shardProblem: nodereport.NotCaughtUp},
		} {
			if got := fmt.Sprint(node.readiness(store).Check()); !strings.HasPrefix(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		if err := new(fakeNode).readiness(metadatatest.NewStore(newPeers())).Check(); fmt.Sprint(err) != "not joined" {
			t.Errorf("without a metadata replica: %v", err)
		}
	})
}

func TestRecoveryIsAdvisedOnlyIfAMajorityRunsEmpty(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := metadatatest.Start(t, newPeers(), nil)
		for clusterOfN3, want := range map[string]bool{"": true, "c": false} {
			node := fakeNode{gossiping: map[string]gossip.Peer{"n2": {}, "n3": {Meta: gossip.Meta{Cluster: clusterOfN3}}}}
			if err := node.readiness(store).Check(); err == nil || strings.Contains(err.Error(), RecoverAdvice) != want {
				t.Errorf("n3 in cluster %q: %v", clusterOfN3, err)
			}
		}
	})
}

func TestOnlyAnUndialableLeaderPartitionsTheNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := metadatatest.Start(t, newPeers(), metadatatest.State(1, "n1"))
		for undialable, want := range map[string]bool{"n2": true, "n3": false} {
			node := fakeNode{undialable: []string{undialable}}
			if got := node.readiness(store).Partitioned(); got != want {
				t.Errorf("without %s: got %v, want %v", undialable, got, want)
			}
		}
	})
}

// runFor runs a loop for some time, and waits for its end.
func runFor(t *testing.T, duration time.Duration, run func(context.Context) error) {
	ctx, cancel := context.WithTimeout(t.Context(), duration)
	defer cancel()
	if err := run(ctx); err != nil {
		t.Error(err)
	}
}

// A start waits for the first Ready, so that must not wait for the slow poll of a running node.
func TestTheFirstReadyComesAtOnceAndOnlyOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := metadatatest.Start(t, newPeers(), metadatatest.State(1, "n1"))
		node := &fakeNode{caughtUpAt: time.Now().Add(1010 * time.Millisecond)}
		readiness := node.readiness(store)
		var changes []bool
		var delays []time.Duration
		readiness.deps.OnChange = func(ready bool) { changes = append(changes, ready) }
		readiness.deps.OnFirstReady = func() {
			delays = append(delays, time.Since(node.caughtUpAt))
			node.caughtUpAt = time.Now().Add(3 * time.Second) // it falls behind again
		}
		runFor(t, time.Minute, readiness.Run)
		if len(delays) != 1 || delays[0] > 25*time.Millisecond || !slices.Equal(changes, []bool{true, false, true}) {
			t.Errorf("first ready after %v, changes %v", delays, changes)
		}
	})
}

// slowDisk has three writes that took longer than half of a lease of 400 ms.
func slowDisk() replica.Totals {
	var appends, votes histogram.Histogram
	for _, took := range []time.Duration{time.Millisecond, 150 * time.Millisecond, 300 * time.Millisecond, 20 * time.Second} {
		appends.Observe(took.Microseconds())
	}
	votes.Observe(time.Second.Microseconds())
	return replica.Totals{LogAppends: appends.Snapshot(), LogVotes: votes.Snapshot()}
}

// Leaders stepped down again and again on a slow disk, and nothing said why.
func TestTheAuditorComparesAlwaysAndWarnsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node := &fakeNode{
			totals:    slowDisk(),
			gossiping: map[string]gossip.Peer{"n2": {}, "n3": {Meta: gossip.Meta{Timeouts: 2}}},
		}
		var log bytes.Buffer
		auditor := NewAuditor(AuditorConfig{Timeouts: 1, LeaseTimeout: 400 * time.Millisecond}, AuditorDeps{
			State:     func() *metadata.State { return metadatatest.State(1, "n1") },
			Gather:    func(context.Context, *metadata.State) nodereport.Reports { return nil },
			Gossiping: node.peers,
			Replicas:  node,
			Logger:    slog.New(slog.NewTextHandler(&log, nil)),
		})
		runFor(t, 3*auditEvery+time.Second, auditor.Run)
		lines := strings.Split(strings.TrimSpace(log.String()), "\n")
		if len(lines) != 2 || !strings.Contains(lines[0], "writes=3 ") || !strings.Contains(lines[1], "node=n3 theirs=2") {
			t.Errorf("logged %q", lines)
		}
		if node.comparisons != 3 {
			t.Errorf("compared %d times, want 3", node.comparisons)
		}
	})
}

func startReporter(level *slog.LevelVar) *peerrpc.Peers {
	node := &fakeNode{clock: "clock", totals: replica.Totals{Fired: 4}}
	peers := newPeers()
	NewReporter(ReporterConfig{Node: "n1"}, ReporterDeps{
		Peers:           peers,
		State:           func() *metadata.State { return metadatatest.State(1, "n1") },
		Record:          func() *datadir.Record { return &datadir.Record{MapVersion: 2, RulesVersion: 5} },
		Replicas:        node,
		Resources:       node,
		Clock:           node,
		CertProblem:     func() string { return "certificate" },
		FarTimerProblem: func() string { return "far timers" },
		AddDeadNodes:    func(*logv1.NodeReport) {},
		Problems:        func() []string { return []string{"", "few descriptors"} },
		CheckReady:      node.NotJoined,
		LogLevel:        level,
		Logger:          quiet,
	})
	return peers
}

func TestTheReporterAnswersItsPeers(t *testing.T) {
	t.Parallel()
	peers := startReporter(nil)
	report, err := peerrpc.Report.Call(t.Context(), peers, "n1", peerrpc.None{})
	want := &logv1.NodeReport{
		NodeId:           "n1",
		MapVersion:       1,
		MapFloor:         5,
		Clock:            "clock",
		Disk:             "disk",
		Memory:           "memory",
		Certificate:      "certificate",
		FarTimers:        "far timers",
		DirectoryApplied: 9,
		Seen:             map[uint32]uint64{0: 7},
	}
	if err != nil || !proto.Equal(report, want) {
		t.Errorf("got %v, %v\nwant %v", report, err, want)
	}
	condition, err := peerrpc.Condition.Call(t.Context(), peers, "n1", peerrpc.None{})
	if err != nil || !slices.Equal(condition.Problems, []string{"few descriptors"}) {
		t.Errorf("got the problems %q, %v", condition.Problems, err)
	}
}

func TestTheLogLevelIsSetWhereItCanBe(t *testing.T) {
	t.Parallel()
	request := &carillonv1.SetLogLevelRequest{Level: "debug"}
	vitals, err := peerrpc.Vitals.Call(t.Context(), startReporter(new(slog.LevelVar)), "n1", request)
	if err != nil || vitals.LogLevel != "debug" || vitals.Fired != 4 || vitals.NotReady != "not joined" {
		t.Errorf("got %v, %v", vitals, err)
	}
	_, err = peerrpc.Vitals.Call(t.Context(), startReporter(nil), "n1", request)
	if _, refused := errors.AsType[*shard.NotSupportedError](err); !refused {
		t.Errorf("with a fixed level: %v", err)
	}
}

func TestOnlyFullShardsThatAreLedHereAreAProblem(t *testing.T) {
	t.Parallel()
	shards := make([]shard.Status, 3)
	for i := range shards {
		shards[i].State = raftfsm.Stats{Pending: 8, Paused: 1, Dead: 1}
		shards[i].Leading = i > 0
	}
	shards[1].State.Dead = 0
	if got := CapacityProblem(slices.All(shards), 10); !strings.Contains(got, "shards [2], which have reached --max-pending (10 ") {
		t.Errorf("got %q", got)
	}
	if got := CapacityProblem(slices.All(shards), 11); got != "" {
		t.Errorf("below the limit: %q", got)
	}
}
