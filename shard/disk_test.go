package shard

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/shard/group"
	"github.com/hashicorp/raft"
)

var errDiskFull = errors.New("no space left on device")

// A write that fails, or does not end, ends the replica with an error that says so, not the process. The others go on, and the
// replica comes back when its disk does.
func TestDiskFails(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		// hurt hurts the leader's or a follower's disk and returns how it heals.
		hurt   func(*node) (heal func())
		leader bool
		want   error
	}{
		{"the leader's log fails", failLog, true, errDiskFull},
		{"a follower's log fails", failLog, false, errDiskFull},
		{"a follower's term cannot be written", failTerm, false, errDiskFull},
		{"the leader's log hangs", func(n *node) func() { return n.log.stall() }, true, group.ErrWriteTimeout},
		{"a follower's log hangs", func(n *node) func() { return n.log.stall() }, false, group.ErrWriteTimeout},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, 3, func(t *testing.T, cl *cluster) {
				leader := cl.leader()
				cl.propose(after("a", time.Hour))
				victim := leader
				if !c.leader {
					victim = cl.nodes[0]
					if victim == leader {
						victim = cl.nodes[1]
					}
				}
				heal := c.hurt(victim)
				start := time.Now()
				cl.propose(after("b", time.Hour))
				if !c.leader {
					// The next leader makes the victim write its term.
					leader.stop()
					leader.restart()
				}
				time.Sleep(12 * time.Second)
				heal()
				victim.wg.Wait()
				var disk *group.DiskError
				if !errors.As(victim.err, &disk) || !errors.Is(victim.err, c.want) {
					t.Fatalf("Run returned %v after %v", victim.err, time.Since(start))
				}
				if victim.shard.Status().Disk.Broken == nil {
					t.Error("the status does not say so")
				}
				victim.restart()
				cl.propose(after("c", time.Hour))
				cl.inStep()
				if s := cl.leader().shard.Status(); s.Pending != 3 || s.Disk.Appends.Count == 0 {
					t.Errorf("%d timers are left, %d writes timed", s.Pending, s.Disk.Appends.Count)
				}
			}, func(c *cluster) {
				c.config = func(c *Config) { c.WriteTimeout, c.StopTimeout = 5*time.Second, 20*time.Second }
			})
		})
	}
}

func failLog(n *node) func() {
	n.log.fault.Store(&errDiskFull)
	return func() { n.log.fault.Store(nil) }
}

func failTerm(n *node) func() {
	n.stable.fault.Store(&errDiskFull)
	return func() { n.stable.fault.Store(nil) }
}

// Snapshots are taken when the log has grown, in turn, and cut the log; a replica that was away is sent one.
func TestSnapshots(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		away := c.nodes[0]
		if away == leader {
			away = c.nodes[1]
		}
		c.cut(away)
		for i := range 2600 {
			c.propose(schedule(fmt.Sprint(i), time.Now().Add(time.Hour)))
		}
		time.Sleep(10 * time.Second)
		s := leader.shard.Status().Snapshot
		first, err := leader.log.FirstIndex()
		if err != nil || s.Index < 1100 || s.Bytes == 0 || s.At.IsZero() || first < 10 || first > s.Index+1 {
			t.Errorf("snapshot %+v, the log begins at %d, %v", s, first, err)
		}
		c.heal()
		c.inStep()
		if n := away.shard.Status().Snapshot.Restored; n == 0 {
			t.Error("the replica that was away restored no snapshot")
		}
		for _, n := range c.nodes {
			n.stop()
			n.restart()
		}
		c.inStep()
		if n := c.leader().shard.Status().Pending; n != 2600 {
			t.Errorf("%d timers after the restart", n)
		}
	}, func(c *cluster) {
		slots := make(chan struct{}, 1) // of the bubble: its time does not pass while somebody waits for what is not
		c.config = func(c *Config) { c.SnapshotBytes, c.TrailingLogs = 24<<10, group.MinTrailingLogs }
		c.deps = func(d *Deps) { d.SnapshotSlots = slots }
	})
}

// Real files: what was acknowledged is there after all three were stopped and opened again, and is fired by a real clock.
func TestBoltFiles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		c := newCluster(t, 3, func(c *cluster) {
			c.config = func(c *Config) {
				c.Dir = filepath.Join(dir, c.Node)
			}
			c.deps = func(d *Deps) { d.Stores = nil }
		})
		c.start()
		for i := range 20 {
			c.propose(after(fmt.Sprint(i), time.Hour))
		}
		c.propose(after("soon", 1500*time.Millisecond))
		for _, n := range c.nodes {
			if err := n.stop(); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range c.nodes {
			n.open()
			if has, err := n.shard.HasState(); !has || err != nil {
				t.Fatalf("%s has state: %t, %v", n.id, has, err)
			}
			if err := n.shard.Bootstrap([]raft.Server{{ID: "n1", Address: "n1"}}); !errors.Is(err, raft.ErrCantBootstrap) {
				t.Errorf("a replica with state was bootstrapped: %v", err)
			}
			n.run()
		}
		acked := make(chan raftfsm.Result, 1)
		c.sink.answer(func(d executor.Delivery) { acked <- c.propose(completeOf(d))[0] })
		if r := <-acked; r.Code != raftfsm.OK {
			t.Errorf("ack: %+v", r)
		}
		c.inStep()
		if n := c.leader().shard.Status().Pending; n != 20 {
			t.Errorf("%d timers", n)
		}
		second := DefaultConfig()
		second.Node, second.Dir = "n1", filepath.Join(dir, "n1")
		if _, err := Open(second, Deps{Deps: group.Deps{Transport: c.nodes[0].transport}, Loop: c.nodes[0].loop, Deliverer: c.sink}); err == nil {
			t.Error("the same files were opened twice")
		} else {
			t.Log(err)
		}
		c.stop()
	})
}
