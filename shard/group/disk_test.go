package group

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/shard/segment"
	"github.com/hashicorp/raft"
)

var errDiskFull = errors.New("no space left on device")

// A log that is none would be waited for without a word.
var _ earlyLog = (*segment.Group)(nil)

// The head of the log is cut in chunks, the tail at once.
func TestDeleteInChunks(t *testing.T) {
	t.Parallel()
	store := raft.NewInmemStore()
	d := newDisk(&Stores{Log: store, Stable: store}, time.Now, func(error) {})
	var entries []*raft.Log
	for i := range uint64(3000) {
		entries = append(entries, &raft.Log{Index: i + 1})
	}
	if err := d.StoreLogs(entries); err != nil {
		t.Fatal(err)
	}
	if err := d.DeleteRange(1, 2000); err != nil {
		t.Fatal(err)
	}
	first, _ := store.FirstIndex()
	if n := d.stats().Deletes.Count; first != 2001 || n != 4 {
		t.Errorf("the log begins at %d after %d cuts", first, n)
	}
	if err := d.DeleteRange(2101, 3000); err != nil {
		t.Fatal(err)
	}
	last, _ := store.LastIndex()
	if n := d.stats().Deletes.Count; last != 2100 || n != 5 {
		t.Errorf("the log ends at %d after %d cuts", last, n)
	}
}

// What lies before a gap goes with the first entry behind it: it may never have been committed, and would be sent to a
// replica that has nothing. What follows, or is written again, takes nothing away.
func TestNothingStaysBeforeAGap(t *testing.T) {
	t.Parallel()
	store := raft.NewInmemStore()
	d := newDisk(&Stores{Log: store, Stable: store}, time.Now, func(error) {})
	steps := []struct{ from, to, first, last uint64 }{
		{1, 10, 1, 10},
		{11, 11, 1, 11},
		{8, 11, 1, 11},
		{21, 22, 21, 22},
		{23, 23, 21, 23},
	}
	for _, step := range steps {
		var entries []*raft.Log
		for i := step.from; i <= step.to; i++ {
			entries = append(entries, &raft.Log{Index: i})
		}
		if err := d.StoreLogs(entries); err != nil {
			t.Fatal(err)
		}
		first, _ := store.FirstIndex()
		last, _ := store.LastIndex()
		if first != step.first || last != step.last {
			t.Errorf("after %d to %d: the log has %d to %d", step.from, step.to, first, last)
		}
		var entry raft.Log
		if err := store.GetLog(10, &entry); step.from > 20 != errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("after %d: entry 10: %v", step.from, err)
		}
	}
}

// begunLog is a log whose writes are begun, and answered if there is something in answer; fault says that they cannot be begun.
type begunLog struct {
	*raft.InmemStore
	answer chan error
	fault  error
}

func (l *begunLog) Begin(_ []*raft.Log, _ func() error, done func(error)) error {
	if l.fault != nil {
		return l.fault
	}
	select {
	case err := <-l.answer:
		done(err)
	default:
	}
	return nil
}

func newEarlyDisk(log *begunLog, failed func(error)) *guardedLog {
	d := newDisk(&Stores{Log: log, Stable: log}, time.Now, failed)
	d.leads = func() bool { return true }
	return d
}

// What a leader writes early has the deadline of the other writes, and its first failure is the last write, too.
func TestEarlyWrites(t *testing.T) {
	t.Parallel()
	answered := func(err error) chan error {
		c := make(chan error, 1)
		c <- err
		return c
	}
	for _, c := range []struct {
		name   string
		answer chan error
		fault  error
		want   error
	}{
		{"stored", answered(nil), nil, nil},
		{"fails at once", nil, errDiskFull, errDiskFull},
		{"fails", answered(errDiskFull), nil, errDiskFull},
		{"hangs", nil, nil, ErrWriteTimeout},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				failures := 0
				d := newEarlyDisk(&begunLog{raft.NewInmemStore(), c.answer, c.fault}, func(error) { failures++ })
				if err := d.StoreLogs([]*raft.Log{{Index: 1}}); !errors.Is(err, c.fault) {
					t.Errorf("it begins with %v", err)
				}
				time.Sleep(6 * time.Second)
				d.checkWriteAge(5 * time.Second)
				if err := d.awaitFlushed(1, nil); !errors.Is(err, c.want) {
					t.Errorf("%v, want %v", err, c.want)
				}
				if c.want == nil {
					if d.checkWriteAge(time.Second) != 0 {
						t.Error("it says that it is writing")
					}
					return
				}
				var disk *DiskError
				if err := d.StoreLogs([]*raft.Log{{Index: 2}}); !errors.As(err, &disk) || failures != 1 {
					t.Errorf("the next write: %v, told %d times", err, failures)
				}
				if err := d.DeleteRange(1, 1); !errors.As(err, &disk) || failures != 1 {
					t.Errorf("the next cut: %v, told %d times", err, failures)
				}
			})
		})
	}
}

// Raft panics if an entry that it counts as stored cannot be read: one that is not flushed, or never will be, comes from memory.
func TestUnflushedEntriesCanBeRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newEarlyDisk(&begunLog{InmemStore: raft.NewInmemStore()}, func(error) {}) // never answers
		if err := d.StoreLogs([]*raft.Log{{Index: 5, Data: []byte("five")}, {Index: 6, Data: []byte("six")}}); err != nil {
			t.Fatal(err)
		}
		read := func(when string) {
			for index, want := range map[uint64]string{5: "five", 6: "six"} {
				var entry raft.Log
				if err := d.GetLog(index, &entry); err != nil || string(entry.Data) != want {
					t.Errorf("%s: entry %d is %q, %v", when, index, entry.Data, err)
				}
			}
			if err := d.GetLog(7, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
				t.Errorf("%s: entry 7: %v", when, err)
			}
			if bound := d.flushedIndex(); bound != 4 {
				t.Errorf("%s: committed up to %d may be said", when, bound)
			}
		}
		read("while it is flushed")
		time.Sleep(6 * time.Second)
		d.checkWriteAge(5 * time.Second)
		read("after its deadline")
		close(d.quit)
		read("while the replica stops")
	})
}
