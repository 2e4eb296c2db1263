package raftfsm

import (
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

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
	// ofJob says that it is a job's, also once job has been dealt with.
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
		into[i].of(m)
	}
	return into
}

// of reads a message into a command that is empty.
func (c *command) of(m *logv1.Command) {
	c.job, c.testClock, c.knownDue, c.excepted = m.Job, m.TestClockMs, m.KnownDue, m.Excepted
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
		c.namespace = space(m.GetNamespace())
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
