package snapstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"path/filepath"
	"syscall"

	"github.com/carillon-timers/carillon/shard/disk"
)

// Raft sends a snapshot as one stream, whose size it must know beforehand. Without attached files that is the state.
// With them it is, in little-endian:
//
//	streamMagic, the size of the list (4 bytes), the size of the state (8 bytes)
//	the list, as in listFile
//	each attached file, followed by its checksum
//	the state, followed by its checksum
//
// The checksums are made while the files are sent, so they cover the way alone. To find rot is the state's business.

const (
	// streamMagic must not be the start of any state.
	streamMagic = "CRLNATT1"
	// streamHeadBytes come before the list.
	streamHeadBytes = len(streamMagic) + 4 + 8
)

// stepLog tells at debug level how far a snapshot with attached files has come. Fault tests kill a node at each step.
type stepLog struct{ log *slog.Logger } // nil logs nothing

func (s stepLog) step(name string) {
	if s.log != nil {
		s.log.Debug("snapshot step", "step", name)
	}
}

// packer reads a snapshot with attached files as one stream. It has one of them open at a time.
type packer struct {
	stepLog
	fsys disk.FS
	dir  string
	// files are those that have not been begun; state is nil once it has been.
	files      fileList
	state      io.Reader
	stateBytes int64

	// framing is read before all else.
	framing []byte
	// part is being read, from file unless it is the state; left of its bytes are to come, and sum covers the others.
	part io.Reader
	file disk.File
	name string
	left int64
	sum  uint32
}

// newPacker also returns the size of the stream.
func newPacker(fsys disk.FS, dir string, files fileList, state io.Reader, stateBytes int64) (*packer, int64) {
	list := files.encode()
	head := binary.LittleEndian.AppendUint32([]byte(streamMagic), uint32(len(list)))
	head = binary.LittleEndian.AppendUint64(head, uint64(stateBytes))
	p := &packer{fsys: fsys, dir: dir, files: files, state: state, stateBytes: stateBytes, framing: append(head, list...)}
	return p, int64(len(p.framing)) + files.bytes() + stateBytes + int64(len(files)+1)*crc32.Size
}

// Read implements io.Reader.
func (p *packer) Read(b []byte) (int, error) {
	for len(p.framing) == 0 && p.left == 0 {
		if err := p.advance(); err != nil {
			return 0, err
		}
	}
	if len(p.framing) > 0 {
		n := copy(b, p.framing)
		p.framing = p.framing[n:]
		if len(p.framing) == 0 && p.state == nil {
			p.step("send-done")
		}
		return n, nil
	}
	n, err := p.part.Read(b[:min(int64(len(b)), p.left)])
	p.left -= int64(n)
	p.sum = crc32.Update(p.sum, castagnoli, b[:n])
	switch {
	case !errors.Is(err, io.EOF):
		return n, err
	case p.left > 0:
		return n, fmt.Errorf("%s ends %d bytes early: %w", p.name, p.left, io.ErrUnexpectedEOF)
	}
	return n, nil
}

// advance ends the part that has been read, or else begins the next.
func (p *packer) advance() error {
	switch {
	case p.part != nil:
		if p.file != nil {
			p.step("send-file")
		}
		p.part = nil
		p.framing = binary.LittleEndian.AppendUint32(nil, p.sum)
		p.sum = 0
		return p.closeFile()
	case len(p.files) > 0:
		next := p.files[0]
		file, err := disk.Open(p.fsys, filepath.Join(p.dir, next.Name))
		if err != nil {
			return err
		}
		p.files = p.files[1:]
		p.part, p.file = file, file
		p.name, p.left = next.Name, next.Size
	case p.state != nil:
		p.part, p.state = p.state, nil
		p.name, p.left = stateFile, p.stateBytes
	default:
		return io.EOF
	}
	return nil
}

func (p *packer) closeFile() error {
	if p.file == nil {
		return nil
	}
	err := p.file.Close()
	p.file = nil
	return err
}

// unpacker is written the stream of a packer, and makes the files of it in a snapshot's directory.
type unpacker struct {
	stepLog
	fsys        disk.FS
	snapshotDir string
	// state takes the state, and has it in stateFile.
	state io.Writer

	files      fileList
	stateBytes int64
	// begun counts the files that have been begun.
	begun int

	// The next left bytes go to part, and then next is called; next is nil after the end of the stream.
	part io.Writer
	left int64
	next func() error
	// framing is the part that is neither a file nor the state.
	framing bytes.Buffer
	// sum is the checksum of the part so far.
	sum uint32
	// file is the attached file that is open; may be nil.
	file *flushingFile
}

func newUnpacker(fsys disk.FS, snapshotDir string, state io.Writer) *unpacker {
	u := &unpacker{fsys: fsys, snapshotDir: snapshotDir, state: state}
	u.expectFraming(streamHeadBytes, u.readHead)
	return u
}

// Write implements io.Writer.
func (u *unpacker) Write(b []byte) (done int, err error) {
	for done < len(b) {
		if u.next == nil {
			return done, fmt.Errorf("%d bytes follow the end of the snapshot", len(b)-done)
		}
		piece := b[done:][:min(int64(len(b)-done), u.left)]
		if _, err := u.part.Write(piece); err != nil {
			return done, err
		}
		u.left -= int64(len(piece))
		u.sum = crc32.Update(u.sum, castagnoli, piece)
		done += len(piece)
		for u.left == 0 && u.next != nil {
			if err := u.next(); err != nil {
				return done, err
			}
		}
	}
	return done, nil
}

func (u *unpacker) expect(part io.Writer, size int64, next func() error) {
	u.part, u.left, u.next = part, size, next
	u.sum = 0
}

func (u *unpacker) expectFraming(size int, read func([]byte) error) {
	u.framing.Reset()
	u.expect(&u.framing, int64(size), func() error { return read(u.framing.Bytes()) })
}

// expectContent takes the content of a file, and then its checksum.
func (u *unpacker) expectContent(name string, to io.Writer, size int64, next func() error) {
	u.expect(to, size, func() error {
		sum := u.sum
		u.expectFraming(crc32.Size, func(sent []byte) error {
			if binary.LittleEndian.Uint32(sent) != sum {
				return fmt.Errorf("%s has arrived with a wrong checksum", name)
			}
			return next()
		})
		return nil
	})
}

func (u *unpacker) readHead(head []byte) error {
	listBytes := binary.LittleEndian.Uint32(head[len(streamMagic):])
	u.stateBytes = int64(binary.LittleEndian.Uint64(head[len(streamMagic)+4:]))
	if listBytes > maxListBytes {
		return fmt.Errorf("invalid size %d of the list of attached files: expected at most %d", listBytes, maxListBytes)
	}
	if u.stateBytes < 0 {
		return fmt.Errorf("invalid size %d of the state: expected 0 or more", u.stateBytes)
	}
	u.expectFraming(int(listBytes), u.readList)
	return nil
}

func (u *unpacker) readList(raw []byte) (err error) {
	u.files, err = decodeList(raw)
	if err != nil {
		return err
	}
	if err := checkSpace(u.fsys, u.snapshotDir, uint64(u.files.bytes())+uint64(u.stateBytes)); err != nil {
		return err
	}
	if err := disk.MkdirAll(u.fsys, filepath.Join(u.snapshotDir, attachedDir), 0o750); err != nil {
		return err
	}
	return u.beginFile()
}

// beginFile begins the next attached file, or after the last of them the state.
func (u *unpacker) beginFile() (err error) {
	if u.begun == len(u.files) {
		u.expectContent(stateFile, u.state, u.stateBytes, u.end)
		return nil
	}
	next := u.files[u.begun]
	u.begun++
	u.file, err = createFlushing(u.fsys, filepath.Join(u.snapshotDir, attachedDir, next.Name), 0o640)
	u.expectContent(next.Name, u.file, next.Size, u.endFile)
	return err
}

func (u *unpacker) endFile() error {
	if err := u.file.finish(); err != nil {
		return err
	}
	u.file = nil
	u.step("receive-file")
	return u.beginFile()
}

func (u *unpacker) end() error {
	if err := writeList(u.fsys, u.snapshotDir, u.files); err != nil {
		return err
	}
	u.next = nil
	u.step("receive-done")
	return nil
}

// close fails unless the whole stream has been written.
func (u *unpacker) close() error {
	u.file.abandon()
	u.file = nil
	if u.next != nil {
		return fmt.Errorf("the snapshot is incomplete: %w", io.ErrUnexpectedEOF)
	}
	return nil
}

// checkSpace refuses a snapshot that cannot fit. It would fill the disk under all other groups, at each try.
func checkSpace(fsys disk.FS, dir string, needed uint64) error {
	free, _, err := disk.Space(fsys, dir)
	if err != nil {
		return nil // the writes will tell
	}
	if uint64(free) < needed {
		return fmt.Errorf("the snapshot needs %d MiB, the disk has %d MiB free: %w", needed>>20, free>>20, syscall.ENOSPC)
	}
	return nil
}
