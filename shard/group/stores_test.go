package group

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

// Damage that shows when the file is opened is an error with a name, not a panic.
func TestDamagedFiles(t *testing.T) {
	t.Parallel()
	for name, hurt := range map[string]func(path string, size int64) error{
		"cut short":    func(path string, size int64) error { return os.Truncate(path, size/2/4096*4096) },
		"a page short": func(path string, size int64) error { return cutLast(path) },
		"overwritten":  func(path string, size int64) error { return os.WriteFile(path, make([]byte, size), 0o600) },
		"another file": func(path string, _ int64) error { return os.WriteFile(path, []byte("hello"), 0o600) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := filepath.Join(t.TempDir(), boltFile)
			store, err := OpenBolt(path)
			if err != nil {
				t.Fatal(err)
			}
			for i := range uint64(200) {
				if err := store.StoreLog(&raft.Log{Index: i + 1, Data: make([]byte, 4000)}); err != nil {
					t.Fatal(err)
				}
			}
			if err := store.DeleteRange(1, 190); err != nil { // most pages are free: what is missing of those shows only in the size
				t.Fatal(err)
			}
			if err := store.Close(); err != nil {
				t.Fatal(err)
			}
			info, err := os.Stat(path)
			if err != nil {
				t.Fatal(err)
			}
			if err := hurt(path, info.Size()); err != nil {
				t.Fatal(err)
			}
			var damaged *DamagedError
			if store, err := OpenBolt(path); !errors.As(err, &damaged) {
				t.Errorf("got %v, %v", store, err)
			} else if text := err.Error(); !strings.Contains(text, path) ||
				strings.Contains(text, "panic") ||
				strings.Contains(text, "runtime error") {
				t.Errorf("it does not say in plain words what is wrong: %s", text)
			}
		})
	}
}

// cutLast takes the last page that the file counts as its own.
func cutLast(path string) error {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	if err != nil {
		return err
	}
	size := int64(0)
	err = db.View(func(tx *bbolt.Tx) error { size = tx.Size(); return nil })
	return errors.Join(err, db.Close(), os.Truncate(path, size-1))
}

// A replica whose disk gave I/O errors for some seconds was called damaged, and stayed closed when the disk worked again.
func TestErrorOfTheSystemIsNoDamage(t *testing.T) {
	t.Parallel()
	for name, err := range map[string]error{
		"a flush": classifyOpenError("raft.db", syscall.EIO), // as bbolt returns it
		"a read":  classifyOpenError("raft.db", &os.PathError{Op: "read", Path: "raft.db", Err: syscall.EIO}),
		"a fault": classifyOpenError(t.TempDir(), describePanic("fault")), // what the system does not let us read: a directory
	} {
		var damaged *DamagedError
		if err == nil || errors.As(err, &damaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
