package raftfsm

import (
	"encoding/binary"
	"errors"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/wheel"
)

// What the table and the executor tell each other: ops for the wheel, questions about due timers, and delivery tokens.

// Op tells the owner of the wheel what Apply did to one slot of the table. Ops are pushed in the order of the log,
// under the lock of the table.
type Op struct {
	// When is the tick at which the slot falls due, or its timer expires, if that is earlier (Arm).
	When wheel.Tick
	Slot uint32
	Kind OpKind
}

// OpKind is what happened to the slot.
type OpKind uint8

// Kinds of Op.
const (
	// Arm: the slot holds a timer to be looked at at When; a slot that was armed is moved.
	Arm OpKind = iota + 1
	// Disarm: the slot is free, or its timer is parked (paused, or a dead letter).
	Disarm
	// Reset: the table was thrown away (Restore); Arm follows for all that is in the new one, in the order of (NextDue,
	// Accepted).
	Reset
)

// Feed takes the ops. PushN never waits for the consumer. The slice is the caller's again when it returns.
type Feed interface{ PushN(ops []Op) }

// Ref names a delivery-to-be: a slot, and the timer that it had when it was looked at. The revision alone does not tell:
// timers share it that a restore has brought together, or that one entry has made at feature level 0, and one of them may
// come from the far-timer store into the slot that another has left.
type Ref struct {
	Slot               uint32
	Revision, Accepted uint64
}

// DueInfo describes a slot to the executor.
type DueInfo struct {
	Ref
	// OK is false if the slot is free, or its timer is parked: its Disarm has been pushed. It is false, too, while the
	// timer waits for far timers that come before it: an Arm follows.
	OK               bool
	Namespace, Queue string
	NextDue          int64
	Attempt          uint32
	Lease            int64
	// Dispatched is true if the revision has been dispatched under the present epoch; Locked if a command that would
	// settle it is in flight.
	Dispatched, Locked bool
	// Corrects is true if the timer is not dispatched at NextDue: an Advance is to correct its due time then.
	Corrects bool
	Header
}

// Header has the few fields of a timer's Extra that each delivery needs. They are read without decoding the message.
type Header struct {
	// Expiry is when the timer expires, Unix milliseconds: at that instant and later it is not dispatched. 0 means
	// never. Until its first attempt has failed, a timer with a limit of lateness expires at that limit.
	Expiry     int64
	AtMostOnce bool
	Priority   uint8
	// Retained is true if it has a Retention.
	Retained bool
	// Recurs is true if the timer recurs. Spawns is true if its overlap is allow: it is never dispatched, and Advance
	// makes timers of its due times. Fired is true if any of its due times was settled.
	Recurs, Spawns, Fired bool
	// local is true if it has a Local; slack is that of Touched, tokenRevision that of the Extra.
	local         bool
	slack         int64
	tokenRevision uint64
	// lateLimit is that of the Extra.
	lateLimit int64
	// follows is true if it is a notice which may have to wait for earlier ones.
	follows bool
}

const (
	// correctAhead is how long before its true due time a timer's record is corrected, in milliseconds: a commit fits
	// in.
	correctAhead = 20
	// zoneShiftMillis is more than a change of time-zone rules can bring a local time forward.
	zoneShiftMillis = 27 * 3600 * 1000
)

// leeway is how long before the due time of its record a timer may need a correction.
func (h Header) leeway() int64 {
	if h.local && h.slack == 0 {
		return zoneShiftMillis
	}
	return h.touchLeeway()
}

// touchLeeway is the leeway that comes from a touch.
func (h Header) touchLeeway() int64 {
	if h.slack > 0 {
		return h.slack + correctAhead
	}
	return 0
}

// Verdict is what Dispatch decides about a timer.
type Verdict uint8

// Verdicts of Dispatch. Only Deliver marks the timer as in flight. The others ask for a command, and Prepare locks the
// timer for it.
const (
	// Refused: the ref is stale, locked, dispatched already or parked, it is behind far timers or an earlier notice, or
	// the epoch does not lead.
	Refused Verdict = iota
	// Deliver: send it to a consumer.
	Deliver
	// PastExpiry: propose Expire.
	PastExpiry
	// Missed: due times of a recurring timer have been missed, or it Spawns: propose Advance.
	Missed
	// Ahead: it is at-most-once: propose Complete with ahead, and dispatch it once that is applied.
	Ahead
)

// Decision is the answer to one ref. Record is nil if it was refused.
type Decision struct {
	Record  *Record
	Verdict Verdict
}

// Webhook is what decides whether a due timer may be posted ahead of others that wait for the same host.
type Webhook struct {
	URL string
	// Tag stands for the hash tag in the timer's ID, and Key for its key; each is 0 if the timer has none. Timers that
	// share either keep their order.
	Tag, Key Key
}

// Token fences a delivery (promise P6). No two deliveries of a timer have the same (Epoch, Revision, Attempt), and the
// greater one supersedes the other, in whatever order they start or arrive.
type Token struct {
	Shard           uint32
	Epoch, Revision uint64
	// Attempt is the number of failed deliveries before this one.
	Attempt uint32
	// DispatchedAt is when the delivery was dispatched, Unix milliseconds; 0 if that is not known.
	DispatchedAt  int64
	Namespace, ID string
}

// Versions of the opaque form: the first, which is still read, has no dispatch time.
const (
	firstTokenVersion = 1
	tokenVersion      = 2
)

var errToken = errors.New("malformed delivery token")

// Append writes the token in its opaque form.
func (t Token) Append(b []byte) []byte {
	b = append(b, tokenVersion)
	b = binary.AppendUvarint(b, uint64(t.Shard))
	b = binary.AppendUvarint(b, t.Epoch)
	b = binary.AppendUvarint(b, t.Revision)
	b = binary.AppendUvarint(b, uint64(t.Attempt))
	b = binary.AppendVarint(b, t.DispatchedAt)
	b = append(b, byte(len(t.Namespace)))
	b = append(b, t.Namespace...)
	return append(b, t.ID...)
}

// ParseToken reads the opaque form; a token that is not one of ours is an error.
func ParseToken(b []byte) (Token, error) {
	if len(b) == 0 || b[0] != tokenVersion && b[0] != firstTokenVersion {
		return Token{}, errToken
	}
	version, b := b[0], b[1:]
	var numbers [4]uint64
	for i := range numbers {
		v, n := binary.Uvarint(b)
		if n <= 0 {
			return Token{}, errToken
		}
		numbers[i], b = v, b[n:]
	}
	dispatched, n := int64(0), 0
	if version == tokenVersion {
		dispatched, n = binary.Varint(b)
		if n <= 0 {
			return Token{}, errToken
		}
		b = b[n:]
	}
	if numbers[0] > 1<<16 || numbers[3] > 1<<32-1 || len(b) < 1 || len(b) < 1+int(b[0]) {
		return Token{}, errToken
	}
	namespace, id := string(b[1:1+b[0]]), string(b[1+b[0]:])
	if namespace == "" || id == "" || len(id) > MaxIDBytes {
		return Token{}, errToken
	}
	return Token{
		Shard:        uint32(numbers[0]),
		Epoch:        numbers[1],
		Revision:     numbers[2],
		Attempt:      uint32(numbers[3]),
		DispatchedAt: dispatched,
		Namespace:    namespace,
		ID:           id,
	}, nil
}

// Complete is the command of a delivery that was handled.
func (t Token) Complete() *Command {
	all := &struct { // allocated together
		command  Command
		kind     logv1.Command_Complete
		complete logv1.Complete
	}{}
	c := &all.complete
	c.Namespace, c.Id = t.Namespace, t.ID
	c.Revision, c.Attempt = t.Revision, t.Attempt
	c.TokenEpoch, c.HandedMs = t.Epoch, t.DispatchedAt
	all.command.Kind, all.kind.Complete = &all.kind, c
	return &all.command
}

// Retry is the command of a delivery that failed and comes again after the timer's own back-off; text says why.
func (t Token) Retry(text string) *Command {
	return &Command{Kind: &logv1.Command_Retry{Retry: &logv1.Retry{
		Namespace:  t.Namespace,
		Id:         t.ID,
		Revision:   t.Revision,
		Attempt:    t.Attempt,
		TokenEpoch: t.Epoch,
		HandedMs:   t.DispatchedAt,
		Error:      text,
	}}}
}

// Lane names the timers of a shard that are dispatched in one order.
type Lane struct {
	Namespace, Queue string
	Priority         uint8
}

// Backlog is the timers of a lane that are due and in no ready list: they are on disk, or wait in memory behind those.
type Backlog struct {
	Lane
	Timers int64
	// Due is that of the first, Unix milliseconds.
	Due int64
}
