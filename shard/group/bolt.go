package group

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/carillon-timers/carillon/shard/raftlib"
)

// BoltStore is a raft-boltdb file in which each entry and value has a checksum; bbolt has none of its pages. The
// checksum of an entry is behind its extensions, that of a value behind the value, where raft-boltdb and older versions
// pass over it. What has none is from such a version, and is believed.
type BoltStore struct{ *raftboltdb.BoltStore }

// castagnoli is the polynomial of the checksums.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sumMark begins a checksum.
var sumMark = []byte{0xC5, 0x1B}

const sumBytes = 6

var errSum = errors.New("wrong checksum")

// appendSum appends the checksum of what lies under a key.
func appendSum(value []byte, key ...[]byte) []byte {
	sum := crc32.Checksum(value, castagnoli)
	for _, k := range key {
		sum = crc32.Update(sum, castagnoli, k)
	}
	return binary.LittleEndian.AppendUint32(append(bytes.Clone(value), sumMark...), sum)
}

// cutSum takes the checksum off, if there is one.
func cutSum(value []byte, key ...[]byte) ([]byte, error) {
	at := len(value) - sumBytes
	if at < 0 || !bytes.HasPrefix(value[at:], sumMark) {
		return value, nil
	}
	if !bytes.Equal(appendSum(value[:at], key...), value) {
		return nil, errSum
	}
	return value[:at:at], nil
}

// entryKey is all of an entry but its extensions and when it was appended.
func entryKey(e *raft.Log) [][]byte {
	b := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, e.Index), e.Term)
	return [][]byte{append(b, byte(e.Type)), e.Data}
}

// StoreLog implements raft.LogStore.
func (s BoltStore) StoreLog(e *raft.Log) error { return s.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore.
func (s BoltStore) StoreLogs(entries []*raft.Log) error {
	summed := make([]*raft.Log, len(entries))
	for i, e := range entries {
		with := *e
		with.Extensions = appendSum(e.Extensions, entryKey(e)...)
		summed[i] = &with
	}
	return s.BoltStore.StoreLogs(summed)
}

// GetLog implements raft.LogStore.
func (s BoltStore) GetLog(index uint64, e *raft.Log) error {
	if err := s.BoltStore.GetLog(index, e); err != nil {
		return err
	}
	var err error
	e.Extensions, err = cutSum(e.Extensions, entryKey(e)...)
	if err != nil {
		return fmt.Errorf("entry %d: %w", index, err)
	}
	if e.Index != index {
		return fmt.Errorf("entry %d has index %d", index, e.Index)
	}
	if len(e.Extensions) == 0 {
		e.Extensions = nil
	}
	return nil
}

// Set implements raft.StableStore.
func (s BoltStore) Set(key, value []byte) error { return s.BoltStore.Set(key, appendSum(value, key)) }

// Get implements raft.StableStore.
func (s BoltStore) Get(key []byte) ([]byte, error) {
	value, err := s.BoltStore.Get(key)
	if err == nil {
		value, err = cutSum(value, key)
	}
	if errors.Is(err, errSum) {
		err = fmt.Errorf("%s: %w", key, err)
	}
	return value, err
}

// SetUint64 implements raft.StableStore.
func (s BoltStore) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 implements raft.StableStore.
func (s BoltStore) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	switch {
	case err != nil:
		return 0, err
	case len(value) != 8:
		return 0, fmt.Errorf("%s has %d bytes", key, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}

// check reads all. An entry that is not there is none of a file that got a snapshot.
func (s BoltStore) check() error {
	for _, key := range raftlib.StableKeys() {
		if _, err := s.Get([]byte(key)); err != nil && !raftlib.IsKeyNotFound(err) {
			return err
		}
	}
	index, err := s.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	for ; index <= last; index++ {
		var entry raft.Log
		if err := s.GetLog(index, &entry); err != nil && !errors.Is(err, raft.ErrLogNotFound) {
			return err
		}
	}
	return nil
}
