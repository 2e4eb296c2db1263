package group

import (
	"context"
	"errors"
	"fmt"
	"sort"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/group/snapstore"
)

// What the state has deleted stays in the log, in the snapshots and in the state's own files. Only growth replaces
// these, so a quiet group would keep it for ever. Erase replaces them whatever their size.
//
// A replica cannot cut the entries that always stay before a snapshot (minTrailing), and it cannot ask for more. So the
// leader pads the log with empty entries once those are old, and each replica erases when it likes.

// These are parts of Config.EraseWithin.
const (
	// Erase cuts entries from this age on. Younger ones stay for followers that lag.
	cutAgeParts = 8
	// The leader pads the log behind entries of this age, so that it has done so when Erase needs it.
	padAgeParts = 16
	// The leader looks for such entries this often, and at least every upkeepEvery.
	padCheckParts = 64
)

// ErrNotCaughtUp says that Erase has to wait for entries from a leader.
var ErrNotCaughtUp = errors.New("the replica lacks entries of its leader")

// Erasable is a Machine whose deleted data can be erased. It calls NoteChange. Its Snapshot may be called beside Apply
// and Restore, and its Form makes an entry without commands (Entry.Behind).
type Erasable interface {
	// HasCommands reports whether the data of an entry may have something to erase.
	HasCommands(data []byte) bool
	// EraseFiles removes what is deleted from the files that the next snapshot attaches.
	EraseFiles(ctx context.Context) error
}

// CutAge is how long ago something must have been deleted for Erase to remove it.
func (c Config) CutAge() time.Duration { return c.EraseWithin / cutAgeParts }

// PadAge is how long a leader waits until it writes empty entries so that something can be erased.
func (c Config) PadAge() time.Duration { return c.EraseWithin / padAgeParts }

// NoteChange says that an entry may have deleted something from the state. Called by State.Apply, after the change.
func (r *replica) NoteChange() { r.changed.Store(true) }

// Erase removes from the replica's files what was deleted Config.CutAge ago or earlier. It writes
// nothing if the state has not changed since the last call, and the log has no old commands. A log that was given in
// Deps.Stores is only cut: its owner has to erase the deleted entries. Erase must not run beside itself.
func (r *replica) Erase(ctx context.Context) error {
	state, ok := r.state.(Erasable)
	if !ok {
		return nil
	}
	if !r.beginErasure() {
		return ErrNotCaughtUp
	}
	defer r.erasures.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.alive, cancel)()
	if err := r.erase(ctx, state); err != nil {
		if r.alive.Err() != nil {
			return ErrNotCaughtUp // it stops, and is erased when it runs again
		}
		return fmt.Errorf("erase %s: %w", r.c.Name, err)
	}
	return nil
}

// beginErasure keeps the files open until erasures.Done is called; false if the replica does not run.
func (r *replica) beginErasure() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.raft.Load() == nil || r.alive.Err() != nil {
		return false
	}
	r.erasures.Add(1)
	return true
}

// awaitErasure waits for Erase. It is called after beginStop.
func (r *replica) awaitErasure() {
	r.mu.Lock()
	erasures := &r.erasures // whoever has found the replica alive is counted by now
	r.mu.Unlock()
	erasures.Wait()
}

func (r *replica) erase(ctx context.Context, state Erasable) error {
	first, lastOld, err := r.oldEntries(r.c.CutAge())
	if err != nil {
		return err
	}
	cut, err := r.lastWithCommands(state, first, lastOld)
	if err != nil {
		return err
	}
	var covered uint64 // by the snapshot that the cut needs
	if cut > 0 {
		covered = cut + r.minTrailing()
	}
	if r.applied.Load() < max(covered, lastOld) || r.snapshots.isReceiving() {
		return ErrNotCaughtUp
	}
	if r.changed.Swap(false) || r.snapshotIndex() < covered {
		if err := r.replaceSnapshot(ctx, state); err != nil {
			r.changed.Store(true)
			return err
		}
	}
	if r.snapshotIndex() < covered {
		return ErrNotCaughtUp
	}
	if files, ok := r.stores.Snapshots.(*snapstore.Store); ok {
		if err := files.KeepNewest(); err != nil {
			return err
		}
	}
	if cut > 0 {
		if err := r.cache.cut(first, cut); err != nil {
			return fmt.Errorf("truncate the log: %w", err)
		}
	}
	if bolt, ok := r.stores.Log.(*boltLog); ok {
		return bolt.erase(ctx, r.Fail)
	}
	return nil
}

// oldEntries returns the first entry of the log, and the last that is older than an age; 0 if there is none.
func (r *replica) oldEntries(age time.Duration) (first, lastOld uint64, err error) {
	first, firstErr := r.disk.FirstIndex()
	last, lastErr := r.disk.LastIndex()
	if err := errors.Join(firstErr, lastErr); err != nil || first == 0 || last < first {
		return 0, 0, err
	}
	old := sort.Search(int(last-first+1), func(i int) bool {
		var entry raft.Log
		readErr := r.disk.GetLog(first+uint64(i), &entry)
		if readErr != nil && !errors.Is(readErr, raft.ErrLogNotFound) {
			err = readErr
		}
		return readErr == nil && !r.isOlder(&entry, age)
	})
	if old == 0 {
		return first, 0, err
	}
	return first, first + uint64(old) - 1, err
}

// isOlder reports whether an entry was appended longer ago than an age. One that a wrong clock has dated as far into
// the future counts as old.
func (r *replica) isOlder(entry *raft.Log, age time.Duration) bool {
	return r.d.Monotonic().Sub(entry.AppendedAt).Abs() > age
}

// lastWithCommands is the last entry from an index to another that has commands; 0 if there is none.
func (r *replica) lastWithCommands(state Erasable, from, to uint64) (uint64, error) {
	for index := to; index >= max(from, 1); index-- {
		var entry raft.Log
		err := r.disk.GetLog(index, &entry)
		if errors.Is(err, raft.ErrLogNotFound) {
			break // the log has been cut meanwhile
		}
		if err != nil {
			return 0, fmt.Errorf("read entry %d: %w", index, err)
		}
		if entry.Type == raft.LogCommand && state.HasCommands(entry.Data) {
			return index, nil
		}
	}
	return 0, nil
}

// replaceSnapshot takes a snapshot that has nothing of what was deleted before the call.
func (r *replica) replaceSnapshot(ctx context.Context, state Erasable) error {
	if err := state.EraseFiles(ctx); err != nil {
		return err
	}
	if done, err := r.rewriteRestored(ctx); done || err != nil {
		return err
	}
	if !r.snapshots.create(ctx) || r.poisoned.Load() != nil {
		return ErrNotCaughtUp // create has logged what is more than a transfer under way
	}
	return nil
}

// rewriteRestored takes a snapshot of a state that is still that of the start, which Raft refuses to do. The new snapshot
// has the index of the restored one, so Raft need not know of it. It reports false if the state has changed.
func (r *replica) rewriteRestored(ctx context.Context) (bool, error) {
	meta := r.untouched.Load()
	if meta == nil {
		return false, nil
	}
	select {
	case r.d.SnapshotSlots <- struct{}{}:
	case <-ctx.Done():
		return false, ctx.Err()
	}
	defer func() { <-r.d.SnapshotSlots }()
	snapshot, err := (&fsm{r: r}).Snapshot()
	if err != nil {
		return false, err
	}
	defer snapshot.Release()
	if r.untouched.Load() == nil {
		return false, nil
	}
	sink, err := r.stores.Snapshots.Create(
		meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, r.transport)
	if err != nil {
		return false, fmt.Errorf("create snapshot: %w", err)
	}
	if err := snapshot.Persist(sink); err != nil {
		return false, errors.Join(fmt.Errorf("write snapshot: %w", err), sink.Cancel())
	}
	return true, sink.Close()
}

// padOldEntries has a leader write empty entries behind old commands, until the context ends.
func (r *replica) padOldEntries(ctx context.Context, state Erasable) {
	ticker := time.NewTicker(min(r.c.EraseWithin/padCheckParts, upkeepEvery))
	defer ticker.Stop()
	var padded uint64 // the log was found to end with enough empty entries at this index
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		applied := r.applied.Load()
		if r.Epoch() == 0 || applied == padded {
			continue
		}
		oldest := r.firstTrailingCommand(state, applied)
		switch {
		case oldest == nil:
			padded = applied
		case r.isOlder(oldest, r.c.PadAge()):
			r.padTo(ctx, applied+r.minTrailing())
		}
	}
}

// firstTrailingCommand is the first entry with commands among those that would stay before a snapshot at an index; nil
// if there is none. It passes over entries that cannot be read, of which Erase tells.
func (r *replica) firstTrailingCommand(state Erasable, last uint64) *raft.Log {
	for index := last - min(last, r.minTrailing()) + 1; index <= last; index++ {
		entry := &raft.Log{}
		if r.disk.GetLog(index, entry) == nil && entry.Type == raft.LogCommand && state.HasCommands(entry.Data) {
			return entry
		}
	}
	return nil
}

// padTo writes empty entries until an index is applied, for as long as this replica leads.
func (r *replica) padTo(ctx context.Context, index uint64) {
	for r.Epoch() != 0 && r.applied.Load() < index {
		r.proposals.requestEntry()
		select {
		case <-time.After(padEvery):
		case <-ctx.Done():
			return
		}
	}
}
