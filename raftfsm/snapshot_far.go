package raftfsm

import (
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
//	tombstones  runs of: position, 1 byte of flags, name behind its length, and with tombstoneHasTags its tags likewise
//
// The state hash in the trailer is that of table and store. Two replicas write equal bytes only if they have spilled alike.

// Flags of a tombstone.
const (
	tombstoneRecurs = 1 << iota
	tombstoneHasTags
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
	}
	return snap, err
}

// Attach makes the checkpoint of a snapshot from SnapshotToPersist in a new directory, if it has far timers.
func (s *Snapshot) Attach(dir string) error {
	if s.far.timers == 0 {
		return nil
	}
	var store farstore.Store
	s.f.locked(func() { store = s.pinned })
	if store == nil {
		return errors.New("the snapshot cannot be persisted any more")
	}
	defer s.f.locked(s.unpin)
	err := store.Checkpoint(dir)
	if errors.Is(err, farstore.ErrDamaged) {
		return s.far.fail(err)
	}
	return err
}

// unpin lets spills write again, once no other snapshot waits for its checkpoint. Called with mu held.
func (s *Snapshot) unpin() {
	if s.pinned == nil {
		return
	}
	s.pinned = nil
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
		NextWakeMs:   v.next.wake,
		NextAccepted: v.next.accepted,
		Strays:       v.strays,
		Tombstones:   uint64(len(v.tombstones)),
	}
}

func (v *farView) write(w *framing.Writer) error {
	for _, key := range slices.SortedFunc(maps.Keys(v.queues), queueKey.compare) {
		counts := v.queues[key]
		err := w.Message(kindFarQueue, &logv1.ColdQueue{
			Namespace:      key.namespace,
			Queue:          key.queue,
			Timers:         counts.timers,
			Paused:         counts.paused,
			Recurring:      counts.recurring,
			PayloadBytes:   counts.payloadBytes,
			AttributeBytes: counts.attributeBytes,
			LeadMs:         counts.lead,
			Shifting:       counts.shifting,
			Unindexed:      counts.unindexed,
			Counters:       v.counters[key].message(),
		})
		if err != nil {
			return err
		}
	}
	tombstones := w.NewRun(kindTombstones, maxSlab)
	for _, t := range v.tombstones {
		if err := tombstones.Reserve(positionBytes + 5 + len(t.name) + len(t.tags)); err != nil {
			return err
		}
		tombstones.Items = t.append(tombstones.Items)
	}
	return tombstones.Flush()
}

func (t *tombstone) append(b []byte) []byte {
	flags := byte(0)
	if t.recurs {
		flags |= tombstoneRecurs
	}
	if t.tags != "" {
		flags |= tombstoneHasTags
	}
	b = wire.AppendText(append(t.at.append(b), flags), t.name)
	if t.tags != "" {
		b = wire.AppendText(b, string(t.tags))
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
	s := d.s
	s.far.add(queueKey{namespace: m.Namespace, queue: m.Queue}, farCounts{
		timers:         m.Timers,
		paused:         m.Paused,
		recurring:      m.Recurring,
		payloadBytes:   m.PayloadBytes,
		attributeBytes: m.AttributeBytes,
		lead:           m.LeadMs,
		shifting:       m.Shifting,
		unindexed:      m.Unindexed,
	})
	s.payloads += m.PayloadBytes
	usage := s.usages.entry(m.Namespace)
	usage.timers += m.Timers
	usage.payloadBytes += m.PayloadBytes
	usage.attributeBytes += m.AttributeBytes
	return s.far.counters.restore(m)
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
		c.next = position{wake: m.NextWakeMs, accepted: m.NextAccepted}
		d.s.sum += m.Sum
	}
	return nil
}

// openCheckpoint gives a state that was read from a snapshot its store. The reader knows where the checkpoint is.
func (s *state) openCheckpoint(from io.Reader, stores farstore.Stores) (err error) {
	if s.far.timers == 0 {
		return nil
	}
	if stores == nil {
		return fmt.Errorf("the snapshot has %d timers on disk, and this replica has no store for them: %w",
			s.far.timers, ErrUnsupported)
	}
	attached, ok := from.(interface{ AttachedDir() string })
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
	err = scanFar(v, []byte(recordPrefix), prefixEnd(recordPrefix), func(c *farRecord) bool {
		if !hidden[c.name] {
			refused = visit(c.message())
		}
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
