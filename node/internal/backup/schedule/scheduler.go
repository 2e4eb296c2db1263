package schedule

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/node/archive"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

const (
	// A node looks at the schedule ten times per interval, within these bounds.
	minPoll = 100 * time.Millisecond
	maxPoll = 5 * time.Second
	// pollsPerTurn is for how many polls a node leaves a due backup to each node with a lower ID.
	pollsPerTurn = 3
	// listEvery is how often the destination is listed while no backup is due.
	listEvery   = time.Minute
	listTimeout = 30 * time.Second
	askTimeout  = 2 * time.Second
	// maxRetryPause bounds the pause after a failure. It is also how long a starting node waits to become ready.
	maxRetryPause = time.Minute
	// clockSlack is how far in the future the time of a backup may lie. One beyond it was named by a wrong clock, and
	// would put off all further backups.
	clockSlack = time.Minute
	// recentBackup is how long the backup of another cluster is worth a warning.
	recentBackup = 24 * time.Hour
)

// Config says where backups go, and how often.
type Config struct {
	Archive *archive.Archive
	Every   time.Duration
	// Keep is how many complete backups stay in the archive.
	Keep       int
	Request    *carillonv1.BackupRequest
	Recipients archive.Recipients
}

// Deps are what a Scheduler needs from the rest of the node.
type Deps struct {
	Peers *peerrpc.Peers
	// RunningPeers lists the other members that run.
	RunningPeers func() []string
	// ClusterID is empty until the node belongs to a cluster.
	ClusterID func() string
	Ready     func() bool
	// Backup is that of *backup.Service.
	Backup    func(ctx context.Context, request *carillonv1.BackupRequest, send func(*carillonv1.BackupChunk) error) error
	Now       func() time.Time
	Monotonic func() time.Time
	Logger    *slog.Logger
}

// Scheduler is this node's part in the schedule.
type Scheduler struct {
	config Config // set before sharing
	deps   Deps   // set before sharing

	// These are by the monotonic clock, and touched by Run alone. dueSince is zero while no backup is due.
	startedAt, listedAt, dueSince, retryAt time.Time
	// warned is true if warnOfPredecessor has logged. It is touched by Run alone.
	warned bool

	mu sync.Mutex
	// What follows is guarded by mu. own is what this node finds in its destination, others what the other nodes do.
	own    peerrpc.BackupState
	others map[string]peerrpc.BackupState
	// takingSince is zero unless this node is taking a backup.
	takingSince time.Time
	listErr     error
	failure     failure
	failures    int64
}

// failure is this node's last failed attempt.
type failure struct {
	err error
	at  time.Time
}

// New returns a Scheduler.
func New(config Config, deps Deps) *Scheduler {
	s := &Scheduler{config: config, deps: deps}
	peerrpc.ScheduledBackups.Handle(deps.Peers, s.serveState)
	return s
}

// Run takes backups until the context ends.
func (s *Scheduler) Run(ctx context.Context) error {
	s.startedAt = s.deps.Monotonic()
	loop.Every(ctx, s.poll(), func() {
		if s.deps.ClusterID() != "" && s.isOwnTurn(ctx) {
			s.take(ctx)
		}
	})
	return nil
}

func (s *Scheduler) poll() time.Duration { return min(max(s.config.Every/10, minPoll), maxPoll) }

// isOwnTurn brings the node's knowledge up to date, and reports whether it is to take a backup now.
func (s *Scheduler) isOwnTurn(ctx context.Context) bool {
	others := s.askOthers(ctx)
	if s.listedAt.IsZero() || s.deps.Monotonic().Sub(s.listedAt) >= listEvery || s.isDue() {
		s.list(ctx)
	}
	now := s.deps.Monotonic()
	if !s.isDue() {
		s.dueSince = time.Time{}
		return false
	}
	if starting := now.Sub(s.startedAt) < maxRetryPause && !s.deps.Ready(); starting {
		return false
	}
	if s.dueSince.IsZero() {
		s.dueSince = now
	}
	turn := s.dueSince
	for node, state := range others {
		if state.Taking {
			return false
		}
		if node < s.deps.Peers.Self() {
			turn = turn.Add(pollsPerTurn * s.poll())
		}
	}
	return !now.Before(turn) && !now.Before(s.retryAt)
}

// isDue counts a partial backup, too. Otherwise a lost shard would have the cluster take one after the other.
func (s *Scheduler) isDue() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.deps.Now().Sub(s.newestOfAnyKind()) >= s.config.Every
}

// askOthers leaves out the nodes that do not answer, which includes those without a schedule.
func (s *Scheduler) askOthers(ctx context.Context) map[string]peerrpc.BackupState {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	others, _ := peerrpc.ScheduledBackups.CallAll(ctx, s.deps.Peers, s.deps.RunningPeers(), peerrpc.None{})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.others = others
	return others
}

func (s *Scheduler) serveState(context.Context, peerrpc.Caller, peerrpc.None) (peerrpc.BackupState, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := s.own
	// A node that hangs in a file system must not keep the others from taking backups for ever.
	state.Taking = !s.takingSince.IsZero() && s.deps.Monotonic().Sub(s.takingSince) < archive.MaxSaveTime
	return state, nil
}

// list finds this cluster's newest backups in the destination. If that fails, what was known before still counts.
func (s *Scheduler) list(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	all, err := s.config.Archive.List(ctx)
	if errors.Is(err, fs.ErrNotExist) { // the first backup creates the directory
		err = nil
	}
	s.listedAt = s.deps.Monotonic()
	var found peerrpc.BackupState
	cluster, latest := s.deps.ClusterID(), s.deps.Now().Add(clockSlack)
	for _, b := range all {
		if b.ClusterID == cluster && b.Taken.Before(latest) {
			note(&found, b)
		}
	}
	if found.Newest.IsZero() {
		s.warnOfPredecessor(all)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listErr = err
	if err == nil {
		s.own = found
	}
}

// warnOfPredecessor is for a cluster without backups. If it finds a recent one of another cluster, its nodes may have lost
// their disks and formed a new cluster.
func (s *Scheduler) warnOfPredecessor(all []archive.Backup) {
	if s.warned || len(all) == 0 || all[0].ClusterID == s.deps.ClusterID() || s.deps.Now().Sub(all[0].Taken) > recentBackup {
		return
	}
	s.warned = true
	s.deps.Logger.Warn("found a recent backup of another cluster; if this cluster replaces that one, merge the backup",
		"other_cluster", all[0].ClusterID, "backup", all[0].Location)
}

// note adds a backup to what a node knows.
func note(state *peerrpc.BackupState, b archive.Backup) {
	if b.Taken.After(state.Newest) {
		state.Newest = b.Taken
	}
	if !b.Partial && b.Taken.After(state.Complete) {
		state.Complete = b.Taken
		state.Location = b.Location
	}
}
