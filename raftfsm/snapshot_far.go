package raftfsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/raftfsm/internal/framing"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// A snapshot does not write far timers again: a checkpoint of the store lies beside it. Its header then has a
// ColdSummary, and these messages come next:
//
//	far queues  one ColdQueue each, by namespace and queue
//	tombstones  runs of: position, 1 byte of flags, name behind its length, with tombstoneHasTags its tags likewise, and
//	            with tombstoneHasLanes the queue likewise, the class in 1 byte, and wake time and alarm as varints
//	lanes       one ColdLane each, by namespace, queue and class
//
// The state hash in the trailer is that of table and store. Two replicas write equal bytes only if they have spilled alike.

// Flags of a tombstone.
const (
	tombstoneRecurs = 1 << iota
	tombstoneHasTags
	tombstoneHasLanes
)

// SnapshotToPersist is Snapshot for one that is to be restored. No spill writes to the store until Attach or Release has
// been called. Its far timers cannot be exported.
func (f *FSM) SnapshotToPersist() (*Snapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	snap, err := f.snapshot(f.describeFar)
	if c := &f.s.far; err == nil && c.timers > 0 {
		if c.pins == 0 {
			c.unpinned = make(chan struct{})
		}
		c.pins++
		snap.pinned = c.store
		f.unattached = append(f.unattached, snap)
	}
	return snap, err
}

// Attach makes the checkpoint of a snapshot from SnapshotToPersist in a new directory, if it has far timers.
func (s *Snapshot) Attach(dir string) error {
	if s.far.timers == 0 {
		return nil
	}
	var store farstore.Store
	s.f.locked(func() {
		store = s.pinned
		s.leaveUnattached()
	})
	if store == nil {
		return errors.New("the snapshot was released, or gave way to a spill")
	}
	defer s.f.locked(s.unpin)
	err := store.Checkpoint(dir)
	if errors.Is(err, farstore.ErrDamaged) {
		return s.far.fail(err)
	}
	return err
}

// AbandonSnapshots lets spills write although snapshots have not begun their checkpoints. Attach then fails for those. It is
// for an owner that waits for a spill, while such a snapshot may wait for the owner.
func (f *FSM) AbandonSnapshots() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for len(f.unattached) > 0 {
		f.unattached[0].unpin()
	}
}

// leaveUnattached is called with mu held.
func (s *Snapshot) leaveUnattached() {
	s.f.unattached = slices.DeleteFunc(s.f.unattached, func(other *Snapshot) bool { return other == s })
}

// unpin lets spills write again, once no other snapshot waits for its checkpoint. Called with mu held.
func (s *Snapshot) unpin() {
	if s.pinned == nil {
		return
	}
	s.pinned = nil
	s.leaveUnattached()
	c := &s.far.s.far
	c.pins--
	if c.pins == 0 {
		close(c.unpinned)
	}
}

// summary is the part of a snapshot's header that is about the store; nil if there are no far timers.
func (v *farView) summary() *logv1.ColdSummary {
	if v.timers == 0 {
		return nil
	}
	return &logv1.ColdSummary{
		Timers:       uint64(v.timers),
		Sum:          v.sum,
		NextWakeMs:   v.unindexed.wake,
		NextAccepted: v.unindexed.accepted,
		Strays:       v.strays,
		Tombstones:   uint64(len(v.tombstones)),
	}
}

func (v *farView) write(w *framing.Writer, level uint32) error {
	for _, key := range slices.SortedFunc(maps.Keys(v.queues), queueKey.compare) {
		counts := v.queues[key]
		err := w.Message(kindFarQueue, &logv1.ColdQueue{
			Namespace:        key.namespace,
			Queue:            key.queue,
			Timers:           counts.timers,
			Paused:           counts.paused,
			Recurring:        counts.recurring,
			PayloadBytes:     counts.payloadBytes,
			AttributeBytes:   counts.attributeBytes,
			LeadMs:           counts.lead,
			Shifting:         counts.shifting,
			Unindexed:        counts.untagged,
			Counters:         v.counters[key].message(),
			Frozen:           counts.frozen,
			Failing:          counts.health.Failing,
			FailingSchedules: counts.health.FailingSchedules,
			Missed:           counts.health.Missed,
			Cancelled:        counts.cancelled,
			LastFailureMs:    counts.lastFailure,
		})
		if err != nil {
			return err
		}
	}
	tombstones := w.NewRun(kindTombstones, maxSlab)
	for _, t := range v.tombstones {
		if level < laneLevel {
			t.lanes = lanePlaces{}
		}
		if err := tombstones.Reserve(tombstoneFixedBytes + len(t.name) + len(t.tags) + len(t.lanes.queue)); err != nil {
			return err
		}
		tombstones.Items = t.append(tombstones.Items)
	}
	if err := tombstones.Flush(); err != nil || v.timers == 0 {
		return err
	}
	return v.writeLanes(w)
}

func (v *farView) writeLanes(w *framing.Writer) error {
	for _, key := range slices.SortedFunc(maps.Keys(v.cursors), laneKey.compare) {
		err := w.Message(kindFarLane, &logv1.ColdLane{
			Namespace:    key.namespace,
			Queue:        key.queue,
			Class:        uint32(key.class),
			NextWakeMs:   v.cursors[key].wake,
			NextAccepted: v.cursors[key].accepted,
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// tombstoneFixedBytes bounds what a tombstone takes in a snapshot beside its texts.
const tombstoneFixedBytes = positionBytes + 8 + 2*binary.MaxVarintLen64

func (t *tombstone) append(b []byte) []byte {
	flags := byte(0)
	if t.recurs {
		flags |= tombstoneRecurs
	}
	if t.tags != "" {
		flags |= tombstoneHasTags
	}
	if t.lanes.queue != "" {
		flags |= tombstoneHasLanes
	}
	b = wire.AppendText(append(t.at.append(b), flags), t.name)
	if t.tags != "" {
		b = wire.AppendText(b, string(t.tags))
	}
	if t.lanes.queue != "" {
		b = append(wire.AppendText(b, t.lanes.queue), byte(t.lanes.class))
		b = binary.AppendVarint(binary.AppendVarint(b, t.lanes.wake), t.lanes.alarm)
	}
	return b
}

// eachTombstone reads a run of tombstones.
func eachTombstone(b []byte, visit func(tombstone)) error {
	return readable(kindTombstones, func() error {
		for len(b) > 0 {
			flags := b[positionBytes]
			t := tombstone{at: positionFrom(b), recurs: flags&tombstoneRecurs != 0}
			t.name, b = wire.CutText(b[positionBytes+1:])
			t.name = strings.Clone(t.name)
			if flags&tombstoneHasTags != 0 {
				var tags string
				tags, b = wire.CutText(b)
				t.tags = tagList(strings.Clone(tags))
			}
			if flags&tombstoneHasLanes != 0 {
				t.lanes.queue, b = wire.CutText(b)
				t.lanes.queue, t.lanes.class = strings.Clone(t.lanes.queue), laneClass(b[0])
				t.lanes.wake, b = wire.CutVarint(b[1:])
				t.lanes.alarm, b = wire.CutVarint(b)
			}
			visit(t)
		}
		return nil
	})
}

// farQueue takes over the counts of a queue.
func (d *snapshotLoader) farQueue(m *logv1.ColdQueue) error {
	if m.Timers <= 0 || m.Namespace == "" {
		return fmt.Errorf("queue %q of namespace %q has %d far timers: %w", m.Queue, m.Namespace, m.Timers, ErrCorrupt)
	}
	key, counts := queueKey{namespace: m.Namespace, queue: m.Queue}, farCounts{
		timers:         m.Timers,
		paused:         m.Paused,
		frozen:         m.Frozen,
		recurring:      m.Recurring,
		payloadBytes:   m.PayloadBytes,
		attributeBytes: m.AttributeBytes,
		health:         QueueHealth{Failing: m.Failing, FailingSchedules: m.FailingSchedules, Missed: m.Missed},
		cancelled:      m.Cancelled,
		shifting:       m.Shifting,
		untagged:       m.Unindexed,
		lead:           m.LeadMs,
		lastFailure:    m.LastFailureMs,
	}
	d.s.far.add(key, counts)
	d.s.countFarIn(key, counts)
	return d.s.far.counters.restore(m)
}

// countFarIn is countIn for records that come with the store, but for their part of the state hash. It keeps the key.
func (s *state) countFarIn(key queueKey, counts farCounts) {
	s.payloads += counts.payloadBytes
	usage := s.usages.entry(key.namespace)
	usage.timers += counts.timers
	usage.payloadBytes += counts.payloadBytes
	usage.attributeBytes += counts.attributeBytes
	s.countHealth(key, counts.health)
	if kindOf(key.namespace).isSideRecord() {
		s.sideRecords.add(key.namespace, Usage{Timers: counts.timers}, counts.cancelled)
	} else {
		s.countParked(key.namespace, int(counts.paused))
	}
}

// farLane takes over the cursor of a lane.
func (d *snapshotLoader) farLane(m *logv1.ColdLane) error {
	key := laneKey{queueKey: queueKey{namespace: m.Namespace, queue: m.Queue}, class: laneClass(m.Class)}
	if m.Namespace == "" || m.Class > uint32(spawnClass) || d.s.far.lanes[key] != nil {
		return fmt.Errorf("lane %d of queue %q of namespace %q is invalid, or comes twice: %w", m.Class, m.Queue, m.Namespace, ErrCorrupt)
	}
	next := position{wake: m.NextWakeMs, accepted: m.NextAccepted}
	d.s.far.moveBack(d.s.far.openLane(key, next), next)
	return nil
}

// closeFar takes over the summary, once the messages that it counts have been read.
func (d *snapshotLoader) closeFar() error {
	c, m := &d.s.far, d.header.Cold
	if uint64(c.timers) != m.GetTimers() || uint64(len(c.tombstones)) != m.GetTombstones() {
		return fmt.Errorf("%d far timers and %d tombstones are not what the header counts: %w",
			c.timers, len(c.tombstones), ErrCorrupt)
	}
	if m != nil {
		c.sum = m.Sum
		c.strays = m.Strays
		c.moveBack(c.unindexed, position{wake: m.NextWakeMs, accepted: m.NextAccepted})
		d.s.sum += m.Sum
	}
	return nil
}

// openCheckpoint gives the state its store, unless it has one or needs none. The reader knows where the checkpoint is.
func (d *snapshotLoader) openCheckpoint() (err error) {
	s, stores := d.s, d.o.Far.Stores
	if s.far.timers == 0 || s.far.store != nil {
		return nil
	}
	if stores == nil {
		return fmt.Errorf("the snapshot has %d timers on disk, and this replica has no store for them: %w",
			s.far.timers, ErrUnsupported)
	}
	attached, ok := d.from.(interface{ AttachedDir() string })
	if !ok {
		return fmt.Errorf("the files with %d timers of the snapshot are missing: %w", s.far.timers, ErrCorrupt)
	}
	s.far.store, err = stores.Open(attached.AttachedDir())
	if errors.Is(err, farstore.ErrDamaged) {
		return fmt.Errorf("%w: %w", err, ErrCorrupt)
	}
	return err
}

// InspectFar gives the far timers of a snapshot as records, in the order in which they wake. The store is one that was
// opened from the snapshot's checkpoint.
func InspectFar(snapshot io.Reader, store farstore.Store, visit func(proto.Message) error) error {
	in, err := framing.NewReader(snapshot, packedVersion)
	hidden := map[string]bool{}
	for kind := kindHeader; err == nil && rank(kind) <= rank(kindTombstones); {
		var body []byte
		kind, body, err = in.Next()
		if err == nil && kind == kindTombstones {
			err = eachTombstone(body, func(t tombstone) { hidden[t.name] = true })
		}
	}
	if err != nil {
		return err
	}
	v := store.View()
	defer v.Close()
	var refused error
	hides := func(name string) bool { return hidden[name] }
	err = scanFar(v, []byte(recordPrefix), prefixEnd(recordPrefix), hides, func(c *farRecord) bool {
		refused = visit(c.message())
		return refused == nil
	})
	return errors.Join(err, refused)
}

// message is the timer as a message that shares no memory with it.
func (c *farRecord) message() *logv1.Record {
	var v view
	r := v.add(c)
	return new(recordMessage).of(&v, &r)
}
