package shard

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/group"
	"github.com/hashicorp/raft"
)

var (
	errCrashed = errors.New("the machine has crashed")
	errFull    = errors.New("the disk is full")
)

// lazyLog is a log, with terms and votes, that flushes one write after the other, each after a while, and can begin a write. A crash
// loses what is not flushed.
type lazyLog struct {
	*raft.InmemStore
	nap     atomic.Int64 // how long the next flush takes, nanoseconds
	refuse  atomic.Bool  // the next write fails, and nothing is written
	crashed atomic.Bool
	writes  chan lazyWrite
	over    chan struct{} // closed by the crash
	mu      sync.Mutex    // held while a write is begun, and by the crash
}

type lazyWrite struct {
	valid func() error
	do    func() error
	done  func(error)
}

func newLazyLog(store *raft.InmemStore) *lazyLog {
	return &lazyLog{InmemStore: store, writes: make(chan lazyWrite, 1024), over: make(chan struct{})}
}

func (l *lazyLog) run() {
	for {
		select {
		case w := <-l.writes:
			err := w.valid()
			if err != nil {
				w.done(err)
				continue
			}
			err = errCrashed
			select {
			case <-time.After(time.Duration(l.nap.Load())):
			case <-l.over:
			}
			switch {
			case l.crashed.Load():
			case l.refuse.Swap(false):
				err = errFull
			default:
				err = w.do()
			}
			w.done(err)
		case <-l.over:
			for len(l.writes) > 0 {
				(<-l.writes).done(errCrashed)
			}
			return
		}
	}
}

func (l *lazyLog) crash() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.crashed.Store(true)
	close(l.over)
}

func (l *lazyLog) begin(valid, do func() error, done func(error)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.crashed.Load() {
		return errCrashed
	}
	l.writes <- lazyWrite{valid, do, done}
	return nil
}

func (l *lazyLog) wait(do func() error) error {
	answer := make(chan error, 1)
	if err := l.begin(func() error { return nil }, do, func(err error) { answer <- err }); err != nil {
		return err
	}
	select {
	case err := <-answer:
		return err
	case <-l.over:
		return errCrashed
	}
}

func (l *lazyLog) Begin(entries []*raft.Log, valid func() error, done func(error)) error {
	entries = slices.Clone(entries)
	return l.begin(valid, func() error { return l.InmemStore.StoreLogs(entries) }, done)
}

func (l *lazyLog) StoreLogs(entries []*raft.Log) error {
	return l.wait(func() error { return l.InmemStore.StoreLogs(entries) })
}

func (l *lazyLog) DeleteRange(first, last uint64) error {
	return l.wait(func() error { return l.InmemStore.DeleteRange(first, last) })
}

func (l *lazyLog) Set(key, value []byte) error {
	return l.wait(func() error { return l.InmemStore.Set(key, value) })
}

func (l *lazyLog) SetUint64(key []byte, value uint64) error {
	return l.wait(func() error { return l.InmemStore.SetUint64(key, value) })
}

// lazies are the lazy logs of a cluster's nodes.
type lazies struct {
	mu     sync.Mutex
	stores map[string]*raft.InmemStore
	logs   map[string]*lazyLog
	wg     sync.WaitGroup
}

// use gives a cluster lazy logs: a replica that is opened again has the one that it had, unless that has crashed.
func (z *lazies) use(c *cluster) {
	z.stores, z.logs = map[string]*raft.InmemStore{}, map[string]*lazyLog{}
	c.deps = func(d *Deps) {
		z.mu.Lock()
		defer z.mu.Unlock()
		id := string(d.Transport.LocalAddr())
		if z.stores[id] == nil {
			z.stores[id] = raft.NewInmemStore()
		}
		l := z.logs[id]
		if l == nil || l.crashed.Load() {
			l = newLazyLog(z.stores[id])
			z.logs[id] = l
			z.wg.Go(l.run)
		}
		d.Stores.Log, d.Stores.Stable = l, l
	}
}

func (z *lazies) of(n *node) *lazyLog {
	z.mu.Lock()
	defer z.mu.Unlock()
	return z.logs[n.id]
}

// end is called when the replicas have stopped.
func (z *lazies) end() {
	for _, l := range z.logs {
		l.crash()
	}
	z.wg.Wait()
}

// crash ends a replica that loses what it has not flushed, and starts it again after a while.
func (z *lazies) crash(n *node, down time.Duration) {
	z.of(n).crash()
	_ = n.stop()
	time.Sleep(down)
	n.restart()
}

// inLazyBubble is inBubble with lazy logs.
func inLazyBubble(t *testing.T, story func(*testing.T, *cluster, *lazies), change ...func(*cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		var z lazies
		c := newCluster(t, 3, append(change, z.use)...)
		c.start()
		story(t, c, &z)
		c.end()
		z.end()
	})
}

// What a leader has not flushed is sent to the followers, but nobody acts on it: no answer, nothing is applied, no follower is told that
// it is committed.
func TestNothingCountsBeforeTheLeaderHasFlushed(t *testing.T) {
	t.Parallel()
	inLazyBubble(t, func(t *testing.T, c *cluster, z *lazies) {
		leader := c.leader()
		c.propose(after("before", time.Hour))
		time.Sleep(5 * time.Second)
		before := leader.shard.Status().LastIndex
		z.of(leader).nap.Store(int64(4 * time.Second))
		var answered atomic.Bool
		var client sync.WaitGroup
		begin := time.Now()
		client.Go(func() {
			c.propose(after("x", time.Hour))
			answered.Store(true)
		})
		time.Sleep(3 * time.Second)
		if answered.Load() {
			t.Error("answered before the leader had flushed")
		}
		for _, n := range c.nodes {
			s := n.shard.Status()
			if s.LastIndex != before+1 {
				t.Errorf("%s: the log ends at %d, not at %d", n.id, s.LastIndex, before+1)
			}
			if n != leader && s.Commit > before || s.Applied > before {
				t.Errorf("%s: committed to %d, applied to %d", n.id, s.Commit, s.Applied)
			}
		}
		if w := leader.shard.Status().Disk.Writing; w < 2*time.Second || w > 3*time.Second {
			t.Errorf("the write under way has taken %v", w)
		}
		client.Wait()
		if took := time.Since(begin); took > 5*time.Second {
			t.Errorf("answered after %v", took)
		}
		z.of(leader).nap.Store(0)
		c.inStep()
	}, func(c *cluster) { c.config = func(c *Config) { c.ElectionTimeout = 3 * time.Second } }) // so that it leads as long as it flushes
}

// A leader whose flush does not end stops, and what it has sent is told as unknown.
func TestAFlushThatHangsStopsTheLeader(t *testing.T) {
	t.Parallel()
	inLazyBubble(t, func(t *testing.T, c *cluster, z *lazies) {
		leader := c.leader()
		c.propose(after("before", time.Hour))
		z.of(leader).nap.Store(int64(time.Hour))
		_, err := leader.shard.Propose(context.Background(), []*raftfsm.Command{after("x", time.Hour)})
		if !errors.Is(err, ErrUnknown) {
			t.Errorf("the answer is %v", err)
		}
		leader.wg.Wait()
		if !errors.Is(leader.err, group.ErrWriteTimeout) {
			t.Errorf("the replica has ended with %v", leader.err)
		}
		c.leader(leader)
		c.propose(after("x", time.Hour))
		z.crash(leader, time.Second)
		c.inStep()
	})
}

// A replica ends when its last write has. If it were opened again before, Raft would read how long the log is, and the
// entries would lie there, unknown to it, behind others of a later term.
func TestAWriteOfTheLastLifeIsWaitedFor(t *testing.T) {
	t.Parallel()
	inLazyBubble(t, func(t *testing.T, c *cluster, z *lazies) {
		leader := c.leader()
		c.propose(after("before", time.Hour))
		log := z.of(leader)
		log.nap.Store(int64(3 * time.Second))
		var client sync.WaitGroup
		client.Go(func() { c.propose(after("x", time.Hour)) })
		time.Sleep(100 * time.Millisecond)
		before, _ := log.InmemStore.LastIndex()
		_ = leader.stop()
		leader.restart()
		c.cut(leader)
		log.nap.Store(0)
		time.Sleep(5 * time.Second)
		stored, _ := log.InmemStore.LastIndex()
		if known := leader.shard.Status().LastIndex; stored != before+1 || known != stored {
			t.Errorf("the log went to %d, now it goes to %d and Raft takes it to go to %d", before, stored, known)
		}
		client.Wait()
		c.heal()
		c.inStep()
	})
}

// A replica whose last write hangs is left after a while. It is to be opened again when that write has ended.
func TestAWriteOfTheLastLifeHangs(t *testing.T) {
	t.Parallel()
	inLazyBubble(t, func(t *testing.T, c *cluster, z *lazies) {
		leader := c.leader()
		c.propose(after("before", time.Hour))
		log := z.of(leader)
		log.nap.Store(int64(time.Minute))
		var client sync.WaitGroup
		client.Go(func() { c.propose(after("x", time.Hour)) })
		time.Sleep(100 * time.Millisecond)
		began := time.Now()
		err := leader.stop()
		log.nap.Store(0)
		if took := time.Since(began); took > leader.shard.c.StopTimeout+time.Second || !errors.Is(err, group.ErrSlowStop) {
			t.Errorf("the replica has ended after %v with %v", took, err)
		}
		select {
		case <-leader.shard.Ended():
			t.Error("it may be opened again while the disk hangs")
		default:
		}
		<-leader.shard.Ended()
		if took := time.Since(began); took > time.Minute {
			t.Errorf("it could be opened again after %v", took)
		}
		leader.restart()
		client.Wait()
		c.inStep()
	})
}

// A write may fail and leave the log sound (a full disk). What was begun behind it must then not be written: the log would have a gap,
// and its replica could never be opened again.
func TestAWriteThatFailsLeavesNoGap(t *testing.T) {
	t.Parallel()
	inLazyBubble(t, func(t *testing.T, c *cluster, z *lazies) {
		leader := c.leader()
		c.propose(after("before", time.Hour))
		log := z.of(leader)
		log.nap.Store(int64(time.Second))
		var clients sync.WaitGroup
		for _, id := range []string{"x", "y"} {
			clients.Go(func() { c.propose(after(id, time.Hour)) })
			time.Sleep(100 * time.Millisecond)
		}
		log.refuse.Store(true)
		leader.wg.Wait()
		if !errors.Is(leader.err, errFull) {
			t.Errorf("the replica has ended with %v", leader.err)
		}
		log.nap.Store(0)
		time.Sleep(5 * time.Second)
		leader.restart()
		clients.Wait()
		c.propose(after("z", time.Hour))
		c.inStep()
	})
}

// Operations on one timer are linearizable, and the replicas stay the same, while nodes with slow disks crash and lose what they have not
// flushed, and go on together with one that was cut off, without the third, which may alone have what was sent.
func TestLinearizableThroughLostFlushes(t *testing.T) {
	t.Parallel()
	for seed := range scaled(uint64(8)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			inLazyBubble(t, func(t *testing.T, c *cluster, z *lazies) {
				rnd := rand.New(rand.NewPCG(seed, 11))
				c.operateAll(t, seed, func() {
					order := rnd.Perm(3)
					slow, third, behind := c.nodes[order[0]], c.nodes[order[1]], c.nodes[order[2]]
					c.cut(behind)
					time.Sleep(time.Duration(rnd.IntN(2000)) * time.Millisecond)
					z.of(slow).nap.Store(int64(time.Second))
					time.Sleep(time.Duration(rnd.IntN(900)) * time.Millisecond)
					z.crash(slow, 10*time.Millisecond) // which heals
					c.cut(third)
					time.Sleep(time.Duration(rnd.IntN(5000)) * time.Millisecond)
					c.heal()
				})
			})
		})
	}
}
