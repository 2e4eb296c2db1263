package snapstore

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/disk"
)

func readNewest(t *testing.T, store raft.SnapshotStore) []byte {
	t.Helper()
	list, err := store.List()
	if err != nil || len(list) == 0 {
		t.Fatal(list, err)
	}
	meta, content, err := store.Open(list[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	defer content.Close()
	all, err := io.ReadAll(content)
	if err != nil || int64(len(all)) != meta.Size {
		t.Fatalf("read %d of %d bytes: %v", len(all), meta.Size, err)
	}
	return all
}

// testStream is the stream of a snapshot with three files, one of them empty.
func testStream(t *testing.T) []byte {
	t.Helper()
	dir := t.TempDir()
	var files fileList
	for i, content := range []string{"first", "", "third"} {
		file := attachedFile{Name: string(rune('a' + i)), Size: int64(len(content))}
		files = append(files, file)
		if err := os.WriteFile(filepath.Join(dir, file.Name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p, _ := newPacker(disk.OS, dir, files, strings.NewReader("state"), 5)
	stream, err := io.ReadAll(p)
	if err != nil {
		t.Fatal(err)
	}
	return stream
}

// receive does with a stream what Raft does.
func receive(store raft.SnapshotStore, index uint64, stream io.Reader) error {
	sink, err := store.Create(1, index, 3, raft.Configuration{}, 1, nil)
	if err != nil {
		return err
	}
	if _, err := io.Copy(sink, stream); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func wantSnapshots(t *testing.T, dir string, want int) {
	t.Helper()
	if left, err := os.ReadDir(filepath.Join(dir, snapshotsDir)); err != nil || len(left) != want {
		t.Fatalf("got %v, want %d snapshots: %v", left, want, err)
	}
}

func TestStreamIsSentOnAsItCame(t *testing.T) {
	t.Parallel()
	store := openTestSnapshots(t, t.TempDir(), nil)
	for i, stream := range [][]byte{testStream(t), []byte("a state without files"), []byte(streamMagic[:3]), {}} {
		if err := receive(store, uint64(100+i), iotest.OneByteReader(bytes.NewReader(stream))); err != nil {
			t.Fatal(err)
		}
		if got := readNewest(t, store); !bytes.Equal(got, stream) {
			t.Errorf("got %q, want %q", got, stream)
		}
	}
}

func TestBadStreamLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	store := openTestSnapshots(t, dir, nil)
	whole := testStream(t)
	bad := [][]byte{append(slices.Clone(whole), 0)}
	for _, at := range []int{len(streamMagic), streamHeadBytes - 1, streamHeadBytes + 9, bytes.Index(whole, []byte("third")),
		bytes.Index(whole, []byte("state")), len(whole) - 1} {
		changed := slices.Clone(whole)
		changed[at] ^= 0x80
		bad = append(bad, whole[:at], changed)
	}
	for _, stream := range bad {
		if err := receive(store, 100, bytes.NewReader(stream)); err == nil {
			t.Errorf("%q was taken", stream)
		}
		wantSnapshots(t, dir, 0)
	}
	broken := io.MultiReader(bytes.NewReader(whole[:len(whole)-20]), iotest.ErrReader(io.ErrClosedPipe))
	if err := receive(store, 100, broken); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("a broken connection: %v", err)
	}
	wantSnapshots(t, dir, 0)
}

func TestInvalidListsOfFiles(t *testing.T) {
	t.Parallel()
	for _, list := range []fileList{
		{}, {{Name: ""}}, {{Name: ".."}}, {{Name: "../a"}}, {{Name: "a/b"}}, {{Name: "a\x00b"}},
		{{Name: strings.Repeat("a", maxNameBytes+1)}}, {{Name: "a"}, {Name: "a"}}, {{Name: "a", Size: -1}},
		{{Name: "a", Size: 1 << 60}, {Name: "b", Size: 1}},
	} {
		if _, err := decodeList(list.encode()); err == nil {
			t.Errorf("%+v was taken", list)
		}
	}
}

func TestSnapshotThatCannotFitIsRefusedAtOnce(t *testing.T) {
	t.Parallel()
	p, _ := newPacker(disk.OS, "", fileList{{Name: "a", Size: 1 << 60}}, nil, 0)
	if _, err := newUnpacker(disk.OS, t.TempDir(), io.Discard).Write(p.framing); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v", err)
	}
}

func TestSnapshotThatIsBeingSentIsNotReaped(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	store := openTestSnapshots(t, dir, nil)
	stream := testStream(t)
	if err := receive(store, 100, bytes.NewReader(stream)); err != nil {
		t.Fatal(err)
	}
	_, sending, err := store.Open(openNewest(store).ID)
	if err != nil {
		t.Fatal(err)
	}
	takeTestSnapshot(t, store, 101)
	takeTestSnapshot(t, store, 102)
	if err := store.(*Store).KeepNewest(); err != nil {
		t.Fatal(err)
	}
	wantSnapshots(t, dir, 2)
	if got, err := io.ReadAll(sending); err != nil || !bytes.Equal(got, stream) {
		t.Errorf("got %q, %v", got, err)
	}
	if err := errors.Join(sending.Close(), sending.Close()); err != nil {
		t.Error(err)
	}
	wantSnapshots(t, dir, 1)
}
