package raftfsm

import (
	"fmt"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Each purge began at the first letter, and passed under the lock all that had gone since the last spill.
func TestPurgesDoNotReadWhatEarlierOnesHaveDropped(t *testing.T) {
	t.Parallel()
	const letters, limit = 120, 4
	for _, queue := range []string{"", "q"} {
		b := newBacklogLeader(t, NewestLevel)
		for i := range letters {
			id := fmt.Sprint("t", i)
			dies := retry(id, b.must(OK, schedule(id, 0)).Revision, 0, b.epoch)
			dies.GetRetry().Dead = true
			b.must(OK, dies)
		}
		b.spill(nil)
		keys := 0
		b.f.s.far.store = countingStore{Store: b.f.s.far.store, keys: &keys}
		purge := &Command{Kind: &logv1.Command_Purge{Purge: &logv1.Purge{Queue: queue, Limit: limit}}}
		for range letters / limit {
			data := EncodeEntry(&logv1.Entry{Epoch: b.epoch, ClockMs: b.now, Commands: []*Command{purge}}, nil)
			must(b.f.Apply(b.next, data)) // without the check, which scans too
			b.next++
		}
		if left := b.f.Stats().Dead; left > 0 || keys > 6*letters {
			t.Errorf("queue %q: %d keys were read for %d letters, and %d are left", queue, keys, letters, left)
		}
	}
}
