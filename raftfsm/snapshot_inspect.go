package raftfsm

import (
	"fmt"
	"io"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/framing"
)

// InspectSnapshot gives what lies in a snapshot as messages, in order: the header, the counts of cold timers, records,
// finished timers, remembered writes, the trailer. Checksums are checked; what a message says is not, nor whether this
// version knows all of its fields.
func InspectSnapshot(r io.Reader, visit func(proto.Message) error) error {
	in, err := framing.NewReader(r, packedVersion)
	if err != nil {
		return err
	}
	var v view
	for {
		kind, body, err := in.Next()
		if err == nil && kind >= kindProfile && kind < kindEnd {
			err = readable(kind, func() error { return v.messagesOf(kind, body, visit) })
			if err == nil {
				continue
			}
		}
		if err != nil {
			return err
		}
		if kind == kindTombstones {
			continue
		}
		m := messageOf(kind)
		if m == nil {
			return fmt.Errorf("message of kind %d: %w", kind, ErrUnsupported)
		}
		if err := proto.Unmarshal(body, m); err != nil {
			return fmt.Errorf("a message of kind %d: %w: %w", kind, err, ErrCorrupt)
		}
		if err := visit(m); err != nil || kind == kindTrailer || kind == kindEnd {
			return err
		}
	}
}

// message is one of a snapshot.
type message interface {
	proto.Message
	framing.Message
	UnmarshalVT(b []byte) error
	HasUnknown() bool
}

// messageOf is an empty message of a kind; nil if the kind is not known.
func messageOf(kind byte) message {
	switch kind {
	case kindHeader:
		return &logv1.SnapshotHeader{}
	case kindRecord:
		return &logv1.Record{}
	case kindFinished:
		return &logv1.Finished{}
	case kindRequest:
		return &logv1.Request{}
	case kindColdQueue:
		return &logv1.ColdQueue{}
	case kindTrailer, kindEnd:
		return &logv1.SnapshotTrailer{}
	}
	return nil
}
