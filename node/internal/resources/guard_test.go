package resources

import (
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/memory"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/group"
)

const (
	mib         = 1 << 20
	memoryLimit = 1 << 40
)

// machine is node n1 with its disk, its memory, its gossip and one replica. Shard 0 is on n1 and n2, shard 1 on n1 and n3.
type machine struct {
	*Guard
	free, used, cached, snapshot, far atomic.Int64
	halfTable                         atomic.Int64
	reclaimed                         atomic.Bool
	compacted                         atomic.Pointer[group.Shortage]

	mu    sync.Mutex
	peers map[string]gossip.Peer
}

func start(t *testing.T) *machine {
	m := &machine{peers: map[string]gossip.Peer{}}
	m.free.Store(10_000 * mib)
	state := &metadata.State{Placement: [][]string{{"n1", "n2"}, {"n1", "n3"}}}
	m.Guard = New(Config{Node: "n1", MemoryLimit: memoryLimit}, Deps{
		Gossip:               m,
		State:                func() *metadata.State { return state },
		Shards:               func() map[int]Shard { return map[int]Shard{0: m} },
		ReclaimLog:           func() { m.reclaimed.Store(true) },
		DiskSpace:            func(string) (int64, int64, error) { return m.free.Load(), 20_000 * mib, nil },
		MemoryInUse:          m.used.Load,
		MemoryOutsideRuntime: m.cached.Load,
		Logger:               slog.New(slog.DiscardHandler),
	})
	go func() { _ = m.Run(t.Context()) }()
	return m
}

func (m *machine) OnChange(loop.Signal)     {}
func (m *machine) SnapshotBytes() int64     { return m.snapshot.Load() }
func (m *machine) FarDiskBytes() int64      { return m.far.Load() }
func (m *machine) Compact(s group.Shortage) { m.compacted.Store(&s) }

func (m *machine) SplitBytes() (passing, lasting int64) { return m.halfTable.Load(), 0 }

func (m *machine) Peers() map[string]gossip.Peer {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.peers)
}

func (m *machine) Update(_ time.Duration, change func(*gossip.Meta)) { m.announce("n1", change) }

func (m *machine) announce(node string, change func(*gossip.Meta)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	peer := m.peers[node]
	change(&peer.Meta)
	m.peers[node] = peer
}

// expect lets time pass, and checks that a shard refuses growth with the given words, or accepts it if they are empty.
func (m *machine) expect(t *testing.T, id int, growth raftfsm.Growth, want string) {
	t.Helper()
	time.Sleep(10 * time.Second)
	err := m.ForShard(id).CheckCapacity(growth)
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("shard %d, growth %v: got %v, want %q", id, growth, err, want)
	}
}

func TestAShortageOfAnotherNodeRefusesOnlyOnItsShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := start(t)
		m.announce("n2", func(meta *gossip.Meta) { meta.DiskLow = true })
		m.expect(t, 0, raftfsm.NewTimers, "the disk of node n2")
		m.expect(t, 0, raftfsm.Byproducts, "")
		m.expect(t, 1, raftfsm.NewTimers, "")
		if got := m.compacted.Load(); got == nil || got.Local || m.reclaimed.Load() {
			t.Errorf("compaction for the other node: got %+v", got)
		}
		m.announce("n2", func(meta *gossip.Meta) { meta.DiskLow = false })
		m.expect(t, 0, raftfsm.NewTimers, "")
	})
}

func TestTheDiskIsCompactedBeforeTimersAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := start(t)
		m.free.Store(1400 * mib)
		m.expect(t, 0, raftfsm.NewTimers, "")
		if got := m.compacted.Load(); got == nil || !got.Local || !m.reclaimed.Load() {
			t.Errorf("compaction at 1.4 times the reserve: got %+v", got)
		}
		m.snapshot.Store(1000 * mib) // the reserve grows with it
		m.expect(t, 1, raftfsm.NewTimers, "the disk of node n1")
		if got := m.DiskProblem(); !strings.Contains(got, "1400 MiB free, less than --min-free 1500") || !m.Peers()["n1"].DiskLow {
			t.Errorf("got the problem %q, and gossip says %+v", got, m.Peers()["n1"])
		}
		m.free.Store(1500 * mib)
		m.expect(t, 1, raftfsm.NewTimers, "")
		m.far.Store(2000 * mib) // and with the timers on disk
		m.expect(t, 1, raftfsm.NewTimers, "the disk of node n1")
		m.free.Store(3500 * mib)
		m.expect(t, 1, raftfsm.NewTimers, "")
	})
}

func TestMemoryRefusesNewTimersFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := start(t)
		m.used.Store(memoryLimit / 100 * 72)
		m.expect(t, 0, raftfsm.NewTimers, "the memory of node n1")
		m.expect(t, 0, raftfsm.Byproducts, "")
		m.used.Store(memoryLimit / 100 * 80)
		m.expect(t, 0, raftfsm.Byproducts, "the memory of node n1")
		if m.Peers()["n1"].Memory != memory.Critical || m.ForShard(0).HasMemoryForCopy() {
			t.Errorf("gossip says %+v", m.Peers()["n1"])
		}
		m.used.Store(0)
		m.expect(t, 0, raftfsm.NewTimers, "")
		m.cached.Store(memoryLimit / 100 * 72)
		m.expect(t, 0, raftfsm.NewTimers, "the memory of node n1")
	})
}

func TestTimersFromDiskAreRefusedOnlyForANodeThatHasSome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := start(t)
		m.free.Store(0)
		m.used.Store(memoryLimit / 100 * 80)
		m.expect(t, 0, raftfsm.LoadedTimers, "")
		m.far.Store(mib)
		m.expect(t, 0, raftfsm.PassingTimers, "the memory of node n1")
		m.used.Store(memoryLimit / 100 * 72)
		m.expect(t, 0, raftfsm.PassingTimers, "")
		m.expect(t, 0, raftfsm.LoadedTimers, "the memory of node n1")
		m.used.Store(0)
		m.announce("n2", func(meta *gossip.Meta) { meta.Memory, meta.OnDisk = memory.Low, true })
		m.expect(t, 0, raftfsm.LoadedTimers, "the memory of node n2")
		m.expect(t, 1, raftfsm.LoadedTimers, "")
	})
}

func TestASplitMustFitOnEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := start(t)
		expect := func(want string) {
			t.Helper()
			time.Sleep(10 * time.Second)
			if got := fmt.Sprint(m.CheckSplit()); !strings.Contains(got, want) {
				t.Errorf("got %s, want %q", got, want)
			}
		}
		m.used.Store(memoryLimit / 100 * 60)
		m.halfTable.Store(memoryLimit / 100 * 10)
		expect("<nil>")
		m.halfTable.Store(memoryLimit / 100 * 20)
		expect("node n1 has too little free memory for a split (--memory-limit)")
		m.used.Store(0)
		m.announce("without replicas", func(meta *gossip.Meta) { meta.NoSplit = true })
		expect("<nil>")
		m.announce("n3", func(meta *gossip.Meta) { meta.NoSplit = true })
		expect("node n3 has too little free memory")
		m.free.Store(0)
		expect("the disk of node n1")
	})
}
