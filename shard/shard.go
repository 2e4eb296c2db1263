package shard

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/shard/farmover"
	"github.com/carillon-timers/carillon/shard/group"
	"github.com/carillon-timers/carillon/shard/recur"
)

// Deps are what a shard needs of its node.
type Deps struct {
	// Of group.Deps, Now is what delays count from; when it jumps ahead what is due fires at once, in order.
	group.Deps
	// Loop runs the executor. Deliverer learns what is ready.
	Loop      *executor.Loop
	Deliverer executor.Deliverer
	// Limiter bounds the deliveries of namespaces and queues; may be nil.
	Limiter executor.Limiter
	// Meter counts by queue while this replica leads; may be nil.
	Meter *executor.Meter
	// Calendar gives the days of one. TestClock is that of raftfsm.Options. Both may be nil.
	Calendar  func(namespace, name string) recur.Days
	TestClock func(namespace string) int64
	// CalendarsLoaded reports whether Calendar knows the cluster's calendars; until then, timers that name one wait.
	// AdmitRuns is that of raftfsm.Options. Neither may wait; both may be nil.
	CalendarsLoaded func() bool
	AdmitRuns       func(raftfsm.RunRequest) bool
	// Zones are the time zones of recurring timers; nil is the embedded ones.
	Zones *recur.Zones
	// Skips counts what is dropped by the shards of a process while it leads them; may be nil.
	Skips *raftfsm.Skips
	// Notices counts the notices that they create; may be nil.
	Notices *raftfsm.NoticeCounts
	// Delivered is told when the log shows that timers fire, whoever leads. It must not wait; may be nil.
	Delivered func()
	// Level is the feature level of the cluster as this node knows it. The leader brings the shard to it. May be nil:
	// the newest.
	Level func() uint32
	// Resources refuse growth while memory or disk space is short; may be nil.
	Resources Resources
	// Mover moves far timers to the stores of FarStores. Both may be nil: all timers are in memory.
	Mover     *farmover.Mover
	FarStores farstore.Stores
	// SendInFlight has the other replicas told (Expect) what is in flight before the leadership goes to one of them; it
	// returns when that one knows, or all if to is empty. May be nil: then it is dispatched again.
	SendInFlight func(ctx context.Context, to string, o Outstanding) error
}

// Shard is one replica.
type Shard struct {
	*group.Group[*raftfsm.Command, raftfsm.Result]
	// These are set before sharing.
	c    Config
	d    Deps
	log  *slog.Logger
	fsm  *raftfsm.FSM
	exec *executor.Exec
	// member is nil without a mover.
	member *farmover.Member

	// applying is held while an entry is applied, and by Hold.
	applying    longLock
	checkpoints checkpoints
	exports     exports
	allowances  allowances
	// unfinished is how many timers are not finished. Written by the goroutine that applies.
	unfinished atomic.Int64
	// tableBytes is the size of the timers in memory after the last entry. Touched by the goroutine that applies.
	tableBytes int64
	// unwritten counts the commands that needed no entry.
	unwritten atomic.Uint64
	// expected is what is in flight when this replica leads next, as the one before has said; nil if it has not.
	expected atomic.Pointer[Outstanding]
}

// Open opens a replica: its files, its state and its place in the loop. Call Run to start it, or Close.
func Open(c Config, d Deps) (*Shard, error) {
	c.Name = fmt.Sprintf("shard %d", c.ID)
	c.EntryCommands, c.EntryBytes = raftfsm.MaxEntryCommands, raftfsm.MaxEntryBytes
	if err := c.Validate(); err != nil {
		return nil, fmt.Errorf("open %s: %w", c.Name, err)
	}
	if d.Loop == nil || d.Deliverer == nil {
		return nil, fmt.Errorf("open %s: a loop and a deliverer are needed", c.Name)
	}
	d.SetDefaults()
	if d.Level == nil {
		d.Level = func() uint32 { return raftfsm.NewestLevel }
	}
	if d.Resources == nil {
		d.Resources = unlimitedResources{}
	}
	d.Logger = d.Logger.With("shard", c.ID)
	s := &Shard{c: c, d: d, log: d.Logger, exports: exports{waiting: map[string]*openExport{}}, applying: newLongLock()}
	var err error
	s.Group, err = group.Open(c.Config, d.Deps, machine{s})
	if err != nil {
		return nil, err
	}
	s.exec = d.Loop.Add(executor.Options{
		Shard:     c.ID,
		Deliverer: d.Deliverer,
		Limiter:   d.Limiter,
		Meter:     d.Meter,
		TestClock: d.TestClock,
		LeaseHeld: s.Holds,
		Settle:    s.proposeForExecutor,
		OnDisk:    s.hasTimersOnDisk,
	})
	rules := newRules(s.log, d.Zones, d.Calendar)
	rules.calendarsLoaded = d.CalendarsLoaded
	s.fsm = raftfsm.New(raftfsm.Options{
		Shard:       c.ID,
		ClocksApart: c.ClocksApart.Milliseconds(),
		LeaderLease: c.LeaseTimeout.Milliseconds(),
		Retention:   c.Retention.Milliseconds(),
		MaxFinished: c.MaxFinished,
		MaxRequests: c.MaxRequests,
		Feed:        s.exec.Feed(),
		Skips:       d.Skips,
		Notices:     d.Notices,
		Failed:      d.Meter.Failed,
		TestClock:   d.TestClock,
		Rules:       rules,
		AdmitRuns:   d.AdmitRuns,
		Now:         func() int64 { return d.Now().UnixMilli() },
		Far:         s.farOptions(),
	})
	s.exec.SetTable(s.fsm)
	if d.Mover != nil {
		s.member = d.Mover.Add(c.ID, s.fsm, s.RequestSnapshot)
	}
	return s, nil
}

// A call yields to a timer at its bound so often, for so long.
const maxYields, yieldFor = 100, 2 * time.Millisecond

// Propose is that of the Group, for the commands that need an entry; the others are answered as reads are
// (raftfsm.FSM.Answer).
func (s *Shard) Propose(ctx context.Context, cmds []*raftfsm.Command) ([]raftfsm.Result, error) {
	if !slices.ContainsFunc(cmds, raftfsm.MayAnswer) {
		return s.proposeAnswers(ctx, cmds)
	}
	epoch := s.Epoch()
	answers, ok := s.answer(epoch, cmds)
	if !ok {
		return nil, s.NotLeader()
	}
	var rest []*raftfsm.Command
	for i, cmd := range cmds {
		if answers[i] == nil {
			rest = append(rest, cmd)
		}
	}
	var err error
	if len(rest) < len(cmds) {
		err = s.Read(ctx)
		if err == nil && s.Epoch() != epoch {
			err = s.NotLeader()
		}
	}
	for range maxYields {
		if err != nil || ctx.Err() != nil || !s.fsm.Yields(s.d.Now().UnixMilli(), rest) {
			break
		}
		<-time.After(yieldFor)
	}
	var written []raftfsm.Result
	if err == nil && len(rest) > 0 {
		written, err = s.Group.Propose(ctx, rest)
	}
	if err != nil {
		return nil, err
	}
	s.unwritten.Add(uint64(len(cmds) - len(rest)))
	results := make([]raftfsm.Result, len(cmds))
	for i, answer := range answers {
		if answer == nil {
			answer, written = &written[0], written[1:]
		}
		results[i] = *answer
	}
	return results, nil
}

// atOnceMillis: the ack of a delivery with a shorter lease is never deferred.
const atOnceMillis = 1000

// Settle is Propose for the answers of consumers that do not wait for what becomes of them: acks are deferred
// (group.Config.DeferLimit) where nobody can tell.
func (s *Shard) Settle(ctx context.Context, cmds []*raftfsm.Command) ([]raftfsm.Result, error) {
	if s.d.TestClock == nil && !s.exec.Awaited() && s.fsm.MayWait(atOnceMillis, cmds) {
		return s.ProposeDeferrable(ctx, cmds)
	}
	return s.Propose(ctx, cmds)
}

// Run runs the replica, see group.Group.
func (s *Shard) Run(ctx context.Context) error {
	defer s.d.Loop.Remove(s.exec)
	defer s.leaveMover()
	defer s.exports.close()
	return s.Group.Run(ctx)
}

// Close ends Run and waits for it; a replica that was never run it closes. It may be called again.
func (s *Shard) Close() error {
	defer s.d.Loop.Remove(s.exec)
	defer s.leaveMover()
	defer s.exports.close()
	return s.Group.Close()
}

// Level is the feature level of the state here.
func (s *Shard) Level() uint32 { return s.fsm.Level() }
