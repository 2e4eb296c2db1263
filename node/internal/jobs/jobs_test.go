package jobs

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// fakeCluster is a Router and Quotas over real tables without Raft.
type fakeCluster struct {
	mu     sync.Mutex
	tables []*raftfsm.FSM
	index  uint64 // guarded by mu
	// failure, while it is set, is the outcome of every command. Guarded by mu.
	failure error
	// capacity is how many timers Reserve admits, and reserved how many reservations are not released. Guarded by mu.
	capacity, reserved int
}

func (c *fakeCluster) Shards() int { return len(c.tables) }

func (c *fakeCluster) ListShard(_ context.Context, s int, query raftfsm.ListQuery) (raftfsm.ListPage, error) {
	return c.tables[s].List(query), nil
}

func (c *fakeCluster) CountWithFirst(_ context.Context, query raftfsm.ListQuery) (int64, *raftfsm.Record, error) {
	var count int64
	var first *raftfsm.Record
	for _, table := range c.tables {
		page := table.List(query)
		count += page.Count
		if len(page.Timers) > 0 && (first == nil || page.Timers[0].Record.NextDue < first.NextDue) {
			first = page.Timers[0].Record
		}
	}
	return count, first, nil
}

func (c *fakeCluster) ApplyShardBatch(_ context.Context, s int, commands []*raftfsm.Command) []transport.Outcome {
	time.Sleep(time.Millisecond)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failure != nil || len(commands) == 0 {
		return slices.Repeat([]transport.Outcome{{Err: c.failure}}, len(commands))
	}
	c.index++
	entry := &logv1.Entry{Epoch: 1, Level: raftfsm.NewestLevel, ClockMs: time.Now().UnixMilli(), Commands: commands}
	var outcomes []transport.Outcome
	for _, result := range sure(c.tables[s].Apply(c.index, raftfsm.EncodeEntry(entry, nil))).Results {
		outcomes = append(outcomes, transport.Outcome{Result: result, Err: shard.ErrOf(result)})
	}
	return outcomes
}

func (c *fakeCluster) TimersIn(ctx context.Context, namespace string) int64 {
	count, _, _ := c.CountWithFirst(ctx, raftfsm.ListQuery{Namespace: namespace, Count: true})
	return count
}

func (c *fakeCluster) Reserve(_ context.Context, _ string, ids []string) (int, func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fit := min(c.capacity, len(ids))
	c.capacity -= fit
	c.reserved++
	return fit, func() { c.change(func() { c.reserved-- }) }
}

func (c *fakeCluster) change(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
}

// fixture is a running Manager over two shards with timersPerShard timers each, all due at due.
type fixture struct {
	*Manager
	t          *testing.T
	cluster    *fakeCluster
	due        int64
	stopRunner func()
}

const (
	timersPerShard = 250
	allTimers      = 2 * timersPerShard
)

// withFixture runs a test in a synctest bubble.
func withFixture(t *testing.T, test func(t *testing.T, f *fixture)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := &fakeCluster{capacity: allTimers}
		due := time.Now().Add(24 * time.Hour).UnixMilli()
		for s := range 2 {
			cluster.tables = append(cluster.tables, raftfsm.New(raftfsm.Options{Shard: uint32(s)}))
			var commands []*raftfsm.Command
			for i := range timersPerShard {
				timer := &logv1.Schedule{Namespace: "default", Id: fmt.Sprintf("t%d-%03d", s, i), Queue: "q", DueMs: due}
				commands = append(commands, &raftfsm.Command{Kind: &logv1.Command_Schedule{Schedule: timer}})
			}
			cluster.ApplyShardBatch(t.Context(), s, commands)
		}
		manager := New(Config{CommitTimeout: time.Second}, Deps{
			Metadata:  metadatatest.Start(t, new(peerrpctest.Network).Node("n1"), metadatatest.State(2, "n1")),
			Router:    cluster,
			Quotas:    cluster,
			Now:       time.Now,
			Monotonic: time.Now,
			Logger:    slog.New(slog.DiscardHandler),
		})
		f := &fixture{Manager: manager, t: t, cluster: cluster, due: due}
		f.startRunner()
		test(t, f)
	})
}

func (f *fixture) startRunner() {
	ctx, cancel := context.WithCancel(f.t.Context())
	var running sync.WaitGroup
	running.Go(func() { sure(0, f.Run(ctx)) })
	f.stopRunner = func() {
		cancel()
		running.Wait()
	}
	f.t.Cleanup(f.stopRunner)
}

// skip lets time pass for the Manager alone, which spares the test hours of Raft's heartbeats.
func (f *fixture) skip(d time.Duration) {
	f.stopRunner()
	now := f.deps.Now
	f.deps.Now = func() time.Time { return now().Add(d) }
	f.startRunner()
}

// onlyJob gives the jobs time to end, and returns the one that is listed.
func (f *fixture) onlyJob() *carillonv1.Job {
	f.t.Helper()
	time.Sleep(time.Second)
	list := sure(f.List(f.t.Context(), &carillonv1.ListJobsRequest{})).Jobs
	if len(list) != 1 {
		f.t.Fatalf("listed %v, want one job", list)
	}
	return list[0]
}

// timersDueAt counts the timers that have a due time.
func (f *fixture) timersDueAt(due int64) int64 {
	filter := &logv1.Filter{HasFrom: true, FromMs: due, HasBefore: true, BeforeMs: due + 1}
	count, _, _ := f.count(f.t.Context(), raftfsm.ListQuery{Namespace: "default", Filter: filter})
	return count
}

func sure[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

var (
	cancelAll      = &carillonv1.JobRequest{Action: "cancel", All: true}
	moveAllOneHour = &carillonv1.JobRequest{Action: "move", All: true, By: durationpb.New(time.Hour)}
)

func TestAJobIsPlannedRunAndUndone(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		request := &carillonv1.JobRequest{Action: "move", Prefix: "t1-", By: durationpb.New(time.Hour), RequestId: "r"}
		plan := sure(f.Plan(t.Context(), request))
		if plan.Count != timersPerShard || plan.FirstDue.AsTime().UnixMilli() != f.due || f.timersDueAt(f.due) != allTimers {
			t.Errorf("the plan: %v", plan)
		}

		name := sure(f.Start(t.Context(), request)).Name
		if repeated := sure(f.Start(t.Context(), request)); repeated.Name != name {
			t.Errorf("the same request started %s and %s", name, repeated.Name)
		}
		job := f.onlyJob()
		if job.State != "done" || job.Changed != timersPerShard || job.Selection != "prefix t1-, by 1h" || job.UndoUntil == nil {
			t.Errorf("the job: %v", job)
		}
		if moved := f.timersDueAt(f.due + time.Hour.Milliseconds()); moved != timersPerShard {
			t.Errorf("%d timers were moved", moved)
		}

		sure(f.Undo(t.Context(), &carillonv1.JobName{Name: name}))
		job = f.onlyJob()
		if job.State != "undone" || job.Undone != timersPerShard || job.UndoUntil != nil || f.timersDueAt(f.due) != allTimers {
			t.Errorf("after the undo: %v", job)
		}
	})
}

func TestFireMakesTimersDueAndSkipsThoseThatAre(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		sure(f.Start(t.Context(), &carillonv1.JobRequest{Action: "fire", Prefix: "t1-"}))
		if job := f.onlyJob(); job.Changed != timersPerShard || f.timersDueAt(f.due) != timersPerShard {
			t.Errorf("the first job: %v", job)
		}
		f.skip(2 * time.Hour) // the first job is no longer listed
		sure(f.Start(t.Context(), &carillonv1.JobRequest{Action: "fire", All: true}))
		if job := f.onlyJob(); job.Changed != timersPerShard || job.Skipped != timersPerShard || f.timersDueAt(f.due) != 0 {
			t.Errorf("the second job: %v", job)
		}
	})
}

// A new leader begins at the beginning, and meets timers that were moved already.
func TestANewLeaderChangesNoTimerTwice(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		moved := f.due + time.Hour.Milliseconds()
		sure(f.Start(t.Context(), moveAllOneHour))
		for f.timersDueAt(moved) == 0 {
			time.Sleep(time.Millisecond)
		}
		f.stopRunner()
		if job := f.onlyJob(); job.State != "running" || job.Changed == 0 || job.Changed == allTimers {
			t.Fatalf("the job was not interrupted: %v", job)
		}
		f.startRunner()
		if job := f.onlyJob(); job.State != "done" || job.Changed != allTimers || f.timersDueAt(moved) != allTimers {
			t.Errorf("%d timers were moved once by %v", f.timersDueAt(moved), job)
		}
	})
}

func TestAJobWaitsForItsShards(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.cluster.change(func() { f.cluster.failure = shard.ErrUnknown })
		sure(f.Start(t.Context(), cancelAll))
		if job := f.onlyJob(); job.State != "running" {
			t.Errorf("while the shards fail: %v", job)
		}
		f.cluster.change(func() { f.cluster.failure = nil })
		if job := f.onlyJob(); job.State != "done" || job.Changed != allTimers || job.Skipped != 0 {
			t.Errorf("afterwards: %v", job)
		}
	})
}

func TestARunningJobCanBeStoppedButNotUndone(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.cluster.change(func() { f.cluster.failure = shard.ErrUnavailable })
		name := &carillonv1.JobName{Name: sure(f.Start(t.Context(), cancelAll)).Name}
		if _, err := f.Undo(t.Context(), name); !apierr.IsInvalid(err) {
			t.Errorf("undo: %v", err)
		}
		if job := sure(f.Stop(t.Context(), name)); job.State != "stopped" {
			t.Errorf("stop: %v", job)
		}
	})
}

// A job that a cluster finds after hours no longer knows which timers it has moved.
func TestAnOldJobStops(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.cluster.change(func() { f.cluster.failure = shard.ErrUnavailable })
		sure(f.Start(t.Context(), moveAllOneHour))
		f.skip(raftfsm.UndoMillis * time.Millisecond)
		f.cluster.change(func() { f.cluster.failure = nil })
		if job := f.onlyJob(); job.State != "stopped" || job.Changed != 0 || f.timersDueAt(f.due) != allTimers {
			t.Errorf("got %v", job)
		}
	})
}

func TestAnEndedJobExpires(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		sure(f.Start(t.Context(), moveAllOneHour))
		name := f.onlyJob().Name
		f.skip(keepMillis * time.Millisecond)
		if _, err := f.Undo(t.Context(), &carillonv1.JobName{Name: name}); !apierr.IsInvalid(err) {
			t.Errorf("undo: %v", err)
		}
		sure(f.Start(t.Context(), cancelAll))
		if stored := metadata.Jobs.All(f.deps.Metadata.State().Tenancy.Stored); len(stored) != 1 || f.onlyJob().Name == name {
			t.Errorf("the metadata has %v", stored)
		}
	})
}

func TestAnUndoStopsAtTheQuota(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		sure(f.Start(t.Context(), cancelAll))
		name := &carillonv1.JobName{Name: f.onlyJob().Name}
		f.cluster.change(func() { f.cluster.capacity = 130 })
		sure(f.Undo(t.Context(), name))
		job := f.onlyJob()
		if job.State != "stopped" || job.Undone != 130 || !strings.Contains(job.Refusal, "quota") || f.timersDueAt(f.due) != 130 {
			t.Errorf("at the quota: %v", job)
		}

		f.cluster.change(func() { f.cluster.capacity = allTimers })
		sure(f.Undo(t.Context(), name))
		job = f.onlyJob()
		if job.State != "undone" || job.Refusal != "" || f.timersDueAt(f.due) != allTimers || f.cluster.reserved != 0 {
			t.Errorf("with capacity: %v, and %d reservations are left", job, f.cluster.reserved)
		}
	})
}

// lateFollower has not heard of any change since it was made.
type lateFollower struct {
	Metadata
	state *metadata.State
}

func (f lateFollower) State() *metadata.State { return f.state }

// Right after one node had said that a job was done, another still listed it as running.
func TestAJobThatHasEndedIsNotListedAsRunning(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.stopRunner()
		sure(f.Start(t.Context(), &carillonv1.JobRequest{Action: "cancel", All: true}))
		deps := f.deps
		deps.Metadata = lateFollower{Metadata: deps.Metadata, state: deps.Metadata.State()}
		f.startRunner()
		f.onlyJob()
		list := sure(New(f.config, deps).List(t.Context(), &carillonv1.ListJobsRequest{}))
		if got := list.Jobs[0].State; got != "done" {
			t.Errorf("the follower lists the job as %s", got)
		}
	})
}
