package linesort

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/klauspost/compress/s2"
)

const (
	// blockBytes is how much of a run is compressed at a time. A merge needs twice that for each run.
	blockBytes = 32 << 10
	// headerBytes precede each entry: the sizes of its key and of its line.
	headerBytes = 8
)

// runFile is a temporary file with runs, one behind the other. The zero value has none.
type runFile struct {
	file *os.File
	// ends has the offset behind each run.
	ends []int64
}

// create makes a file that only its owner can read. Where the system allows it, the file loses its name at once, so that
// even a process that is killed leaves nothing behind.
func (f *runFile) create() (err error) {
	f.file, err = os.CreateTemp("", "carillon-sort-*")
	if err == nil {
		_ = os.Remove(f.file.Name()) // or else close does
	}
	return err
}

func (f *runFile) close() {
	if f.file != nil {
		_ = f.file.Close() // its content is not needed
		_ = os.Remove(f.file.Name())
	}
}

// write adds a run.
func (f *runFile) write(next run) error {
	if f.file == nil {
		if err := f.create(); err != nil {
			return err
		}
	}
	w := s2.NewWriter(f.file, s2.WriterBlockSize(blockBytes), s2.WriterConcurrency(1))
	var record []byte
	for {
		e, err := next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		record = binary.LittleEndian.AppendUint32(record[:0], uint32(len(e.key)))
		record = binary.LittleEndian.AppendUint32(record, uint32(len(e.line)))
		record = append(append(record, e.key...), e.line...)
		if _, err := w.Write(record); err != nil {
			return err
		}
	}
	if err := w.Close(); err != nil {
		return err
	}
	end, err := f.file.Seek(0, io.SeekCurrent)
	f.ends = append(f.ends, end)
	return err
}

// readers returns the runs in the order in which they were written.
func (f *runFile) readers() (runs []run) {
	begin := int64(0)
	for _, end := range f.ends {
		section := io.NewSectionReader(f.file, begin, end-begin)
		runs = append(runs, readRun(s2.NewReader(section, s2.ReaderMaxBlockSize(blockBytes))))
		begin = end
	}
	return runs
}

func readRun(from io.Reader) run {
	header := make([]byte, headerBytes)
	var text []byte
	return func() (entry, error) {
		if _, err := io.ReadFull(from, header); err != nil {
			return entry{}, err
		}
		keyBytes := int(binary.LittleEndian.Uint32(header))
		size := keyBytes + int(binary.LittleEndian.Uint32(header[headerBytes/2:]))
		text = slices.Grow(text[:0], size)[:size]
		_, err := io.ReadFull(from, text)
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return entry{key: text[:keyBytes], line: text[keyBytes:]}, err
	}
}
