package fsync

import (
	"errors"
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
	for _, path := range []string{".", "a/b/c", "a/b/c", "d/e/", "a/../f/./g", "link", "link/h/i"} {
		must(t, MkdirAll(path, 0o700))
		if info, err := os.Stat(path); err != nil || !info.IsDir() {
			t.Errorf("%s is no directory: %v", path, err)
		}
	}
	must(t, WriteFile("file", nil, 0o600))
	for _, path := range []string{"file", "file/a/b"} {
		if err := MkdirAll(path, 0o700); !errors.Is(err, syscall.ENOTDIR) {
			t.Errorf("%s: got %v, want %v", path, err, syscall.ENOTDIR)
		}
	}
}

func TestFailedReplaceChangesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	must(t, os.WriteFile(path+".new", []byte("what a crash has left"), 0o600))
	must(t, WriteFile(path, []byte("old"), 0o600))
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
	if err := WriteFile(path, []byte("text"), 0o600); err == nil {
		t.Error("the pipe was replaced")
	}
}
