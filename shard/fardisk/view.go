package fardisk

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

// view implements farstore.View by an iterator, which pins the tables of its instant. A pebble.Snapshot would need Pebble's
// main mutex, which is at times held while files are closed or queued for deletion.
type view struct {
	store *store
	// pinned is only cloned, never positioned.
	pinned *pebble.Iterator
	// getter serves all calls of Get, so that the tables of the upper levels are opened once. It may be nil.
	getter *pebble.Iterator
}

// View implements farstore.Store.
func (s *store) View() farstore.View {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return failedView{err: errClosed}
	}
	var pinned *pebble.Iterator
	var err error
	if s.beforeIngest != nil {
		pinned, err = s.beforeIngest.Clone(pebble.CloneOptions{})
	} else {
		pinned, err = s.db.NewIter(nil)
	}
	if err != nil {
		return failedView{err: err}
	}
	s.users++
	return &view{store: s, pinned: pinned}
}

func (v *view) iterator(options *pebble.IterOptions) (*pebble.Iterator, error) {
	return v.pinned.Clone(pebble.CloneOptions{IterOptions: options})
}

// Get implements farstore.View. Unlike pebble.DB.Get, a seek by prefix can use the filters of the last level. They
// are large, and of no use for a key that the store's own filter has let through.
func (v *view) Get(key []byte) ([]byte, error) {
	var err error
	if v.getter == nil {
		v.getter, err = v.iterator(&pebble.IterOptions{UseL6Filters: !v.store.filter.isReady()})
		if err != nil {
			return nil, err
		}
	}
	var value []byte
	if v.getter.SeekPrefixGE(key) {
		value, err = v.getter.ValueAndErr()
		value = append([]byte{}, value...) // not nil, even if it is empty
	}
	err = v.store.health.classify(errors.Join(err, v.getter.Error()))
	if err != nil {
		_ = v.getter.Close() // repeats the error
		v.getter = nil
		return nil, err
	}
	if value == nil && isID(key) {
		v.store.filter.noteMiss()
	}
	return value, nil
}

// Scan implements farstore.View.
func (v *view) Scan(from, below []byte, visit func(key, value []byte) bool) error {
	damage := v.store.health.damage()
	if damage != nil || bytes.Compare(from, below) >= 0 {
		return damage
	}
	items, err := v.iterator(&pebble.IterOptions{LowerBound: from, UpperBound: below})
	if err != nil {
		return err
	}
	for found := items.First(); found; found = items.Next() {
		value, err := items.ValueAndErr()
		if err != nil || !visit(items.Key(), value) {
			break
		}
	}
	err = items.Error()
	_ = items.Close() // repeats the error
	return v.store.health.classify(err)
}

// Close implements farstore.View. The last iterator on a table closes and deletes it, so that is left to a goroutine.
func (v *view) Close() {
	v.store.owner.busy.Go(func() {
		if v.getter != nil {
			_ = v.getter.Close()
		}
		_ = v.pinned.Close()
		v.store.release()
	})
}

// failedView stands for a view that could not be made.
type failedView struct{ err error }

func (v failedView) Get([]byte) ([]byte, error)                       { return nil, v.err }
func (v failedView) Scan(_, _ []byte, _ func(_, _ []byte) bool) error { return v.err }
func (v failedView) Verify(func(bytes int) bool) error                { return v.err }
func (failedView) Close()                                             {}
