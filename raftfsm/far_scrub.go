package raftfsm

import (
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// Nobody reads a far timer until it is due, and by then a second replica may have lost it too. A scrub reads them all.
// The store checks its own checksums first; the scrub then finds what those cannot, such as a record that is missing.

// Scrub reads the whole store and compares it with the state hash. If they differ the replica stops, and the error wraps
// farstore.ErrDamaged. pace is told the size of each read, without the lock; the scrub ends if it returns false.
func (f *FSM) Scrub(pace func(bytes int) bool) error {
	f.mu.Lock()
	if f.poison != nil {
		f.mu.Unlock()
		return nil
	}
	v := f.viewFar()
	v.cursors = f.s.far.cursors()
	f.mu.Unlock()
	defer v.close()
	if v.store != nil {
		if err := v.store.Verify(pace); err != nil {
			return v.fail(err)
		}
	}
	s := scrub{view: v}
	for _, keys := range []struct {
		prefix string
		check  func(*farRecord)
	}{
		{prefix: recordPrefix, check: s.record},
		{prefix: summaryPrefix, check: func(c *farRecord) { s.summaries -= s.hash(c, c.appendValue) }},
		{prefix: recurringPrefix, check: func(c *farRecord) { s.recurring -= s.hash(c, c.appendValue) }},
	} {
		wanted := true
		err := v.each(keys.prefix, func(c *farRecord) bool {
			keys.check(c)
			wanted = pace(len(s.scratch) + len(c.body.payload))
			return wanted
		})
		if err != nil || !wanted {
			return err
		}
	}
	if wanted, err := s.readTags(pace); err != nil || !wanted {
		return err
	}
	if wanted, err := s.readLanes(pace); err != nil || !wanted {
		return err
	}
	if s.strays == 0 {
		v.foundNoStrays()
	}
	return v.fail(s.verdict())
}

// scrub is what a call of Scrub has found so far.
type scrub struct {
	view *farView
	// timers and sum are those of the records. passed counts those that the loader would never come to, strays those of
	// another shard.
	timers, passed, strays int
	sum                    uint64
	// summaries and recurring are the hashes of the summaries that the records call for, less those that were found.
	summaries, recurring uint64
	// tags and lanes are the same for their keys.
	tags, lanes uint64
	scratch     []byte
}

func (s *scrub) record(c *farRecord) {
	s.timers++
	s.sum += c.sum(&s.scratch)
	isStray := !s.view.part.has(c)
	if isStray {
		s.strays++
	}
	for lane, at := range c.eachLane() {
		if !s.view.mustBeInLanes(c.at, c.profile.namespace, c.body.id) {
			break
		}
		e := c.laneEntry(lane, at)
		s.lanes += s.hashEntry(&e)
		if cursor, ok := s.view.cursors[lane]; !isStray && (!ok || at.before(cursor)) {
			s.passed++
		}
	}
	summary := s.hash(c, c.appendSummary)
	s.summaries += summary
	if c.recurs() {
		s.recurring += summary
	}
	for tag := range c.tags().each() {
		var key [2 + tagBytes + MaxNamespaceBytes + 1 + MaxIDBytes]byte
		s.tags += xxhash.Sum64(appendTagKey(key[:0], tag, c.name))
	}
}

// readTags reads the keys of the tags, without the summaries that they stand for.
func (s *scrub) readTags(pace func(bytes int) bool) (wanted bool, err error) {
	v, wanted := s.view, true
	if v.store == nil {
		return true, nil
	}
	err = v.store.Scan([]byte(tagPrefix), prefixEnd(tagPrefix), func(key, _ []byte) bool {
		if !v.hides(nameInKey(key)) {
			s.tags -= xxhash.Sum64(key)
		}
		wanted = pace(len(key))
		return wanted
	})
	return wanted, v.fail(err)
}

// mustBeInLanes reports whether a record is known to have keys in lanes. One of the unindexed lane may have them or not.
// So may a timer that a split has given away, since the loader passes over it there.
func (v *farView) mustBeInLanes(at position, namespace, id string) bool {
	return at.before(v.unindexed) && (kindOf(namespace) != timerRecord || v.part.Has(namespace, id))
}

// readLanes reads the keys of the lanes.
func (s *scrub) readLanes(pace func(bytes int) bool) (wanted bool, err error) {
	v, wanted := s.view, true
	if v.store == nil {
		return true, nil
	}
	err = scanLaneKeys(v.store, []byte(lanePrefix), prefixEnd(lanePrefix), func(e *laneEntry) bool {
		if v.mustBeInLanes(e.recordAt(), e.lane.namespace, e.id) && !v.hides(e.name()) {
			s.lanes -= s.hashEntry(e)
		}
		wanted = pace(len(s.scratch))
		return wanted
	})
	return wanted, v.fail(err)
}

func (s *scrub) hashEntry(e *laneEntry) uint64 {
	s.scratch = e.appendValue(e.appendKey(s.scratch[:0]))
	return xxhash.Sum64(s.scratch)
}

func (s *scrub) hash(c *farRecord, appendValue func([]byte) []byte) uint64 {
	s.scratch = appendValue(wire.AppendText(s.scratch[:0], c.name))
	return xxhash.Sum64(s.scratch)
}

func (s *scrub) verdict() error {
	switch v := s.view; {
	case s.timers != v.timers:
		return fmt.Errorf("the store has %d timers, expected %d: %w", s.timers, v.timers, farstore.ErrDamaged)
	case s.sum != v.sum:
		return fmt.Errorf("the hash of the store's timers is %016x, expected %016x: %w", s.sum, v.sum, farstore.ErrDamaged)
	case s.summaries != 0 || s.recurring != 0 || s.tags != 0 || s.lanes != 0:
		return fmt.Errorf("the store's index does not match its timers: %w", farstore.ErrDamaged)
	case s.passed > 0:
		return fmt.Errorf("the loader has passed %d timers: %w", s.passed, farstore.ErrDamaged)
	}
	return nil
}
