package raftfsm

import (
	"fmt"
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/framing"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// EncodeEntry appends the entry in its envelope to b.
func EncodeEntry(e *logv1.Entry, b []byte) []byte { return framing.AppendEntry(b, e) }

// DecodeEntry reads what EncodeEntry wrote. The error wraps ErrCorrupt or ErrUnsupported and names what is wrong.
func DecodeEntry(b []byte) (*logv1.Entry, error) {
	e := &logv1.Entry{}
	if err := decodeEntry(e, e.UnmarshalVT, b); err != nil {
		return nil, err
	}
	return e, nil
}

// decodeEntry reads an entry by one of its methods, and refuses what this version does not know.
func decodeEntry(e *logv1.Entry, unmarshal func([]byte) error, b []byte) error {
	body, err := framing.EntryBody(b)
	if err != nil {
		return err
	}
	if err := unmarshal(body); err != nil {
		return fmt.Errorf("log entry body: %w: %w", err, ErrCorrupt)
	}
	unknown := e.HasUnknown()
	for i, c := range e.Commands {
		if c.Kind == nil || unknown && c.HasUnknown() {
			return fmt.Errorf("command %d of %d is of an unknown kind or has an unknown field: %w", i, len(e.Commands), ErrUnsupported)
		}
	}
	if unknown {
		return fmt.Errorf("log entry has an unknown field: %w", ErrUnsupported)
	}
	return nil
}

// entry is a log entry as Apply sees it. It is used again for the next one, and its texts and bytes are those of the
// log's own buffer: they are good until Apply returns, and whoever keeps one copies it.
type entry struct {
	logv1.Entry
	commands []command
}

// command is a command of the log, and what Apply finds out about it.
type command struct {
	// message is that of its kind: *logv1.Schedule, *logv1.Cancel...
	message any
	// These are what the message says, if it has such a field. The namespace is never empty.
	namespace, id string
	requestID     []byte
	lock          uint64
	// job, testClock, knownDue and excepted are those of the Command.
	job       string
	testClock int64
	knownDue  *logv1.KnownDue
	excepted  *logv1.Excepted
	// ofJob is true if it is a job's, also once job has been dealt with.
	ofJob bool
	// parts are the commands of an Atomic.
	parts []command
	// hash is the place of the timer in the indexes. If guessed, the timer may well be in slot guess.
	hash    uint64
	guess   uint32
	guessed bool
	// request is the key of a write with a request ID.
	request requestKey
}

// read reads a log entry in its envelope.
func (e *entry) read(b []byte) error {
	if err := decodeEntry(&e.Entry, e.UnmarshalVTUnsafe, b); err != nil {
		return err
	}
	e.commands = commandsOf(e.Commands, e.commands)
	return nil
}

// reset empties the entry and lets go of what its texts belong to.
func (e *entry) reset() {
	for _, c := range e.Commands {
		switch k := c.Kind.(type) { // whoever gets one of these messages next writes over its bytes, and they are the log's
		case *logv1.Command_Schedule:
			k.Schedule.Payload, k.Schedule.RequestId = nil, nil
		case *logv1.Command_Cancel:
			k.Cancel.RequestId = nil
		}
	}
	e.ResetVT()
	clear(e.commands)
	if cap(e.commands) > 2*MaxEntryCommands {
		*e = entry{}
	}
}

// commandsOf reads messages into a slice that is used again.
func commandsOf(messages []*logv1.Command, into []command) []command {
	into = slices.Grow(into[:0], len(messages))[:len(messages)]
	for i, m := range messages {
		into[i].setFrom(m)
	}
	return into
}

// setFrom reads a message into a command that is empty.
func (c *command) setFrom(m *logv1.Command) {
	c.job = m.Job
	c.testClock = m.TestClockMs
	c.knownDue = m.KnownDue
	c.excepted = m.Excepted
	switch k := m.Kind.(type) {
	case *logv1.Command_Schedule:
		c.message = k.Schedule
	case *logv1.Command_Cancel:
		c.message = k.Cancel
	case *logv1.Command_Reschedule:
		c.message = k.Reschedule
	case *logv1.Command_Complete:
		c.message = k.Complete
	case *logv1.Command_Retry:
		c.message = k.Retry
	case *logv1.Command_Pause:
		c.message = k.Pause
	case *logv1.Command_Resume:
		c.message = k.Resume
	case *logv1.Command_Advance:
		c.message = k.Advance
	case *logv1.Command_Expire:
		c.message = k.Expire
	case *logv1.Command_Redrive:
		c.message = k.Redrive
	case *logv1.Command_Purge:
		c.message = k.Purge
	case *logv1.Command_Gate:
		c.message = k.Gate
	case *logv1.Command_Import:
		c.message = k.Import
	case *logv1.Command_Merge:
		c.message = k.Merge
	case *logv1.Command_KeyUse:
		c.message = k.KeyUse
	case *logv1.Command_Miss:
		c.message = k.Miss
	case *logv1.Command_Undo:
		c.message = k.Undo
	case *logv1.Command_Atomic:
		c.message, c.parts = k.Atomic, commandsOf(k.Atomic.Commands, nil)
	}
	if m, ok := c.message.(interface{ GetNamespace() string }); ok {
		c.namespace = namespaceOrDefault(m.GetNamespace())
	}
	if m, ok := c.message.(interface{ GetId() string }); ok {
		c.id = m.GetId()
	}
	if m, ok := c.message.(interface{ GetRequestId() []byte }); ok {
		c.requestID = m.GetRequestId()
	}
	if m, ok := c.message.(interface{ GetHold() uint64 }); ok {
		c.lock = m.GetHold()
	}
}

// commandsIn counts the commands of an entry with those in batches.
func (e *entry) commandsIn() int {
	n := len(e.commands)
	for i := range e.commands {
		n += len(e.commands[i].parts)
	}
	return n
}

// requestParts are the kind and the names in the key of a command; those of a kind that has no request ID mean nothing.
func (c *command) requestParts() (kind byte, namespace, id string) {
	namespace, id = c.namespace, c.id
	switch m := c.message.(type) {
	case *logv1.Schedule:
		kind = requestSchedule
	case *logv1.Cancel:
		kind = requestCancel
	case *logv1.Reschedule:
		kind = requestReschedule
		if m.Now {
			kind = requestFireNow
		}
	case *logv1.Pause:
		kind = requestPause
	case *logv1.Resume:
		kind = requestResume
	case *logv1.Redrive:
		kind = requestRedrive
		namespace = deadLetterNamespace(namespace)
		id = ""
	case *logv1.Purge:
		kind = requestPurge
		namespace = deadLetterNamespace(namespace)
		id = ""
	}
	return kind, namespace, id
}

// requestKey is the key of a command with a request ID.
func (c *command) requestKey() requestKey {
	kind, namespace, id := c.requestParts()
	h := requestKey{0x6c62272e07bb0142, 0x62b821756295c58d}
	h.mix(string([]byte{kind}))
	h.mix(namespace)
	h.mix("\x00")
	h.mix(id)
	h.mix("\x00")
	h.mix(wire.AsText(c.requestID))
	return h
}

// resultKind is resultKindOf for a command that is being applied.
func (c *command) resultKind() resultKind {
	switch c.message.(type) {
	case *logv1.Redrive, *logv1.Purge:
		return countResult
	case *logv1.Import:
		return importResult
	case *logv1.Atomic:
		return atomicResult
	}
	return timerResult
}

// What a command looks at was most likely looked at by nobody for long, so it is in no cache. The functions here load
// what the commands of an entry need before the first is applied, in loops that are short, so that the processor waits
// for many cache lines at once; one command after the other, it would wait for each.

// readAhead finds the places of all timers and requests in the indexes, and loads what lies there.
func (sm *machine) readAhead(e *entry) {
	s := sm.s
	sum := uint64(0)
	cmds := e.commands
	requests := 0
	for i := range cmds {
		c := &cmds[i]
		c.hash = s.hash(c.namespace, c.id)
		if len(c.requestID) > 0 {
			c.request = c.requestKey()
			requests++
		}
	}
	for i := range cmds {
		sum += s.byKey.Prefetch(cmds[i].hash)
	}
	if requests > 0 {
		sum += s.readRequestsAhead(cmds, uint64(requests))
	}
	ends := 0
	if s.finished.Len() > 0 {
		for i := range cmds {
			sum += s.byFinished.Prefetch(cmds[i].hash)
		}
	}
	for i := range cmds {
		c := &cmds[i]
		c.guess, c.guessed = s.byKey.Guess(c.hash)
		if c.guessed {
			ends++
		}
	}
	if ends > 0 {
		sum += sm.readTimersAhead(cmds, ends)
	}
	sm.prefetched = sum
}

// readTimersAhead loads the timers that there may be, and the places of what so many ends push out of the window.
func (sm *machine) readTimersAhead(cmds []command, ends int) (sum uint64) {
	s := sm.s
	for i := range cmds {
		if c := &cmds[i]; c.guessed {
			sum += uint64(s.table.where(c.guess))
		}
	}
	for i := range cmds {
		if c := &cmds[i]; c.guessed {
			sum += s.table.prefetchAll(s.table.where(c.guess))
		}
	}
	return sum + s.readFinishedAhead(uint64(ends))
}

// readRequestsAhead loads the places of the requests, and those of what so many push out of the window.
func (s *state) readRequestsAhead(cmds []command, n uint64) (sum uint64) {
	for i := range cmds {
		if c := &cmds[i]; len(c.requestID) > 0 {
			sum += s.byRequest.Prefetch(c.request.place())
		}
	}
	w := &s.requests
	for seq := w.First(); seq+w.Limit() <= w.Last()+n && seq <= w.Last(); seq++ {
		sum += s.byRequest.Prefetch(requestKeyOf(w.At(seq)).place())
	}
	return sum
}

// readFinishedAhead loads the places of what so many timers that end push out of the window.
func (s *state) readFinishedAhead(n uint64) (sum uint64) {
	w := &s.finished
	for seq := w.First(); w.Len() > 0 && seq+w.Limit() <= w.Last()+n && seq <= w.Last(); seq++ {
		if !w.IsGap(seq) {
			namespace, id, _ := s.finishedTexts(seq)
			sum += s.byFinished.Prefetch(s.hash(wire.AsText(namespace), wire.AsText(id)))
		}
	}
	return sum
}
