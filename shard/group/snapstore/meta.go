package snapstore

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"hash/crc64"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/raftlib"
)

// storedMeta is the content of metaFile.
type storedMeta struct {
	raft.SnapshotMeta
	// CRC is the checksum of stateFile.
	CRC []byte
}

func newStateChecksum() hash.Hash64 { return crc64.New(crc64.MakeTable(crc64.ECMA)) }

// checkState reads all of a stateFile, and leaves its offset as it is.
func (m *storedMeta) checkState(state io.ReaderAt) error {
	checksum := newStateChecksum()
	if _, err := io.Copy(checksum, io.NewSectionReader(state, 0, m.Size)); err != nil {
		return err
	}
	if !bytes.Equal(checksum.Sum(nil), m.CRC) {
		return fmt.Errorf("%s has a wrong checksum", stateFile)
	}
	return nil
}

// readMeta reads and checks what is known of a snapshot.
func readMeta(fsys disk.FS, snapshotDir string) (*storedMeta, error) {
	raw, err := disk.ReadFile(fsys, filepath.Join(snapshotDir, metaFile))
	if err != nil {
		return nil, err
	}
	meta := &storedMeta{}
	if err := json.Unmarshal(raw, meta); err != nil {
		return nil, fmt.Errorf("%s: %w", metaFile, err)
	}
	named, ok := raftlib.ParseSnapshotID(filepath.Base(snapshotDir))
	if !ok || meta.ID != named.ID || meta.Term != named.Term || meta.Index != named.Index || meta.Version != named.Version {
		return nil, fmt.Errorf("%s says version %d, ID %q, term %d and index %d", metaFile, meta.Version, meta.ID, meta.Term, meta.Index)
	}
	if state, err := fsys.Stat(filepath.Join(snapshotDir, stateFile)); err != nil {
		return nil, err
	} else if state.Size() != meta.Size {
		return nil, fmt.Errorf("%s says %d bytes, the state has %d", metaFile, meta.Size, state.Size())
	}
	sum, err := disk.ReadFile(fsys, filepath.Join(snapshotDir, sumFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		_ = writeSum(fsys, snapshotDir, &meta.SnapshotMeta) // if the disk is full, the next start does it
	case err != nil:
		return nil, err
	case string(sum) != sumOf(&meta.SnapshotMeta):
		return nil, fmt.Errorf("%s has a wrong checksum", metaFile)
	}
	return meta, nil
}

// sumOf is the checksum of what metaFile says, but for the length and the checksum of the state, which are compared with
// the state itself.
func sumOf(m *raft.SnapshotMeta) string {
	b := fmt.Appendf(nil, "%d %s %d %d %d", m.Version, m.ID, m.Index, m.Term, m.ConfigurationIndex)
	for _, server := range m.Configuration.Servers {
		b = fmt.Appendf(b, " %d %q %q", server.Suffrage, server.ID, server.Address)
	}
	return fmt.Sprintf("%08x\n", crc32.Checksum(b, castagnoli))
}

// writeSum writes all of it or nothing, and flushes the snapshot's directory.
func writeSum(fsys disk.FS, snapshotDir string, meta *raft.SnapshotMeta) error {
	return disk.WriteFile(fsys, filepath.Join(snapshotDir, sumFile), []byte(sumOf(meta)), 0o666)
}
