package recurring

import (
	"context"
	"errors"
	"hash/maphash"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// rearmWait bounds how long a change of a calendar waits for the shards. They go on afterwards.
const rearmWait = 2 * time.Second

// Config holds the waits of a Timers.
type Config struct {
	// TimeoutScale multiplies the time that a change of a calendar waits for other nodes. It is 1 on a fast network.
	TimeoutScale float64
	// RulesWait is how long a starting node holds all runs while it has not loaded the metadata.
	RulesWait time.Duration
}

// Metadata is this node's view of the cluster's metadata. *metadata.Store implements it.
type Metadata interface {
	State() *metadata.State
	Watch() (state *metadata.State, changed <-chan struct{})
	AwaitLatest(ctx context.Context)
}

// Shard is a replica on this node. *shard.Shard implements it.
type Shard interface {
	// Epoch changes with the leader. It is 0 while this replica does not lead.
	Epoch() uint64
	// ClockWentBack is true once for each step back.
	ClockWentBack() bool
	// Rearm makes one pass over the table. It is complete if no outdated timer is left.
	Rearm(ctx context.Context) (rearmed int, complete bool, err error)
	Propose(ctx context.Context, commands []*raftfsm.Command) ([]raftfsm.Result, error)
}

// Booking books new timers against the quotas of one namespace. limits.Booking implements it.
type Booking interface {
	// Take books one timer, or says why it does not fit.
	Take(ctx context.Context, quotaBytes int64) error
	// End is called when the timers that were booked have been written, or will not be.
	End()
}

// Deps is what a Timers needs of its node.
type Deps struct {
	Metadata Metadata
	Peers    *peerrpc.Peers
	// RunningMembers includes this node.
	RunningMembers func() []string
	// Shards returns the replicas that are open on this node, by shard, in a map that the caller may change.
	Shards       func() map[int]Shard
	BeginBooking func(namespace string) Booking
	// RulesVersion is the version of the metadata that last had rules for firing, by the data directory.
	RulesVersion func() uint64
	// TimeOf is a namespace's time in Unix milliseconds.
	TimeOf    func(namespace string) int64
	Monotonic func() time.Time
	Logger    *slog.Logger
}

// Timers serves the recurring timers of the shards that this node leads.
type Timers struct {
	// These are set before sharing.
	config  Config
	deps    Deps
	rearmer *rearmer
	gate    *runGate
	started time.Time

	// loaded is true if the node has had the cluster's calendars, pauses and quotas since it started.
	loaded atomic.Bool
	// calendars is touched by the rearmer alone.
	calendars fingerprint
}

// New returns a Timers, and registers its peer method.
func New(config Config, deps Deps) *Timers {
	t := &Timers{
		config:    config,
		deps:      deps,
		started:   deps.Monotonic(),
		calendars: fingerprint{seed: maphash.MakeSeed()},
	}
	t.rearmer = newRearmer(rearmerDeps{
		Led:       t.ledShards,
		Calendars: func() uint64 { return t.calendars.of(deps.Metadata.State()) },
		Monotonic: deps.Monotonic,
		Logger:    deps.Logger,
	})
	t.gate = newRunGate(runGateDeps{
		Closed:    t.queueClosed,
		HasQuota:  t.hasQuota,
		Begin:     deps.BeginBooking,
		Propose:   t.propose,
		Monotonic: deps.Monotonic,
		Logger:    deps.Logger,
	})
	peerrpc.Rearm.Handle(deps.Peers, t.onRearm)
	return t
}

// Run runs until the context ends.
func (t *Timers) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() {
		t.awaitMetadata(ctx)
		t.followMetadata(ctx)
	})
	loops.Go(func() { t.rearmer.run(ctx) })
	loops.Go(func() { t.gate.run(ctx) })
	loops.Wait()
}

// CalendarsLoaded reports whether the node has caught up with the metadata since it started. Its shards open before
// that, and may lead. Until then a calendar would look deleted, and a timer would fire on a holiday.
func (t *Timers) CalendarsLoaded() bool { return t.loaded.Load() }

// AdmitRuns is raftfsm.Options.AdmitRuns. If it says no, the runs are proposed from here as soon as they may come.
func (t *Timers) AdmitRuns(request raftfsm.RunRequest) bool { return t.gate.admit(request) }

// RearmAll waits until all nodes have re-armed their timers by the current calendars, so that the caller's next read
// shows a change. A node that does not answer in time goes on by itself.
func (t *Timers) RearmAll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(float64(rearmWait)*t.config.TimeoutScale))
	defer cancel()
	peerrpc.Rearm.CallAll(ctx, t.deps.Peers, t.deps.RunningMembers(), peerrpc.None{})
}

// WaitReason says what keeps an overdue recurring timer from its next run; empty if nothing here does.
func (t *Timers) WaitReason(record *raftfsm.Record) string {
	if record.Extra.GetRepeat().GetExcept() != "" && !t.loaded.Load() {
		return "its node has not loaded the calendars since it started"
	}
	refusal := t.gate.refusalOf(record.Namespace, record.Queue, record.ID)
	if full, ok := errors.AsType[*apierr.QuotaError](refusal); ok {
		return "its next run does not fit " + full.Limit
	}
	if busy, ok := errors.AsType[*shard.OverloadedError](refusal); ok {
		return "its next run does not fit " + busy.Limit
	}
	return ""
}

func (t *Timers) onRearm(ctx context.Context, _ peerrpc.Caller, _ peerrpc.None) (peerrpc.None, error) {
	return peerrpc.None{}, t.rearmer.sync(ctx)
}

// awaitMetadata returns when the node has metadata at least as new as it had before its start, however long that takes.
func (t *Timers) awaitMetadata(ctx context.Context) {
	remembered := t.deps.RulesVersion()
	t.deps.Metadata.AwaitLatest(ctx)
	for ctx.Err() == nil {
		state, changed := t.deps.Metadata.Watch()
		if state.Formed() && state.Version >= remembered {
			t.loaded.Store(true)
			return
		}
		loop.Wait(ctx, time.Minute, changed)
	}
}

// followMetadata has the rearmer look at each change at once, because it may be that of a calendar.
func (t *Timers) followMetadata(ctx context.Context) {
	for ctx.Err() == nil {
		_, changed := t.deps.Metadata.Watch()
		_ = t.rearmer.sync(ctx) // it fails only with the context
		loop.Wait(ctx, time.Hour, changed)
	}
}

func (t *Timers) ledShards() map[int]Shard {
	shards := t.deps.Shards()
	maps.DeleteFunc(shards, func(_ int, replica Shard) bool { return replica.Epoch() == 0 })
	return shards
}

// queueClosed reports that a queue delivers nothing now, or that the node cannot tell yet.
func (t *Timers) queueClosed(namespace, queue string) bool {
	if !t.loaded.Load() && t.deps.Monotonic().Sub(t.started) < t.config.RulesWait {
		return true
	}
	tenancy := t.deps.Metadata.State().Tenancy
	if tenancy.Namespaces[namespace].GetDeleting() {
		return true
	}
	until := tenancy.Queue(namespace, queue).GetPausedUntilMs()
	return until != 0 && until > t.deps.TimeOf(namespace)
}

func (t *Timers) hasQuota(namespace string) bool {
	ns := t.deps.Metadata.State().Tenancy.Namespaces[namespace]
	return ns.GetMaxTimers() > 0 || ns.GetMaxBytes() > 0
}

func (t *Timers) propose(ctx context.Context, id uint32, commands []*raftfsm.Command) error {
	replica := t.deps.Shards()[int(id)]
	if replica == nil {
		return &shard.NotLeaderError{}
	}
	ctx, cancel := context.WithTimeout(ctx, t.deps.Peers.CommitTimeout())
	defer cancel()
	_, err := replica.Propose(ctx, commands) // a timer that has changed meanwhile asks again
	return err
}

// fingerprint is a hash of all calendars, so that other changes of the metadata cause no pass over the timers.
type fingerprint struct {
	seed maphash.Seed
	// sum is that of the metadata with this version.
	sum, version uint64
}

// of changes whenever a calendar does. It is 0 if there are none.
func (f *fingerprint) of(state *metadata.State) uint64 {
	if state.Version == f.version {
		return f.sum
	}
	f.version = state.Version
	f.sum = 0
	for name, calendar := range state.Tenancy.Calendars {
		var hash maphash.Hash
		hash.SetSeed(f.seed)
		maphash.WriteComparable(&hash, name)
		for _, day := range calendar.Days {
			maphash.WriteComparable(&hash, day)
		}
		f.sum += hash.Sum64() // a sum does not depend on the order of the map
	}
	return f.sum
}
