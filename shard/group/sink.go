package group

import (
	"errors"
	"io"
	"os"
	"strings"

	"github.com/hashicorp/raft"
)

// fileSink writes a snapshot: this replica's own, or one that comes from another, which it unpacks if that has attached
// files. It removes old snapshots once it is closed, and leaves nothing behind if it fails.
type fileSink struct {
	// SnapshotSink is Raft's, which writes the state and metaFile in dir.
	raft.SnapshotSink
	s   *snapshotFiles
	dir string

	// to takes what is written; nil until the first bytes, which wait in start, have told what kind of stream it is.
	to    io.Writer
	start []byte
	// unpacker is nil unless a stream with attached files is coming.
	unpacker *unpacker
	// err is the first error of a write.
	err   error
	ended bool
}

// Write implements io.Writer.
func (k *fileSink) Write(b []byte) (int, error) {
	if k.err != nil {
		return 0, k.err
	}
	if k.to != nil {
		_, k.err = k.to.Write(b)
	} else {
		k.start = append(k.start, b...)
		if len(k.start) >= len(streamMagic) {
			k.err = k.begin()
		}
	}
	if k.err != nil {
		return 0, k.err
	}
	return len(b), nil
}

// begin decides where the stream goes, and passes its start on.
func (k *fileSink) begin() error {
	k.to = k.SnapshotSink
	if strings.HasPrefix(string(k.start), streamMagic) {
		k.unpacker = newUnpacker(k.dir, k.SnapshotSink)
		k.unpacker.stepLog = k.s.stepLog
		k.to = k.unpacker
		k.s.receiving(true)
	}
	_, err := k.to.Write(k.start)
	k.start = nil
	return err
}

// Close implements io.Closer.
func (k *fileSink) Close() error {
	if k.ended {
		return nil
	}
	if k.to == nil {
		k.err = k.begin()
	}
	if k.err == nil && k.unpacker != nil {
		k.err = k.unpacker.close()
	}
	if k.err == nil {
		k.err = k.SnapshotSink.Close()
	}
	if k.err != nil {
		return errors.Join(k.err, k.Cancel())
	}
	k.ended = true
	if k.unpacker != nil {
		defer k.s.receiving(false)
		k.s.step("receive-stored")
	}
	return k.s.reap(k.s.retain)
}

// Cancel implements raft.SnapshotSink. Raft's own leaves the directory if it cannot flush the state, as on a full disk.
func (k *fileSink) Cancel() error {
	if k.ended {
		return nil
	}
	k.ended = true
	if k.unpacker != nil {
		defer k.s.receiving(false)
		_ = k.unpacker.close() // that it is incomplete is no news
	}
	return errors.Join(k.SnapshotSink.Cancel(), os.RemoveAll(k.dir))
}
