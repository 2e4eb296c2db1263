package datadir

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/shard/group"
	"github.com/carillon-timers/carillon/shard/segment"
)

// promises are what a replica of the metadata group must never forget.
type promises struct {
	Term, VoteTerm uint64
	Candidate      string
	First, Last    uint64
	Entries        map[uint64]string
}

func promisesOf(t *testing.T, s *group.Stores) promises {
	t.Helper()
	p := promises{Entries: map[uint64]string{}}
	var errs [5]error
	var candidate []byte
	p.Term, errs[0] = s.Stable.GetUint64([]byte("CurrentTerm"))
	p.VoteTerm, errs[1] = s.Stable.GetUint64([]byte("LastVoteTerm"))
	candidate, errs[2] = s.Stable.Get([]byte("LastVoteCand"))
	p.First, errs[3] = s.Log.FirstIndex()
	p.Last, errs[4] = s.Log.LastIndex()
	p.Candidate = string(candidate)
	for _, err := range errs {
		if err != nil && err.Error() != "not found" {
			t.Fatal(err)
		}
	}
	for i := p.First; i <= p.Last && i > 0; i++ {
		var e raft.Log
		if err := s.Log.GetLog(i, &e); err != nil {
			t.Fatal(err)
		}
		p.Entries[i] = textOf(&e)
	}
	return p
}

func textOf(e *raft.Log) string {
	return fmt.Sprintf("%d %d %d %x %x %d", e.Index, e.Term, e.Type, e.Data, e.Extensions, e.AppendedAt.UnixNano())
}

// live does to the stores what Raft does in a term: it votes, cuts the log at one end or the other, and appends.
func (p *promises) live(t *testing.T, s *group.Stores, random *rand.Rand) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	p.Term++
	must(s.Stable.SetUint64([]byte("CurrentTerm"), p.Term))
	if random.IntN(2) == 0 {
		p.VoteTerm, p.Candidate = p.Term, fmt.Sprint("n", random.IntN(3))
		must(s.Stable.SetUint64([]byte("LastVoteTerm"), p.VoteTerm))
		must(s.Stable.Set([]byte("LastVoteCand"), []byte(p.Candidate)))
	}
	remove := func(first, last uint64) {
		must(s.Log.DeleteRange(first, last))
		for i := first; i <= last; i++ {
			delete(p.Entries, i)
		}
	}
	if length := p.Last - p.First; p.Last > 0 && length > 20 {
		if cut := random.Uint64N(length / 2); random.IntN(2) == 0 {
			remove(p.Last-cut, p.Last)
			p.Last -= cut + 1
		} else {
			remove(p.First, p.First+cut)
			p.First += cut + 1
		}
	}
	var entries []*raft.Log
	for range 1 + random.IntN(2*copyBatch) {
		p.Last++
		e := &raft.Log{Index: p.Last, Term: p.Term, Type: raft.LogType(random.IntN(3)), Data: make([]byte, random.IntN(40))}
		for i := range e.Data {
			e.Data[i] = byte(random.Uint32())
		}
		entries = append(entries, e)
		p.Entries[e.Index] = textOf(e)
	}
	p.First = max(p.First, 1)
	must(s.Log.StoreLogs(entries))
}

var quiet = slog.New(slog.DiscardHandler)

// loggedDir is a data directory with its segment log open.
type loggedDir struct {
	*Dir
	stop func()
}

func openWithLog(t *testing.T, dir string) *loggedDir {
	t.Helper()
	d := mustOpen(t, dir, "n1")
	var err error
	if _, err := d.chooseLogStore(LogStoreSegment); err != nil {
		t.Fatal(err)
	}
	if d.segments, err = segment.Open(d.segmentsPath(), segment.Options{SegmentBytes: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	return &loggedDir{Dir: d}
}

// metadataStores opens the log of the metadata group, wherever that is.
func (f *loggedDir) metadataStores() (*group.Stores, error) {
	s, err := f.Stores(metadata.Group)
	if s != nil {
		s.Close = func() error { return nil }
	}
	if s != nil || err != nil {
		return s, err
	}
	if err := f.ForgetOldMetadataLog(); err != nil {
		return nil, err
	}
	bolt, err := group.OpenBolt(f.LogFile(metadata.Group))
	return &group.Stores{Log: bolt, Stable: bolt, Close: bolt.Close}, err
}

func (f *loggedDir) run(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = f.segments.Run(ctx) })
	f.stop = func() { cancel(); running.Wait() }
}

func (f *loggedDir) close(t *testing.T) {
	t.Helper()
	if f.stop != nil {
		f.stop()
	}
	if err := errors.Join(f.CloseLog(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// A replica of the metadata group lives through many starts, some of which crash while its log is moved.
// It never forgets a term, a vote or an entry, whichever step of the move was the last, and gains none.
func TestMetadataLogMovesWhole(t *testing.T) {
	t.Parallel()
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 0))
			dir := t.TempDir()
			want := promises{Entries: map[uint64]string{}}
			for life := range 12 {
				f := openWithLog(t, dir)
				if life >= 3 && f.Record().Format == FormatSharedLog && random.IntN(4) > 0 {
					crash(t, f, random)
					f.close(t)
					continue
				}
				if err := f.separateMetadataLog(quiet); err != nil {
					t.Fatal(err)
				}
				f.run(t)
				if err := f.PrepareReplicas(metadata.Group); err != nil {
					t.Fatal(err)
				}
				s, err := f.metadataStores()
				if err != nil {
					t.Fatal(err)
				}
				s.Snapshots = raft.NewDiscardSnapshotStore()
				if got := promisesOf(t, s); !reflect.DeepEqual(got, want) {
					t.Fatalf("life %d: got %+v, want %+v", life, got, want)
				}
				_, err = f.segments.Group(metadata.Group).Get([]byte("CurrentTerm"))
				if (err == nil) != (life > 0 && f.Record().Format == FormatSharedLog) {
					t.Errorf("life %d, format %d: what the segment log has of it: %v", life, f.Record().Format, err)
				}
				want.live(t, s, random)
				if err := f.MarkOpened(metadata.Group); err != nil {
					t.Fatal(err)
				}
				if life >= 2 { // the metadata group has told its state
					if err := f.SaveMembers(&metadata.State{Level: 1}); err != nil {
						t.Fatal(err)
					}
				}
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
				f.close(t)
			}
		})
	}
}

// crash does some steps of the move, and may leave the last file half written.
func crash(t *testing.T, f *loggedDir, random *rand.Rand) {
	t.Helper()
	from, err := f.Stores(metadata.Group)
	if err != nil {
		t.Fatal(err)
	}
	steps := append(f.copySteps(from), f.commitSeparateLog)
	done := random.IntN(len(steps) + 1)
	for _, step := range steps[:done] {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
	half := filepath.Join(f.GroupDir(metadata.Group), BoltFile+".new")
	if info, err := os.Stat(half); err == nil && random.IntN(2) == 0 {
		if err := os.Truncate(half, random.Int64N(info.Size())); err != nil {
			t.Fatal(err)
		}
	}
}

// A log that cannot be moved, as on a full disk, is used where it is.
func TestMetadataLogStaysWithoutDiskSpace(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := openWithLog(t, dir)
	f.run(t)
	if err := f.PrepareReplicas(metadata.Group); err != nil {
		t.Fatal(err)
	}
	s, err := f.metadataStores()
	if err != nil {
		t.Fatal(err)
	}
	want := promises{Entries: map[uint64]string{}}
	want.live(t, s, rand.New(rand.NewPCG(1, 1)))
	if err := errors.Join(f.MarkOpened(metadata.Group), f.SaveMembers(&metadata.State{Level: 1})); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(f.GroupDir(metadata.Group), BoltFile+".new", "in the way"), 0o700); err != nil {
		t.Fatal(err)
	}
	f.close(t)
	f = openWithLog(t, dir)
	defer f.close(t)
	if err := f.separateMetadataLog(quiet); err != nil {
		t.Fatal(err)
	}
	if s, err = f.metadataStores(); err != nil {
		t.Fatal(err)
	}
	if got := promisesOf(t, s); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
