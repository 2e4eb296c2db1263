package raftlib

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

func TestVersionIsAudited(t *testing.T) {
	t.Parallel()
	const format = "{{.Version}}{{with .Replace}}, replaced by {{.Path}} {{.Version}}{{end}}"
	out, err := exec.Command("go", "list", "-m", "-f", format, "github.com/hashicorp/raft").Output()
	check(t, err)
	if got := strings.TrimSpace(string(out)); got != AuditedVersion {
		t.Fatalf(`go.mod names hashicorp/raft %s, but Carillon was audited against %s.
Carillon relies on what the library does not promise, and tests cannot show every race. Before you change AuditedVersion:
  1. Read the library's diff, above all raft.go, replication.go, api.go, future.go, snapshot.go and file_snapshot.go.
  2. Check each declaration in shard/raftlib/raftlib.go against it.
  3. Check each row of docs/internals/raft-library.md: does the library still behave so, and is the addition still safe?
     Remove the workarounds that are no longer needed.
  4. Run "make check" and "make simulate".`, got, AuditedVersion)
	}
}

// strictStore is a stable store that records which keys are written, and returns missing for all others.
type strictStore struct {
	raft.StableStore
	missing error
	written sync.Map
}

func (s *strictStore) Set(key, value []byte) error {
	s.written.Store(string(key), nil)
	return s.StableStore.Set(key, value)
}

func (s *strictStore) SetUint64(key []byte, value uint64) error {
	s.written.Store(string(key), nil)
	return s.StableStore.SetUint64(key, value)
}

func (s *strictStore) Get(key []byte) ([]byte, error) {
	if _, ok := s.written.Load(string(key)); !ok {
		return nil, s.missing
	}
	return s.StableStore.Get(key)
}

func (s *strictStore) GetUint64(key []byte) (uint64, error) {
	if _, ok := s.written.Load(string(key)); !ok {
		return 0, s.missing
	}
	return s.StableStore.GetUint64(key)
}

func withStrictStore(s *server) {
	s.stable = &strictStore{StableStore: s.InmemStore, missing: ErrKeyNotFound}
}

// A key that is not listed would be lost when a log moves to another store.
func TestStableKeys(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, withStrictStore, func(t *testing.T, c cluster) {
		s := c[0]
		var written []string
		for key := range s.stable.(*strictStore).written.Range {
			written = append(written, key.(string))
		}
		slices.Sort(written)
		if want := slices.Sorted(slices.Values(StableKeys())); !slices.Equal(written, want) {
			t.Errorf("Raft has written the keys %q, want %q", written, want)
		}
		for _, key := range []string{KeyCurrentTerm, KeyVoteTerm} {
			if got, err := s.stable.GetUint64([]byte(key)); err != nil || got != s.raft.CurrentTerm() {
				t.Errorf("%s: got %d, want %d: %v", key, got, s.raft.CurrentTerm(), err)
			}
		}
		if got, err := s.stable.Get([]byte(KeyVoteCandidate)); err != nil || string(got) != "n1" {
			t.Errorf("%s: got %q, want n1: %v", KeyVoteCandidate, got, err)
		}
	})
}

func TestKeyNotFound(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, withStrictStore, func(t *testing.T, c cluster) {
		c.roles(t) // the first votes were given with keys missing

		s := newServer("new")
		s.stable = &strictStore{StableStore: s.InmemStore, missing: fmt.Errorf("wrapped: %w", ErrKeyNotFound)}
		if s.start() == nil {
			s.stop()
			t.Error("Raft has started although the error has another text")
		}
	})
	bolt, err := raftboltdb.NewBoltStore(filepath.Join(t.TempDir(), "raft.db"))
	check(t, err)
	defer bolt.Close()
	for _, store := range []raft.StableStore{bolt, raft.NewInmemStore()} {
		if _, err := store.Get([]byte(KeyVoteCandidate)); !IsKeyNotFound(err) {
			t.Errorf("%T: got %v for a missing key", store, err)
		}
	}
}

func TestMissingEntry(t *testing.T) {
	t.Parallel()
	s := newServer("n1")
	check(t, s.StoreLog(&raft.Log{Index: 5, Term: 1}))
	defer func() {
		if p := recover(); MissingEntry(p) == nil {
			t.Errorf("got the panic %v, want that of a missing entry", p)
		}
	}()
	t.Errorf("Raft has returned %v for a log without its start", s.start())
}

func TestStatistics(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, nil, func(t *testing.T, c cluster) {
		s := c[0]
		s.write(t, 3)
		term, index := s.raft.CurrentTerm(), s.raft.LastIndex()
		want := func(when string, snapshotIndex uint64) {
			if gotTerm, gotIndex := LastTerm(s.raft), SnapshotIndex(s.raft); gotTerm != term || gotIndex != snapshotIndex {
				t.Errorf("%s: got term %d and snapshot %d, want %d and %d", when, gotTerm, gotIndex, term, snapshotIndex)
			}
		}
		want("with a log alone", 0)
		check(t, s.raft.Snapshot().Error())
		s.stop()
		check(t, s.start())
		want("with a snapshot alone", index)
	})
}

func TestMissingStatisticPanics(t *testing.T) {
	t.Parallel()
	defer func() {
		if p := recover(); !strings.Contains(fmt.Sprint(p), `"renamed"`) {
			t.Errorf("got the panic %v, want one that names the key", p)
		}
	}()
	number(map[string]string{}, "renamed")
}

// Raft accepts Never as a follower's timeout, and stands for election at once when it gets a short one back.
func TestNever(t *testing.T) {
	t.Parallel()
	inBubble(t, 2, nil, func(t *testing.T, c cluster) {
		leader, follower := c.roles(t)
		short := follower.raft.ReloadableConfig()
		long := short
		long.HeartbeatTimeout, long.ElectionTimeout = Never, Never
		check(t, follower.raft.ReloadConfig(long))
		leader.stop()
		time.Sleep(time.Hour)
		if got := follower.raft.State(); got != raft.Follower {
			t.Errorf("without a timeout: got the state %v", got)
		}
		check(t, follower.raft.ReloadConfig(short))
		time.Sleep(time.Millisecond)
		if got := follower.raft.State(); got != raft.Candidate {
			t.Errorf("with its timeout back: got the state %v", got)
		}
	})
}

// Raft sends a heartbeat every one or two tenths of the timeout. Nothing else counts, however much is written.
func TestIsHeartbeat(t *testing.T) {
	t.Parallel()
	inBubble(t, 2, withoutPipelines, func(t *testing.T, c cluster) {
		leader, _ := c.roles(t)
		leader.heartbeats.Store(0)
		leader.write(t, 20)
		time.Sleep(leader.config.HeartbeatTimeout)
		if got := leader.heartbeats.Load(); got < 4 || got > 11 {
			t.Errorf("got %d heartbeats within a timeout, want 4 to 11", got)
		}
	})
}

// futureless is a pipeline that returns no futures.
type futureless struct {
	raft.AppendPipeline
	entries *atomic.Int64
}

func (p futureless) AppendEntries(
	args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	p.entries.Add(int64(len(args.Entries)))
	_, err := p.AppendPipeline.AppendEntries(args, resp)
	return NoFuture(), err
}

func TestNoFuture(t *testing.T) {
	t.Parallel()
	var entries atomic.Int64
	change := func(s *server) {
		s.pipeline = func(p raft.AppendPipeline) (raft.AppendPipeline, error) {
			return futureless{AppendPipeline: p, entries: &entries}, nil
		}
	}
	inBubble(t, 2, change, func(t *testing.T, c cluster) {
		leader, _ := c.roles(t)
		entries.Store(0)
		leader.write(t, 5)
		if got := entries.Load(); got != 5 {
			t.Errorf("%d entries went through the pipeline, want 5", got)
		}
	})
}

// restoring is an FSM that keeps the store's reader of what it restores.
type restoring struct {
	*server
	from io.ReadCloser
}

func (r *restoring) Restore(from io.ReadCloser) error {
	r.from = StoreReader(from)
	return nil
}

// marking is a snapshot store whose readers are markedReaders.
type marking struct{ raft.SnapshotStore }

type markedReader struct{ io.ReadCloser }

func (m marking) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, content, err := m.SnapshotStore.Open(id)
	return meta, markedReader{content}, err
}

func TestStoreReader(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, nil, func(t *testing.T, c cluster) {
		s := c[0]
		s.write(t, 1)
		check(t, s.raft.Snapshot().Error())
		s.stop()
		fsm := &restoring{server: s}
		var err error
		s.raft, err = raft.NewRaft(s.config, fsm, s, s.stable, marking{s.snapshots}, s)
		check(t, err)
		if _, ok := fsm.from.(markedReader); !ok {
			t.Errorf("got a %T, want the store's reader", fsm.from)
		}
	})
}

// failFirstPipelines makes the first pipeline of a server fail to start, and the second fail to send.
func failFirstPipelines(s *server) {
	var count atomic.Int32
	s.pipeline = func(p raft.AppendPipeline) (raft.AppendPipeline, error) {
		switch count.Add(1) {
		case 1:
			return nil, errors.Join(errors.New("refused"), p.Close())
		case 2:
			return brokenPipeline{p}, nil
		}
		return p, nil
	}
}

type brokenPipeline struct{ raft.AppendPipeline }

func (brokenPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	return nil, io.ErrClosedPipe
}

// One story makes Raft log every message that is matched by its text.
func TestLogMessages(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, failFirstPipelines, func(t *testing.T, c cluster) {
		old, _ := c.roles(t)
		vote, _ := old.lines.Load(strings.TrimPrefix(LogVoteGranted, LogPrefix))
		if attributes, _ := vote.([]any); !slices.Contains(attributes, "from") || !slices.Contains(attributes, "term") {
			t.Errorf("a vote has the attributes %v, want from and term", attributes)
		}

		c.cut(old)
		old.raft.Apply(nil, 0) // the next leader overwrites it
		time.Sleep(settle)
		c.heal()
		time.Sleep(settle)

		leader, follower := c.roles(t)
		c.cut(follower)
		leader.write(t, 3)
		check(t, leader.raft.Snapshot().Error())
		c.heal()
		time.Sleep(settle)

		leader, follower = c.roles(t)
		later := &raft.AppendEntriesRequest{Term: leader.raft.CurrentTerm() + 1}
		later.ProtocolVersion = raft.ProtocolVersionMax
		check(t, leader.AppendEntries("", follower.LocalAddr(), later, &raft.AppendEntriesResponse{}))
		leader.raft.Apply(nil, 0)
		time.Sleep(settle)

		var logged []string
		for _, s := range c {
			for message := range s.lines.Range {
				logged = append(logged, LogPrefix+message.(string))
			}
		}
		for _, want := range []string{LogCandidate, LogVoteGranted, LogSuffixCleared, LogSnapshotTaken, LogSnapshotInstalled} {
			if !slices.Contains(logged, want) {
				t.Errorf("Raft has not logged %q", want)
			}
		}
		for _, start := range routineErrors {
			if !slices.ContainsFunc(logged, func(message string) bool { return strings.HasPrefix(message, LogPrefix+start) }) {
				t.Errorf("Raft has logged nothing that starts with %q", start)
			}
		}
	})
}

func transferGoroutines() (count int) {
	stacks := make([]byte, 1<<20)
	for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
		if IsTransferGoroutine(stack) {
			count++
		}
	}
	return count
}

// A transfer asks the follower's replication to hurry through a channel with room for one request. If that replication
// ends without reading, a second transfer waits for ever (hashicorp/raft#696). Once this test fails, the library is
// mended and bubble.ForgiveRaftLeak can go. It counts the goroutines of the process, so it is not parallel.
func TestTransferLeaksTwoGoroutines(t *testing.T) {
	before := transferGoroutines()
	defer func() {
		p := recover()
		if leaked := transferGoroutines() - before; leaked != 2 {
			t.Errorf("%d goroutines of a transfer are left, want 2; the bubble ended with %v", leaked, p)
		}
	}()
	inBubble(t, 2, withoutPipelines, func(t *testing.T, c cluster) {
		leader, follower := c.roles(t)
		hung := make(chan struct{})
		leader.hung.Store(&hung)
		leader.raft.Apply(nil, 0)
		time.Sleep(time.Second)
		for range 2 {
			leader.raft.LeadershipTransfer()
			time.Sleep(settle)
		}
		// The append finds a later term, which ends the replication.
		later := &raft.AppendEntriesRequest{Term: leader.raft.CurrentTerm() + 1}
		later.ProtocolVersion = raft.ProtocolVersionMax
		check(t, leader.AppendEntries("", follower.LocalAddr(), later, &raft.AppendEntriesResponse{}))
		close(hung)
		time.Sleep(settle)
	})
}

// A transfer repeats a failed read of the log without a pause, and only its timeout ends that.
func TestTransferSpinsOnAnUnreadableLog(t *testing.T) {
	t.Parallel()
	inBubble(t, 2, withoutPipelines, func(t *testing.T, c cluster) {
		leader, _ := c.roles(t)
		leader.unreadable.Store(true)
		leader.raft.Apply(nil, 0)
		time.Sleep(time.Second)
		err := leader.raft.LeadershipTransfer().Error()
		during := leader.failedReads.Load()
		time.Sleep(leader.config.ElectionTimeout)
		if after := leader.failedReads.Load() - during; err == nil || during < 500 || after > 10 {
			t.Errorf("%d reads of 1 ms during the transfer, %d after it; it ended with %v", during, after, err)
		}
		leader.unreadable.Store(false)
	})
}
