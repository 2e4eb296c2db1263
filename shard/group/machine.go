package group

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/group/snapstore"
	"github.com/carillon-timers/carillon/shard/raftlib"
)

var errPoisoned = errors.New("the replica has stopped at an entry that it cannot apply")

// fsm is the raft.BatchingFSM of a replica: what Raft calls, from one goroutine but for Persist, for its State.
type fsm struct {
	r *replica
	// refused says which snapshots could not be restored at the start.
	refused []error
}

// Apply implements raft.FSM.
func (f *fsm) Apply(entry *raft.Log) any { return f.ApplyBatch([]*raft.Log{entry})[0] }

// ApplyBatch implements raft.BatchingFSM. As such it is given changes of the configuration too, so that a snapshot
// right after one can be taken. The answers are not used: waiters are completed by the proposer.
func (f *fsm) ApplyBatch(entries []*raft.Log) []any {
	r, bytes := f.r, 0
	if r.poisoned.Load() != nil {
		return make([]any, len(entries))
	}
	r.untouched.Store(nil)
	last := entries[len(entries)-1].Index
	err := r.disk.awaitFlushed(last, r.disk.quit)
	if err == nil && last <= r.lastIndexAtStart {
		if r.d.Turns.acquire(r.c.ID, r.stopping) {
			defer r.d.Turns.release()
		} else {
			err = errStopping
		}
	}
	if err != nil {
		r.poisoned.Store(&ApplyError{last, err}) // what comes later must not be applied without these
		return make([]any, len(entries))
	}
	for _, entry := range entries {
		switch entry.Type {
		case raft.LogConfiguration:
			r.applyConfiguration(entry.Index, raft.DecodeConfiguration(entry.Data))
		case raft.LogCommand:
			if err := r.state.Apply(entry); err != nil {
				broken := &ApplyError{entry.Index, err}
				r.poisoned.Store(broken)
				r.log.Error("failed to apply log entry; stopping the replica", "index", entry.Index, "error", err)
				r.Fail(broken)
				return make([]any, len(entries))
			}
		}
		bytes += len(entry.Data)
		r.applied.Store(entry.Index)
	}
	r.snapshots.countApplied(uint64(len(entries)), int64(bytes))
	return make([]any, len(entries))
}

// Snapshot implements raft.FSM.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.r.poisoned.Load() != nil {
		return nil, errPoisoned
	}
	snapshot, err := f.r.state.Snapshot()
	if err != nil {
		return nil, err
	}
	return &persisting{Snapshot: snapshot, r: f.r, restored: f.r.snapshots.info().Restored}, nil
}

// Restore implements raft.FSM: the state is replaced.
func (f *fsm) Restore(from io.ReadCloser) error {
	defer from.Close()
	f.r.untouched.Store(nil)
	opened, _ := raftlib.StoreReader(from).(*snapstore.Reader) // nil if the store is not one of files
	err := f.restore(from, opened)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("restore snapshot: %w", err)
	switch {
	case f.r.raft.Load() == nil:
		f.refused = append(f.refused, err)
	case opened != nil && opened.AttachedDir() != "":
		// The leader would send it again, which may take hours. But it has arrived as it was sent: the next start
		// restores it, or finds that it is damaged.
		f.r.poisoned.CompareAndSwap(nil, &ApplyError{Index: opened.Meta().Index, Cause: err})
		f.r.Fail(err)
	}
	return err
}

func (f *fsm) restore(state io.Reader, opened *snapstore.Reader) error {
	if opened != nil && opened.AttachedDir() != "" {
		state = attachedState{Reader: opened.State(), dir: opened.AttachedDir()}
	}
	index, err := f.r.state.Restore(state)
	if err != nil {
		return err
	}
	var size int64
	var attached attachment
	if opened != nil {
		meta := opened.Meta()
		if index > meta.Index {
			return fmt.Errorf("the snapshot's metadata says index %d, the state is that of %d", meta.Index, index)
		}
		index, size = meta.Index, meta.Size
		attached.bytes, attached.copied = opened.AttachedBytes()
		f.r.applyConfiguration(meta.ConfigurationIndex, meta.Configuration)
		if f.r.raft.Load() == nil {
			f.r.untouched.Store(&meta)
		}
	}
	if attached.bytes > 0 {
		f.r.NoteChange() // nobody knows what these files hold beside the state
	}
	f.r.applied.Store(index)
	f.r.snapshots.reset(size, attached)
	return nil
}

// Attacher is a Snapshot that may have files beside what it writes.
type Attacher interface {
	// Attach is called once, before WriteTo, with a directory that does not exist; it may leave it so. Otherwise it puts
	// plain files there, which are durable when it returns and never change.
	Attach(dir string) error
}

// Attached is implemented by the reader that State.Restore gets, if the snapshot has attached files. The reader gives
// the state alone.
type Attached interface {
	// AttachedDir has the files until Restore returns. They must not be changed.
	AttachedDir() string
}

// attachedState is what State.Restore gets of a snapshot with attached files.
type attachedState struct {
	io.Reader
	dir string
}

// AttachedDir implements Attached.
func (a attachedState) AttachedDir() string { return a.dir }
