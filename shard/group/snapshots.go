package group

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/group/snapstore"
)

// snapshotRetry is how long a snapshot that could not be taken is put off: a change of the configuration or a transfer
// was under way.
const snapshotRetry = time.Second

// A group that is calm takes a snapshot once its log has calmPart of its threshold in bytes, so that a start reads
// little of it. It is calm if the log grew by less than calmGrowth of the threshold within calmTime.
const (
	calmPart   = 1.0 / 12
	calmGrowth = 1.0 / 64
	calmTime   = 5 * time.Second
)

// snapshots takes the group's snapshots: when the log has grown enough since the last, in turn with the other groups of
// the node, and never while leadership is being handed over.
type snapshots struct {
	r *replica // set before sharing
	// due says that the log has grown enough, or enough for a calm group, full that it has reached its threshold. Each
	// holds at most one signal.
	due, full chan struct{}

	mu sync.Mutex
	// What follows is guarded by mu.
	entries  uint64
	bytes    int64
	last     SnapshotInfo
	size     int64
	restored uint64
	// requested is true if a snapshot is to be taken, however little the log has grown.
	requested bool
	attached  attachment
	// receiving is true if attached files are coming from the leader. releaseSlot releases the slot of the last snapshot
	// that was begun, if that has not happened yet.
	receiving   bool
	releaseSlot func()
}

// SnapshotInfo is about the last snapshot that this replica took by itself since it was opened.
type SnapshotInfo struct {
	// Index is that of Raft's last snapshot, also one from before, or from the leader.
	Index uint64
	// At is when it was taken, Took how long that took, Bytes its size.
	At    time.Time
	Took  time.Duration
	Bytes int64
	// Taken counts those that were taken, Total is how long all of them took.
	Taken uint64
	Total time.Duration
	// Failed counts those that could not be taken, Restored those that were read: at the start, or from the leader.
	Failed, Restored uint64
	// LogBytes and LogEntries have come since.
	LogBytes   int64
	LogEntries uint64
}

func newSnapshots(r *replica) *snapshots {
	return &snapshots{r: r, due: make(chan struct{}, 1), full: make(chan struct{}, 1)}
}

// RequestSnapshot has a snapshot taken soon, in turn with the node's other groups, even if nothing was applied since the
// last one. It does not wait. Requests that come before the snapshot begins are served together. A replica that has
// applied nothing since it was opened takes none.
func (r *replica) RequestSnapshot() {
	n := r.snapshots
	n.mu.Lock()
	n.requested = true
	n.mu.Unlock()
	signal(n.full)
	signal(n.due)
}

// countApplied counts what was applied.
func (n *snapshots) countApplied(entries uint64, bytes int64) {
	n.mu.Lock()
	n.entries += entries
	n.bytes += bytes
	n.mu.Unlock()
	isFull, part := n.logFill()
	if isFull {
		signal(n.full)
	}
	if isFull || part >= calmPart {
		signal(n.due)
	}
}

// logFill reports whether the log has reached its threshold since the last snapshot, or one is requested, and which part
// of the threshold the log's bytes have.
func (n *snapshots) logFill() (isFull bool, part float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.requested || n.growthRatio() >= 1, n.bytesRatio()
}

// bytesRatio is how much of their threshold the bytes of the log have reached. Called with mu held.
func (n *snapshots) bytesRatio() float64 {
	return float64(n.bytes) / float64(max(n.r.c.SnapshotBytes, n.size))
}

// growthRatio is how many times the log has reached its threshold since the last snapshot. The threshold grows with the
// snapshot, once that is larger than SnapshotBytes: so what a snapshot costs for each entry does not grow with the
// state. Called with mu held.
func (n *snapshots) growthRatio() float64 {
	c := &n.r.c
	grown := max(float64(n.entries)/float64(c.SnapshotEntries), float64(n.bytes)/float64(c.SnapshotBytes))
	return grown / max(1, float64(n.size)/float64(c.SnapshotBytes))
}

// haste is how many times faster than its rate a snapshot is to be written: once the log has twice the bytes of its
// threshold, in proportion to them. Many small entries are no reason: they take little room, and little time to read.
func (n *snapshots) haste() float64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return min(max(n.bytesRatio()/2, 1), persistHaste)
}

// reset: a snapshot with a state of so many bytes was restored.
func (n *snapshots) reset(size int64, attached attachment) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.entries, n.bytes, n.size = 0, 0, size
	n.attached = attached
	n.restored++
}

// errSuperseded ends a snapshot of a state that has been replaced. Raft would take it for its newest, forget the one
// that it has installed, and need that again.
var errSuperseded = errors.New("a snapshot of the leader has been installed meanwhile")

// recordWritten: a snapshot was written, which was begun after so many had been restored.
func (n *snapshots) recordWritten(size int64, attached attachment, restored uint64) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.restored != restored {
		return errSuperseded
	}
	n.size, n.attached = size, attached
	return nil
}

func (n *snapshots) info() SnapshotInfo {
	n.mu.Lock()
	defer n.mu.Unlock()
	info := n.last
	info.LogBytes, info.LogEntries, info.Restored = n.bytes, n.entries, n.restored
	return info
}

// run takes snapshots until the context ends.
func (n *snapshots) run(ctx context.Context) {
	upkeep := time.NewTicker(upkeepEvery)
	defer upkeep.Stop()
	for {
		select {
		case <-n.due:
		case <-upkeep.C:
			n.upkeep(ctx)
			continue
		case <-ctx.Done():
			return
		}
		for n.awaitDue(ctx) {
			if n.create(ctx) {
				n.trimLog(ctx)
				n.dropStale()
				break
			}
			select {
			case <-time.After(snapshotRetry):
			case <-ctx.Done():
			}
		}
	}
}

// trimLog bounds the bytes of the entries that Raft has left before a snapshot. The bound grows with the snapshot,
// since a follower that is sent one needs all that was written meanwhile.
func (n *snapshots) trimLog(ctx context.Context) {
	_, size := n.sinceLast()
	if err := n.r.trim(max(n.r.c.TrailingBytes, size), true); err != nil && ctx.Err() == nil {
		n.r.log.Warn("failed to compact raft log", "error", err)
	}
}

// sinceLast is how many entries were applied since the last snapshot, and the size of that.
func (n *snapshots) sinceLast() (entries uint64, size int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.entries, n.size
}

// awaitDue returns when it is time for a snapshot: false if that was asked for before the last one, or the context has
// ended.
func (n *snapshots) awaitDue(ctx context.Context) bool {
	for before := math.Inf(-1); ctx.Err() == nil; {
		isFull, part := n.logFill()
		switch {
		case isFull:
			return true
		case part < calmPart:
			return false
		case part-before < calmGrowth:
			return true
		}
		before = part
		select {
		case <-time.After(calmTime):
		case <-n.full:
			before = math.Inf(-1) // it may have been said before the last one
		case <-ctx.Done():
		}
	}
	return false
}

// create takes a snapshot; false if it has to be tried again.
func (n *snapshots) create(ctx context.Context) bool {
	select {
	case n.r.d.SnapshotSlots <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	releaseSlot := sync.OnceFunc(func() { <-n.r.d.SnapshotSlots })
	defer releaseSlot()
	n.mu.Lock()
	if n.receiving || n.r.leadership.transferring.Load() {
		n.mu.Unlock()
		return false
	}
	n.releaseSlot = releaseSlot
	entries, bytes, requested := n.entries, n.bytes, n.requested
	n.requested = false
	n.mu.Unlock()
	start := n.r.d.Monotonic()
	// This future always resolves: Raft's snapshot goroutine answers what it has taken, and Persist ends when the
	// replica stops.
	err := n.r.raft.Load().Snapshot().Error()
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot):
		// What came while it was written counts for the next one.
		n.entries, n.bytes = n.entries-min(entries, n.entries), n.bytes-min(bytes, n.bytes)
		n.last.At, n.last.Took, n.last.Bytes = n.r.d.Now(), n.r.d.Monotonic().Sub(start), n.size
		if err == nil {
			n.last.Taken++
			n.last.Total += n.last.Took
		}
		return true
	case n.r.poisoned.Load() != nil:
		return true
	}
	n.last.Failed++
	n.requested = n.requested || requested
	if ctx.Err() == nil {
		n.r.log.Warn("failed to take snapshot; retrying", "error", err)
	}
	return false
}

// startError is the error of a start that failed with cause: a *DamagedError if no snapshot can be read, or none from
// which the log goes on. Raft tells the reasons to its log alone. What the system says of a file that is there may
// pass, and is no damage.
func (r *replica) startError(cause error, refused []error) error {
	list, err := r.stores.Snapshots.List()
	if err != nil {
		return fmt.Errorf("start Raft: list snapshots: %w", err)
	}
	why := slices.Clone(refused)
	for _, snapshot := range list {
		_, content, err := r.stores.Snapshots.Open(snapshot.ID)
		if err == nil {
			err = content.Close()
		}
		if err != nil {
			why = append(why, fmt.Errorf("%s: %w", snapshot.ID, err))
		}
	}
	missing := errors.Is(cause, raft.ErrLogNotFound)
	if missing {
		cause = fmt.Errorf("the log does not reach back to the newest snapshot that can be read: %w", cause)
	}
	damaged := missing || len(list) > 0 && len(why) == len(list)
	for _, err := range why {
		if isTransient(err) {
			damaged = false
		}
		cause = fmt.Errorf("%w; %w", cause, err)
	}
	if !damaged {
		return fmt.Errorf("start Raft: %w", cause)
	}
	return &DamagedError{
		Path:      snapstore.Dir(r.c.Dir),
		Cause:     fmt.Errorf("%w; a snapshot of another node can take its place", cause),
		Snapshots: true,
	}
}

// isTransient reports whether an error is the system's, such as a full disk or too many open files, and tells nothing
// of what the files hold.
func isTransient(err error) bool {
	var damaged *DamagedError
	if errors.As(err, &damaged) || errors.Is(err, fs.ErrNotExist) {
		return false
	}
	var ofPath *fs.PathError
	var errno syscall.Errno
	return errors.As(err, &ofPath) || errors.As(err, &errno)
}
