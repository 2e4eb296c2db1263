package group

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// withShortLogs gives the replicas libraries and joint heartbeats, and has them keep few entries before a snapshot.
func withShortLogs(c *cluster) {
	withLibraries(c)
	config, deps := c.config, c.deps
	c.config = func(c *Config) {
		config(c)
		c.TrailingLogs, c.TrailingBytes = MinTrailingLogs, 1<<10
	}
	var heartbeats sync.Map // by node
	c.deps = func(d *Deps) {
		deps(d)
		self := string(d.Transport.LocalAddr())
		d.Heartbeats = NewHeartbeats(HeartbeatConfig{
			Lease:     DefaultConfig().LeaseTimeout,
			Monotonic: time.Now,
			MayLead:   func() bool { return true },
			Send: func(_ context.Context, node string, heartbeat []byte) ([]byte, error) {
				to, _ := heartbeats.Load(node)
				return to.(*Heartbeats).Answer(self, heartbeat)
			},
		})
		heartbeats.Store(self, d.Heartbeats)
		go func(h *Heartbeats) { _ = h.Run(c.t.Context()) }(d.Heartbeats)
	}
}

// shelveSparse adds a file that is large and takes no space.
func (n *node) shelveSparse(name string, size int64) {
	n.c.t.Helper()
	n.shelve(name, "")
	if err := os.Truncate(filepath.Join(n.library.dir, name), size); err != nil {
		n.c.t.Fatal(err)
	}
}

// attachEverywhere gives each replica a snapshot with a file of a size.
func (c *cluster) attachEverywhere(size int64) (leader *node) {
	leader = c.leader()
	leader.write(1)
	c.inStep()
	for _, n := range c.nodes {
		n.shelveSparse("far", size)
		n.snapshot()
	}
	return leader
}

func (n *node) logEntries() uint64 {
	first, _ := n.log.FirstIndex()
	last, _ := n.log.LastIndex()
	return last - first + 1
}

func (n *node) wantShortLog() {
	n.c.t.Helper()
	if got := n.logEntries(); got > n.group.minTrailing()+5 {
		n.c.t.Errorf("%s keeps %d entries", n.id, got)
	}
}

// That holds under another leader, too, as in a rolling restart. Afterwards the logs are short again.
func TestFollowerThatWasAwayNeedsNoSnapshot(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.attachEverywhere(4 << 20)
		away := c.followerOf(leader)
		third := c.followerOf(away)
		away.stop()
		leader.write(MinTrailingLogs + 100)
		time.Sleep(5 * time.Second)
		leader.snapshot()
		third.snapshot()
		if err := leader.group.Transfer(t.Context(), third.id); err != nil {
			t.Fatal(err)
		}
		c.leader(leader, away).snapshot()
		away.restart()
		time.Sleep(15 * time.Second)
		c.inStep()
		if got := away.group.Status().Snapshot.Restored; got != 1 {
			t.Errorf("it has restored %d snapshots, want its own alone", got)
		}
		time.Sleep(upkeepEvery)
		leader.wantShortLog()
		third.wantShortLog()
	}, withShortLogs)
}

func TestLogIsRetainedWithinBounds(t *testing.T) {
	t.Parallel()
	for _, reason := range []string{"too many bytes", "a shortage", "nothing attached"} {
		t.Run(reason, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, c *cluster) {
				leader := c.attachEverywhere(retainedParts * 1000 << 10)
				c.followerOf(leader).stop()
				leader.write(300)
				leader.snapshot()
				if got := leader.logEntries(); got < 300 {
					t.Fatalf("%d entries are retained", got)
				}
				switch reason {
				case "too many bytes":
					c.writeLarge(100)
					leader.forget()
					leader.write(200)
					leader.snapshot()
				case "a shortage":
					leader.group.Compact(Shortage{Local: true})
					time.Sleep(time.Second)
				case "nothing attached":
					if err := os.Remove(filepath.Join(leader.library.dir, "far")); err != nil {
						t.Fatal(err)
					}
					leader.snapshot()
				}
				leader.wantShortLog()
			}, withShortLogs)
		})
	}
}

func TestRetainedEntriesAreBoundedByTheirIndex(t *testing.T) {
	t.Parallel()
	for attached, most := range map[int64]uint64{1: minRetained, 1 << 30: 1 << 18, 1 << 40: maxRetained} {
		r := &replica{stores: &Stores{Log: weightless{}}}
		r.snapshots = &snapshots{attached: attachment{bytes: attached}}
		k := newRetention(r)
		if !k.withinBudget(1, most) || k.withinBudget(1, most+1) {
			t.Errorf("with %d bytes attached the bound is not %d entries", attached, most)
		}
	}
}

// weightless is a log whose entries take no space.
type weightless struct{ raft.LogStore }

func (weightless) EntryBytes(uint64) (int, error) { return 0, nil }
