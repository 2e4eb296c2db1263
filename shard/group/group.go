package group

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/group/snapstore"
	"github.com/carillon-timers/carillon/shard/raftlib"
)

// Machine is what a group replicates: C are its commands, R what each of them comes to.
type Machine[C, R any] interface {
	State
	// Measure says how much each command takes in an entry, and how many of them make the state larger. Calls that only
	// do so wait in a queue of their own. An error refuses the call.
	Measure(cmds []C, sizes []int) (adds int, only bool, err error)
	// CheckCapacity refuses commands if the state may not grow by so many.
	CheckCapacity(adds int) error
	// Form makes the data of a log entry, and its extensions, after it has answered what need not come into the log
	// (Refuse); nil if there is nothing to say. One of the two is to carry Proposer and Sequence. It is called by one
	// goroutine, on the leader.
	Form(e *Entry[C, R]) (data, extensions []byte)
	// Lost says that commands for which Form has made an entry never come into the log.
	Lost(cmds []C)
}

// Reader is a Machine whose commands may read far more than they take in an entry.
type Reader[C any] interface {
	// ReadSizes says how many bytes each command counts for that against Config.EntryBytes; nil means none. It is not
	// asked about the state's own commands.
	ReadSizes(cmds []C) []int
}

// State is the part of a Machine that is the same whatever the commands are. But for Snapshot and Restore it is called
// under no lock.
type State interface {
	// Apply changes the state by an entry and tells the Group what came of it (Applied). An error stops the replica for
	// good: it would differ from the others. Apply, Snapshot and Restore are called by one goroutine.
	Apply(entry *raft.Log) error
	// Snapshot is quick; it is written beside Apply.
	Snapshot() (Snapshot, error)
	// Restore replaces the state, and returns the entry up to which it goes, if it knows.
	Restore(from io.Reader) (index uint64, err error)

	// Lead says that this replica leads from now on, and has applied all that was committed before; Follow that it does
	// so no more.
	Lead(epoch uint64)
	Follow()
	// Behind reports whether the leader's state lacks something that Form puts into an entry even if no command waits.
	Behind() bool
	// Pause comes before the leadership is handed over to a node, or to any if to is empty. What it returns, if it is
	// not nil, is called next; it tells others. Resume comes if that has failed, and may come without a Pause.
	Pause(epoch uint64, to string) (notify func(context.Context))
	Resume()
}

// Snapshot is a state as it was.
type Snapshot interface {
	io.WriterTo
	Release()
}

// Deps are what a group needs of its node.
type Deps struct {
	// Transport carries the group's messages. It must do pre-vote (raft.WithPreVote). The group closes it, if it can be
	// closed.
	Transport raft.Transport
	// Stores replace the files under Config.Dir, but for the snapshots if it has none.
	Stores *Stores
	// Disk has Config.Dir. Default disk.OS. Any other needs Stores, because bbolt opens its file by itself.
	Disk disk.FS
	// Now is the wall clock, Monotonic is read for leases, waits and figures; its times must carry a monotonic reading.
	// Default time.Now.
	Now, Monotonic func() time.Time
	// Logger is the default logger if nil.
	Logger *slog.Logger
	// SnapshotSlots has room for as many snapshots as the groups of a node, which share it, may take at once. Nil: the
	// group has its own.
	SnapshotSlots chan struct{}
	// Turns are shared by the groups of a node, which read what they have kept in turn. Nil: they do so at once.
	Turns *Turns
	// Heartbeats are shared by the groups of a node. Nil: Raft sends its own heartbeats.
	Heartbeats *Heartbeats
	// Addr is where clients reach a node, for *NotLeaderError; may be nil.
	Addr func(node string) string
	// Resigned is called when this replica leads no more and knows of no election: it has not heard of a majority in
	// time, as after it was frozen. The others need not wait for a time-out: tell their replicas (PeerLost). It must
	// not wait; may be nil.
	Resigned func()
}

// SetDefaults fills in what is not given and has a default.
func (d *Deps) SetDefaults() {
	if d.Disk == nil {
		d.Disk = disk.OS
	}
	if d.Now == nil {
		d.Now = time.Now
	}
	if d.Monotonic == nil {
		d.Monotonic = time.Now
	}
	if d.Logger == nil {
		d.Logger = slog.Default()
	}
	if d.SnapshotSlots == nil {
		d.SnapshotSlots = make(chan struct{}, 1)
	}
}

// Group is one replica, with the proposer of its commands.
type Group[C, R any] struct {
	*replica
	proposer *proposer[C, R]
}

// replica is the part of a Group that is the same whatever it replicates.
type replica struct {
	// These are set before sharing.
	c           Config
	d           Deps
	log         *slog.Logger
	incarnation uint64
	stores      *Stores
	state       State
	disk        *guardedLog
	transport   *contactTransport
	lease       *lease
	ranking     ranking
	liveness    *liveness
	proposals   proposals
	leadership  *leadership
	reads       chan struct{} // holds a signal if there are readers
	verifying   verifications
	snapshots   *snapshots
	retention   *retention
	cache       *logCache     // disk, as Raft sees it
	shortages   chan Shortage // holds at most one call of Compact

	// lastIndexAtStart is the last entry that the log had when Raft was started. Set before that.
	lastIndexAtStart uint64
	raft             atomic.Pointer[raft.Raft]
	// refusedAt is when this replica last refused its vote to one that stood without waiting for a time-out, since its
	// own log is longer.
	refusedAt atomic.Pointer[time.Time]
	// applied, appliedServers and poisoned are written by the goroutine that applies.
	applied        atomic.Uint64
	appliedServers atomic.Pointer[Servers]
	poisoned       atomic.Pointer[ApplyError]
	// untouched is the snapshot that was restored at the start, until the state begins to change. changed is true if the
	// newest snapshot may have something to erase. erasures counts a running Erase, and is added to under mu.
	untouched atomic.Pointer[raft.SnapshotMeta]
	changed   atomic.Bool
	erasures  sync.WaitGroup

	// started is closed when raft is set.
	started chan struct{}
	// beginStop ends alive, and so closes stopping, which is its Done channel. That comes first when Run ends.
	alive     context.Context
	beginStop context.CancelFunc
	stopping  <-chan struct{}
	// done is closed last when Run ends; ended when nothing runs on any more either.
	done, ended chan struct{}

	mu sync.Mutex
	// cancel ends Run; nil before. closed says that Close was called. Guarded by mu.
	cancel context.CancelCauseFunc
	closed bool
}

// Open opens a replica and its files. Call Run to start it, or Close. The machine is not called before.
func Open[C, R any](c Config, d Deps, m Machine[C, R]) (*Group[C, R], error) {
	r, err := open(c, d, m)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", c.Name, err)
	}
	g := &Group[C, R]{r, newProposer(r, m)}
	r.proposals = g.proposer
	return g, nil
}

func open(c Config, d Deps, state State) (*replica, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if _, ok := d.Transport.(raft.WithPreVote); !ok {
		return nil, fmt.Errorf("a transport with pre-vote is needed")
	}
	d.SetDefaults()
	stores, err := openStores(d.Disk, c, d.Stores)
	if err != nil {
		return nil, err
	}
	r := &replica{
		c:           c,
		d:           d,
		log:         d.Logger,
		incarnation: rand.Uint64(),
		stores:      stores,
		state:       state,
		reads:       make(chan struct{}, 1),
		started:     make(chan struct{}),
		done:        make(chan struct{}),
		ended:       make(chan struct{}),
		verifying:   newVerifications(),
		shortages:   make(chan Shortage, 1),
	}
	r.alive, r.beginStop = context.WithCancel(context.Background())
	r.stopping = r.alive.Done()
	r.retention = newRetention(r)
	r.disk = newDisk(r.stores, d.Monotonic, r.Fail)
	r.cache = &logCache{LogStore: r.disk, readAhead: &readAhead{r: r}, retention: r.retention}
	r.disk.leads = func() bool {
		running := r.raft.Load()
		return running != nil && running.State() == raft.Leader
	}
	r.lease = newLease(raft.ServerID(c.Node), c.LeaseTimeout, d.Monotonic, r.servers)
	if t, ok := d.Transport.(breakNotifier); ok {
		t.OnBroken(func(node raft.ServerAddress) {
			r.lease.forget(node)
			r.ranking.forget(raft.ServerID(node))
		})
	}
	if t, ok := d.Transport.(termNotifier); ok {
		t.OnTerm(r.lease.observeTerm)
	}
	if t, ok := d.Transport.(transferChecker); ok {
		t.OnTransfer(r.checkTransfer)
	}
	if t, ok := d.Transport.(candidatePresenter); ok {
		t.OnCandidate(r.presentCandidate)
	}
	r.leadership, r.liveness, r.snapshots = newLeadership(r), newLiveness(r), newSnapshots(r)
	r.transport = &contactTransport{Transport: d.Transport, r: r}
	if files, ok := stores.Snapshots.(*snapstore.Store); ok {
		files.Observe(r.log, r.snapshots.setReceiving)
	}
	return r, nil
}

// raftConfig is Raft's view of the configuration.
func (r *replica) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(r.c.Node)
	c.HeartbeatTimeout, c.ElectionTimeout = r.c.HeartbeatTimeout, r.c.ElectionTimeout
	c.LeaderLeaseTimeout, c.CommitTimeout = r.c.LeaseTimeout, r.c.CommitTimeout
	if r.d.Heartbeats != nil {
		c.LeaderLeaseTimeout = r.c.HeartbeatTimeout // Raft hears of every second heartbeat only
	}
	c.MaxAppendEntries, c.TrailingLogs = r.c.MaxAppendEntries, r.c.TrailingLogs
	// Snapshots are ours to time.
	c.SnapshotInterval, c.SnapshotThreshold = raftlib.Never, math.MaxUint64
	// A replica that was removed is closed by its node. If Raft shut itself down nobody could
	// wait for its goroutines, and the log could not be closed.
	c.ShutdownOnRemove = false
	c.NoLegacyTelemetry = true
	c.Logger = newRaftLogger(r.log)
	return c
}

// HasState reports whether the replica has a log, a term or a snapshot.
func (r *replica) HasState() (bool, error) {
	has, err := raft.HasExistingState(r.disk, r.disk, r.stores.Snapshots)
	if err != nil {
		return false, fmt.Errorf("%s: read state: %w", r.c.Name, err)
	}
	return has, nil
}

// Bootstrap makes the servers a new group. Every first replica may be given the same servers; one that has state
// refuses (raft.ErrCantBootstrap). It comes before Run.
func (r *replica) Bootstrap(servers []raft.Server) error {
	err := raft.BootstrapCluster(r.raftConfig(), r.disk, r.disk, r.stores.Snapshots, r.transport, raft.Configuration{Servers: servers})
	if err != nil {
		return fmt.Errorf("bootstrap %s: %w", r.c.Name, err)
	}
	return nil
}

// servers lists the servers of the latest configuration; none before Run.
func (r *replica) servers() []raft.Server {
	if running := r.raft.Load(); running != nil {
		return running.GetConfiguration().Configuration().Servers
	}
	return nil
}

// Fail makes Run return err, which says why the replica must not go on. It does not wait.
func (r *replica) Fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cancel != nil {
		r.cancel(err)
	}
}

// NotLeader says who leads instead, as far as it is known.
func (r *replica) NotLeader() *NotLeaderError {
	leader := r.Leader()
	if leader == "" || leader == r.c.Node {
		return &NotLeaderError{}
	}
	e := &NotLeaderError{Leader: leader}
	if r.d.Addr != nil {
		e.Addr = r.d.Addr(leader)
	}
	return e
}

// Leader is the node that leads as far as this replica knows; "" if it knows none. It costs a read lock.
func (r *replica) Leader() string {
	running := r.raft.Load()
	if running == nil {
		return ""
	}
	addr, _ := running.LeaderWithID()
	return string(addr)
}
