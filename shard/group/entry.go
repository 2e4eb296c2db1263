package group

import (
	"encoding/binary"
	"time"
)

// Entry is a log entry that is made of commands, from then until it is applied. Machine.Form makes the bytes of it.
type Entry[C, R any] struct {
	// Proposer and Sequence tell it from all others. Epoch is that under which this replica leads.
	Proposer, Sequence, Epoch uint64
	// First is true if it is the one that opens the epoch. It has no commands.
	First bool
	// Behind is true if State.Behind has asked for it.
	Behind bool
	// Commands take about Bytes in it.
	Commands []C
	Bytes    int

	// What follows is the sender's until formed is set, then guarded by proposer.mu.
	refs    []commandRef[C, R]
	refused []refusal[C, R]
	sentAt  time.Time
	// reads is what its commands count for beside Bytes, see Reader.
	reads int
	// formed says that its bytes have been made, ended that it is out of the window. Guarded by proposer.mu.
	formed, ended bool
}

// commandRef is where the result of one command belongs.
type commandRef[C, R any] struct {
	call  *submission[C, R]
	index int
}

// refusal is the answer to a command that does not come into the log.
type refusal[C, R any] struct {
	commandRef[C, R]
	result R
}

// Refuse takes the commands out for which why has an answer.
func (e *Entry[C, R]) Refuse(why func(i int) *R) {
	kept := 0
	for i, p := range e.refs {
		if r := why(i); r != nil {
			e.refused = append(e.refused, refusal[C, R]{p, *r})
			continue
		}
		e.refs[kept], e.Commands[kept] = p, e.Commands[i]
		kept++
	}
	e.refs, e.Commands = e.refs[:kept], e.Commands[:kept]
}

// Tag is what tells the entry from others, for the extensions of a log entry whose data has no room for it.
func (e *Entry[C, R]) Tag() []byte {
	tag := make([]byte, 0, tagBytes)
	for _, n := range []uint64{e.Proposer, e.Sequence, e.Epoch} {
		tag = binary.LittleEndian.AppendUint64(tag, n)
	}
	if e.First {
		return append(tag, 1)
	}
	return append(tag, 0)
}

const tagBytes = 3*8 + 1

// TaggedOutcome is what came of an entry with a Tag; without one it is nobody's.
func TaggedOutcome[R any](tag []byte, results ...R) Outcome[R] {
	if len(tag) != tagBytes {
		return Outcome[R]{}
	}
	at := func(i int) uint64 { return binary.LittleEndian.Uint64(tag[8*i:]) }
	return Outcome[R]{Proposer: at(0), Sequence: at(1), Epoch: at(2), First: tag[3*8] == 1, Results: results}
}
