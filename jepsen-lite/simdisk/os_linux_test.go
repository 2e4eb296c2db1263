package simdisk

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"testing"

	"github.com/carillon-timers/carillon/shard/disk"
)

// A node must not be able to tell the simulated disk from a real one while the power is on. Two players with the same
// seed make the same calls, one on each, and must see the same results and errors.
func TestOperationsBehaveAsOnTheRealFileSystem(t *testing.T) {
	t.Parallel()
	for seed := range uint64(30) {
		real := &player{fs: disk.OS, root: t.TempDir(), random: rand.New(rand.NewPCG(seed, 1))}
		d := New(seed)
		simulated := &player{fs: d.Mount(), root: "/", random: rand.New(rand.NewPCG(seed, 1))}
		for step := range 500 {
			if got, want := simulated.step(), real.step(); got != want {
				t.Fatalf("seed %d, step %d:\n got %s\nwant %s", seed, step, got, want)
			}
		}
		for _, f := range real.files {
			_ = f.Close() // some are closed already
		}
		free, _ := d.Space()
		if counted, _ := d.Clone().Space(); free != counted {
			t.Fatalf("seed %d: %d bytes are free, but a recount gives %d", seed, free, counted)
		}
	}
}

// player makes random calls on a few names and describes their results.
type player struct {
	fs     disk.FS
	root   string
	random *rand.Rand
	files  []disk.File
}

func (p *player) name() string {
	name := ""
	for range 1 + p.random.IntN(2) + p.random.IntN(4)/3 {
		name = path.Join(name, string(rune('a'+p.random.IntN(3))))
	}
	return name
}

func (p *player) step() string {
	if len(p.files) > 0 && p.random.IntN(3) == 0 {
		recent := p.files[max(0, len(p.files)-4):]
		return p.useFile(recent[p.random.IntN(len(recent))])
	}
	name, other := p.name(), p.name()
	from, to := path.Join(p.root, name), path.Join(p.root, other)
	switch p.random.IntN(10) {
	case 0:
		return describe("mkdir", name, p.fs.Mkdir(from, 0o700))
	case 1:
		return describe("rename", name, other, p.fs.Rename(from, to))
	case 2:
		return describe("link", name, other, p.fs.Link(from, to))
	case 3, 4:
		return describe("remove", name, p.fs.Remove(from))
	case 5:
		info, err := p.fs.Stat(from)
		return describe("stat", name, info, err)
	case 6:
		entries, err := p.fs.ReadDir(from)
		return describe("readdir", name, entries, err)
	default:
		flag := []int{os.O_RDONLY, os.O_WRONLY, os.O_RDWR, os.O_RDWR}[p.random.IntN(4)]
		for _, option := range []int{os.O_CREATE, os.O_EXCL, os.O_TRUNC, os.O_APPEND} {
			if p.random.IntN(3) == 0 {
				flag |= option
			}
		}
		f, err := p.fs.OpenFile(from, flag, 0o600)
		if err == nil {
			p.files = append(p.files, f)
		}
		return describe("open", name, flag, err)
	}
}

func (p *player) useFile(f disk.File) string {
	data, at := randomBytes(p.random, 1+p.random.IntN(1500)), p.random.Int64N(2000)
	switch p.random.IntN(10) {
	case 0, 1:
		n, err := f.Write(data)
		return describe("write", n, err)
	case 2, 3:
		n, err := f.WriteAt(data, at)
		return describe("writeat", at, n, err != nil) // the error of os for O_APPEND has no exported name
	case 4, 5:
		n, err := f.Read(data)
		return describe("read", n, crc32.ChecksumIEEE(data[:n]), err)
	case 6, 7:
		n, err := f.ReadAt(data, at)
		return describe("readat", at, n, crc32.ChecksumIEEE(data[:n]), err)
	case 8:
		info, err := f.Stat()
		return describe("fstat", info, err)
	default:
		return describe("close", f.Close())
	}
}

// describe prints values without what differs between two file systems: roots, times and the sizes of directories.
func describe(values ...any) string {
	for i, value := range values {
		switch value := value.(type) {
		case *fs.PathError, *os.LinkError:
			values[i] = fmt.Sprintf("%T(%v)", value, errors.Unwrap(value.(error)))
		case fs.FileInfo:
			values[i] = fmt.Sprint(value.Name(), " ", value.Mode())
			if !value.IsDir() {
				values[i] = fmt.Sprint(values[i], " ", value.Size())
			}
		}
	}
	return fmt.Sprintln(values...)
}
