package group

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// largeEntry is about the size of the entries that these tests write.
const largeEntry = 10 << 10

// writeLarge writes entries that take much of the log and leave nothing in a restored state: they are spaces.
func (c *cluster) writeLarge(entries int) {
	for range entries {
		c.propose(strings.Repeat(" ", largeEntry))
	}
}

// forget empties the state, as acks do.
func (n *node) forget() {
	n.words.mu.Lock()
	defer n.words.mu.Unlock()
	n.words.said = nil
}

func (n *node) logBytes() (bytes int) {
	first, _ := n.log.FirstIndex()
	last, _ := n.log.LastIndex()
	for i := first; i <= last; i++ {
		size, _ := entryBytes(n.log, i)
		bytes += size
	}
	return bytes
}

// The log kept 2,048 entries before a snapshot whatever their size: gigabytes, of timers that had all fired.
func TestTrailingLogIsBoundedInBytes(t *testing.T) {
	t.Parallel()
	for _, bound := range []struct{ bytes, entries int }{{200 * largeEntry, 200}, {largeEntry, 128}} {
		inBubble(t, 1, func(t *testing.T, c *cluster) {
			n := c.leader()
			for n.group.Status().Snapshot.Taken == 0 {
				n.forget()
				c.writeLarge(1)
				synctest.Wait()
			}
			if got := n.logBytes() / largeEntry; got < bound.entries-2 || got > bound.entries+2 {
				t.Errorf("with a bound of %d bytes %d entries stay, want %d", bound.bytes, got, bound.entries)
			}
		}, func(c *cluster) {
			c.config = func(c *Config) { c.SnapshotEntries, c.TrailingBytes = 300, int64(bound.bytes) }
		})
	}
}

// Only writes brought a cut of the log about, and a full disk refuses them: so it stayed full. Compact frees the log of
// an idle group on all replicas, and a leader that was deposed with entries in flight still comes back.
func TestCompactFreesTheLogOfAnIdleGroup(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		c.writeLarge(200)
		c.inStep()
		deposed := c.leader()
		c.cut(deposed)
		for range deposed.group.c.InFlight {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			_, _ = deposed.group.Propose(ctx, []string{"uncommitted"})
			cancel()
		}
		leader := c.leader(deposed)
		for _, n := range c.nodes {
			n.forget()
		}
		compact := func(s Shortage) {
			for range 4 {
				for _, n := range c.nodes {
					n.group.Compact(s)
				}
				time.Sleep(3 * time.Second)
			}
		}
		compact(Shortage{Local: true, FreeBytes: 100, StateBytes: 100})
		if taken := leader.group.Status().Snapshot.Taken; taken != 0 {
			t.Errorf("%d snapshots were taken that do not fit on the disk", taken)
		}
		compact(Shortage{Local: true, FreeBytes: 1 << 30})
		for _, n := range c.nodes {
			if got := n.logBytes(); n != deposed && got > 2*largeEntry {
				t.Errorf("the log of %s still has %d bytes", n.id, got)
			}
		}
		before := leader.group.Status()
		compact(Shortage{Local: true, FreeBytes: 1 << 30})
		if now := leader.group.Status(); now.LastIndex != before.LastIndex || now.Snapshot.Taken != before.Snapshot.Taken {
			t.Error("it goes on writing although there is nothing left to free")
		}
		c.heal()
		c.propose("last")
		c.inStep()
		if restored := deposed.group.Status().Snapshot.Restored; restored != 1 {
			t.Errorf("the deposed leader has installed %d snapshots, want 1", restored)
		}
	})
}

// The cache kept 16 entries of any size: 64 MiB on a node with 16 shards.
func TestLogCacheIsBoundedInBytes(t *testing.T) {
	t.Parallel()
	cache := &logCache{LogStore: raft.NewInmemStore(), readAhead: &readAhead{r: &replica{}}}
	for i, size := range []int{100, 100, 200 << 10, 100 << 10, 1 << 20, 100, 100 << 10, 100 << 10, 100 << 10} {
		index := uint64(i + 1)
		if err := cache.StoreLog(&raft.Log{Index: index, Data: make([]byte, size)}); err != nil {
			t.Fatal(err)
		}
		if cache.bytes > max(cachedBytes, size) || cache.entries[index%cachedEntries] == nil {
			t.Errorf("after entry %d it has %d bytes, or lacks that entry", index, cache.bytes)
		}
	}
	var evicted raft.Log
	if err := cache.GetLog(3, &evicted); err != nil || len(evicted.Data) != 200<<10 {
		t.Errorf("an entry that was evicted has %d bytes: %v", len(evicted.Data), err)
	}
}

// After a restart Raft read the whole log into memory while the replica waited for its turn to apply it. A node with a
// long log and little memory was killed at each start.
func TestReplayReadsLittleAhead(t *testing.T) {
	t.Parallel()
	turns := NewTurns(1)
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		n := c.leader()
		c.writeLarge(100)
		want := n.words.text()
		n.cancel()
		n.wg.Wait()
		n.restart()
		synctest.Wait()
		turns.acquire(0, nil) // another replica's
		time.Sleep(3 * time.Second)
		ahead := n.group.cache.readAhead
		ahead.mu.Lock()
		read := len(ahead.unapplied)
		ahead.mu.Unlock()
		if read < 16 || read > 20 {
			t.Errorf("%d entries wait in memory, want about one batch of 16", read)
		}
		turns.release()
		c.leader()
		if n.words.text() != want {
			t.Error("the state is not as it was")
		}
	}, func(c *cluster) {
		c.config = func(c *Config) { c.ReadAheadBytes = largeEntry }
		c.deps = func(d *Deps) { d.Turns = turns }
	})
}
