package schedule

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/archive"
	"github.com/carillon-timers/carillon/node/internal/backup"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

const (
	every = 10 * time.Minute
	keep  = 3
	// settle is long enough for each of three nodes to have its turn.
	settle = time.Minute
)

// cluster runs schedulers whose backups have no timers.
type cluster struct {
	t       *testing.T
	id      string
	network peerrpctest.Network
	// taken counts the backups that were begun. While broken they lack their end, and while partial a shard.
	taken           atomic.Int64
	broken, partial atomic.Bool

	mu    sync.Mutex
	stops map[string]func() // of the running nodes; guarded by mu
}

func newCluster(t *testing.T, id string) *cluster {
	return &cluster{t: t, id: strings.Repeat(id, 32), stops: map[string]func(){}}
}

func (c *cluster) start(node, dir string) *Scheduler {
	destination, err := archive.New(dir)
	if err != nil {
		c.t.Fatal(err)
	}
	s := New(Config{Archive: destination, Every: every, Keep: keep}, Deps{
		Peers: c.network.Node(node),
		RunningPeers: func() []string {
			c.mu.Lock()
			defer c.mu.Unlock()
			return stringset.Without(stringset.Keys(c.stops), node)
		},
		ClusterID: func() string { return c.id },
		Ready:     func() bool { return true },
		Backup:    c.backup,
		Now:       time.Now,
		Monotonic: time.Now,
		Logger:    slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	c.t.Cleanup(running.Wait)
	c.mu.Lock()
	c.stops[node] = func() { cancel(); running.Wait() }
	c.mu.Unlock()
	running.Go(func() { _ = s.Run(ctx) }) // it never fails
	time.Sleep(time.Second)
	return s
}

func (c *cluster) stop(node string) {
	c.mu.Lock()
	stop := c.stops[node]
	delete(c.stops, node)
	c.mu.Unlock()
	stop()
}

func (c *cluster) backup(_ context.Context, _ *carillonv1.BackupRequest, send func(*carillonv1.BackupChunk) error) error {
	c.taken.Add(1)
	header := &logv1.BackupHeader{ClusterId: c.id, TakenMs: time.Now().UnixMilli()}
	if c.partial.Load() {
		header.Partial = &logv1.PartialBackup{LeftOut: []uint32{1}, Shards: 2}
	}
	var encoder backup.Encoder
	for _, frame := range []*logv1.BackupFrame{{Header: header}, {End: !c.broken.Load()}} {
		data, err := encoder.Encode(frame)
		if err := errors.Join(err, send(&carillonv1.BackupChunk{Data: data})); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) expectAge(s *Scheduler, least, most time.Duration) {
	c.t.Helper()
	if age := s.Stats().AgeSeconds; age < least.Seconds() || age > most.Seconds() {
		c.t.Errorf("%s: the age is %v s, want %v to %v", s.deps.Peers.Self(), age, least, most)
	}
}

func (c *cluster) expectFiles(dir, pattern string, want int) {
	c.t.Helper()
	if files, _ := filepath.Glob(filepath.Join(dir, pattern)); len(files) != want {
		c.t.Errorf("got the files %q, want %d", files, want)
	}
}

// One node takes each backup. A restart causes none, and the next node takes over from one that has gone.
func TestSharedDestination(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, dir := newCluster(t, "a"), filepath.Join(t.TempDir(), "new")
		nodes := []*Scheduler{c.start("n1", dir), c.start("n2", dir), c.start("n3", dir)}
		time.Sleep(5*every + every/2)
		for _, s := range nodes {
			c.expectAge(s, every/2-settle, every/2+settle)
			c.stop(s.deps.Peers.Self())
		}
		c.expectFiles(dir, "*", keep)

		n2 := c.start("n2", dir)
		c.expectAge(n2, every/2-settle, every/2+settle)
		if taken := c.taken.Load(); taken != 6 {
			t.Errorf("%d backups were taken, want 6", taken)
		}
		time.Sleep(every/2 + settle)
		c.expectAge(n2, 0, 2*settle)
	})
}

// With a directory on each node, all nodes know the age. A node whose directory fails says so, and another steps in.
func TestDirectoryOnEachNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, first, second := newCluster(t, "a"), t.TempDir(), t.TempDir()
		n1, n2 := c.start("n1", first), c.start("n2", second)
		time.Sleep(settle)
		c.expectAge(n2, 0, 2*settle)
		if status := n2.Status(); status.LastNode != "n1" || filepath.Dir(status.LastLocation) != first {
			t.Errorf("got %v", status)
		}

		if err := errors.Join(os.RemoveAll(first), os.WriteFile(first, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(every + settle)
		c.expectFiles(second, "*", 1)
		c.expectAge(n1, 0, 3*settle)
		if problem := n1.Problem(); !strings.Contains(problem, "not a directory") || n2.Problem() != "" {
			t.Errorf("got the problems %q and %q", problem, n2.Problem())
		}
	})
}

// Backups that are damaged or partial neither hide the age of the last good one, nor push it out.
func TestBadBackupsDoNotCount(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, dir := newCluster(t, "a"), t.TempDir()
		s := c.start("n1", dir)
		c.broken.Store(true)
		time.Sleep(2 * every)
		c.expectFiles(dir, "*", 1)
		if !strings.Contains(s.Problem(), "cut short") || s.Stats().Failures == 0 {
			t.Errorf("got %q and %+v", s.Problem(), s.Stats())
		}

		c.partial.Store(true)
		c.broken.Store(false)
		before := c.taken.Load()
		time.Sleep(5 * every)
		c.expectAge(s, 7*every, 7*every+settle)
		c.expectFiles(dir, "*", 1+keep)
		if taken := c.taken.Load() - before; !strings.Contains(s.Problem(), "partial") || taken != 5 {
			t.Errorf("got %q after %d backups", s.Problem(), taken)
		}

		c.partial.Store(false)
		time.Sleep(every)
		c.expectFiles(dir, "*partial*", 0)
		if s.Problem() != "" {
			t.Errorf("got %q", s.Problem())
		}
	})
}

// After a total loss, the new cluster has the same destination. It must neither delete nor count the old one's backups.
func TestBackupsOfAnotherCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		lost, successor, dir := newCluster(t, "a"), newCluster(t, "b"), t.TempDir()
		lost.start("n1", dir)
		lost.stop("n1")
		successor.broken.Store(true)
		if s := successor.start("n1", dir); !math.IsInf(s.Stats().AgeSeconds, 1) {
			t.Errorf("got %+v", s.Stats())
		}
		successor.broken.Store(false)
		time.Sleep(2 * keep * every)
		lost.expectFiles(dir, "*"+lost.id+"*", 1)
		lost.expectFiles(dir, "*", 1+keep)
	})
}

func TestNewClusterWarnsOfAPredecessor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		for i, id := range []string{"a", "b"} {
			c := newCluster(t, id)
			s := c.start("n1", dir)
			time.Sleep(settle)
			c.stop("n1")
			if want := i > 0; s.warned != want {
				t.Errorf("cluster %s: warned is %v, want %v", id, s.warned, want)
			}
		}
	})
}
