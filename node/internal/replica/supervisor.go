package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/replica/stale"
	"github.com/carillon-timers/carillon/shard/group"
	"github.com/carillon-timers/carillon/wheel/backoff"
)

// reopenBackoff is the wait before a replica that stopped by itself is opened again.
var reopenBackoff = backoff.Policy{Min: 200 * time.Millisecond, Max: 10 * time.Second}

// stableRun is how long a replica must have run for the back-off to start over.
const stableRun = time.Minute

// raftGroup is what a shard and the metadata group have in common.
type raftGroup interface {
	Files() *group.Stores
	Voters() []string
	HasState() (bool, error)
	Bootstrap(servers []raft.Server) error
	Run(ctx context.Context) error
	Started() <-chan struct{}
	Ended() <-chan struct{}
	Campaign(ctx context.Context)
	Close() error
	PeerLost(ctx context.Context, node string)
	SendSnapshot(ctx context.Context, node string) error
	Reconfigure(ctx context.Context, index uint64, change group.Change, node string) error
	Transfer(ctx context.Context, to string) error
}

// supervisor keeps this node's replica of one Raft group open.
type supervisor struct {
	// These are set before sharing.
	m     *Manager
	group uint32
	name  string
	log   *slog.Logger
	// holders lists the nodes that have a replica of the group.
	holders func() []string

	running  atomic.Pointer[raftGroup]    // while Raft runs
	stores   atomic.Pointer[group.Stores] // while Raft runs, or the replica waits to be admitted
	waitsFor atomicText                   // what it waits for before it is admitted
	lastStop atomicText                   // why it last stopped
	failure  atomicText                   // why it stays closed
	reopened atomic.Int64                 // how often it was opened again
}

// atomicText is a string that any goroutine may read and write.
type atomicText struct{ text atomic.Pointer[string] }

func (t *atomicText) set(text string) { t.text.Store(&text) }

func (t *atomicText) get() string {
	if text := t.text.Load(); text != nil {
		return *text
	}
	return ""
}

// supervise calls runOnce again and again until ctx ends. After a failure that neither passes nor can be repaired, it
// returns nil: the replica stays closed, and the process and the other groups live on.
func (s *supervisor) supervise(ctx context.Context, runOnce func(context.Context) error) error {
	stops := 0
	for ctx.Err() == nil {
		began := s.m.deps.Monotonic()
		err := runOnce(ctx)
		if isOrderedStop(ctx, err) {
			continue
		}
		if ctx.Err() != nil {
			return err
		}
		if err == nil {
			err = errors.New("the replica ended by itself")
		}
		s.recordStop(err)
		if s.m.deps.Monotonic().Sub(began) > stableRun {
			stops = 0
		}
		delay := reopenBackoff.Delay(stops)
		replaced := s.replaceDamagedSnapshots(ctx, err)
		switch {
		case ctx.Err() != nil:
			return nil
		case replaced: // it waits all the same, because that snapshot may not help
			s.log.Info("replica received a snapshot; reopening", "after", delay)
		case s.discardDamagedLog(ctx, err):
			s.log.Info("replica log discarded; reopening", "after", delay)
		case areUnreadableSnapshots(err):
			s.log.Error("failed to read the only replica; check the disk and keep the data directory; reopening",
				"error", err, "after", delay)
		case isPermanent(err):
			s.failure.set(s.lastStop.get())
			s.log.Error("replica failed; operator action required", "error", err)
			return nil
		default:
			s.log.Error("replica stopped; reopening", "error", err, "after", delay)
		}
		loop.Sleep(ctx, delay)
		stops++
		s.reopened.Add(1)
	}
	return nil
}

// isOrderedStop reports whether a replica ended cleanly because it was told to reopen, or to stop before it had begun.
func isOrderedStop(ctx context.Context, err error) bool {
	if errors.Is(err, group.ErrSlowStop) {
		return false
	}
	return errors.Is(err, errBelowFirstTerm) || ctx.Err() != nil && errors.Is(err, group.ErrUnavailable)
}

// isPermanent reports whether an error is damage or an unknown entry, which reopening does not cure. An entry that
// failed because the system did not give a file, as when too many are open, may be applied the next time.
func isPermanent(err error) bool {
	var damaged *group.DamagedError
	var apply *group.ApplyError
	var system syscall.Errno
	return errors.As(err, &damaged) || errors.As(err, &apply) && !errors.As(apply, &system)
}

func (s *supervisor) recordStop(err error) {
	s.lastStop.set(strings.TrimPrefix(err.Error(), s.name+": ")) // whoever shows it names the group
}

// closedReason says that the replica is not open, and why if that is known.
func (s *supervisor) closedReason() string {
	if reason := s.waitsFor.get(); reason != "" {
		return nodereport.NotOpen + ": " + reason
	}
	if reason := s.lastStop.get(); reason != "" {
		return nodereport.NotOpen + " again since it stopped: " + reason
	}
	return nodereport.NotOpen
}

// opening is how one run of a replica differs between a shard and the metadata group.
type opening struct {
	open func(group.Config, group.Deps) (raftGroup, error)
	// firstServers bootstrap a new replica. Without them it stays idle until a leader finds it.
	firstServers []raft.Server
	// started and stopped bracket the time in which the replica takes calls. They may be nil.
	started, stopped func()
}

// run opens the replica, waits until it is admitted, and runs it until it stops.
func (s *supervisor) run(ctx context.Context, o opening) error {
	config, deps, err := s.groupOptions()
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	replica, err := o.open(config, deps)
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	s.stores.Store(replica.Files())
	defer s.stores.Store(nil)
	bootstrapped, err := s.admit(ctx, replica, deps.Transport, o.firstServers)
	if err == nil {
		err = s.m.deps.DataDir.MarkOpened(s.group)
	}
	s.waitsFor.set("")
	if err == nil {
		err = replica.Files().RaiseTerm(s.m.state().FirstTerms[int(s.group)])
	}
	if err != nil {
		return errors.Join(err, replica.Close())
	}

	if o.started != nil {
		o.started()
	}
	s.running.Store(&replica)
	stopElection := s.startEarlyElection(ctx, replica, bootstrapped)
	err = replica.Run(ctx)
	s.running.Store(nil)
	if o.stopped != nil {
		o.stopped()
	}
	stopElection()

	// Damaged snapshots are replaced next, which must wait until nothing uses them.
	if errors.Is(err, group.ErrSlowStop) && (!isPermanent(err) || areDamagedSnapshots(err)) {
		s.recordStop(err)
		s.log.Error("replica is slow to stop; it is reopened once it has ended", "error", err)
		select {
		case <-replica.Ended():
		case <-ctx.Done():
		}
	}
	return err
}

func (s *supervisor) groupOptions() (group.Config, group.Deps, error) {
	m := s.m
	stores, err := m.deps.DataDir.Stores(s.group)
	if err != nil {
		return group.Config{}, group.Deps{}, err
	}
	config := m.config.Group
	config.ID = s.group
	config.Name = s.name
	config.Node = m.self
	config.Dir = m.deps.DataDir.GroupDir(s.group)
	return config, group.Deps{
		Transport:  m.deps.Network.Group(s.group),
		Stores:     stores,
		Disk:       m.deps.DataDir.FS(),
		Heartbeats: m.heartbeats,
		Now:        m.deps.Now,
		Monotonic:  m.deps.Monotonic,
		Logger:     m.log,
		Addr:       m.deps.Liveness.ClientAddr,
		Resigned:   s.announceResignation,
	}, nil
}

// admit returns when the replica may take part in its group. A recovery comes first. Then a replica that may have
// voted before has to pass the stale-data guard. Only a new one, or one whose group never formed, is bootstrapped.
func (s *supervisor) admit(
	ctx context.Context, replica raftGroup, transport raft.Transport, first []raft.Server,
) (bootstrapped bool, err error) {
	candidate := stale.Replica{Group: s.group, Stores: replica.Files(), Transport: transport, Waiting: s.waitsFor.set}
	forced, err := s.m.recovery.Apply(ctx, candidate, s.holders)
	if err != nil || forced {
		return false, err
	}
	if dir := s.m.deps.DataDir; dir.WasOpened(s.group) || dir.IsLost(s.group) {
		neverFormed, err := s.m.guard.Admit(ctx, candidate)
		if err != nil || !neverFormed {
			return false, err
		}
	}
	hasState, err := replica.HasState()
	if err != nil || hasState || len(first) == 0 {
		return false, err
	}
	return true, replica.Bootstrap(first)
}

// firstServers is the first configuration of a group: so many nodes are voters, and the rest are non-voters.
func firstServers(nodes []string, voters int) []raft.Server {
	var servers []raft.Server
	for i, id := range nodes {
		server := raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(id), Address: raft.ServerAddress(id)}
		if i >= voters {
			server.Suffrage = raft.Nonvoter
		}
		servers = append(servers, server)
	}
	return servers
}
