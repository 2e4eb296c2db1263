package raftfsm

import (
	"context"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

// HasCommands reports whether the data of a log entry has commands, and so may have payloads. An entry that cannot be
// read may have them too.
func HasCommands(data []byte) bool {
	e, err := DecodeEntry(data)
	return err != nil || len(e.Commands) > 0
}

// CompactStore removes from the files of the store what spills have deleted or replaced. It may take hours.
func (f *FSM) CompactStore(ctx context.Context) error {
	var store farstore.Store
	f.locked(func() { store = f.s.far.store })
	if store == nil {
		return nil
	}
	return store.Compact(ctx)
}
