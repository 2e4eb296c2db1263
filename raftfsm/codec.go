package raftfsm

import (
	"fmt"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/framing"
)

// The ways in which a log entry or a snapshot can be refused. Each means that this replica must not go on.
var (
	// ErrCorrupt: the bytes are not what was written (magic, checksum, length, structure).
	ErrCorrupt = framing.ErrCorrupt
	// ErrUnsupported: it was written by a newer version (format version, type, kind of command, field).
	ErrUnsupported = framing.ErrUnsupported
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
