package raftfsm

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"math/bits"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// The store has two keys for each timer, one for each of its tags, and one more if it recurs:
//
//	d position name   the record    for the loader, a forecast and a backup
//	i name            its summary   to find a timer by its ID, and for lists
//	l tag name        a zero byte   to find timers by label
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
	recurringPrefix = "r"

	positionBytes = 16
)

// position is the place of a timer in the order in which timers must be in memory.
type position struct {
	// wake is when the timer leaves the wheel: its due time, or earlier if it may need a correction or expires.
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

func (p position) append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(p.wake)^1<<63), p.accepted)
}

func positionFrom(b []byte) position {
	return position{wake: int64(binary.BigEndian.Uint64(b) ^ 1<<63), accepted: binary.BigEndian.Uint64(b[8:])}
}

// positionOf is the position of a record.
func (v *view) positionOf(r *record) position {
	h := v.header(r)
	wake := r.nextDue - h.leeway()
	return position{wake: min(wake, cmp.Or(h.Expiry, wake)), accepted: r.accepted}
}

func farName(namespace, id string) string { return namespace + "\x00" + id }

func splitFarName(name string) (namespace, id string) {
	namespace, id, _ = strings.Cut(name, "\x00")
	return namespace, id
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

// farRecordOf takes a record of the table.
func (v *view) farRecordOf(r *record) farRecord {
	c := farRecord{at: v.positionOf(r), profile: v.profiles[r.profile], record: *r, body: v.body(r)}
	c.name = farName(c.profile.namespace, c.body.id)
	return c
}

// size is about the bytes of the whole timer, also if this is its summary.
func (c *farRecord) size() int {
	return timerOverhead + len(c.name) + int(c.body.contentBytes()) + len(c.body.extra) + c.omitted
}

func (c *farRecord) recurs() bool { return c.profile.extra && decodeHeader(c.body.extra).Recurs }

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
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("read the value of key %q: %v: %w", key, p, farstore.ErrDamaged)
		}
	}()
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

func nameInKey(key []byte) string {
	switch key[0] {
	case recordPrefix[0]:
		return wire.AsText(key[1+positionBytes:])
	case tagPrefix[0]:
		return wire.AsText(key[1+tagBytes:])
	}
	return wire.AsText(key[1:])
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
	return getFarAt(store, summary.at, name)
}

// getFarAt reads the timer of a summary.
func getFarAt(store farstore.View, at position, name string) (*farRecord, error) {
	key := appendRecordKey(nil, at, name)
	value, err := store.Get(key)
	if err != nil {
		return nil, err
	}
	if value == nil {
		return nil, fmt.Errorf("timer %q has a summary and no record: %w", name, farstore.ErrDamaged)
	}
	c := new(farRecord)
	return c, c.read(key, value)
}

// sum is the timer's part of the state hash. scratch is a buffer.
func (c *farRecord) sum(scratch *[]byte) uint64 {
	return timerSum(scratch, &c.profile, &c.record, &c.body)
}

// lead is how long after its wake time a timer can be due.
func (c *farRecord) lead() int64 {
	lead := c.record.nextDue - c.at.wake
	if c.profile.extra && decodeHeader(c.body.extra).local {
		lead += zoneShiftMillis // new rules may also put a local time off
	}
	return lead
}

// positioned is an item of a heap in the order of positions.
type positioned[T any] struct {
	at   position
	item T
}

func (p positioned[T]) Less(other positioned[T]) bool { return p.at.before(other.at) }

// The store finds timers by their tags. A tag is the hash of a label, or shiftingTag. Its keys are sorted by name
// like the summaries, for which they stand. Two labels may have one tag, so a reader checks what it finds.

const (
	tagBytes = 8
	// shiftingTag marks the timers that no counter by time can have.
	shiftingTag = 0
	// maxTaggedLabels bounds the keys of one timer, which could have thousands of labels. The labels of a timer with more
	// get no tags, so its namespace is read without them.
	maxTaggedLabels = 32

	// tagCost is about how many summaries are scanned in the time that it takes to find one by its tag.
	tagCost = 4
	// uncountedLabelTimers is a guess for a label without a counter: its key has many values, so most are rare.
	uncountedLabelTimers = 64
)

// tagValue is the value of each key of a tag. It is not empty, so that farstore.Sort tells it from a deletion.
var tagValue = []byte{0}

func (l label) tag() uint64 { return xxhash.Sum64(l) }

// tagRange is the prefix of the keys of a tag in a namespace, or in all if that is empty.
func tagRange(tag uint64, namespace string) string {
	prefix := string(binary.BigEndian.AppendUint64([]byte(tagPrefix), tag))
	if namespace == "" {
		return prefix
	}
	return prefix + farName(namespace, "")
}

// shifts reports whether the timer is armed and only the leader knows its true due time (read.go).
func (c *farRecord) shifts() bool {
	return c.at.wake != c.record.nextDue && !c.profile.parked && decodeHeader(c.body.extra).leeway() > 0
}

func (c *farRecord) hasTooManyLabels() bool {
	if len(c.body.labels) == 0 {
		return false
	}
	count, _ := wire.CutUvarint(c.body.labels)
	return count > maxTaggedLabels
}

// tagList is tags of tagBytes each, in order and without repeats.
type tagList string

func (c *farRecord) tags() tagList {
	shifts := c.shifts()
	if !shifts && len(c.body.labels) == 0 {
		return ""
	}
	tags := make([]uint64, 0, maxTaggedLabels+1)
	if shifts {
		tags = append(tags, shiftingTag)
	}
	if !c.hasTooManyLabels() {
		for l := range c.body.eachLabel() {
			tags = append(tags, l.tag())
		}
	}
	slices.Sort(tags)
	list := make([]byte, 0, (maxTaggedLabels+1)*tagBytes)
	for _, tag := range slices.Compact(tags) {
		list = binary.BigEndian.AppendUint64(list, tag)
	}
	return tagList(list)
}

// each yields the tags as they are in a key.
func (t tagList) each() iter.Seq[string] {
	return func(yield func(string) bool) {
		for rest := string(t); len(rest) >= tagBytes && yield(rest[:tagBytes]); {
			rest = rest[tagBytes:]
		}
	}
}

func appendTagKey(b []byte, tag, name string) []byte {
	return append(append(append(b, tagPrefix...), tag...), name...)
}

// readTagged reads the summary that the key of a tag stands for.
func (c *farRecord) readTagged(store farstore.View, key []byte) error {
	summaryKey := append([]byte(summaryPrefix), nameInKey(key)...)
	value, err := store.Get(summaryKey)
	if err != nil {
		return err
	}
	if value == nil {
		return fmt.Errorf("timer %q has a tag and no summary: %w", nameInKey(key), farstore.ErrDamaged)
	}
	return c.read(summaryKey, value)
}

// tagsAllLabels reports whether no far timer of a namespace has too many labels.
func (c *farTimers) tagsAllLabels(namespace string) bool {
	for key, counts := range c.queues {
		if key.namespace == namespace && counts.unindexed > 0 {
			return false
		}
	}
	return true
}
