package group

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// A snapshot is written at its rate, in pieces, and a stop ends it at once.
func TestSnapshotIsPaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		haste := 1.0
		p := newPaced(ctx, &out, 1<<20, func() float64 { return haste })
		begin := time.Now()
		if n, err := p.Write(make([]byte, 10<<20)); n != 10<<20 || err != nil || out.Len() != n {
			t.Fatalf("%d bytes, %v", n, err)
		}
		if took := time.Since(begin).Round(time.Second / 4); took != 10*time.Second { // the last piece is not waited for
			t.Errorf("10 MiB at 1 MiB/s took %v", took)
		}
		haste, begin = 4, time.Now()
		if _, err := p.Write(make([]byte, 8<<20)); err != nil || time.Since(begin).Round(time.Second/4) != 2*time.Second {
			t.Errorf("8 MiB in haste took %v, %v", time.Since(begin), err)
		}
		haste, begin = 1, time.Now()
		time.Sleep(time.Minute) // a stall, of which nothing is caught up
		if _, err := p.Write(make([]byte, 1<<20)); err != nil || time.Since(begin) < time.Minute+850*time.Millisecond {
			t.Errorf("1 MiB after a stall took %v, %v", time.Since(begin), err)
		}
		time.AfterFunc(1500*time.Millisecond, stop)
		begin = time.Now()
		if n, err := p.Write(make([]byte, 10<<20)); n > 2<<20 || !errors.Is(err, ErrUnavailable) || time.Since(begin) != 1500*time.Millisecond {
			t.Errorf("stopped after %d bytes and %v: %v", n, time.Since(begin), err)
		}
	})
}

// What was asked for while a snapshot was written, and is in it, is no reason for another one.
func TestSnapshotIsNotTakenTwice(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newSnapshots(&replica{
			c:      Config{SnapshotEntries: 100, SnapshotBytes: 1000},
			d:      Deps{SnapshotSlots: make(chan struct{})},
			stores: &Stores{Snapshots: raft.NewInmemSnapshotStore()},
		})
		n.countApplied(100, 0)
		n.entries = 99
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var turn int
		go func() {
			select {
			case <-n.r.d.SnapshotSlots:
				turn++
			case <-ctx.Done():
			}
		}()
		n.run(ctx)
		if len(n.due) > 0 || turn > 0 {
			t.Errorf("the signal is left: %d, it has taken its turn: %d", len(n.due), turn)
		}
	})
}

// The further the bytes of the log have outgrown their threshold, the faster is a snapshot written, within bounds.
func TestSnapshotHaste(t *testing.T) {
	t.Parallel()
	n := newSnapshots(&replica{c: Config{SnapshotEntries: 100, SnapshotBytes: 1000}})
	for _, c := range []struct {
		entries uint64
		bytes   int64
		want    float64
	}{{10, 100, 1}, {90, 900, 1}, {5000, 900, 1}, {0, 1100, 1.5}, {0, 2000, 2.5}, {0, 9000, persistHaste}} {
		n.countApplied(c.entries, c.bytes)
		if got := n.haste(); got != c.want {
			t.Errorf("at %d entries and %d bytes: %v, want %v", n.entries, n.bytes, got, c.want)
		}
	}
	<-n.full
	// A snapshot of three times the threshold: the next one is due after three times as much.
	n.reset(3000, attachment{})
	for _, c := range []struct {
		entries uint64
		bytes   int64
		due     int
	}{{290, 0, 0}, {5, 2990, 0}, {5, 0, 1}, {0, 20, 1}} {
		if n.countApplied(c.entries, c.bytes); len(n.full) != c.due {
			t.Errorf("%d due after %d entries and %d bytes, want %d", len(n.full), n.entries, n.bytes, c.due)
		}
	}
	n.countApplied(300, 3000)
	if n.countApplied(300, 3000); n.haste() < 1.5 || n.haste() > 1.51 {
		t.Errorf("haste %v", n.haste())
	}
}

// A group whose log has a part of its threshold takes a snapshot when it is calm, and not while the log grows.
func TestSnapshotInTheCalm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newSnapshots(&replica{c: Config{SnapshotEntries: 1000, SnapshotBytes: 1200}})
		if n.countApplied(1, 99); len(n.due) > 0 || n.awaitDue(t.Context()) {
			t.Error("due with less than a part")
		}
		if n.countApplied(1, 1); len(n.due) == 0 {
			t.Error("not due with a part")
		}
		signal(n.full) // left over
		begin, until := time.Now(), 4*calmTime
		go func() {
			for time.Since(begin) < until {
				time.Sleep(calmTime / 2)
				n.countApplied(1, 20)
			}
		}()
		if !n.awaitDue(t.Context()) || time.Since(begin) < until || time.Since(begin) > until+2*calmTime {
			t.Errorf("it came after %v, the log grew for %v", time.Since(begin), until)
		}
		go func() {
			time.Sleep(calmTime / 2)
			n.countApplied(1, 1200)
		}()
		again := time.Now()
		if !n.awaitDue(t.Context()) || time.Since(again) != calmTime/2 {
			t.Errorf("the whole threshold was seen after %v", time.Since(again))
		}
	})
}

// The snapshot slots are shared: while another shard snapshots, this one waits; and it waits while leadership is being handed over.
func TestSnapshotWaits(t *testing.T) {
	t.Parallel()
	var slots chan struct{}
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		s := c.leader().group
		slots <- struct{}{}
		for i := range 20 {
			c.propose(fmt.Sprint(i))
		}
		time.Sleep(time.Minute)
		if at := s.Status().Snapshot.At; !at.IsZero() {
			t.Error("it did not wait for a slot")
		}
		s.leadership.transferring.Store(true)
		<-slots
		time.Sleep(time.Minute)
		if at := s.Status().Snapshot.At; !at.IsZero() {
			t.Error("it did not wait for the transfer")
		}
		s.leadership.transferring.Store(false)
		time.Sleep(time.Minute)
		if info := s.Status().Snapshot; info.At.IsZero() || info.Taken == 0 || info.Total < info.Took {
			t.Errorf("it was never taken, or not counted: %+v", info)
		}
	}, func(c *cluster) {
		c.config = func(c *Config) { c.SnapshotEntries = 10 }
		c.deps = func(d *Deps) { slots = make(chan struct{}, 1); d.SnapshotSlots = slots }
	})
}

// closedSnapshots cannot be opened.
type closedSnapshots struct {
	raft.SnapshotStore
	err error
}

func (s *closedSnapshots) List() ([]*raft.SnapshotMeta, error) {
	return []*raft.SnapshotMeta{{ID: "2-10"}}, nil
}

func (s *closedSnapshots) Open(string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	return nil, nil, s.err
}

// A snapshot that the system does not give now, as when too many files are open, may be read later: the replica is opened again. One whose
// file is gone may not.
func TestSnapshotThatCannotBeReadNow(t *testing.T) {
	t.Parallel()
	for cause, want := range map[error]bool{syscall.EMFILE: false, syscall.EIO: false, fs.ErrNotExist: true} {
		store := &closedSnapshots{err: &fs.PathError{Op: "open", Path: "state.bin", Err: cause}}
		err := (&replica{stores: &Stores{Snapshots: store}}).startError(errors.New("none was loaded"), nil)
		var damaged *DamagedError
		if got := errors.As(err, &damaged); got != want || !errors.Is(err, cause) || !strings.Contains(err.Error(), "2-10") {
			t.Errorf("%v: damaged %t: %v", cause, got, err)
		}
	}
}

// Rests count as waits, up to a bound, and there are none in haste.
func TestSnapshotRests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			haste float64
			rests int
			want  time.Duration
		}{{1, 20, time.Second}, {1, 300, 1300*time.Millisecond - persistAhead}, {2, 300, time.Second / 2}} {
			p, begin := newPaced(t.Context(), io.Discard, 1<<20, func() float64 { return c.haste }), time.Now()
			for range c.rests {
				p.Rest()
			}
			if _, err := p.Write(make([]byte, 1<<20+1)); err != nil || time.Since(begin) != c.want {
				t.Errorf("%+v: it took %v, %v", c, time.Since(begin), err)
			}
		}
	})
}
