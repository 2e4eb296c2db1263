package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/carillon-timers/carillon/shard/disk"
)

const (
	checksumField = `"checksum": "`
	zeroChecksum  = "00000000"
)

var errChecksum = errors.New("wrong checksum")

// readRecord reads and checks a node.json.
func readRecord(fsys disk.FS, path string) (*Record, error) {
	raw, err := disk.ReadFile(fsys, path)
	if err != nil {
		return nil, fmt.Errorf("read data directory: %w", err)
	}
	record := &Record{Replicas: map[int]Phase{}}
	err = json.Unmarshal(raw, record)
	// Early versions wrote no checksum. Their files are believed.
	if err == nil && record.Checksum != "" && !bytes.Equal(raw, withChecksum(raw)) {
		err = errChecksum
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s is damaged: %w; correct the wrong character if you can see it, or %s",
			path, err, StartEmptyAdvice)
	case record.Format != FormatSharedLog && record.Format != FormatSeparateLog:
		return nil, fmt.Errorf("%s has format %d; this version reads formats %d and %d",
			path, record.Format, FormatSharedLog, FormatSeparateLog)
	case record.NodeID == "" || record.DiskUUID == "":
		return nil, fmt.Errorf("%s is damaged: node_id or disk_uuid is missing", path)
	}
	return record, nil
}

// writeRecord replaces a node.json. The record must not be shared yet, because its Checksum is overwritten.
func writeRecord(fsys disk.FS, path string, record *Record) error {
	record.Checksum = zeroChecksum
	raw, err := json.MarshalIndent(record, "", "  ")
	if err != nil {
		return err
	}
	return disk.WriteFile(fsys, path, withChecksum(append(raw, '\n')), fileMode)
}

// withChecksum returns the text of a node.json with the right checksum in it, or nil if it has no place for one.
func withChecksum(raw []byte) []byte {
	field := bytes.LastIndex(raw, []byte(checksumField))
	start := field + len(checksumField)
	end := start + len(zeroChecksum)
	if field < 0 || end > len(raw) {
		return nil
	}
	text := bytes.Clone(raw)
	copy(text[start:end], zeroChecksum)
	copy(text[start:end], fmt.Sprintf("%08x", crc32.Checksum(text, castagnoli)))
	return text
}
