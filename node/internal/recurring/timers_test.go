package recurring

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
)

const rulesWait = 30 * time.Second

var oneRun = raftfsm.RunRequest{Namespace: "shop", Queue: "q", ID: "report", Runs: 1}

// fakeNode is a node that leads one shard. It is that shard, and the quota of every namespace.
type fakeNode struct {
	t      *testing.T
	store  *metadata.Store
	timers *Timers

	epoch             atomic.Uint64
	wentBack, full    atomic.Bool
	passes, proposals atomic.Int64
}

func startNode(t *testing.T, rulesVersion uint64) *fakeNode {
	peers := new(peerrpctest.Network).Node("n1")
	n := &fakeNode{t: t, store: metadatatest.Start(t, peers, metadatatest.State(1, "n1"))}
	n.epoch.Store(1)
	n.timers = New(Config{TimeoutScale: 1, RulesWait: rulesWait}, Deps{
		Metadata:       n.store,
		Peers:          peers,
		RunningMembers: func() []string { return []string{"n1"} },
		Shards:         func() map[int]Shard { return map[int]Shard{0: n} },
		BeginBooking:   func(string) Booking { return n },
		RulesVersion:   func() uint64 { return rulesVersion },
		TimeOf:         func(string) int64 { return time.Now().UnixMilli() },
		Monotonic:      time.Now,
		Logger:         slog.New(slog.DiscardHandler),
	})
	var running sync.WaitGroup
	running.Go(func() { n.timers.Run(t.Context()) })
	t.Cleanup(running.Wait)
	time.Sleep(time.Second)
	return n
}

func (n *fakeNode) update(change func(*logv1.Tenancy)) {
	_, err := n.store.UpdateTenancy(n.t.Context(), func(all *logv1.Tenancy) error {
		change(all)
		return nil
	})
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *fakeNode) Epoch() uint64       { return n.epoch.Load() }
func (n *fakeNode) ClockWentBack() bool { return n.wentBack.Swap(false) }
func (n *fakeNode) End()                {}

func (n *fakeNode) Rearm(context.Context) (rearmed int, complete bool, err error) {
	n.passes.Add(1)
	return 0, true, nil
}

func (n *fakeNode) Propose(context.Context, []*raftfsm.Command) ([]raftfsm.Result, error) {
	n.proposals.Add(1)
	return nil, nil
}

func (n *fakeNode) Take(context.Context, int64) error {
	if n.full.Load() {
		return &apierr.QuotaError{Limit: "the quota"}
	}
	return nil
}

func TestShardsAreRearmedOnlyForAReason(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, 0)
		expectPasses := func(after string, want int64) {
			t.Helper()
			time.Sleep(5 * checkEvery)
			synctest.Wait() // for the round of this very instant, which must not see half of the next change
			if got := n.passes.Swap(0); got != want {
				t.Errorf("after %s: %d passes, want %d", after, got, want)
			}
		}
		expectPasses("the start", 1)
		n.update(func(all *logv1.Tenancy) { all.Namespaces = []*logv1.Namespace{{Name: "shop"}} })
		expectPasses("another change of the metadata", 0)
		n.epoch.Store(2)
		expectPasses("an election", 1)
		n.wentBack.Store(true)
		expectPasses("a step back of the clock", 2)

		n.update(func(all *logv1.Tenancy) { all.Calendars = []*logv1.Calendar{{Namespace: "shop", Name: "off"}} })
		n.timers.RearmAll(t.Context())
		if n.passes.Load() == 0 {
			t.Error("RearmAll has returned before the first pass")
		}
		expectPasses("a new calendar", 2)

		n.epoch.Store(0)
		n.wentBack.Store(true)
		expectPasses("the loss of leadership", 0)
	})
}

func TestRunsWaitForTheirQueueAndThenForTheirQuota(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, 0)
		if !n.timers.AdmitRuns(oneRun) {
			t.Error("a run without a pause or a quota is held")
		}
		expect := func(proposals int64, reason string) {
			t.Helper()
			time.Sleep(4 * retryEvery)
			got := n.timers.WaitReason(&raftfsm.Record{Namespace: "shop", Queue: "q", ID: "report"})
			if n.proposals.Load() != proposals || got != reason {
				t.Errorf("%d proposals and the reason %q, want %d and %q", n.proposals.Load(), got, proposals, reason)
			}
		}
		n.update(func(all *logv1.Tenancy) {
			all.Namespaces = []*logv1.Namespace{{Name: "shop", MaxTimers: 1}}
			all.Queues = []*logv1.Queue{{Namespace: "shop", Name: "q", PausedUntilMs: time.Now().Add(time.Hour).UnixMilli()}}
		})
		if n.timers.AdmitRuns(oneRun) {
			t.Error("a run of a paused queue passes")
		}
		expect(0, "")

		n.full.Store(true)
		n.update(func(all *logv1.Tenancy) { all.Queues = nil })
		expect(0, "its next run does not fit the quota")

		n.full.Store(false)
		expect(1, "")
	})
}

// After a restart across a holiday, runs were once made before the calendars were loaded.
func TestStartingNodeWaitsForTheMetadataThatItHadBefore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, 2) // the store is at version 1
		if n.timers.AdmitRuns(oneRun) {
			t.Error("a run passes before the pauses are known")
		}
		time.Sleep(rulesWait)
		if !n.timers.AdmitRuns(oneRun) || n.timers.CalendarsLoaded() {
			t.Errorf("after %v, runs must pass and calendars must still be awaited", rulesWait)
		}
		n.update(func(all *logv1.Tenancy) { all.Calendars = []*logv1.Calendar{{Namespace: "shop", Name: "off"}} })
		synctest.Wait()
		if !n.timers.CalendarsLoaded() {
			t.Error("the calendars do not count as loaded")
		}
	})
}
