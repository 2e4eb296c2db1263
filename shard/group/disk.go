package group

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/histogram"
	"github.com/carillon-timers/carillon/shard/raftlib"
)

// DiskError says that a write of the log failed or took too long. What the disk holds then is not known any more, so
// nothing more is written: the replica stops, and reads the truth when it is opened again.
type DiskError struct {
	Op    string
	Cause error
}

func (e *DiskError) Error() string { return fmt.Sprintf("disk: %s: %v", e.Op, e.Cause) }

func (e *DiskError) Unwrap() error { return e.Cause }

// ErrWriteTimeout is the cause of a DiskError for a write that did not end in time. It may still end.
var ErrWriteTimeout = errors.New("the write did not end in time")

// errStopping says that the replica stops before what it waits for was flushed.
var errStopping = errors.New("the replica stops")

// deleteChunk is how many entries are cut from the head of the log in one transaction; appends pass between them.
const deleteChunk = 512

// guardedLog stands between Raft and its log: the first write that fails, or does not end in time, is the last, and all
// are timed. Reads pass through, and their errors are left as they are: Raft compares them as text.
//
// What a leader appends is early, if the log can begin a write: Raft is told that it is stored, sends it while it is
// flushed here, and counts it for a majority too early. Nobody may act on that: an entry is applied, and called
// committed to others, once it is flushed here, too. All other writes wait for the early ones, so this replica answers
// and asks nobody in another term before they are flushed.
type guardedLog struct {
	raft.LogStore
	raft.StableStore
	// These are set before sharing.
	now       func() time.Time
	onFailure func(error)   // told of the first error; it does not wait
	leads     func() bool   // whether Raft is a leader; nil if no write is to be early
	log       earlyLog      // LogStore, if it is one; else nil
	quit      chan struct{} // closed when Raft has been told to shut down
	dead      chan struct{} // closed when broken is set
	broken    atomic.Pointer[DiskError]
	// running is true if Raft is started.
	running atomic.Bool
	// checkVote refuses the vote for a candidate; nil refuses none. Set before Raft is started.
	checkVote func(candidate string) error

	mu sync.Mutex
	// writes are under way, or early ones that have failed, in the order in which they began. Guarded by mu.
	writes []*write

	appends, votes, deletes histogram.Histogram
	bytes                   atomic.Uint64
}

// earlyLog is a log that starts to store entries, and calls done once when they are stored, or never will be, in the
// order of the calls. When those before are answered it asks valid, and stores nothing if that returns an error. After
// an error of Begin done is not called.
type earlyLog interface {
	Begin(entries []*raft.Log, valid func() error, done func(error)) error
}

type write struct {
	op      string
	times   *histogram.Histogram
	entries []*raft.Log // of an early one; their indexes follow each other
	start   time.Time
	ended   chan struct{}
}

// DiskStats are the times of the writes of the log, in microseconds.
type DiskStats struct {
	// Appends are writes of entries, Votes of terms and votes, Deletes of cuts at the log's ends.
	Appends, Votes, Deletes histogram.Snapshot
	// Bytes were appended.
	Bytes uint64
	// Writing is how long the write under way has taken.
	Writing time.Duration
	// Broken is the error after which nothing is written any more; nil if there was none.
	Broken error
}

func newDisk(s *Stores, now func() time.Time, failed func(error)) *guardedLog {
	d := &guardedLog{
		LogStore:    s.Log,
		StableStore: s.Stable,
		now:         now,
		onFailure:   failed,
		quit:        make(chan struct{}),
		dead:        make(chan struct{}),
	}
	d.log, _ = s.Log.(earlyLog)
	return d
}

func (d *guardedLog) begin(w *write) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	w.start, w.ended = d.now(), make(chan struct{})
	d.writes = append(d.writes, w)
	return d.err()
}

// end takes the outcome of a write.
func (d *guardedLog) end(w *write, err error) error {
	w.times.Observe(d.now().Sub(w.start).Microseconds())
	if err != nil {
		err = d.fail(w.op, err)
	} else {
		err = d.err() // it may have taken too long
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil || w.entries == nil {
		d.writes = slices.DeleteFunc(d.writes, func(other *write) bool { return other == w })
	}
	close(w.ended)
	return err
}

// write does a write and waits for it, behind the early ones: behind one that has failed nothing may follow, or there
// were a gap.
func (d *guardedLog) write(op string, times *histogram.Histogram, do func() error) error {
	if err := d.awaitFlushed(math.MaxUint64, nil); err != nil {
		return err
	}
	w := &write{op: op, times: times}
	err := d.begin(w)
	if err == nil {
		err = do()
	}
	return d.end(w, err)
}

// err says why nothing may be written any more; nil if it may.
func (d *guardedLog) err() error {
	if broken := d.broken.Load(); broken != nil {
		return broken
	}
	return nil
}

func (d *guardedLog) fail(op string, cause error) error {
	err := &DiskError{op, cause}
	if d.broken.CompareAndSwap(nil, err) {
		close(d.dead)
		d.onFailure(err)
	}
	return d.broken.Load()
}

// StoreLog implements raft.LogStore.
func (d *guardedLog) StoreLog(entry *raft.Log) error { return d.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (d *guardedLog) StoreLogs(entries []*raft.Log) error {
	for _, entry := range entries {
		d.bytes.Add(uint64(len(entry.Data)))
	}
	if !d.mayBeEarly(entries) {
		return d.write("append", &d.appends, func() error {
			if err := d.closeGap(entries[0].Index); err != nil {
				return err
			}
			return d.LogStore.StoreLogs(entries)
		})
	}
	w := &write{op: "append", times: &d.appends, entries: entries}
	err := d.begin(w)
	if err == nil {
		err = d.log.Begin(entries, d.err, func(err error) { _ = d.end(w, err) })
	}
	if err != nil {
		return d.end(w, err)
	}
	return nil
}

// closeGap removes what lies before a gap that the next entry would leave, as the first does behind a snapshot that was
// installed. It may never have been committed, and Raft v1.8.0 sends it, as committed, to a replica that has nothing.
func (d *guardedLog) closeGap(next uint64) error {
	last, err := d.LogStore.LastIndex()
	if err != nil || last == 0 || next <= last+1 {
		return err
	}
	first, err := d.LogStore.FirstIndex()
	if err != nil {
		return err
	}
	return d.LogStore.DeleteRange(first, last)
}

// mayBeEarly reports whether these entries are a leader's own: a follower's must be flushed before it answers, and what
// Raft itself puts into the log (configurations, the first entry of a term) acts as soon as it is committed. Raft's
// loop alone writes entries and changes the state, so the state cannot change meanwhile.
func (d *guardedLog) mayBeEarly(entries []*raft.Log) bool {
	return d.log != nil && d.leads != nil && d.leads() && onlyCommands(entries)
}

// onlyCommands reports whether none of the entries is Raft's own.
func onlyCommands(entries []*raft.Log) bool {
	return !slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type != raft.LogCommand })
}

// awaitFlushed waits until the early writes up to an entry are flushed, or never will be, or until quit is closed.
func (d *guardedLog) awaitFlushed(index uint64, quit <-chan struct{}) error {
	var last *write
	d.mu.Lock()
	for _, w := range d.writes {
		if w.entries != nil && w.entries[0].Index <= index {
			last = w
		}
	}
	d.mu.Unlock()
	if last == nil {
		return nil
	}
	select {
	case <-last.ended:
	case <-d.dead:
	case <-quit:
		return errStopping
	}
	return d.err()
}

// flushedIndex is the last entry before all that is not flushed here.
func (d *guardedLog) flushedIndex() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, w := range d.writes {
		if w.entries != nil {
			return w.entries[0].Index - 1
		}
	}
	return math.MaxUint64
}

// GetLog implements raft.LogStore. What is not flushed, or never will be, comes from memory: Raft panics if an entry
// that it counts as stored cannot be read.
func (d *guardedLog) GetLog(index uint64, entry *raft.Log) error {
	d.mu.Lock()
	for _, w := range d.writes {
		if len(w.entries) > 0 && index >= w.entries[0].Index && index-w.entries[0].Index < uint64(len(w.entries)) {
			*entry = *w.entries[index-w.entries[0].Index]
			d.mu.Unlock()
			return nil
		}
	}
	d.mu.Unlock()
	return d.LogStore.GetLog(index, entry)
}

// DeleteRange implements raft.LogStore. The head of the log is cut in chunks, upwards, so that a crash leaves no gap
// and appends wait for a chunk only. The tail is cut at once.
func (d *guardedLog) DeleteRange(first, last uint64) error {
	end, err := d.LogStore.LastIndex()
	if err != nil {
		return err
	}
	for ; last < end && last-first >= deleteChunk; first += deleteChunk {
		if err := d.deleteRange(first, first+deleteChunk-1); err != nil {
			return err
		}
	}
	return d.deleteRange(first, last)
}

func (d *guardedLog) deleteRange(first, last uint64) error {
	return d.write("delete", &d.deletes, func() error { return d.LogStore.DeleteRange(first, last) })
}

// Set implements raft.StableStore.
func (d *guardedLog) Set(key, value []byte) error {
	if d.checkVote != nil && d.running.Load() && string(key) == raftlib.KeyVoteCandidate {
		if err := d.checkVote(string(value)); err != nil {
			return err
		}
	}
	return d.write("vote", &d.votes, func() error { return d.StableStore.Set(key, value) })
}

// SetUint64 implements raft.StableStore. Raft panics, and would take all the shards of the process with it, if its term
// cannot be written. So then this waits until Raft is told to shut down, and lies. Nothing depends on the lie: after
// the first error no vote and no entry can be written, so none is promised. That it has entries which it sent unflushed
// in an older term a replica may say even then; no leader counts those for a majority, only with an entry of its own
// term behind them.
func (d *guardedLog) SetUint64(key []byte, value uint64) error {
	err := d.write("vote", &d.votes, func() error { return d.StableStore.SetUint64(key, value) })
	if err != nil && string(key) == raftlib.KeyCurrentTerm && d.running.Load() {
		<-d.quit
		return nil
	}
	return err
}

// checkWriteAge returns how long the oldest write under way has taken; 0 if there is none. Beyond the limit it has failed.
func (d *guardedLog) checkWriteAge(limit time.Duration) time.Duration {
	d.mu.Lock()
	var oldest *write
	if len(d.writes) > 0 {
		oldest = d.writes[0]
	}
	d.mu.Unlock()
	if oldest == nil {
		return 0
	}
	took := d.now().Sub(oldest.start)
	if took > limit {
		_ = d.fail(oldest.op, ErrWriteTimeout)
	}
	return max(1, took)
}

// wait waits until all writes under way have ended.
func (d *guardedLog) wait() {
	d.mu.Lock()
	writes := slices.Clone(d.writes)
	d.mu.Unlock()
	for _, w := range writes {
		<-w.ended
	}
}

func (d *guardedLog) stats() DiskStats {
	return DiskStats{
		Appends: d.appends.Snapshot(), Votes: d.votes.Snapshot(), Deletes: d.deletes.Snapshot(),
		Bytes: d.bytes.Load(), Writing: d.checkWriteAge(math.MaxInt64), Broken: d.err(),
	}
}
