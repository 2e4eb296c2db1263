package group

import (
	"cmp"
	"slices"
	"sync"
)

// Turns lets the replicas of a node start in turn, those with the lowest IDs first: on all nodes alike, so that the
// first groups have a majority, and all that their logs hold, long before the last are read. A nil one lets all start
// at once.
type Turns struct {
	mu sync.Mutex
	// free is how many more may have a turn; waiting are the others, by ID. Guarded by mu.
	free    int
	waiting []*turn
}

type turn struct {
	id      uint32
	granted chan struct{} // closed when it begins
}

// NewTurns makes turns of which so many are taken at once.
func NewTurns(atOnce int) *Turns { return &Turns{free: atOnce} }

// acquire waits for a turn; false if stop was closed before. A turn must not wait for other replicas.
func (t *Turns) acquire(id uint32, stop <-chan struct{}) bool {
	if t == nil {
		return true
	}
	t.mu.Lock()
	own := &turn{id, make(chan struct{})}
	at, _ := slices.BinarySearchFunc(t.waiting, id, func(w *turn, id uint32) int { return cmp.Compare(w.id, id) })
	t.waiting = slices.Insert(t.waiting, at, own)
	t.admitWaiting()
	t.mu.Unlock()
	select {
	case <-own.granted:
		return true
	case <-stop:
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if at := slices.Index(t.waiting, own); at >= 0 {
		t.waiting = slices.Delete(t.waiting, at, at+1)
		return false
	}
	t.free++ // it had just begun
	t.admitWaiting()
	return false
}

// release ends a turn.
func (t *Turns) release() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.free++
	t.admitWaiting()
}

// admitWaiting lets those begin for whom there is room. Called with mu held.
func (t *Turns) admitWaiting() {
	for t.free > 0 && len(t.waiting) > 0 {
		close(t.waiting[0].granted)
		t.waiting = t.waiting[1:]
		t.free--
	}
}
