package group

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/group/grouptest"
	"github.com/carillon-timers/carillon/shard/raftlib"
)

// slowHeartbeats holds heartbeats back, once hold is set, until a moment after it is closed.
type slowHeartbeats struct {
	grouptest.Transport
	hold   *atomic.Bool
	closed chan struct{}
	linger func() // waits for that moment
}

func (t slowHeartbeats) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if !raftlib.IsHeartbeat(args) || !t.hold.Load() {
		return t.Transport.AppendEntries(id, target, args, resp)
	}
	<-t.closed
	t.linger()
	*resp = raft.AppendEntriesResponse{Term: args.Term, Success: true}
	return nil
}

func (t slowHeartbeats) Close() error {
	select {
	case <-t.closed:
	default:
		close(t.closed)
	}
	return t.Transport.Close()
}

// Reads were confirmed by the node's heartbeats while Raft's heartbeats were slow, and each left a future of VerifyLeader behind. When
// the heartbeat was answered at last, after the shutdown, Raft blocked on the 65th of them and the stop hung.
func TestStopAfterManyReads(t *testing.T) {
	t.Parallel()
	var hold atomic.Bool
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		n := c.leader()
		hold.Store(true)
		for range 100 {
			signal(n.group.reads)
			time.Sleep(time.Millisecond)
			for _, follower := range c.nodes { // as the answer to a node's heartbeat does
				n.group.lease.recordContact(raft.ServerID(follower.id), n.group.Epoch(), time.Now())
			}
			synctest.Wait()
		}
		n.cancel()
		n.wg.Wait()
		if n.err != nil {
			t.Errorf("the stop: %v", n.err)
		}
	}, func(c *cluster) {
		c.deps = func(d *Deps) {
			d.Transport = slowHeartbeats{
				Transport: d.Transport.(grouptest.Transport),
				hold:      &hold,
				closed:    make(chan struct{}),
				linger:    func() { time.Sleep(time.Millisecond) },
			}
		}
	})
}

// A future that Raft has not taken up at its shutdown is never resolved. Whoever waits for it must still end.
func TestVerificationThatIsNeverResolved(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		n := c.leader()
		n.cancel()
		n.wg.Wait()
		quit := make(chan struct{})
		close(quit)
		for range 50 { // Raft takes the future or refuses it, at random
			future := n.group.raft.Load().VerifyLeader()
			raftlib.AbandonOn(future, quit)
			if future.Error() == nil {
				t.Error("a stopped Raft has verified that it leads")
			}
		}
	})
}
