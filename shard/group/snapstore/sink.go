package snapstore

import (
	"bufio"
	"encoding/json"
	"errors"
	"hash"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/carillon-timers/carillon/shard/disk"
)

// flushBytes is how much of a snapshot is written between flushes: a flush of all at the end would hold up those of the
// log.
const flushBytes = 4 << 20

// flushingFile is a new file of a snapshot.
type flushingFile struct {
	file      disk.File
	size      int64
	unflushed int
}

func createFlushing(fsys disk.FS, path string, mode os.FileMode) (*flushingFile, error) {
	file, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return nil, err
	}
	return &flushingFile{file: file}, nil
}

// Write implements io.Writer.
func (f *flushingFile) Write(b []byte) (int, error) {
	n, err := f.file.Write(b)
	f.size += int64(n)
	f.unflushed += n
	if err != nil || f.unflushed < flushBytes {
		return n, err
	}
	f.unflushed = 0
	return n, f.file.Sync()
}

// finish makes the content durable, and closes the file.
func (f *flushingFile) finish() error { return errors.Join(f.file.Sync(), f.file.Close()) }

// abandon closes a file that is about to be removed, unless it is closed already.
func (f *flushingFile) abandon() {
	if f != nil {
		_ = f.file.Close()
	}
}

// fileSink writes a snapshot: this replica's own, or one that comes from another, which it unpacks if that has attached
// files. It removes old snapshots once it is closed, and leaves nothing behind if it fails.
type fileSink struct {
	store *Store
	meta  storedMeta
	// dir has tmpSuffix behind its name.
	dir string

	// state leads to file and to checksum.
	state    *bufio.Writer
	file     *flushingFile
	checksum hash.Hash64

	// to takes what is written; nil until the first bytes, which wait in start, have told what kind of stream it is.
	to    io.Writer
	start []byte
	// unpacker is nil unless a stream with attached files is coming.
	unpacker *unpacker
	// err is the first error of a write.
	err   error
	ended bool
}

func newFileSink(s *Store, meta storedMeta) (*fileSink, error) {
	dir := filepath.Join(s.dir, meta.ID+tmpSuffix)
	if err := disk.MkdirAll(s.fsys, dir, 0o755); err != nil {
		return nil, err
	}
	file, err := createFlushing(s.fsys, filepath.Join(dir, stateFile), 0o666)
	if err != nil {
		_ = s.fsys.Remove(dir) // it stays if another sink has it
		return nil, err
	}
	k := &fileSink{store: s, meta: meta, dir: dir, file: file, checksum: newStateChecksum()}
	k.state = bufio.NewWriter(io.MultiWriter(file, k.checksum))
	return k, nil
}

// ID implements raft.SnapshotSink.
func (k *fileSink) ID() string { return k.meta.ID }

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
	k.to = k.state
	if strings.HasPrefix(string(k.start), streamMagic) {
		k.unpacker = newUnpacker(k.store.fsys, k.dir, k.state)
		k.unpacker.stepLog = k.store.stepLog
		k.to = k.unpacker
		k.store.receiving(true)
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
		k.err = k.commit()
	}
	if k.err != nil {
		return errors.Join(k.err, k.Cancel())
	}
	k.ended = true
	if k.unpacker != nil {
		defer k.store.receiving(false)
		k.store.step("receive-stored")
	}
	return k.store.reap(k.store.retain)
}

// commit makes all files of the snapshot durable, and only then gives the directory its final name.
func (k *fileSink) commit() error {
	if err := k.state.Flush(); err != nil {
		return err
	}
	if err := k.file.finish(); err != nil {
		return err
	}
	k.meta.Size, k.meta.CRC = k.file.size, k.checksum.Sum(nil)
	meta, err := createFlushing(k.store.fsys, filepath.Join(k.dir, metaFile), 0o666)
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewEncoder(meta).Encode(k.meta), meta.finish()); err != nil {
		return err
	}
	// This also makes the names of the other files durable.
	if err := writeSum(k.store.fsys, k.dir, &k.meta.SnapshotMeta); err != nil {
		return err
	}
	return disk.Rename(k.store.fsys, k.dir, filepath.Join(k.store.dir, k.meta.ID))
}

// Cancel implements raft.SnapshotSink.
func (k *fileSink) Cancel() error {
	if k.ended {
		return nil
	}
	k.ended = true
	if k.unpacker != nil {
		defer k.store.receiving(false)
		_ = k.unpacker.close() // that it is incomplete is no news
	}
	k.file.abandon()
	return disk.RemoveAll(k.store.fsys, k.dir)
}
