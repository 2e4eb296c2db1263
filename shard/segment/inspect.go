package segment

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/disk"
)

// Record is what a segment says of a group, for who looks into its file.
type Record struct {
	// Batch is the sequence of the batch that it came in, Offset where it lies in the file.
	Batch  uint64
	Offset int64
	Group  uint32
	// Kind is entry, delete, set or forget.
	Kind string
	// Entry is set for an entry; its data are good until the next record.
	Entry raft.Log
	// From and To are the indexes that a delete removes.
	From, To uint64
	// Key and Value are those of a set.
	Key, Value []byte
	// Damage says what is wrong with the record; of its body nothing is known then.
	Damage error
}

// Inspect gives each record of one segment in the order in which it was written. It changes nothing, so a node may have
// the log open. What lies behind a batch that is broken is looked for and given, too, after a Record that says so.
func Inspect(path string, visit func(*Record) error) (err error) {
	f, err := disk.Open(disk.OS, path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	number := make([]byte, 4)
	if _, err := f.ReadAt(number, 12); err != nil {
		return fmt.Errorf("%s: read the header: %w", path, err)
	}
	s := &segmentFile{file: &diskFile{File: f}, number: binary.LittleEndian.Uint32(number)}
	if err := s.readHeader(); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	w := &window{f: s, size: s.size}
	for at, next := int64(sector), s.first; ; next++ {
		h, records, whole, err := s.batch(w, at, next)
		if err != nil {
			return err
		}
		if whole {
			if err := inspectBatch(records, next, at, visit); err != nil {
				return err
			}
			at += h.span()
			continue
		}
		later, behind, found, err := s.search(w, at, next)
		if err != nil || !found {
			return err
		}
		record := &Record{
			Batch:  next,
			Offset: at,
			Damage: fmt.Errorf("the log was flushed beyond here; it goes on at %d", later),
		}
		if err := visit(record); err != nil {
			return err
		}
		if behind.mark {
			return nil
		}
		at, next = later, behind.sequence-1
	}
}

// inspectBatch gives the records of a batch that lies at a place in the file.
func inspectBatch(payload []byte, sequence uint64, at int64, visit func(*Record) error) error {
	for offset := 0; offset < len(payload); {
		r, body, err := readRecord(payload[offset:])
		out := Record{Batch: sequence, Offset: at + batchHeader + int64(offset), Group: r.group, Damage: err}
		if err == nil {
			out.fill(&r, body)
		}
		if err := visit(&out); err != nil {
			return err
		}
		if err != nil && !errors.Is(err, errBody) {
			return nil // where the next record begins is not known
		}
		offset += r.size()
	}
	return nil
}

func (o *Record) fill(r *record, body []byte) {
	switch r.kind {
	case kindEntry:
		o.Kind = "entry"
		r.entry(body, &o.Entry)
	case kindDelete:
		o.Kind, o.From, o.To = "delete", r.index, r.term
	case kindSet:
		o.Kind, o.Key, o.Value = "set", body[:r.split], body[r.split:]
	case kindForget:
		o.Kind = "forget"
	}
}
