package raftfsm

import (
	"cmp"
	"encoding/binary"
	"hash/maphash"
	"slices"
	"strings"
	"unsafe"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// A pending timer is one blob in a slab, without pointers; its slot holds the place of the blob alone. So what is known
// of a timer lies together, in two or three cache lines. What many timers share (namespace, queue, content type, retry
// policy) is a profile. A blob is
//
//	slot         4 bytes, little endian
//	size         uvarint, of what follows
//	flags        1 byte
//	ID           1 byte of length, text
//	profile      uvarint
//	revision     uvarint
//	accepted     uvarint
//	next due     varint
//	attempt      uvarint, with flagAttempt
//	next - due   varint, with flagMoved
//	next - made  varint; made is when the timer was created
//	headers      uvarint of pairs, each two texts with a uvarint of length; with flagHeaders
//	labels       the same; with flagLabels
//	last error   uvarint of length, text; with flagError
//	extra        uvarint of length, the bytes of logv1.Extra as MarshalVT writes them; with flagExtra
//	payload      the rest
//
// and is never changed, so whoever has the slab may read on while others write.

// record is the part of a blob that is looked at most, as it was when it was read.
type record struct {
	nextDue            int64
	accepted, revision uint64
	// where is the blob's place; 0 marks a free slot.
	where            place
	attempt, profile uint32
}

// body is what a blob holds. Its texts and bytes belong to somebody else: a slab, a log entry.
type body struct {
	id           string
	due, created int64
	// headers and labels are pairs as they lie in a blob; empty if there are none.
	headers, labels []byte
	lastError       string
	extra           []byte
	payload         []byte
}

const (
	flagMoved = 1 << iota
	flagHeaders
	flagLabels
	flagError
	flagExtra
	flagAttempt
)

// inner is the size of a body with its record in their blob, without slot and size.
func (c *body) inner(r *record) int {
	n := 2 + len(c.id) + wire.UvarintLen(uint64(r.profile)) + wire.UvarintLen(r.revision) + wire.UvarintLen(r.accepted) +
		wire.VarintLen(r.nextDue) + wire.VarintLen(r.nextDue-c.created) + len(c.headers) + len(c.labels) + len(c.payload)
	if r.attempt != 0 {
		n += wire.UvarintLen(uint64(r.attempt))
	}
	if c.due != r.nextDue {
		n += wire.VarintLen(r.nextDue - c.due)
	}
	if c.lastError != "" {
		n += wire.UvarintLen(uint64(len(c.lastError))) + len(c.lastError)
	}
	if len(c.extra) > 0 {
		n += wire.UvarintLen(uint64(len(c.extra))) + len(c.extra)
	}
	return n
}

// blobSize is the size of a blob whose inner size is n.
func blobSize(n int) int { return 4 + wire.UvarintLen(uint64(n)) + n }

// put writes the body and its record over the bytes of their blob.
func (c *body) put(b []byte, slot uint32, r *record, inner int) {
	b = binary.LittleEndian.AppendUint32(b[:0], slot)
	b = binary.AppendUvarint(b, uint64(inner))
	flags := len(b)
	b = append(b, 0, byte(len(c.id)))
	b = append(b, c.id...)
	b = binary.AppendUvarint(b, uint64(r.profile))
	b = binary.AppendUvarint(b, r.revision)
	b = binary.AppendUvarint(b, r.accepted)
	b = binary.AppendVarint(b, r.nextDue)
	if r.attempt != 0 {
		b[flags] |= flagAttempt
		b = binary.AppendUvarint(b, uint64(r.attempt))
	}
	if c.due != r.nextDue {
		b[flags] |= flagMoved
		b = binary.AppendVarint(b, r.nextDue-c.due)
	}
	b = binary.AppendVarint(b, r.nextDue-c.created)
	if len(c.headers) > 0 {
		b[flags] |= flagHeaders
		b = append(b, c.headers...)
	}
	if len(c.labels) > 0 {
		b[flags] |= flagLabels
		b = append(b, c.labels...)
	}
	if c.lastError != "" {
		b[flags] |= flagError
		b = wire.AppendText(b, c.lastError)
	}
	if len(c.extra) > 0 {
		b[flags] |= flagExtra
		b = wire.AppendText(b, wire.AsText(c.extra))
	}
	_ = append(b, c.payload...)
}

// blobSlot and blobInner are the slot of the blob that begins with b, and what is behind its size.
func blobSlot(b []byte) uint32 { return binary.LittleEndian.Uint32(b) }

func blobInner(b []byte) []byte {
	if n := b[4]; n < 0x80 {
		return b[5 : 5+int(n)]
	}
	n, used := binary.Uvarint(b[4:])
	return b[4+used : 4+used+int(n)]
}

// blobID is the ID in the inner part of a blob.
func blobID(in []byte) []byte { return in[2 : 2+int(in[1])] }

// blobProfile is the profile in the inner part of a blob.
func blobProfile(in []byte) uint32 {
	v, _ := wire.CutUvarint(in[2+int(in[1]):])
	return uint32(v)
}

// read reads the record in the inner part of a blob. The rest is that of its body.
func (r *record) read(in []byte) (rest []byte) {
	flags, b := in[0], in[2+int(in[1]):]
	v, b := wire.CutUvarint(b)
	r.profile = uint32(v)
	r.revision, b = wire.CutUvarint(b)
	r.accepted, b = wire.CutUvarint(b)
	r.nextDue, b = wire.CutVarint(b)
	r.attempt = 0
	if flags&flagAttempt != 0 {
		v, b = wire.CutUvarint(b)
		r.attempt = uint32(v)
	}
	return b
}

// bodyOf reads the body in the inner part of a blob.
func bodyOf(in []byte) body {
	var r record
	flags, id := in[0], blobID(in)
	in = r.read(in)
	c := body{id: wire.AsText(id), due: r.nextDue}
	var ago int64
	if flags&flagMoved != 0 {
		ago, in = wire.CutVarint(in)
		c.due = r.nextDue - ago
	}
	ago, in = wire.CutVarint(in)
	c.created = r.nextDue - ago
	if flags&flagHeaders != 0 {
		c.headers, in = wire.CutPairs(in)
	}
	if flags&flagLabels != 0 {
		c.labels, in = wire.CutPairs(in)
	}
	if flags&flagError != 0 {
		c.lastError, in = wire.CutText(in)
	}
	if flags&flagExtra != 0 {
		var text string
		text, in = wire.CutText(in)
		c.extra = unsafe.Slice(unsafe.StringData(text), len(text))
	}
	c.payload = in[:len(in):len(in)]
	return c
}

// build is the timer for a reader, who may keep it: nothing in it lies in the table.
func (v *view) build(r *record) *Record {
	in := slices.Clone(v.inner(r.where))
	p, c := &v.profiles[r.profile], bodyOf(in)
	out := &Record{
		Namespace:   p.namespace,
		ID:          c.id,
		Queue:       p.queue,
		ContentType: p.contentType,
		Retry:       p.retry,
		Due:         c.due,
		NextDue:     r.nextDue,
		Accepted:    r.accepted,
		Revision:    r.revision,
		Attempt:     r.attempt,
		Created:     c.created,
		LastError:   c.lastError,
		Extra:       c.decodedExtra(),
		Headers:     wire.ReadPairs(c.headers, nil),
		Labels:      wire.ReadPairs(c.labels, nil),
	}
	if len(c.payload) > 0 {
		out.Payload = c.payload
	}
	return out
}

func compareDue(a, b *record) int {
	if a.nextDue != b.nextDue {
		return cmp.Compare(a.nextDue, b.nextDue)
	}
	return cmp.Compare(a.accepted, b.accepted)
}

// dueItem is a timer in the order of a snapshot.
type dueItem struct {
	nextDue  int64
	accepted uint64
	where    place
}

func byDue(a, b dueItem) int {
	if a.nextDue != b.nextDue {
		return cmp.Compare(a.nextDue, b.nextDue)
	}
	return cmp.Compare(a.accepted, b.accepted)
}

// encodePairs is the headers and labels of a timer as they lie in a blob, good until the next call.
func (s *state) encodePairs(m *logv1.Schedule) (headers, labels []byte) {
	b := wire.AppendPairs(s.attributes[:0], m.Headers)
	n := len(b)
	b = wire.AppendPairs(b, m.Labels)
	s.attributes = b
	return b[:n], b[n:]
}

// recordFromMessage is the two parts of a record; its profile is counted.
func (s *state) recordFromMessage(m *logv1.Record) (record, body) {
	c := m.Timer
	b := body{
		id:        c.Id,
		due:       c.DueMs,
		created:   m.CreatedMs,
		lastError: m.LastError,
		payload:   c.Payload,
		extra:     encodeExtra(c.Extra),
	}
	b.headers, b.labels = s.encodePairs(c)
	return record{
		nextDue:  m.NextDueMs,
		accepted: m.Accepted,
		revision: m.Revision,
		attempt:  m.Attempt,
		profile:  s.profileOf(c.Namespace, c),
	}, b
}

// recordMessage is the message of one record after the other, without allocating one for each.
type recordMessage struct {
	record logv1.Record
	timer  logv1.Schedule
	retry  logv1.RetryPolicy
}

func (m *recordMessage) of(v *view, r *record) *logv1.Record {
	c, p := v.body(r), &v.profiles[r.profile]
	t := &m.timer
	t.Namespace = p.namespace
	t.Id = c.id
	t.DueMs = c.due
	t.Queue = p.queue
	t.Payload = c.payload
	t.ContentType = p.contentType
	t.Headers, t.Labels = wire.ReadPairs(c.headers, t.Headers[:0]), wire.ReadPairs(c.labels, t.Labels[:0])
	policy := p.retry
	m.retry.LeaseMs = policy.Lease
	m.retry.InitialBackoffMs = policy.InitialBackoff
	m.retry.MaxBackoffMs = policy.MaxBackoff
	m.retry.Multiplier, m.retry.MaxAttempts = policy.Multiplier, policy.MaxAttempts
	t.Retry, t.Extra = &m.retry, c.decodedExtra()
	out := &m.record
	out.Timer = t
	out.Accepted = r.accepted
	out.Revision = r.revision
	out.Attempt = r.attempt
	out.NextDueMs = r.nextDue
	out.CreatedMs = c.created
	out.LastError = c.lastError
	return out
}

// profile is what many timers share. extra is true if the blob has an extra part, and parked if the timer is not armed.
// They lie here so that a plain timer needs no room for either.
type profile struct {
	namespace, queue, contentType string
	retry                         RetryPolicy
	extra, parked                 bool
}

// mark notes what the extra part of a timer means for it.
func (p *profile) mark(x *logv1.Extra) {
	p.extra = x.SizeVT() > 0
	p.parked = x.GetPaused() || kindOfExtra(x) != timerRecord
}

func (p *profile) queueKey() queueKey { return queueKey{namespace: p.namespace, queue: p.queue} }

// fits reports whether the profile is of timers in the namespace and the queue. An empty name matches all.
func (p *profile) fits(namespace, queue string) bool {
	return (namespace == "" || namespace == p.namespace) && (queue == "" || queue == p.queue) && p.isTimer()
}

// profileIndex counts how many timers use each profile of a table and finds them by content. Numbers are a replica's
// own. Guarded by FSM.mu.
type profileIndex struct {
	refs   []uint32
	byText map[profile]uint32
	// recent is the profile used last for each of some hashes of queue names.
	recent [64]uint32
	// free are numbers that may be given anew; retired are those that a snapshot may still look at.
	free, retired []uint32
}

// intern counts one more use of the profile and returns its number. The texts are copied if it is new.
func (t *table) intern(seed maphash.Seed, want *profile) uint32 {
	x := &t.index
	recent := &x.recent[maphash.String(seed, want.queue)%uint64(len(x.recent))]
	if n := *recent; int(n) < len(x.refs) && x.refs[n] > 0 && t.profiles[n] == *want {
		x.refs[n]++
		return n
	}
	n, ok := x.byText[*want]
	if !ok {
		n = t.addProfile(*want)
	}
	x.refs[n]++
	*recent = n
	return n
}

func (t *table) addProfile(p profile) uint32 {
	x := &t.index
	p.namespace = strings.Clone(p.namespace)
	p.queue = strings.Clone(p.queue)
	p.contentType = strings.Clone(p.contentType)
	if t.alive == 0 {
		x.free, x.retired = append(x.free, x.retired...), x.retired[:0]
	}
	var n uint32
	if last := len(x.free) - 1; last >= 0 && t.alive == 0 {
		n, x.free = x.free[last], x.free[:last]
		t.profiles[n] = p
	} else {
		n = uint32(len(t.profiles))
		t.profiles, x.refs = append(t.profiles, p), append(x.refs, 0)
	}
	if x.byText == nil {
		x.byText = map[profile]uint32{}
	}
	x.byText[p] = n
	return n
}

// releaseProfile counts one use less. The texts of a profile that nobody uses stay until its number is given anew, since a
// snapshot may look at them; so do at most as many as were ever in use at once.
func (t *table) releaseProfile(n uint32) {
	x := &t.index
	x.refs[n]--
	if x.refs[n] > 0 {
		return
	}
	delete(x.byText, t.profiles[n])
	if len(x.byText) == 0 {
		// A new slice and map, so that a time of many profiles leaves nothing behind.
		t.profiles, t.index = nil, profileIndex{}
		return
	}
	x.retired = append(x.retired, n)
}

// Flags of a profile, in snapshots and in the store.
const (
	profileExtra = 1 << iota
	profileParked
)

func (p *profile) flags() (flags byte) {
	if p.extra {
		flags |= profileExtra
	}
	if p.parked {
		flags |= profileParked
	}
	return flags
}

func (p *profile) setFlags(flags byte) {
	p.extra, p.parked = flags&profileExtra != 0, flags&profileParked != 0
}

// profileOf counts one more use of what the timer shares with others.
func (s *state) profileOf(namespace string, m *logv1.Schedule) uint32 {
	p := profile{namespace: namespace, queue: m.Queue, contentType: m.ContentType, retry: policyOf(m.Retry)}
	if m.Extra != nil {
		p.mark(m.Extra)
	}
	return s.table.intern(s.seed, &p)
}

// policyOf fills what is not set with the defaults. The defaults are part of the log's meaning: entries without a value
// are in old logs, so the constants never change.
func policyOf(p *logv1.RetryPolicy) RetryPolicy {
	return RetryPolicy{
		Lease:          cmp.Or(p.GetLeaseMs(), DefaultLeaseMillis),
		InitialBackoff: cmp.Or(p.GetInitialBackoffMs(), DefaultInitialBackoffMillis),
		MaxBackoff:     cmp.Or(p.GetMaxBackoffMs(), DefaultMaxBackoffMillis),
		Multiplier:     cmp.Or(p.GetMultiplier(), DefaultMultiplier),
		MaxAttempts:    p.GetMaxAttempts(),
	}
}
