package backup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// A backup file is the magic and a series of frames: one with the header, any number with records, and one that says end.
//
//	frame = length (32 bits, little-endian) | CRC32C (32 bits, little-endian) | logv1.BackupFrame
//
// Each checksum continues the one of the frame before, so no frame can be dropped or moved.
const (
	magic          = "CARIBACK"
	lengthBytes    = 4
	frameHeadBytes = lengthBytes + crc32.Size
	maxFrameBytes  = 4 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Encoder turns the frames of one backup into bytes. The zero value is ready for the frame with the header.
type Encoder struct{ checksum uint32 }

// Encode returns the next piece of the file.
func (e *Encoder) Encode(frame *logv1.BackupFrame) ([]byte, error) {
	body, err := frame.MarshalVT()
	if err != nil {
		return nil, err
	}
	e.checksum = crc32.Update(e.checksum, castagnoli, body)
	var piece []byte
	if frame.Header != nil {
		piece = []byte(magic)
	}
	piece = binary.LittleEndian.AppendUint32(piece, uint32(len(body)))
	piece = binary.LittleEndian.AppendUint32(piece, e.checksum)
	return append(piece, body...), nil
}

// Verify reads a backup to its end. The error says where it is damaged; the header is nil if not even that can be read.
func Verify(from io.Reader) (*logv1.BackupHeader, error) {
	file, err := open(from)
	if err != nil {
		return nil, err
	}
	return file.header, file.eachRecord(func(*logv1.Record) error { return nil })
}

// ReadHeader reads a backup up to the end of its header, and no further.
func ReadHeader(from io.Reader) (*logv1.BackupHeader, error) {
	file, err := open(from)
	if err != nil {
		return nil, err
	}
	return file.header, nil
}

// reader reads a backup file.
type reader struct {
	from     io.Reader
	header   *logv1.BackupHeader
	checksum uint32
	// frameOffset is where the last frame begins, and offset how many bytes have been read.
	frameOffset, offset int64
}

// open reads up to the end of the header.
func open(from io.Reader) (*reader, error) {
	r := &reader{from: from}
	start, err := r.read(len(magic))
	if err != nil {
		return nil, err
	}
	if string(start) != magic {
		return nil, r.damaged("it begins with %q, but a file of carillon backup begins with %q", start, magic)
	}
	frame, err := r.nextFrame()
	if err != nil {
		return nil, err
	}
	// A restore adds to the epoch and the revision, so they must leave room.
	if frame.Header == nil || max(frame.Header.Epoch, frame.Header.Revision) > math.MaxInt64/2 {
		return nil, r.damaged("its header is not valid")
	}
	r.header = frame.Header
	return r, nil
}

func (r *reader) damaged(format string, args ...any) error {
	return apierr.InvalidBecause("backup", fmt.Sprint("at byte ", r.frameOffset), fmt.Sprintf(format, args...))
}

func (r *reader) read(size int) ([]byte, error) {
	b := make([]byte, size)
	n, err := io.ReadFull(r.from, b)
	r.offset += int64(n)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, r.damaged("it is cut short after %d bytes", r.offset)
	}
	return b, err
}

func (r *reader) nextFrame() (*logv1.BackupFrame, error) {
	r.frameOffset = r.offset
	head, err := r.read(frameHeadBytes)
	if err != nil {
		return nil, err
	}
	size := binary.LittleEndian.Uint32(head)
	if size > maxFrameBytes {
		return nil, r.damaged("a frame has %d bytes, expected at most %d", size, maxFrameBytes)
	}
	body, err := r.read(int(size))
	if err != nil {
		return nil, err
	}
	r.checksum = crc32.Update(r.checksum, castagnoli, body)
	frame := &logv1.BackupFrame{}
	if r.checksum != binary.LittleEndian.Uint32(head[lengthBytes:]) || frame.UnmarshalVT(body) != nil {
		return nil, r.damaged("the checksum does not match")
	}
	if frame.HasUnknown() {
		return nil, r.damaged("%v", metadata.ErrNewer)
	}
	return frame, nil
}

// eachRecord calls do for every timer. It returns nil only if the whole backup was there, and nothing else.
func (r *reader) eachRecord(do func(*logv1.Record) error) error {
	var timers uint64
	for {
		frame, err := r.nextFrame()
		if err != nil {
			return err
		}
		for _, record := range frame.Records {
			if err := raftfsm.CheckRecord(record, r.header.Revision); err != nil {
				return r.damaged("%v", err)
			}
			if err := do(record); err != nil {
				return err
			}
		}
		timers += uint64(len(frame.Records))
		if frame.End {
			return r.checkEnd(timers)
		}
	}
}

func (r *reader) checkEnd(timers uint64) error {
	if timers != r.header.Timers {
		return r.damaged("it has %d of %d timers", timers, r.header.Timers)
	}
	switch _, err := io.ReadFull(r.from, make([]byte, 1)); {
	case err == nil:
		return r.damaged("more bytes follow its end")
	case errors.Is(err, io.EOF):
		return nil
	default:
		return err
	}
}
