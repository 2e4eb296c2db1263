package metadata

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Log entries and snapshots are stored in an envelope:
//
//	"CRLD" | version | kind | CRC32C of version, kind and body (little-endian) | body
//
// The version is 1 at feature level 0, and 2 from then on. Releases that know no feature levels would skip unknown
// protobuf fields in silence, but they refuse an unknown version.
const (
	envelopeMagic   = "CRLD"
	envelopeVersion = 2

	envelopeEntry    = 1
	envelopeSnapshot = 2

	versionOffset  = len(envelopeMagic)
	checksumOffset = versionOffset + 2
	bodyOffset     = checksumOffset + crc32.Size
)

// maxSnapshotBytes bounds what is read of a snapshot. It is far above 256 shards and some thousand members.
const maxSnapshotBytes = 16 << 20

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(versionAndKind, body []byte) uint32 {
	return crc32.Update(crc32.Checksum(versionAndKind, castagnoli), castagnoli, body)
}

func seal(kind byte, level uint32, body []byte) []byte {
	version := byte(envelopeVersion)
	if level == 0 {
		version = 1
	}
	b := make([]byte, 0, bodyOffset+len(body))
	b = append(b, envelopeMagic...)
	b = append(b, version, kind)
	b = binary.LittleEndian.AppendUint32(b, checksum(b[versionOffset:], body))
	return append(b, body...)
}

func unseal(kind byte, b []byte) (body []byte, err error) {
	if len(b) < bodyOffset || !IsEnvelope(b) {
		return nil, errors.New("not an entry or snapshot of the metadata group")
	}
	version, storedKind := b[versionOffset], b[versionOffset+1]
	if version < 1 || version > envelopeVersion || storedKind != kind {
		return nil, fmt.Errorf("metadata of version %d, type %d: expected version 1 to %d, type %d",
			version, storedKind, envelopeVersion, kind)
	}
	body = b[bodyOffset:]
	if checksum(b[versionOffset:checksumOffset], body) != binary.LittleEndian.Uint32(b[checksumOffset:]) {
		return nil, errors.New("the checksum of the metadata does not match")
	}
	return body, nil
}

// IsEnvelope reports whether bytes begin like an entry or a snapshot of the metadata group.
func IsEnvelope(b []byte) bool { return bytes.HasPrefix(b, []byte(envelopeMagic)) }

// DecodeEntry reads a log entry of the metadata group.
func DecodeEntry(data []byte) (*logv1.DirectoryEntry, error) {
	entry := &logv1.DirectoryEntry{}
	body, err := unseal(envelopeEntry, data)
	if err != nil {
		return entry, err
	}
	return entry, entry.UnmarshalVT(body)
}

// ReadSnapshot reads a snapshot of the metadata group.
func ReadSnapshot(r io.Reader) (*logv1.DirectoryState, error) {
	raw, err := io.ReadAll(io.LimitReader(r, maxSnapshotBytes+1))
	if err != nil {
		return nil, err
	}
	if len(raw) > maxSnapshotBytes {
		return nil, fmt.Errorf("the snapshot has more than %d bytes", maxSnapshotBytes)
	}
	body, err := unseal(envelopeSnapshot, raw)
	if err != nil {
		return nil, err
	}
	state := &logv1.DirectoryState{}
	return state, state.UnmarshalVT(body)
}

// WriteTo writes the state as a snapshot. It implements group.Snapshot.
func (s *State) WriteTo(w io.Writer) (int64, error) {
	body, err := s.Proto().MarshalVT()
	if err != nil {
		return 0, err
	}
	n, err := w.Write(seal(envelopeSnapshot, s.Level, body))
	return int64(n), err
}

// Release implements group.Snapshot. A State never changes, so its snapshot holds nothing back.
func (*State) Release() {}
