package shard

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
)

// This file keeps each raftfsm.Export between its pages. An export that gets none, or has lost it, lists the shard by ID
// from the beginning. That is slower and repeats timers, but it needs no state and always ends.

const (
	// maxExports is how many exports of one replica have views at a time. Each holds on to memory and files that the shard
	// has replaced since. The parts of one export all read a shard that a split has added, and the Go SDK has four.
	maxExports = 4
	// exportIdleTimeout is how long views wait for their next page, and exportLifetime how long they last at most.
	exportIdleTimeout = 15 * time.Second
	exportLifetime    = 15 * time.Minute
)

// exports are the open exports of a replica.
type exports struct {
	mu sync.Mutex
	// waiting has those that wait for their next page, by the name that the last page has given. Guarded by mu.
	waiting map[string]*openExport
	// open counts those that are being read, too. Guarded by mu.
	open int
	// closed is true if the replica has stopped. Guarded by mu.
	closed bool
}

// openExport belongs to whoever has taken it out of exports.waiting.
type openExport struct {
	*raftfsm.Export
	opened time.Time
	idle   *time.Timer
}

// exportPage is List for an export whose shard is not being listed by ID already.
func (s *Shard) exportPage(ctx context.Context, q raftfsm.ListQuery) (raftfsm.ListPage, error) {
	var export *openExport
	if q.View == "" {
		export = s.exports.begin(s.fsm, q, s.d.Monotonic())
	} else {
		export = s.exports.resume(q.View)
	}
	if export == nil {
		return s.listPage(ctx, q)
	}
	if !export.Selects(q.Namespace, q.Prefix) || s.d.Monotonic().Sub(export.opened) > exportLifetime {
		s.exports.end(export)
		return s.listPage(ctx, q)
	}

	page, err := export.Next(q)
	if err != nil { // the store may be one that a snapshot has replaced; otherwise the list fails too
		s.exports.end(export)
		return s.listPage(ctx, q)
	}
	err = s.checkRead()
	if err == nil && q.View == "" { // what a split takes away later is in the views
		err = s.checkShardCount(q.Shards)
	}
	if err != nil || !page.More {
		s.exports.end(export)
		return page, err
	}
	page.View = s.exports.suspend(export)
	return page, nil
}

// begin opens an export; nil if there are too many, or if it is not worth views.
func (e *exports) begin(fsm *raftfsm.FSM, q raftfsm.ListQuery, now time.Time) *openExport {
	if !e.admit() {
		return nil
	}
	export := fsm.OpenExport(q.Namespace, q.Prefix)
	if export == nil {
		e.release()
		return nil
	}
	return &openExport{Export: export, opened: now}
}

// end closes an export that does not wait.
func (e *exports) end(export *openExport) {
	export.Close()
	e.release()
}

func (e *exports) admit() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed || e.open == maxExports {
		return false
	}
	e.open++
	return true
}

func (e *exports) release() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.open--
}

// suspend lets an export wait for its next page, and returns the name under which it does. Each page gets a new name,
// so the repeat of a call whose answer was lost does not skip that page.
func (e *exports) suspend(export *openExport) (name string) {
	name = rand.Text()
	e.mu.Lock()
	closed := e.closed
	if !closed {
		e.waiting[name] = export
		export.idle = time.AfterFunc(exportIdleTimeout, func() { e.drop(name) })
	}
	e.mu.Unlock()
	if closed {
		e.end(export)
	}
	return name
}

// resume returns the export that waits under a name; nil if there is none.
func (e *exports) resume(name string) *openExport {
	e.mu.Lock()
	defer e.mu.Unlock()
	export := e.waiting[name]
	if export != nil {
		delete(e.waiting, name)
		export.idle.Stop()
	}
	return export
}

// drop ends the export that waits under a name, if there is one.
func (e *exports) drop(name string) {
	if export := e.resume(name); export != nil {
		e.end(export)
	}
}

// close ends the exports that wait. One that is being read ends with its page.
func (e *exports) close() {
	e.mu.Lock()
	e.closed = true
	names := slices.Collect(maps.Keys(e.waiting))
	e.mu.Unlock()
	for _, name := range names {
		e.drop(name)
	}
}
