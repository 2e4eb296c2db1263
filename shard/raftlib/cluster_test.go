package raftlib

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// settle is long enough for any election, and for Raft's longest back-off.
const settle = 30 * time.Second

// server is the real library with nothing of Carillon around it. It is its own FSM, log and transport, so that a test
// can watch and break them.
type server struct {
	*raft.InmemStore
	*raft.InmemTransport
	raft      *raft.Raft
	config    *raft.Config
	snapshots *raft.InmemSnapshotStore
	// stable and pipeline may be replaced before the start.
	stable   raft.StableStore
	pipeline func(raft.AppendPipeline) (raft.AppendPipeline, error)

	// unreadable makes reads of the log fail, failedReads counts them.
	unreadable  atomic.Bool
	failedReads atomic.Int64
	// hung, if it is set, makes appends wait until it is closed.
	hung atomic.Pointer[chan struct{}]
	// heartbeats counts the requests that IsHeartbeat has reported.
	heartbeats atomic.Int64
	// lines has the attributes of the last line with each message.
	lines sync.Map
}

func newServer(id string) *server {
	s := &server{InmemStore: raft.NewInmemStore(), snapshots: raft.NewInmemSnapshotStore(), config: raft.DefaultConfig()}
	_, s.InmemTransport = raft.NewInmemTransport(raft.ServerAddress(id))
	s.stable = s.InmemStore
	s.pipeline = func(p raft.AppendPipeline) (raft.AppendPipeline, error) { return p, nil }
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Level: hclog.Off, Output: io.Discard})
	logger.RegisterSink(s)
	s.config.LocalID = raft.ServerID(id)
	s.config.Logger = logger
	s.config.CommitTimeout = time.Second
	s.config.TrailingLogs = 0
	return s
}

func (s *server) start() (err error) {
	s.raft, err = raft.NewRaft(s.config, s, s, s.stable, s.snapshots, s)
	return err
}

func (s *server) stop() { _ = s.raft.Shutdown().Error() } // it is always nil

func (s *server) Accept(_ string, _ hclog.Level, message string, attributes ...any) {
	s.lines.Store(message, attributes)
}

func (s *server) Apply(*raft.Log) any                 { return nil }
func (s *server) Snapshot() (raft.FSMSnapshot, error) { return s, nil }
func (s *server) Persist(raft.SnapshotSink) error     { return nil }
func (s *server) Release()                            {}
func (s *server) Restore(io.ReadCloser) error         { return nil }

func (s *server) GetLog(index uint64, entry *raft.Log) error {
	if s.unreadable.Load() {
		s.failedReads.Add(1)
		time.Sleep(time.Millisecond) // a loop without any wait would stop the bubble's clock
		return errors.New("input/output error")
	}
	return s.InmemStore.GetLog(index, entry)
}

func (s *server) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if IsHeartbeat(args) {
		s.heartbeats.Add(1)
	} else if hung := s.hung.Load(); hung != nil {
		<-*hung
	}
	return s.InmemTransport.AppendEntries(id, to, args, resp)
}

func (s *server) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	inner, err := s.InmemTransport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	return s.pipeline(inner)
}

func withoutPipelines(s *server) {
	s.pipeline = func(p raft.AppendPipeline) (raft.AppendPipeline, error) {
		_ = p.Close() // nothing was sent
		return nil, raft.ErrPipelineReplicationNotSupported
	}
}

type cluster []*server

// inBubble runs a story with so many voters, once they have a leader. change sees each server before it starts.
func inBubble(t *testing.T, voters int, change func(*server), story func(*testing.T, cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		var c cluster
		var all raft.Configuration
		for i := range voters {
			s := newServer(fmt.Sprint("n", i+1))
			c = append(c, s)
			all.Servers = append(all.Servers, raft.Server{ID: s.config.LocalID, Address: s.LocalAddr()})
		}
		c.heal()
		for _, s := range c {
			if change != nil {
				change(s)
			}
			check(t, raft.BootstrapCluster(s.config, s, s.stable, s.snapshots, s, all))
			check(t, s.start())
			defer s.stop()
		}
		time.Sleep(settle)
		story(t, c)
	})
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// roles returns the leader and one of the others.
func (c cluster) roles(t *testing.T) (leader, follower *server) {
	t.Helper()
	for i, s := range c {
		if s.raft.State() == raft.Leader {
			return s, c[(i+1)%len(c)]
		}
	}
	t.Fatal("there is no leader")
	return nil, nil
}

func (c cluster) heal() {
	for _, a := range c {
		for _, b := range c {
			if a != b {
				a.Connect(b.LocalAddr(), b.InmemTransport)
			}
		}
	}
}

func (c cluster) cut(s *server) {
	s.DisconnectAll()
	for _, other := range c {
		other.Disconnect(s.LocalAddr())
	}
}

func (s *server) write(t *testing.T, entries int) {
	t.Helper()
	for range entries {
		check(t, s.raft.Apply(nil, 0).Error())
	}
}
