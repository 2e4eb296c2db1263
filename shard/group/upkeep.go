package group

import (
	"context"
	"time"

	"github.com/carillon-timers/carillon/shard/group/snapstore"
)

// The state replaces its files as it compacts them, and the snapshots keep the old ones on the disk. That takes no
// entries, so the growth of the log does not tell. The number of links to each file does.

const (
	// upkeepEvery is how often a group looks for what it need not keep any more.
	upkeepEvery = 30 * time.Second
	// Files that the state has dropped may take one part in staleParts of the attached bytes.
	staleParts = 8
)

// attachment is about the files of the last snapshot that was taken or restored.
type attachment struct {
	bytes int64
	// copied of them were never shared with the state. The next snapshot has as many.
	copied int64
}

func (n *snapshots) attachedBytes() int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.attached.bytes
}

// upkeep cuts the log that was retained for a follower which has caught up since, and lets go of stale files.
func (n *snapshots) upkeep(ctx context.Context) {
	if n.attachedBytes() > 0 && n.r.retention.isRetaining() {
		n.trimLog(ctx)
	}
	n.dropStale()
}

// dropStale removes the older snapshots if they alone keep much on the disk, and asks for a new one if the newest does.
func (n *snapshots) dropStale() {
	newest, older := n.staleBytes()
	attached := n.attachedBytes()
	limit := max(attached/staleParts, worthFreeing)
	if attached == 0 {
		limit = 0 // the state has given up its files, so that the last of them go too
	} else if newest > limit {
		n.r.RequestSnapshot()
	}
	if files, ok := n.r.stores.Snapshots.(*snapstore.Store); ok && older > limit {
		if err := files.KeepNewest(); err != nil {
			n.r.log.Warn("failed to remove old snapshots", "error", err)
		}
	}
}

// staleBytes is what becomes free if the newest snapshot is replaced, and if the older ones are removed.
func (n *snapshots) staleBytes() (newest, older int64) {
	files, ok := n.r.stores.Snapshots.(*snapstore.Store)
	if !ok {
		return 0, 0
	}
	newest, older = files.UnsharedBytes()
	n.mu.Lock()
	defer n.mu.Unlock()
	return max(0, newest-n.attached.copied), older
}
