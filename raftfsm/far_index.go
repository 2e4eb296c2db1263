package raftfsm

import (
	"context"
	"strings"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

// The records that were spilled below laneLevel have no keys in lanes. From that level on, Index adds them a stretch at a
// time, in the order of waking, and moves the cursor of the unindexed lane behind the stretch. It rewrites no record, and
// adding a key twice does no harm. The cursor is in the snapshot and the keys are in its checkpoint, so after a crash the
// work goes on from there.

// One call of Index reads at most so many records and bytes.
const (
	indexStepRecords = 32 << 10
	indexStepBytes   = 64 << 20
)

// indexed is a record that has got its keys.
type indexed struct {
	namespace string
	places    lanePlaces
	accepted  uint64
}

// Index does one step of the work that FarStats.NeedsIndex asks for. It must not run beside itself or Spill.
func (f *FSM) Index(ctx context.Context, progress Progress) error {
	f.mu.Lock()
	if err := f.poison; err != nil || !f.s.needsIndex() {
		f.mu.Unlock()
		return err
	}
	w, store, v := storeWrite{f: f, s: f.s, progress: progress}, f.s.far.store, f.viewFar()
	f.mu.Unlock()

	records, changes, end, err := readToIndex(v, progress)
	v.close()
	if err != nil {
		return err
	}
	if err = w.awaitCheckpoints(ctx, func() {}); err == nil {
		err = store.Write(w.rest, farstore.Sort(changes, w.rest))
	}
	if err != nil {
		return w.failure(err)
	}
	progress.Step(StepIndexWritten)
	c := &w.s.far
	f.locked(func() { c.generation++ })
	w.inSteps(len(records), func(i int) { c.enterLanes(records[i].namespace, records[i].places, records[i].accepted) })
	w.inSteps(1, func(int) {
		if c.unindexed.next.before(end) {
			f.moveOn(c.unindexed, end)
		}
	})
	return nil
}

// readToIndex makes the keys of the first records of the unindexed lane. end is the position of the first that it leaves.
func readToIndex(v *farView, pace Pace) (records []indexed, changes []farstore.Change, end position, err error) {
	var buffer farstore.Buffer
	var last indexed
	end, size := lastPosition, 0
	err = v.scan(appendRecordKey(nil, v.unindexed, ""), prefixEnd(recordPrefix), func(c *farRecord) bool {
		if len(records) == indexStepRecords || size >= indexStepBytes {
			end = c.at
			return false
		}
		places := c.lanePlaces()
		if c.profile.namespace != last.namespace || places.queue != last.places.queue { // most share the texts of the one before
			last.namespace, last.places.queue = strings.Clone(c.profile.namespace), strings.Clone(places.queue)
		}
		places.queue = last.places.queue
		records = append(records, indexed{namespace: last.namespace, places: places, accepted: c.record.accepted})
		changes, size = appendLaneChanges(changes, c, &buffer), size+c.size()
		if len(records)%moveStep == 0 {
			pace.Rest()
		}
		return true
	})
	return records, changes, end, err
}
