package metrics

import (
	"time"

	"github.com/carillon-timers/carillon/node/internal/backup/schedule"
	"github.com/carillon-timers/carillon/node/internal/fartimers"
	"github.com/carillon-timers/carillon/node/internal/health/overview"
	"github.com/carillon-timers/carillon/node/internal/limits"
	"github.com/carillon-timers/carillon/node/internal/memory"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/replica"
	"github.com/carillon-timers/carillon/node/internal/resources"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/shard/histogram"
	"github.com/carillon-timers/carillon/shard/recur"
	"github.com/carillon-timers/carillon/shard/segment"
	"github.com/carillon-timers/carillon/transport"
	"github.com/carillon-timers/carillon/transport/peer"
	"github.com/carillon-timers/carillon/transport/webhook"
)

// Snapshot is what a node's components have counted and measured, at the time of one scrape. The help texts in the tables
// of this package explain the fields.
type Snapshot struct {
	Node    string
	Version string
	Now     time.Time
	Zones   *recur.Zones
	Cluster Cluster

	Ready           bool
	DataDirMissing  bool
	ClockOffset     time.Duration
	ClockStepsBack  uint64
	CertLeft        time.Duration
	CertExpiresSoon bool
	// RefusedConnections counts by reason.
	RefusedConnections map[string]int64

	Disk              resources.Disk
	Memory            memory.Status
	ShortageRefused   int64
	OpenFilesLow      bool
	MaxPendingReached bool
	FarTimers         fartimers.Status
	ErasureOverdue    time.Duration

	Forwarded       int64
	Retried         int64
	ProposalLatency histogram.Snapshot
	Skips           *raftfsm.Skips
	Notices         *raftfsm.NoticeCounts
	Limits          limits.Stats
	Unsent          executor.UnsentStats
	Loops           []executor.LoopStats

	Replicas []Replica
	// Totals includes the replicas that have moved away.
	Totals     replica.Totals
	SlowWrites uint64
	Log        segment.Stats

	// QueueCounts has the events since the last Snapshot.
	QueueCounts map[executor.Queue]executor.Counts
	QueueDepths map[executor.Queue]*logv1.QueueDepth

	Clients  transport.Stats
	Peers    peer.Stats
	Webhooks webhook.Stats
	Backups  schedule.Stats
}

// Cluster is what a node knows about its cluster.
type Cluster struct {
	ID, Name          string
	Level, KnownLevel uint32
	// StoredShards is the number of shards that the node remembers, for the time in which it has no status.
	StoredShards int
	Observed     overview.Observation
	// Running says of each member whether it runs.
	Running     map[string]bool
	DuplicateID bool

	Members        int
	Gossiping      int
	Unreachable    int
	ForeignGossip  int64
	MapVersion     uint64
	LevelHeld      bool
	Restore        metadata.RestorePhase
	SecondCluster  bool
	LeadsMetadata  bool
	MetadataLeader string
	MetadataFailed bool
}

// Replica is this node's replica of a shard.
type Replica struct {
	Shard    int
	Open     bool
	Failed   bool
	Diverged bool
	Reopened int64
	// Status is valid only if Open is set.
	Status shard.Status
	Totals replica.Totals
}
