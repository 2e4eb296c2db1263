// Package farstoretest has far-timer stores in memory, for tests of the code above them and as the model of the real one.
package farstoretest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

// Stores implements farstore.Stores. The directory of a checkpoint is only its name. The zero value is ready for use.
type Stores struct {
	// BeforeRead and BeforeWrite may be set before use. An error of theirs fails the call.
	BeforeRead, BeforeWrite func() error

	mu sync.Mutex
	// What follows is guarded by mu.
	checkpoints map[string]content
	stores      []*store
	views       int
}

// content is sorted by key, and never changed.
type content []farstore.Change

func (c content) search(key []byte) (int, bool) {
	return slices.BinarySearchFunc(c, key, func(item farstore.Change, key []byte) int { return bytes.Compare(item.Key, key) })
}

// Create implements farstore.Stores.
func (s *Stores) Create() (farstore.Store, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.add(nil), nil
}

// Open implements farstore.Stores.
func (s *Stores) Open(checkpoint string) (farstore.Store, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	items, ok := s.checkpoints[checkpoint]
	if !ok {
		return nil, fmt.Errorf("no checkpoint %q: %w", checkpoint, farstore.ErrDamaged)
	}
	return s.add(items), nil
}

func (s *Stores) add(items content) *store {
	added := &store{owner: s, items: items}
	s.stores = append(s.stores, added)
	return added
}

// InUse counts the stores and the views that are not closed.
func (s *Stores) InUse() (stores, views int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.stores), s.views
}

// Damage replaces the content of all open stores by what change makes of a copy.
func (s *Stores) Damage(change func([]farstore.Change) []farstore.Change) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, open := range s.stores {
		open.items = change(slices.Clone(open.items))
	}
}

// store is guarded by its owner's mu.
type store struct {
	owner  *Stores
	items  content
	closed bool
}

var errClosed = errors.New("the store is closed")

func (s *store) View() farstore.View {
	s.owner.mu.Lock()
	defer s.owner.mu.Unlock()
	if s.closed {
		panic("farstoretest: a view of a closed store")
	}
	s.owner.views++
	return &view{owner: s.owner, items: s.items}
}

// MayHave is wrong about every other absent key, so that a caller meets both answers.
func (s *store) MayHave(key []byte) bool {
	s.owner.mu.Lock()
	defer s.owner.mu.Unlock()
	if s.closed {
		panic("farstoretest: a look-up in a closed store")
	}
	_, found := s.items.search(key)
	return found || crc32.ChecksumIEEE(key)%2 == 0
}

func (s *store) Write(_ func(), runs ...[]farstore.Change) error {
	if err := call(s.owner.BeforeWrite); err != nil {
		return err
	}
	s.owner.mu.Lock()
	defer s.owner.mu.Unlock()
	if s.closed {
		return errClosed
	}
	changes, rest := slices.Concat(runs...), s.items
	var merged content
	for i, change := range changes {
		if i > 0 && bytes.Compare(changes[i-1].Key, change.Key) >= 0 {
			panic(fmt.Sprintf("farstoretest: key %q follows %q", change.Key, changes[i-1].Key))
		}
		at, found := rest.search(change.Key)
		merged, rest = append(merged, rest[:at]...), rest[at:]
		if found {
			rest = rest[1:]
		}
		if change.Value != nil {
			merged = append(merged, farstore.Change{Key: slices.Clone(change.Key), Value: slices.Clone(change.Value)})
		}
	}
	s.items = append(merged, rest...)
	return nil
}

func (s *store) Checkpoint(dir string) error {
	s.owner.mu.Lock()
	defer s.owner.mu.Unlock()
	if s.closed {
		return errClosed
	}
	if s.owner.checkpoints == nil {
		s.owner.checkpoints = map[string]content{}
	}
	s.owner.checkpoints[dir] = s.items
	return nil
}

func (*store) Compact(context.Context) error { return nil }

func (s *store) DiskBytes() (size int64) {
	s.owner.mu.Lock()
	defer s.owner.mu.Unlock()
	for _, item := range s.items {
		size += int64(len(item.Key) + len(item.Value))
	}
	return size
}

func (s *store) Close() {
	s.owner.mu.Lock()
	defer s.owner.mu.Unlock()
	s.closed = true
	s.owner.stores = slices.DeleteFunc(s.owner.stores, func(other *store) bool { return other == s })
}

type view struct {
	owner *Stores
	items content
}

func (v *view) Get(key []byte) ([]byte, error) {
	if err := call(v.owner.BeforeRead); err != nil {
		return nil, err
	}
	at, found := v.items.search(key)
	if !found {
		return nil, nil
	}
	return slices.Clone(v.items[at].Value), nil
}

// Scan overwrites key and value after each visit, so that a caller which keeps them is found out.
func (v *view) Scan(from, below []byte, visit func(key, value []byte) bool) error {
	if err := call(v.owner.BeforeRead); err != nil {
		return err
	}
	first, _ := v.items.search(from)
	for _, item := range v.items[first:] {
		if bytes.Compare(item.Key, below) >= 0 {
			break
		}
		key, value := slices.Clone(item.Key), slices.Clone(item.Value)
		more := visit(key, value)
		clear(key)
		clear(value)
		if !more {
			break
		}
	}
	return nil
}

// Verify has no files to read.
func (v *view) Verify(func(bytes int) bool) error { return call(v.owner.BeforeRead) }

func (v *view) Close() {
	v.owner.mu.Lock()
	defer v.owner.mu.Unlock()
	v.owner.views--
}

func call(hook func() error) error {
	if hook == nil {
		return nil
	}
	return hook()
}
