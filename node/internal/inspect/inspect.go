package inspect

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/shard/segment"
)

// How the kinds of file begin.
const (
	segmentMagic  = "CRLNSEG1"
	snapshotMagic = "CARISNAP"
	magicBytes    = 8

	boltMagic       = 0xED0CDAED
	boltMagicOffset = 16
	headerBytes     = boltMagicOffset + 4
)

// AllShards is the Filter.Shard that hides nothing.
const AllShards = -1

// Filter selects what File prints.
type Filter struct {
	// Shard selects one shard of a log segment, or AllShards.
	Shard int
	// TimerID selects the records that name this timer. Empty selects all.
	TimerID string
}

// File prints a line of JSON for each record or message of a file, until the context ends.
func File(ctx context.Context, w io.Writer, path string, filter Filter) (err error) {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if info, err := f.Stat(); err == nil && info.IsDir() {
		return directoryError(path)
	}
	header := make([]byte, headerBytes)
	if n, err := io.ReadFull(f, header); n < magicBytes {
		return fmt.Errorf("%s: read the first %d bytes: %w", path, magicBytes, err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	out := bufio.NewWriter(w)
	p := &printer{out: out, filter: filter, stopped: ctx.Err}
	switch magic := string(header[:magicBytes]); {
	case magic == segmentMagic:
		err = segment.Inspect(path, p.printRecord)
	case magic == snapshotMagic:
		err = p.printSnapshot(f)
	case metadata.IsEnvelope(header):
		err = p.printMetadataSnapshot(f)
	case binary.NativeEndian.Uint32(header[boltMagicOffset:]) == boltMagic:
		err = p.printBolt(path)
	default:
		err = fmt.Errorf("it begins with %q: neither a log (log/0000000001.seg, directory/raft.db) "+
			"nor a snapshot (snapshots/.../state.bin)", magic)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", path, err)
	}
	return errors.Join(err, out.Flush())
}

// directoryError points to the file that is to be given in the place of a directory.
func directoryError(dir string) error {
	state := filepath.Join(dir, "state.bin")
	if _, err := os.Stat(state); err == nil {
		return fmt.Errorf("%s is a directory: to read this snapshot, inspect %s", dir, state)
	}
	return fmt.Errorf("%s is a directory: expected a log (log/0000000001.seg, directory/raft.db) or a snapshot "+
		"(snapshots/.../state.bin), which also shows its far timers on disk", dir)
}
