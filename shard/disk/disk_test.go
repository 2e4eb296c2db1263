package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// The flushes themselves are checked on the system calls of the command, in cmd/carillon/flush_test.go.

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestMkdirAllTakesAnyFormOfPath(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.Symlink(t.TempDir(), "link"))
	for _, path := range []string{".", "a/b/c", "a/b/c", "d/e/", "a/../f/./g", "j/../k", "link", "link/h/i"} {
		must(t, MkdirAll(OS, path, 0o700))
		if info, err := os.Stat(path); err != nil || !info.IsDir() {
			t.Errorf("%s is no directory: %v", path, err)
		}
	}
	must(t, WriteFile(OS, "file", nil, 0o600))
	for _, path := range []string{"file", "file/a/b"} {
		if err := MkdirAll(OS, path, 0o700); !errors.Is(err, syscall.ENOTDIR) {
			t.Errorf("%s: got %v, want %v", path, err, syscall.ENOTDIR)
		}
	}
}

func TestRemoveAllFollowsNoLink(t *testing.T) {
	t.Parallel()
	dir, outside := filepath.Join(t.TempDir(), "dir"), t.TempDir()
	must(t, MkdirAll(OS, filepath.Join(dir, "a", "b"), 0o700))
	must(t, WriteFile(OS, filepath.Join(dir, "a", "file"), nil, 0o600))
	must(t, WriteFile(OS, filepath.Join(outside, "kept"), nil, 0o600))
	must(t, os.Symlink(outside, filepath.Join(dir, "link")))
	must(t, RemoveAll(OS, dir))
	must(t, RemoveAll(OS, dir))
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want %v", err, fs.ErrNotExist)
	}
	if names, err := List(OS, outside); err != nil || len(names) != 1 {
		t.Errorf("the link's target has %v, want its one file: %v", names, err)
	}
}

func TestFailedReplaceChangesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	must(t, os.WriteFile(path+".new", []byte("what a crash has left"), 0o600))
	must(t, WriteFile(OS, path, []byte("old"), 0o600))
	err := Replace(path, func(file *os.File) error {
		_, err := file.WriteString("half")
		return errors.Join(err, syscall.ENOSPC)
	})
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v, want %v", err, syscall.ENOSPC)
	}
	content, _ := os.ReadFile(path)
	if entries, _ := os.ReadDir(dir); string(content) != "old" || len(entries) != 1 {
		t.Errorf("got %q and the files %v, want the old file alone", content, entries)
	}
}

func TestPipeIsNotReplaced(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "pipe")
	must(t, syscall.Mkfifo(path, 0o600))
	if err := WriteFile(OS, path, []byte("text"), 0o600); err == nil {
		t.Error("the pipe was replaced")
	}
}
