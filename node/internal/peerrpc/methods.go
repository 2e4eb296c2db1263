package peerrpc

import (
	"encoding/json"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Calls that are served before the two nodes belong to one cluster.
var (
	// Bootstrap asks an empty node to promise that it helps to create this cluster and no other.
	Bootstrap = define(1, message[logv1.Pledge](), message[logv1.PledgeGiven]()).whileJoining()
	// Register asks the leader of the metadata group to admit the caller as a member.
	Register = define(2, message[logv1.DirectoryMember](), message[logv1.Registered]()).whileJoining()
	// Clock reads a node's wall clock, right or wrong.
	Clock = define(11, none, wallClock).whileJoining()
)

// Calls that the router forwards to the leader of a shard. The group is the shard.
var (
	// Apply proposes commands.
	Apply = define(4, message[logv1.CommandList](), message[logv1.ResultList]())
	// Get reads one timer.
	Get = define(5, message[logv1.Read](), message[logv1.TimerRead]())
	// List reads one page of timers, or counts them.
	List = define(6, message[logv1.PageRead](), message[logv1.Page]())
	// Forecast counts timers by due time.
	Forecast = define(7, message[logv1.ForecastRead](), message[logv1.ForecastCounts]())
	// ExtendLease extends the leases of deliveries.
	ExtendLease = define(8, message[logv1.ExtendLease](), message[logv1.LeaseExtended]())
)

// Calls between the replicas of one Raft group, which is a shard or the metadata group.
var (
	// Resigned says that the caller has stopped leading, and that nobody was elected in its place.
	Resigned = define(9, none, none)
	// SendSnapshot asks for a snapshot, and returns when the caller has received it.
	SendSnapshot = define(10, none, none)
	// HandOver tells which deliveries are in flight, before the caller transfers its leadership.
	HandOver = define(12, message[logv1.HandedOver](), none)
	// LogPosition asks for a replica's term, last log entry and voters.
	LogPosition = define(13, message[logv1.AskStanding](), message[logv1.Standing]())
	// Reconfigure has the group's leader change its servers by one step, or transfer its leadership.
	Reconfigure = define(20, message[logv1.Step](), none)
	// Heartbeat carries the heartbeats of all groups between two nodes (group.Heartbeats).
	Heartbeat = define(32, rawBytes, rawBytes).urgent()
)

// Calls about the cluster and its nodes.
var (
	// Report asks a node about its replicas.
	Report = define(3, none, message[logv1.NodeReport]())
	// Metadata has the leader of the metadata group commit the given state, unless that is empty. It returns the latest.
	Metadata = define(21, message[logv1.DirectoryState](), message[logv1.DirectoryState]())
	// Backup has a node take one step of a backup for the shards that it leads.
	Backup = define(22, message[logv1.BackupStep](), message[logv1.BackupFrame]())
	// ScheduledBackups asks what a node finds in the destination of its backups. A node without one does not serve it.
	ScheduledBackups = define(80, none, asJSON[BackupState]())
	// Recovery reads the record that carillon recover has written into a node's node.json.
	Recovery = define(23, none, asJSON[json.RawMessage]())
	// Vitals reads a node's key figures. If the request names a log level, the node sets that first.
	Vitals = define(50, message[carillonv1.SetLogLevelRequest](), message[carillonv1.NodeVitals]())
	// History reads what a node has counted in the last minutes.
	History = define(71, asJSON[HistoryQuery](), asJSON[[]Counts]())
	// Workers lists the workers that are connected to a node.
	Workers = define(72, message[carillonv1.ListWorkersRequest](), message[carillonv1.ListWorkersResponse]())
	// Checkup asks how a node is set up, and how much of its resources is left.
	Checkup = define(85, none, message[carillonv1.NodeCheckup]())
	// Diagnostics fetches a node's settings, metrics and profiles.
	Diagnostics = define(86, message[carillonv1.DiagnosticsRequest](), asJSON[[]DiagnosticFile]())
	// Reaches asks whether a node can carry connections to the member with the given ID.
	Reaches = define(90, text, flag)
	// Condition asks for the problems of a node that belong to none of its replicas.
	Condition = define(91, none, asJSON[NodeCondition]())
)

// Calls that keep limits and settings across the nodes.
var (
	// Usage asks how many timers and bytes a namespace keeps, or has reserved.
	Usage = define(33, message[logv1.UsageQuery](), message[logv1.NodeUsage]())
	// Demand tells which namespaces' rates the caller is using.
	Demand = define(34, message[logv1.Demand](), none)
	// QueueDepths asks for the figures of a namespace's queues.
	QueueDepths = define(60, message[logv1.Read](), message[logv1.QueueDepths]())
	// Claim asks for a share of the concurrency of queues. The response says how many permits the node keeps.
	Claim = define(61, message[logv1.Claims](), message[logv1.Claims]())
	// Unsent hands over the at-most-once timers that the caller, which is stopping, has completed and not delivered.
	Unsent = define(66, message[logv1.UnsentTimers](), none)
	// Rearm returns when the shards that a node leads have checked their recurring timers against its calendars.
	Rearm = define(70, none, none)
)

// None is the request or response of a call that has none.
type None struct{}

// HistoryQuery is the request of History.
type HistoryQuery struct {
	// StartMillis is the Unix time at which the first step begins.
	StartMillis int64 `json:"start_ms"`
	StepMillis  int64 `json:"step_ms"`
}

// Counts is what a node has counted in a period. The response of History has one for each step.
type Counts struct {
	// Seconds is how much of the period the node has observed.
	Seconds     float64 `json:"seconds,omitempty"`
	Fired       uint64  `json:"fired,omitempty"`
	Redelivered uint64  `json:"redelivered,omitempty"`
	Writes      uint64  `json:"writes,omitempty"`
	// Lateness counts first deliveries by the upper bound of their histogram bucket, in microseconds.
	Lateness map[int64]uint64 `json:"lateness,omitempty"`
}

// DiagnosticFile is one file of the response of Diagnostics. If it could not be made, Error says why.
type DiagnosticFile struct {
	Name  string `json:"name"`
	Data  []byte `json:"data,omitempty"`
	Error string `json:"error,omitempty"`
}

// NodeCondition is the response of Condition.
type NodeCondition struct {
	Problems []string `json:"problems,omitempty"`
	// Caller is where the node would look for the caller after a restart.
	Caller struct {
		Peer   string `json:"peer"`
		Gossip string `json:"gossip"`
	} `json:"caller"`
}

// BackupState is the response of ScheduledBackups. A time is zero if there is no such backup.
type BackupState struct {
	// Newest is when the newest backup was taken, even if it is partial.
	Newest time.Time `json:"newest"`
	// Complete is when the newest complete backup was taken, and Location where it is.
	Complete time.Time `json:"complete"`
	Location string    `json:"location"`
	// Taking is true if the node is taking a backup.
	Taking bool `json:"taking"`
}
