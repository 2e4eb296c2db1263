package raftfsm

import "github.com/carillon-timers/carillon/raftfsm/farstore"

// storeChanges are the keys of one write to the store, in a run for each prefix.
type storeChanges struct {
	records, summaries, tags, lanes, recurring []farstore.Change
	buffer                                     farstore.Buffer
	// hasLanes is false below laneLevel.
	hasLanes bool
	// rest is called after each moveStep of timers.
	rest func()
}

// newStoreChanges makes room for so many timers, for the store of a feature level.
func newStoreChanges(timers int, level uint32, rest func()) *storeChanges {
	w := &storeChanges{hasLanes: level >= laneLevel, rest: rest}
	w.records, w.summaries = make([]farstore.Change, 0, timers), make([]farstore.Change, 0, timers)
	if w.hasLanes {
		w.lanes = make([]farstore.Change, 0, timers)
	}
	return w
}

// set writes all keys of a timer.
func (w *storeChanges) set(c *farRecord) {
	keys := tombstone{name: c.name, at: c.at, tags: c.tags(), recurs: c.recurs()}
	w.add(&keys, w.buffer.Add(c.appendValue), w.buffer.Add(c.appendSummary), tagValue)
	if w.hasLanes {
		w.lanes = appendLaneChanges(w.lanes, c, &w.buffer)
	}
}

// delete deletes the keys that a tombstone hides, unless they are set too.
func (w *storeChanges) delete(t *tombstone) {
	w.add(t, nil, nil, nil)
	if !w.hasLanes {
		return
	}
	namespace, id := splitFarName(t.name)
	for lane, at := range t.lanes.each(namespace, t.at.accepted) {
		e := laneEntry{lane: lane, at: at, id: id}
		w.lanes = append(w.lanes, farstore.Change{Key: w.buffer.Add(e.appendKey)})
	}
}

// add gives values to the keys of a tombstone, but for those in lanes.
func (w *storeChanges) add(t *tombstone, record, summary, tagged []byte) {
	key := w.buffer.Add(func(b []byte) []byte { return appendRecordKey(b, t.at, t.name) })
	w.records = append(w.records, farstore.Change{Key: key, Value: record})
	w.summaries = append(w.summaries, farstore.Change{Key: w.buffer.Key(summaryPrefix, t.name), Value: summary})
	if t.recurs {
		w.recurring = append(w.recurring, farstore.Change{Key: w.buffer.Key(recurringPrefix, t.name), Value: summary})
	}
	for tag := range t.tags.each() {
		key := w.buffer.Add(func(b []byte) []byte { return appendTagKey(b, tag, t.name) })
		w.tags = append(w.tags, farstore.Change{Key: key, Value: tagged})
	}
	if len(w.records)%moveStep == 0 {
		w.rest()
	}
}

// appendLaneChanges sets the keys that a timer has in lanes.
func appendLaneChanges(changes []farstore.Change, c *farRecord, buffer *farstore.Buffer) []farstore.Change {
	for lane, at := range c.eachLane() {
		e := c.laneEntry(lane, at)
		changes = append(changes, farstore.Change{Key: buffer.Add(e.appendKey), Value: buffer.Add(e.appendValue)})
	}
	return changes
}

func (w *storeChanges) writeTo(store farstore.Store) error {
	runs := [][]farstore.Change{w.records, w.summaries, w.tags, w.lanes, w.recurring}
	for i, run := range runs {
		runs[i] = farstore.Sort(run, w.rest)
	}
	return store.Write(w.rest, runs...)
}
