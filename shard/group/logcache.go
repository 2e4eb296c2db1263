package group

import (
	"sync"

	"github.com/hashicorp/raft"
)

// A logCache keeps at most cachedEntries entries, and at most cachedBytes of them unless the newest alone is larger.
const (
	cachedEntries = 16
	cachedBytes   = 256 << 10
)

// logCache is the log as Raft sees it, with the newest entries in memory. Raft's own cache counts entries only: full
// ones would take 4 MiB in each group, and stay for as long as the group is idle.
type logCache struct {
	raft.LogStore
	// These are set before sharing.
	readAhead *readAhead
	retention *retention

	mu      sync.RWMutex
	entries [cachedEntries]*raft.Log // by index, modulo their number; guarded by mu
	bytes   int                      // of their data; guarded by mu
}

// GetLog implements raft.LogStore.
func (c *logCache) GetLog(index uint64, entry *raft.Log) error {
	c.readAhead.wait(index)
	c.mu.RLock()
	cached := c.entries[index%cachedEntries]
	c.mu.RUnlock()
	if cached != nil && cached.Index == index {
		*entry = *cached
	} else if err := c.LogStore.GetLog(index, entry); err != nil {
		return err
	}
	c.readAhead.recordRead(entry)
	return nil
}

// StoreLog implements raft.LogStore.
func (c *logCache) StoreLog(entry *raft.Log) error { return c.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (c *logCache) StoreLogs(entries []*raft.Log) error {
	if err := c.LogStore.StoreLogs(entries); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, entry := range entries {
		c.evict(entry.Index)
		c.entries[entry.Index%cachedEntries] = entry
		c.bytes += len(entry.Data)
		for i := uint64(1); i < cachedEntries && c.bytes > cachedBytes; i++ {
			c.evict(entry.Index + i) // the place after the newest is that of the oldest
		}
	}
	return nil
}

// evict empties the place of an index. Called with mu held.
func (c *logCache) evict(index uint64) {
	if old := c.entries[index%cachedEntries]; old != nil {
		c.bytes -= len(old.Data)
		c.entries[index%cachedEntries] = nil
	}
}

// DeleteRange implements raft.LogStore. Raft cuts the tail of the log where it conflicts with the leader's, and the head
// after a snapshot; of the head there stays what is retained for followers.
func (c *logCache) DeleteRange(first, last uint64) error {
	end, err := c.LastIndex()
	if err != nil {
		return err
	}
	if last < end {
		last = c.retention.limitCut(last)
	}
	return c.cut(first, last)
}

// cut deletes the entries from an index to another, if there are any.
func (c *logCache) cut(first, last uint64) error {
	if last < first {
		return nil
	}
	c.mu.Lock()
	clear(c.entries[:])
	c.bytes = 0
	c.mu.Unlock()
	return c.LogStore.DeleteRange(first, last)
}
