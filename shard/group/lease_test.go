package group

import (
	"encoding/binary"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// The lease ends by the time of sending, by whichever clock has gone further; contacts of another term do not count.
func TestLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		voters := []raft.Server{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}, {ID: "n4", Suffrage: raft.Nonvoter}}
		var wall time.Duration
		l := newLease("n1", 400*time.Millisecond, func() time.Time {
			now := time.Now()
			return now.Add(wall).Add(-wall).Round(0).Add(wall)
		}, func() []raft.Server { return voters })
		check := func(term uint64, want bool) {
			t.Helper()
			if got := l.held(term); got != want {
				t.Fatalf("held(%d) is %t, want %t", term, got, want)
			}
		}
		l.enterTerm(3)
		check(3, false)
		l.recordContact("n4", 3, l.now())
		check(3, false) // no voter
		l.recordContact("n2", 2, l.now())
		check(3, false) // another term
		sent := l.now()
		time.Sleep(300 * time.Millisecond)
		l.recordContact("n2", 3, sent)
		check(3, true)
		check(4, false)
		time.Sleep(100 * time.Millisecond)
		check(3, false)
		l.recordContact("n3", 3, l.now())
		check(3, true)
		wall = time.Hour
		check(3, false) // the machine was suspended, or its clock was set
		l.recordContact("n2", 5, l.now())
		check(3, false)
		check(5, true)
		voters = voters[:1]
		l.enterTerm(5)
		wall = 2 * time.Hour
		check(5, true) // alone
		voters = nil
		l.enterTerm(6)
		check(6, false)
	})
}

// slowStable is a stable store whose writes of terms wait until the gate, if it has one, is closed.
type slowStable struct {
	raft.StableStore
	gate atomic.Pointer[chan struct{}]
}

func (s *slowStable) SetUint64(key []byte, value uint64) error {
	if gate := s.gate.Load(); gate != nil {
		<-*gate
	}
	return s.StableStore.SetUint64(key, value)
}

// The target of a leadership transfer that was given up stands for election after all. Raft steps down, but says so only
// when it has stored its term and its vote. Until then the old leader acted beside the next one.
func TestLeaseEndsWhenRaftStepsDown(t *testing.T) {
	t.Parallel()
	stables := map[raft.ServerAddress]*slowStable{}
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		old := c.leader()
		c.propose("a")
		time.Sleep(time.Second)
		next := c.nodes[0]
		if next == old {
			next = c.nodes[1]
		}
		gate := make(chan struct{})
		defer close(gate)
		stables[raft.ServerAddress(old.id)].gate.Store(&gate)
		late := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
		err := old.transport.TimeoutNow(raft.ServerID(next.id), raft.ServerAddress(next.id), late, &raft.TimeoutNowResponse{})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if !next.group.Holds() || old.group.Holds() {
			t.Errorf("the next leader may act: %t, the old one: %t", next.group.Holds(), old.group.Holds())
		}
	}, func(c *cluster) {
		c.deps = func(d *Deps) {
			stable := &slowStable{StableStore: d.Stores.Stable}
			stables[d.Transport.LocalAddr()] = stable
			d.Stores.Stable = stable
		}
	})
}

// A node's heartbeat with a later term stops the leader at once. If Raft stays the leader nevertheless, the group must
// not stand still for ever, however often that term is heard of.
func TestLaterTermSuspendsTheLease(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader().group
		heartbeats := NewHeartbeats(HeartbeatConfig{Lease: leader.c.LeaseTimeout, Monotonic: time.Now})
		defer heartbeats.join(leader.liveness)()
		check := func(term uint64, want bool) {
			t.Helper()
			heartbeat := binary.LittleEndian.AppendUint32(nil, leader.c.ID)
			heartbeat = append(binary.LittleEndian.AppendUint64(heartbeat, term), claimLeads)
			if _, err := heartbeats.Answer("n4", heartbeat); err != nil {
				t.Fatal(err)
			}
			if got := leader.Holds(); got != want {
				t.Errorf("after a heartbeat of term %d, the leader of term %d may act: %t", term, leader.Epoch(), got)
			}
		}
		epoch := leader.Epoch()
		check(epoch-1, true)
		check(epoch+5, false)
		time.Sleep(leader.c.LeaseTimeout - time.Millisecond)
		check(epoch+5, false) // although the followers have answered since
		time.Sleep(time.Millisecond)
		check(epoch+5, true)
		check(epoch+1, false)
	})
}
