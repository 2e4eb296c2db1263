package fardisk

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/shard/disk"
)

const dirMode = 0o700

// Stores implements farstore.Stores for one replica. Each store has a directory of its own, with a random name.
type Stores struct {
	dir    string
	cache  *Cache
	logger *slog.Logger
	// fsys makes names durable. All else goes through disk, which is the same file system in the form that Pebble needs.
	fsys disk.FS
	disk fileSystem
	// busy counts the stores that are not gone yet, and the goroutines that clean up.
	busy sync.WaitGroup

	mu sync.Mutex // never held during I/O
	// What follows is guarded by mu.
	stores map[string]*store // by the name of the directory; nil while the store is being opened
	closed bool
}

// New returns the stores in dir, which belongs to them alone. It does not touch the disk. The logger may be nil.
func New(fsys disk.FS, dir string, cache *Cache, logger *slog.Logger) *Stores {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	return &Stores{dir: dir, cache: cache, logger: logger, fsys: fsys, disk: forPebble(fsys), stores: map[string]*store{}}
}

// Create implements farstore.Stores.
func (s *Stores) Create() (farstore.Store, error) {
	created, err := s.open(func(*files) error { return nil })
	if err != nil {
		return nil, fmt.Errorf("create far-timer store: %w", err)
	}
	return created, nil
}

// Open implements farstore.Stores. It checks the catalog and the sizes of the tables. Their content is checked when read.
func (s *Stores) Open(checkpoint string) (farstore.Store, error) {
	opened, err := s.open(func(empty *files) error { return empty.restore(checkpoint) })
	if err != nil {
		return nil, fmt.Errorf("open far-timer store from %s: %w", checkpoint, err)
	}
	return opened, nil
}

func (s *Stores) open(fill func(*files) error) (*store, error) {
	name := rand.Text()
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil, errClosed
	}
	s.stores[name] = nil
	s.busy.Add(1)
	s.mu.Unlock()

	opened, err := openStore(s, name, fill)
	if err != nil {
		s.remove(name)
		return nil, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		opened.Close()
		return nil, errClosed
	}
	s.stores[name] = opened
	return opened, nil
}

// remove ends the life of a store whose files are closed.
func (s *Stores) remove(name string) {
	defer s.busy.Done()
	s.removeFiles(name)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.stores, name)
}

func (s *Stores) removeFiles(name string) {
	if err := s.disk.RemoveAll(filepath.Join(s.dir, name)); err != nil {
		s.logger.Warn("failed to remove a far-timer store", "err", err)
	}
}

// RemoveStale starts to remove what an earlier process has left in the directory, and does not wait for that.
// Stores may be opened before and after it.
func (s *Stores) RemoveStale() error {
	names, err := s.disk.List(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list stale far-timer stores: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return errClosed
	}
	for _, name := range names {
		if _, inUse := s.stores[name]; !inUse {
			s.busy.Go(func() { s.removeFiles(name) })
		}
	}
	return nil
}

// Close closes the stores that are still open, and waits until their views are closed and all files are gone.
// The directory can then be deleted or used again.
func (s *Stores) Close() {
	s.mu.Lock()
	s.closed = true
	stores := slices.Collect(maps.Values(s.stores))
	s.mu.Unlock()

	for _, open := range stores {
		if open != nil {
			open.Close()
		}
	}
	s.busy.Wait()
}
