package fartimers

import (
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/farmover"
)

const mib = 1 << 20

var now = time.Unix(1_800_000_000, 0)

func newManager(t *testing.T, replicas ...raftfsm.FarStats) *Manager {
	statuses := map[int]shard.Status{}
	for id, stats := range replicas {
		statuses[id] = shard.Status{State: raftfsm.Stats{Far: stats}}
	}
	m := New(Config{Mover: farmover.DefaultConfig(), OpenFiles: 64}, Deps{
		Disk:      disk.OS,
		Shards:    maps.All(statuses),
		Now:       func() time.Time { return now },
		Monotonic: func() time.Time { return now },
		Logger:    slog.New(slog.DiscardHandler),
	})
	t.Cleanup(m.Close)
	return m
}

// With a budget of 128 MiB, a node of 128 MiB would refuse new timers before it had spilled one.
func TestBudgetAndCacheFollowTheMemoryLimit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ option, limit, budget, cache int64 }{
		{option: AutoBudget, limit: 64 * mib, budget: 8 * mib, cache: 16 * mib},
		{option: AutoBudget, limit: 512 * mib, budget: 64 * mib, cache: 32 * mib},
		{option: AutoBudget, limit: 65536 * mib, budget: 128 * mib, cache: 4096 * mib},
		{option: AutoBudget, limit: 0, budget: 128 * mib, cache: 256 * mib},
		{option: 300 * mib, limit: 512 * mib, budget: 300 * mib, cache: 32 * mib},
		{option: 0, limit: 512 * mib, budget: 0, cache: 32 * mib},
		{option: farmover.Off, limit: 512 * mib, budget: farmover.Off, cache: 32 * mib},
	} {
		config := Config{Mover: farmover.Config{Budget: c.option}, MemoryLimit: c.limit}
		if config.budget() != c.budget || config.cacheBytes() != c.cache {
			t.Errorf("%+v: got a budget of %d and a cache of %d", c, config.budget(), config.cacheBytes())
		}
	}
}

// With a quarter of 192 MiB for its timers, a node that took a backlog came so near the guard that it refused other tenants.
func TestTimerBudgetFollowsTheMemoryLimit(t *testing.T) {
	t.Parallel()
	for limit, want := range map[int64]int64{192 * mib: 24 * mib, 1024 * mib: 256 * mib, 4096 * mib: 1792 * mib, 0: 1024 * mib} {
		if got := (Config{MemoryLimit: limit}).timerBudget(); got != want {
			t.Errorf("a limit of %d MiB: got a budget of %d MiB, want %d", limit/mib, got/mib, want/mib)
		}
	}
}

func TestStatusAddsUpTheReplicas(t *testing.T) {
	t.Parallel()
	early := raftfsm.FarStats{Timers: 5, DiskBytes: 1000, SpillableBytes: 30, NextWake: now.Add(time.Hour).UnixMilli()}
	late := raftfsm.FarStats{Timers: 2, DiskBytes: 500, Tombstones: 1, NextWake: now.Add(-time.Minute).UnixMilli()}
	if got := newManager(t, early, raftfsm.FarStats{}).Status(); got.LoadLag != 0 || got.Problem() != "" {
		t.Errorf("nothing is due, but the lag is %v and the problem %q", got.LoadLag, got.Problem())
	}
	got := newManager(t, early, late, raftfsm.FarStats{}).Status()
	want := Status{Timers: 7, Tombstones: 1, DiskBytes: 1500, SpillableBytes: 30, LoadLag: time.Minute}
	want.Budget, want.TimerBudget = 128*mib, 1024*mib
	if got != want || got.Problem() != "has timers on disk that were due 1m0s ago" {
		t.Errorf("got %+v with the problem %q, want %+v", got, got.Problem(), want)
	}
}

func TestAFailureIsAProblemForAWhile(t *testing.T) {
	t.Parallel()
	var failures recentEvents
	for _, look := range []struct {
		after time.Duration
		count uint64
		want  bool
	}{
		{0, 0, false},
		{time.Hour, 1, true},
		{time.Hour + failureLasts/2, 1, true},
		{time.Hour + failureLasts, 1, false},
		{2 * time.Hour, 3, true},
	} {
		if got := failures.observe(look.count, now.Add(look.after)); got != look.want {
			t.Errorf("%+v: got %v", look, got)
		}
	}
}

// A node that is killed leaves its live stores behind, and their files would take disk space for ever.
func TestStoresOfAnEarlierRunAreRemoved(t *testing.T) {
	t.Parallel()
	config := shard.DefaultConfig()
	config.Dir = t.TempDir()
	left := filepath.Join(config.Dir, storesDir, "1")
	if err := os.MkdirAll(left, 0o700); err != nil {
		t.Fatal(err)
	}
	var deps shard.Deps
	m := newManager(t)
	if err := m.Connect(config, &deps); err != nil {
		t.Fatal(err)
	}
	m.Release(int(config.ID))
	if _, err := os.Stat(left); !os.IsNotExist(err) || deps.Mover == nil || deps.FarStores == nil {
		t.Errorf("the old store: %v; the shard has the mover %v and the stores %v", err, deps.Mover, deps.FarStores)
	}
}

// A backup may read the store of a replica that has stopped. Opening the replica again must leave that store alone.
func TestAReopenedShardKeepsTheStoreThatIsStillRead(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	m, config := newManager(t), shard.DefaultConfig()
	config.Dir = t.TempDir()
	defer m.Release(int(config.ID))
	var first, second shard.Deps
	must(m.Connect(config, &first))
	store, err := first.FarStores.Create()
	must(err)
	must(store.Write(func() {}, []farstore.Change{{Key: []byte("key"), Value: []byte("value")}}))
	backup := store.View()
	defer backup.Close()
	store.Close()

	must(m.Connect(config, &second))
	value, err := backup.Get([]byte("key"))
	if string(value) != "value" || second.FarStores != first.FarStores {
		t.Errorf("the backup reads %q, %v; the stores were %p and are %p", value, err, first.FarStores, second.FarStores)
	}
}

func TestStartLogsTheBudgetAndWarnsIfItIsOutOfReach(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		option, limit int64
		says          string
		warns         bool
	}{
		{option: AutoBudget, limit: 512 * mib, says: "budget_bytes=67108864 horizon=1h"},
		{option: farmover.Off, limit: 512 * mib, says: "all timers stay in memory"},
		{option: 2048 * mib, limit: 0, says: "budget_bytes=2147483648"},
		{option: 400 * mib, limit: 512 * mib, says: "budget_mib=400 limit_mib=512", warns: true},
	} {
		var log strings.Builder
		config := Config{Mover: farmover.Config{Budget: c.option, Horizon: time.Hour}, MemoryLimit: c.limit}
		New(config, Deps{Logger: slog.New(slog.NewTextHandler(&log, nil))}).Close()
		if got := log.String(); !strings.Contains(got, c.says) || strings.Contains(got, "level=WARN") != c.warns {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
