package raftfsm

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"strings"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// The store has two keys for each timer, one for each of its tags and lanes, and one more if it recurs:
//
//	d position name   the record    for a forecast, a list by time and a backup
//	i name            its summary   to find a timer by its ID, and for lists
//	l tag name        a zero byte   to find timers by label or by state
//	q lane position   its weight    for the loader (table_far_lanes.go)
//	r name            its summary   for the pass that re-arms recurring timers
//
// A name is the namespace, a zero byte and the ID. A position is two numbers of 8 bytes that sort as bytes. A value is
//
//	lead      varint: the next due time minus the wake time
//	omitted   uvarint: what a summary leaves out of the timer's size in an answer; 0 in a record
//	profile   1 byte of flags; queue and content type, each behind its length; the retry policy as five uvarints
//	blob      as in table_record.go, but without slot and size, with an empty ID and profile 0
//
// A summary has no payload and no headers. Each value has its whole profile, so a store needs no dictionary.
const (
	recordPrefix    = "d"
	summaryPrefix   = "i"
	tagPrefix       = "l"
	lanePrefix      = "q"
	recurringPrefix = "r"

	positionBytes = 16
)

// position is the place of a timer in the order in which timers must be in memory.
type position struct {
	// wake is the timer's due time, or earlier if it may turn out to be due earlier.
	wake     int64
	accepted uint64
}

// firstPosition and lastPosition are before and behind those of all timers.
var (
	firstPosition = position{wake: math.MinInt64}
	lastPosition  = position{wake: math.MaxInt64}
)

func (p position) before(q position) bool {
	return p.wake < q.wake || p.wake == q.wake && p.accepted < q.accepted
}

func (p position) compare(q position) int {
	return cmp.Or(cmp.Compare(p.wake, q.wake), cmp.Compare(p.accepted, q.accepted))
}

func (p position) append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(p.wake)^1<<63), p.accepted)
}

func positionFrom(b []byte) position {
	return position{wake: int64(binary.BigEndian.Uint64(b) ^ 1<<63), accepted: binary.BigEndian.Uint64(b[8:])}
}

// wakeOf is when a timer leaves the wheel: at its due time, or earlier if it may need a correction or expires.
func (v *view) wakeOf(r *record) int64 {
	h := v.header(r)
	wake := r.nextDue - h.leeway()
	return min(wake, cmp.Or(h.Expiry, wake))
}

// positionOf is the position that a record gets in the store at a feature level. From laneLevel on an expiry has a key of
// its own, and the leader corrects the local times on disk (leader_rearm.go).
func (v *view) positionOf(r *record, level uint32) position {
	if level < laneLevel {
		return position{wake: v.wakeOf(r), accepted: r.accepted}
	}
	return position{wake: r.nextDue - v.header(r).touchLeeway(), accepted: r.accepted}
}

func farName(namespace, id string) string { return namespace + "\x00" + id }

// splitFarName is the reverse of farName. The namespace of a dead letter begins with a zero byte.
func splitFarName(name string) (namespace, id string) {
	end := 1 + strings.IndexByte(name[1:], 0)
	return name[:end], name[end+1:]
}

func appendRecordKey(b []byte, at position, name string) []byte {
	return append(at.append(append(b, recordPrefix...)), name...)
}

// prefixEnd is the first key behind all that begin with a prefix. No prefix ends with 0xff, which is not in UTF-8.
func prefixEnd(prefix string) []byte {
	end := []byte(prefix)
	end[len(end)-1]++
	return end
}

// farRecord is a timer outside the table. Its texts and bytes belong to a slab, or to the key and value that it was
// read from.
type farRecord struct {
	name    string
	at      position
	profile profile
	record  record
	body    body
	// omitted is what a summary leaves out of the size.
	omitted int
}

// farRecordOf takes a record of the table that has a position in the store.
func (v *view) farRecordOf(r *record, at position) farRecord {
	c := farRecord{at: at, profile: v.profiles[r.profile], record: *r, body: v.body(r)}
	c.name = farName(c.profile.namespace, c.body.id)
	return c
}

// weight is about the memory that the timer takes in the table once it is due.
func (c *farRecord) weight() int64 { return int64(c.size()) + heldOverhead }

// size is about the bytes of the whole timer, also if this is its summary.
func (c *farRecord) size() int {
	return timerOverhead + len(c.name) + int(c.body.contentBytes()) + len(c.body.extra) + c.omitted
}

func (c *farRecord) recurs() bool { return c.profile.isTimer() && c.body.hasField(extraRepeatField) }

func (c *farRecord) isFrozen() bool {
	return c.profile.parked && c.profile.isTimer() && c.body.hasField(extraFrozenField)
}

// lastFailure is when the last attempt failed; 0 if the timer has had none.
func (c *farRecord) lastFailure() int64 {
	if c.record.attempt == 0 {
		return 0
	}
	failures := c.body.decodedExtra().GetFailures()
	if len(failures) == 0 {
		return 0
	}
	return failures[len(failures)-1].AtMs
}

func (c *farRecord) key() timerKey { return timerKey{namespace: c.profile.namespace, id: c.body.id} }

func (c *farRecord) queue() queueKey {
	return queueKey{namespace: c.profile.namespace, queue: c.profile.queue}
}

// appendValue writes the value of the timer's record key.
func (c *farRecord) appendValue(b []byte) []byte {
	b = binary.AppendVarint(b, c.record.nextDue-c.at.wake)
	b = binary.AppendUvarint(b, uint64(c.omitted))
	p := &c.profile
	b = wire.AppendText(wire.AppendText(append(b, p.flags()), p.queue), p.contentType)
	multiplier := bits.ReverseBytes64(math.Float64bits(p.retry.Multiplier)) // a round number then takes a byte or two
	for _, n := range [...]int64{p.retry.Lease, p.retry.InitialBackoff, p.retry.MaxBackoff, int64(p.retry.MaxAttempts)} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	b = binary.AppendUvarint(b, multiplier)
	r, content := c.record, c.body
	r.profile, content.id = 0, ""
	start := len(b)
	b = content.appendBlob(b, &r)
	return append(b[:start], blobInner(b[start:])...)
}

// appendSummary writes the value of the timer's other keys.
func (c *farRecord) appendSummary(b []byte) []byte {
	summary := *c
	summary.summarize()
	return summary.appendValue(b)
}

// summarize drops what a summary leaves out.
func (c *farRecord) summarize() {
	c.omitted += len(c.body.payload) + pairsSize(c.body.headers)
	c.body.payload, c.body.headers = nil, nil
}

// appendBlob appends the blob of a timer that has no slot.
func (c *body) appendBlob(b []byte, r *record) []byte {
	inner := c.inner(r)
	start, end := len(b), len(b)+blobSize(inner)
	b = slices.Grow(b, end-start)[:end]
	c.put(b[start:end:end], noSlot, r, inner)
	return b
}

// read reads the key and the value of a record or a summary.
func (c *farRecord) read(key, value []byte) (err error) {
	defer recoverAsDamage(key, &err)
	c.name = nameInKey(key)
	lead, b := wire.CutVarint(value)
	omitted, b := wire.CutUvarint(b)
	p := &c.profile
	p.setFlags(b[0])
	p.queue, b = wire.CutText(b[1:])
	p.contentType, b = wire.CutText(b)
	var numbers [5]uint64
	for i := range numbers {
		numbers[i], b = wire.CutUvarint(b)
	}
	p.retry = RetryPolicy{
		Lease:          int64(numbers[0]),
		InitialBackoff: int64(numbers[1]),
		MaxBackoff:     int64(numbers[2]),
		MaxAttempts:    uint32(numbers[3]),
		Multiplier:     math.Float64frombits(bits.ReverseBytes64(numbers[4])),
	}
	c.record.read(b)
	c.body = bodyOf(b)
	p.namespace, c.body.id = splitFarName(c.name)
	c.at = position{wake: c.record.nextDue - lead, accepted: c.record.accepted}
	c.omitted = int(omitted)
	return nil
}

// recoverAsDamage is deferred. It makes an error of the panic in which the reading of a key or its value ends.
func recoverAsDamage(key []byte, err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("read the value of key %q: %v: %w", key, p, farstore.ErrDamaged)
	}
}

// nameInKey is the name in any key but that of a lane. A key that is too short has none.
func nameInKey(key []byte) string {
	start := 1
	switch key[0] {
	case recordPrefix[0]:
		start += positionBytes
	case tagPrefix[0]:
		start += tagBytes
	}
	return wire.AsText(key[min(start, len(key)):])
}

// readCopy is read for a key and a value that the caller does not own.
func (c *farRecord) readCopy(key, value []byte) error {
	b := slices.Concat(key, value)
	return c.read(b[:len(key)], b[len(key):])
}

// getFarSummary reads the summary of a name; nil if the store has none.
func getFarSummary(store farstore.View, name string) (*farRecord, error) {
	key := append([]byte(summaryPrefix), name...)
	value, err := store.Get(key)
	if value == nil || err != nil {
		return nil, err
	}
	summary := new(farRecord)
	if err := summary.read(key, value); err != nil {
		return nil, err
	}
	return summary, nil
}

// getFar reads the timer of a name; nil if the store has none.
func getFar(store farstore.View, name string) (*farRecord, error) {
	summary, err := getFarSummary(store, name)
	if summary == nil {
		return nil, err
	}
	c := new(farRecord)
	return c, c.get(store, summary.at, name)
}

// get reads a timer that another of its keys has named.
func (c *farRecord) get(store farstore.View, at position, name string) error {
	key := appendRecordKey(nil, at, name)
	value, err := store.Get(key)
	if err != nil {
		return err
	}
	if value == nil {
		return fmt.Errorf("timer %q is in an index and has no record: %w", name, farstore.ErrDamaged)
	}
	return c.read(key, value)
}

// sum is the timer's part of the state hash. scratch is a buffer.
func (c *farRecord) sum(scratch *[]byte) uint64 {
	return timerSum(scratch, &c.profile, &c.record, &c.body)
}

// lead is how long after its wake time a timer can be due.
func (c *farRecord) lead() int64 {
	lead := c.record.nextDue - c.at.wake
	if c.body.hasField(extraLocalField) {
		lead += zoneShiftMillis // new rules may put a local time off
	}
	return lead
}

// earlyBy is how long before its wake time a timer can be due, among some whose largest lead is given. Only a local time
// can, and its lead is at least as large.
func earlyBy(lead int64) int64 {
	if lead < zoneShiftMillis {
		return 0
	}
	return zoneShiftMillis
}

// positioned is an item of a heap in the order of positions.
type positioned[T any] struct {
	at   position
	item T
}

func (p positioned[T]) Less(other positioned[T]) bool { return p.at.before(other.at) }

// add copies a far timer into a view that belongs to no table, and returns its record there.
func (v *view) add(c *farRecord) record {
	if len(v.slabs) == 0 {
		v.slabs = make([][]byte, 2) // there is no slab 0
	}
	if n := len(v.profiles); n == 0 || v.profiles[n-1] != c.profile {
		p := c.profile
		p.namespace = strings.Clone(p.namespace)
		p.queue = strings.Clone(p.queue)
		p.contentType = strings.Clone(p.contentType)
		v.profiles = append(v.profiles, p)
	}
	r := c.record
	r.profile, r.where = uint32(len(v.profiles)-1), placeOf(1, len(v.slabs[1]))
	v.slabs[1] = c.body.appendBlob(v.slabs[1], &r)
	return r
}
