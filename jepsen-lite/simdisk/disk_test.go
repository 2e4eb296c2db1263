package simdisk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/shard/disk"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func randomBytes(random *rand.Rand, n int) []byte {
	data := make([]byte, n)
	for i := range data {
		data[i] = byte(1 + random.IntN(255))
	}
	return data
}

// create makes or truncates a file and writes to it. It flushes nothing.
func create(t *testing.T, m *Mount, name, text string) disk.File {
	t.Helper()
	f, err := m.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	must(t, err)
	must(t, writeAt(f, text, 0))
	return f
}

func writeAt(f disk.File, text string, at int64) error {
	_, err := f.WriteAt([]byte(text), at)
	return err
}

// contents returns what a new process reads in each file.
func contents(t *testing.T, d *Disk) map[string]string {
	t.Helper()
	files := map[string]string{}
	for _, listed := range d.Files() {
		f, err := d.Mount().OpenFile(listed.Path, os.O_RDONLY, 0)
		must(t, err)
		data, err := io.ReadAll(f)
		must(t, err, f.Close())
		files[listed.Path] = string(data)
	}
	return files
}

func wantContents(t *testing.T, d *Disk, want map[string]string) {
	t.Helper()
	if got := contents(t, d); !maps.Equal(got, want) {
		t.Fatalf("the disk has %q, want %q", got, want)
	}
}

func TestAKilledProcessLeavesItsWritesInThePageCache(t *testing.T) {
	t.Parallel()
	d := New(1)
	m := d.Mount()
	f := create(t, m, "a", "unflushed")
	m.Kill()
	_, statErr := m.Stat("a")
	for i, err := range []error{writeAt(f, "late", 0), f.Sync(), m.SyncDir("/"), m.Remove("a"), statErr, f.Close()} {
		if !errors.Is(err, ErrKilled) {
			t.Errorf("call %d: got %v, want ErrKilled", i, err)
		}
	}
	if _, err := f.ReadAt(make([]byte, 2), 0); err != nil {
		t.Errorf("read an open file: %v", err)
	}
	wantContents(t, d, map[string]string{"/a": "unflushed"})
	d.CutPower(0)
	wantContents(t, d, nil)
}

// A killed leader went on with a leadership transfer, and Raft listed its snapshots again and again. The run hung.
func TestADeadProcessThatRetriesLetsTimePass(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := New(1).Mount()
		m.Kill()
		began := time.Now()
		for range busyLoop {
			if _, err := m.ReadDir("/"); !errors.Is(err, ErrKilled) {
				t.Fatalf("got %v, want ErrKilled", err)
			}
		}
		if time.Since(began) == 0 {
			t.Error("no time has passed")
		}
	})
}

func TestAnOperationThatSleepsThroughTheKillHasNoEffect(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := New(1)
		m := d.Mount()
		f := create(t, m, "a", "old")
		d.SetHook(func(Op) error {
			time.Sleep(time.Minute)
			return nil
		})
		time.AfterFunc(time.Second, m.Kill)
		if err := writeAt(f, "new", 0); !errors.Is(err, ErrKilled) {
			t.Fatalf("got %v, want ErrKilled", err)
		}
		wantContents(t, d, map[string]string{"/a": "old"})
	})
}

func TestTheHookSeesEachChangeAndCanCutThePowerBeforeIt(t *testing.T) {
	t.Parallel()
	d := New(1)
	var seen []string
	d.SetHook(func(op Op) error {
		seen = append(seen, op.String())
		if op.Kind == Remove {
			d.CutPower(1)
		}
		return nil
	})
	m := d.Mount()
	must(t, create(t, m, "a", "x").Sync(), m.Mkdir("d", 0o700), m.Rename("a", "b"), m.Link("b", "c"), m.SyncDir("d/.."))
	if err := errors.Join(m.Remove("b"), m.Remove("c")); !errors.Is(err, ErrKilled) {
		t.Fatalf("got %v, want ErrKilled", err)
	}
	wantContents(t, d, map[string]string{"/b": "x", "/c": "x"})
	want := []string{"create a", "write a", "sync a", "mkdir d", "rename b", "link c", "syncdir d/..", "remove b"}
	if !slices.Equal(seen, want) {
		t.Fatalf("the hook saw %q, want %q", seen, want)
	}
}

func TestAFailedFlushNeverWritesItsSectors(t *testing.T) {
	t.Parallel()
	sectors := func(letters string) (text string) {
		for _, letter := range letters {
			text += strings.Repeat(string(letter), sectorSize)
		}
		return text
	}
	d := New(1)
	m := d.Mount()
	f := create(t, m, "a", sectors("oo"))
	must(t, f.Sync(), m.SyncDir("/"), writeAt(f, sectors("nnn"), 0))
	d.SetHook(func(Op) error { return syscall.EIO })
	if err := f.Sync(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("got %v, want EIO", err)
	}
	d.SetHook(nil)
	must(t, writeAt(f, "n", 0), f.Sync())
	wantContents(t, d, map[string]string{"/a": sectors("nnn")})
	if got, want := d.CutPower(1), (Lost{Sectors: 2}); got != want {
		t.Errorf("lost %+v, want %+v", got, want)
	}
	wantContents(t, d, map[string]string{"/a": sectors("no\x00")})
}

func TestALyingDiskLosesWhatWasFlushed(t *testing.T) {
	t.Parallel()
	d := New(1)
	m := d.Mount()
	f := create(t, m, "a", "old")
	must(t, f.Sync(), m.SyncDir("/"))
	d.IgnoreFlushes()
	must(t, writeAt(f, "new", 0), f.Sync(), m.Rename("a", "b"), m.SyncDir("/"))
	if got, want := d.CutPower(0), (Lost{Sectors: 1, Names: 1}); got != want {
		t.Errorf("lost %+v, want %+v", got, want)
	}
	wantContents(t, d, map[string]string{"/a": "old"})
}

func TestAFullDiskRefusesGrowthUntilTheLastNameOfAFileIsGone(t *testing.T) {
	t.Parallel()
	d := New(1)
	d.SetSize(10)
	m := d.Mount()
	create(t, m, "a", "123456")
	f := create(t, m, "b", "")
	must(t, m.Link("a", "c"), m.Remove("a"))
	if n, err := f.Write([]byte("abcdef")); n != 4 || !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("wrote %d bytes with %v, want 4 with ENOSPC", n, err)
	}
	must(t, writeAt(f, "ABCD", 0), m.Remove("c"), writeAt(f, "EF", 4))
	if free, size := d.Space(); free != 4 || size != 10 {
		t.Fatalf("%d of %d bytes are free, want 4 of 10", free, size)
	}
}

func TestAFlippedBitIsInTheCacheAndOnThePlatter(t *testing.T) {
	t.Parallel()
	d := New(1)
	m := d.Mount()
	f := create(t, m, "a", "abc")
	must(t, f.Sync(), m.SyncDir("/"), writeAt(f, "x", 0), d.FlipBit("a", 8+5))
	wantContents(t, d, map[string]string{"/a": "xBc"})
	d.CutPower(0)
	wantContents(t, d, map[string]string{"/a": "aBc"})
	if err := d.FlipBit("a", 3*8); !errors.Is(err, syscall.EINVAL) {
		t.Fatalf("a bit behind the end: got %v, want EINVAL", err)
	}
}

// A node tells a copy of its data directory from the original by the identity of a file.
func TestACloneIsDurableIndependentAndHasOtherIdentities(t *testing.T) {
	t.Parallel()
	identity := func(d *Disk, name string) any {
		info, err := d.Mount().Stat(name)
		must(t, err)
		return info.Sys()
	}
	d := New(1)
	m := d.Mount()
	f := create(t, m, "a", "old")
	before := identity(d, "a")
	clone := d.Clone()
	must(t, writeAt(f, "new", 0), m.Rename("a", "b"))
	d.CutPower(1)
	clone.CutPower(0)
	wantContents(t, clone, map[string]string{"/a": "old"})
	if after, copied := identity(d, "b"), identity(clone, "a"); after != before || copied == before {
		t.Fatalf("the identity was %v, is %v after a rename and a power cut, and %v in the clone", before, after, copied)
	}
}

// After a power cut each sector is as it was flushed or as it was last written, and both happen within one file.
func TestAPowerCutTearsWritesAtSectorsAndKeepsWhatWasFlushed(t *testing.T) {
	t.Parallel()
	torn := 0
	for seed := range uint64(300) {
		random, d := rand.New(rand.NewPCG(seed, 1)), New(seed)
		m := d.Mount()
		f := create(t, m, "a", "")
		must(t, m.SyncDir("/"))
		var flushed string
		for range 10 {
			must(t, writeAt(f, string(randomBytes(random, 1+random.IntN(2000))), random.Int64N(4000)))
			if random.IntN(3) == 0 {
				must(t, f.Sync())
				flushed = contents(t, d)["/a"]
			}
		}
		written := contents(t, d)["/a"]
		lost := d.CutPower(0.5)
		got := contents(t, d)["/a"]
		if len(got) < len(flushed) || len(got) > len(written) || (lost == Lost{} && got != written[:len(got)]) {
			t.Fatalf("seed %d: %d bytes after losing %+v; %d flushed, %d written", seed, len(got), lost, len(flushed), len(written))
		}
		old := append([]byte(flushed), make([]byte, len(got)-len(flushed))...)
		for at := 0; at < len(got); at += sectorSize {
			end := min(at+sectorSize, len(got))
			if got[at:end] != written[at:end] && !bytes.Equal([]byte(got[at:end]), old[at:end]) {
				t.Fatalf("seed %d: the sector at %d is neither the flushed nor the written one", seed, at)
			}
		}
		if got != string(old) && got != written[:len(got)] {
			torn++
		}
		d.CutPower(0)
		wantContents(t, d, map[string]string{"/a": got})
	}
	if torn == 0 {
		t.Fatal("no write was torn")
	}
}

// Each story starts with the durable file /d/a, which holds "old", and the durable directory /e. Its outcomes are all
// that a power cut may leave, and each must occur. The first is what remains if nothing unflushed survives.
var stories = map[string]struct {
	steps    string
	outcomes []string
}{
	"a replacement with both flushes": {
		"write d/t, sync, rename d/t d/a, syncdir d", []string{"/d/a:new"}},
	"a replacement without the flush of the directory": {
		"write d/t, sync, rename d/t d/a", []string{"/d/a:old", "/d/a:old /d/t:new", "/d/a:new"}},
	"a replacement without the flush of the file": {
		"write d/t, rename d/t d/a, syncdir d", []string{"/d/a:", "/d/a:\x00\x00\x00", "/d/a:new"}},
	"a rewrite in place": {
		"write d/a", []string{"/d/a:old", "/d/a:", "/d/a:\x00\x00\x00", "/d/a:new"}},
	"a new directory whose own name is not flushed": {
		"mkdir f, write f/b, sync, syncdir f", []string{"/d/a:old", "/d/a:old /f/b:new"}},
	"changes of different names": {
		"link d/a d/b, remove d/a", []string{"/d/a:old", "/d/a:old /d/b:old", "/d/b:old", ""}},
	"a name that is used again after a rename": {
		"rename d/a d/b, write d/a, sync", []string{"/d/a:old", "/d/b:old", "/d/a:new /d/b:old"}},
	"a move with a flush of the new directory": {
		"rename d/a e/a, syncdir e", []string{"/d/a:old /e/a:old", "/e/a:old"}},
	"a move into a new directory with a flush of the old one": {
		"mkdir e/f, rename d/a e/f/a, syncdir d", []string{"/e/f/a:old"}},
	"a move out of a directory that is then removed": {
		"rename d/a e/a, remove d", []string{"/d/a:old", "/d/a:old /e/a:old", "/e/a:old"}},
	"two moves of a directory": {
		"rename d e/d, rename e/d f", []string{"/d/a:old", "/e/d/a:old", "/f/a:old"}},
}

func TestAPowerCutLeavesExactlyTheOutcomesThatTheFlushesAllow(t *testing.T) {
	t.Parallel()
	for name, story := range stories {
		t.Run(name, func(t *testing.T) {
			outcome := func(seed uint64, survival float64) string {
				d := New(seed)
				m := d.Mount()
				must(t, m.Mkdir("d", 0o700), m.Mkdir("e", 0o700), create(t, m, "d/a", "old").Sync())
				must(t, m.SyncDir("d"), m.SyncDir("/"))
				play(t, m, story.steps)
				d.CutPower(survival)
				return strings.TrimSuffix(strings.TrimPrefix(fmt.Sprint(contents(t, d)), "map["), "]")
			}
			if got := outcome(0, 0); got != story.outcomes[0] {
				t.Errorf("if nothing survives: got %q, want %q", got, story.outcomes[0])
			}
			seen := map[string]bool{}
			for seed := range uint64(100) {
				seen[outcome(seed, 0.5)] = true
			}
			got, want := slices.Sorted(maps.Keys(seen)), slices.Sorted(slices.Values(story.outcomes))
			if !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

// play runs the steps of a story. "write" puts "new" into a file, and "sync" flushes the file that was written last.
func play(t *testing.T, m *Mount, steps string) {
	t.Helper()
	var f disk.File
	for step := range strings.SplitSeq(steps, ", ") {
		switch words := strings.Fields(step); words[0] {
		case "write":
			f = create(t, m, words[1], "new")
		case "sync":
			must(t, f.Sync())
		case "syncdir":
			must(t, m.SyncDir(words[1]))
		case "mkdir":
			must(t, m.Mkdir(words[1], 0o700))
		case "rename":
			must(t, m.Rename(words[1], words[2]))
		case "link":
			must(t, m.Link(words[1], words[2]))
		case "remove":
			must(t, m.Remove(words[1]))
		default:
			t.Fatalf("unknown step %q", step)
		}
	}
}
