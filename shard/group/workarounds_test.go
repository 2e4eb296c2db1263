package group

import (
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/jepsen-lite/memnet"
	"github.com/carillon-timers/carillon/shard/group/grouptest"
	"github.com/carillon-timers/carillon/transport/peer"
)

// Each test here makes the real library misbehave as a row of docs/internals/raft-library.md says, and fails without
// that row's workaround.

// header is that of the node's own requests.
func (n *node) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(n.id), Addr: []byte(n.id)}
}

func (n *node) term() uint64 { return n.group.Status().Term }

// fastPath is a transport that counts the heartbeat handlers which it is given.
type fastPath struct {
	grouptest.Transport
	handlers *atomic.Int32
}

func (t fastPath) SetHeartbeatHandler(func(raft.RPC)) { t.handlers.Add(1) }

// Raft's handler changes the term beside the main loop (hashicorp/raft#695). No transport may get it, and heartbeats
// must keep a leader in office without it.
func TestHeartbeatFastPathIsOff(t *testing.T) {
	t.Parallel()
	var handlers atomic.Int32
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		term := leader.term()
		time.Sleep(10 * time.Second)
		if got := handlers.Load(); got != 0 {
			t.Errorf("the transports were given %d heartbeat handlers", got)
		}
		if got := leader.group.Epoch(); got != term {
			t.Errorf("got the epoch %d, want %d", got, term)
		}
	}, func(c *cluster) {
		c.config = func(c *Config) { c.CommitTimeout = time.Minute }
		c.deps = func(d *Deps) {
			d.Transport = fastPath{Transport: d.Transport.(grouptest.Transport), handlers: &handlers}
		}
	})
}

// Raft ignores the term in the answer to a heartbeat. An idle leader would stay in office without a lease until its next
// append.
func TestLaterTermInAHeartbeatAnswerDeposesTheLeader(t *testing.T) {
	t.Parallel()
	inBubble(t, 2, func(t *testing.T, c *cluster) {
		leader := c.leader()
		term, to := leader.term(), raft.ServerAddress(c.followerOf(leader).id)
		later := &raft.AppendEntriesRequest{RPCHeader: leader.header(), Term: term + 1}
		if err := leader.transport.AppendEntries("", to, later, &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if leader.group.Epoch() == term {
			t.Errorf("%s still leads in term %d", leader.id, term)
		}
	}, func(c *cluster) { c.config = func(c *Config) { c.CommitTimeout = time.Minute } })
}

// suspicious is a state that must never be given the command "lost".
type suspicious struct {
	*words
	t *testing.T
}

func (s suspicious) Apply(entry *raft.Log) error {
	err := s.words.Apply(entry)
	if strings.Contains(s.text(), "lost") {
		s.t.Errorf("entry %d is applied, though it was never committed", entry.Index)
	}
	return err
}

// A deposed leader installs a snapshot, and Raft leaves its uncommitted entry in front of the gap. When that replica leads
// again, Raft sends the entry to an empty follower as committed.
func TestEntryBeforeAGapReachesNoEmptyReplica(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		old := c.leader()
		c.cut(old)
		if _, err := old.group.Propose(t.Context(), []string{"lost"}); !errors.Is(err, ErrUnknown) {
			t.Fatalf("propose: %v", err)
		}
		next := c.leader(old)
		next.forceSnapshot()
		c.heal()
		c.inStep()
		if err := next.group.Transfer(t.Context(), old.id); err != nil {
			t.Fatal(err)
		}
		next.stop()
		next.log, next.snapshots = raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		next.restart()
		c.inStep()
	}, func(c *cluster) {
		c.config = func(c *Config) { c.MaxAppendEntries = 1 } // Raft sends only messages that end before the gap
		c.machine = func(n *node) Machine[string, int] { return suspicious{words: n.words, t: c.t} }
	})
}

// overPeerTransport connects the replicas by the transport of the product.
func overPeerTransport(c *cluster) {
	network, muxes := memnet.New(), map[string]*peer.Mux{}
	c.deps = func(d *Deps) {
		id := string(d.Transport.LocalAddr())
		if muxes[id] == nil {
			muxes[id] = runMux(c.t, network, id)
		}
		d.Transport = muxes[id].Group(7)
	}
}

// presentCandidate passes an unknown candidate off as a voter. A removed replica must not get through that way: it would
// raise the term with each of its timeouts.
func TestRemovedReplicaRaisesNoTerm(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		voter := c.followerOf(leader)
		removed := c.followerOf(voter)
		if err := leader.group.Reconfigure(t.Context(), leader.group.Servers().Index, Remove, removed.id); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		term, last := voter.term(), voter.group.Status().LastIndex
		raisesTerm := func(lastIndex uint64) bool {
			request := &raft.RequestVoteRequest{
				RPCHeader:          removed.header(),
				Term:               term + 1,
				LastLogTerm:        term,
				LastLogIndex:       lastIndex,
				LeadershipTransfer: true, // as in an early election, which Raft lets pass although it knows a leader
			}
			err := removed.group.transport.RequestVote("", raft.ServerAddress(voter.id), request, &raft.RequestVoteResponse{})
			if err != nil {
				t.Fatal(err)
			}
			return voter.term() > term
		}
		if raisesTerm(last + 1) {
			t.Fatal("an unknown candidate has raised the term of a replica that knows its leader")
		}
		leader.stop()
		time.Sleep(5 * time.Second)
		if raisesTerm(last-1) || raisesTerm(last) {
			t.Fatal("a removed replica whose log is not longer has raised the term")
		}
		if !raisesTerm(last + 1) {
			t.Error("a candidate with a longer log was not heard")
		}
	}, overPeerTransport)
}

// If Raft shuts itself down, the future of the next Shutdown does not wait for its goroutines, and the log would be
// closed under them.
func TestRaftOutlivesTheRemovalOfItsReplica(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		old := c.leader()
		err := old.group.Reconfigure(t.Context(), old.group.Servers().Index, Remove, old.id)
		if err != nil && !errors.Is(err, ErrUnknown) { // its epoch may end before it has applied the change
			t.Fatal(err)
		}
		if voters := c.leader(old).group.Voters(); slices.Contains(voters, old.id) {
			t.Fatalf("got the voters %v, want them without %s", voters, old.id)
		}
		if got := old.group.raft.Load().State(); got != raft.Follower {
			t.Errorf("got the state %v, want a follower", got)
		}
	})
}

// stalling is a state whose snapshots are written only when resume is closed.
type stalling struct {
	*library
	resume chan struct{}
}

type stalledSnapshot struct {
	Snapshot
	resume chan struct{}
}

func (s *stalling) Snapshot() (Snapshot, error) {
	snapshot, err := s.library.Snapshot()
	if s.resume == nil {
		return snapshot, err
	}
	return stalledSnapshot{Snapshot: snapshot, resume: s.resume}, err
}

func (s stalledSnapshot) WriteTo(w io.Writer) (int64, error) {
	<-s.resume
	return s.Snapshot.WriteTo(w)
}

// Raft takes the snapshot that was finished last for its newest, and so forgets the one that it has installed meanwhile.
func TestSlowSnapshotDoesNotReplaceAnInstalledOne(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		follower := c.followerOf(leader)
		c.propose("first")
		c.inStep()
		resume := make(chan struct{})
		follower.group.state.(*stalling).resume = resume
		follower.group.RequestSnapshot()
		synctest.Wait()
		c.cut(follower)
		leader.forceSnapshot()
		c.heal()
		c.inStep()
		close(resume)
		synctest.Wait()
		if got, want := follower.group.snapshotIndex(), leader.group.snapshotIndex(); got != want {
			t.Errorf("Raft's newest snapshot is that of entry %d, want %d", got, want)
		}
	}, withLibraries, func(c *cluster) {
		machine := c.machine
		c.machine = func(n *node) Machine[string, int] { return &stalling{library: machine(n).(*library)} }
	})
}

// Raft gives changes of the configuration only to a BatchingFSM. With any other it refuses a snapshot until a command
// follows.
func TestSnapshotRightAfterAChangeOfTheConfiguration(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		err := leader.group.Reconfigure(t.Context(), leader.group.Servers().Index, Demote, c.followerOf(leader).id)
		if err != nil {
			t.Fatal(err)
		}
		leader.snapshot()
	})
}

// slowApply is a state that takes a second for each entry.
type slowApply struct{ *words }

func (s slowApply) Apply(entry *raft.Log) error {
	time.Sleep(time.Second)
	return s.words.Apply(entry)
}

// At its shutdown Raft drops committed entries that wait for the state, at random, and never resolves their futures
// (hashicorp/raft#498). Whoever waited for one of those would outlive the bubble.
func TestStopAnswersCallersWhoseFuturesAreNeverResolved(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		n := c.leader()
		time.Sleep(10 * time.Second) // the first entry was repeated while it was applied
		answers := make(chan error, MaxInFlight)
		for range MaxInFlight {
			if _, err := n.group.Submit([]string{"a"}, func(_ []int, err error) { answers <- err }); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		n.stop()
		for range MaxInFlight {
			if err := <-answers; !errors.Is(err, ErrUnknown) {
				t.Errorf("got %v, want an unknown outcome", err)
			}
		}
	}, func(c *cluster) {
		c.config = func(c *Config) { c.InFlight, c.StopTimeout = MaxInFlight, time.Minute }
		c.machine = func(n *node) Machine[string, int] { return slowApply{n.words} }
	})
}

// Raft appends whatever a leader is given. If that reaches beyond the next leader's snapshot, the deposed one is sent
// that snapshot for ever (hashicorp/raft#697).
func TestCutOffLeaderAppendsOnlyItsWindow(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		old := c.leader()
		c.cut(old)
		for range 300 {
			if _, err := old.group.Submit([]string{"lost"}, nil); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if s := old.group.Status(); s.LastIndex-s.Commit > uint64(old.group.c.InFlight) {
			t.Errorf("%d entries are uncommitted, want at most %d", s.LastIndex-s.Commit, old.group.c.InFlight)
			return // it would never heal
		}
		c.leader(old).forceSnapshot()
		c.heal()
		c.inStep()
		if got := old.group.Status().Snapshot.Restored; got != 1 {
			t.Errorf("%d snapshots were installed, want 1", got)
		}
	})
}
