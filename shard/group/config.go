package group

import (
	"fmt"
	"math"
	"time"
)

// Limits of a Config.
const (
	// MaxInFlight bounds the entries in flight: with hundreds of uncommitted entries a deposed leader can be sent
	// snapshots for ever.
	MaxInFlight = 16
	// MinTrailingLogs keeps the log longer than anything that a deposed leader can have in flight.
	MinTrailingLogs = 1024
	// MinTimeout bounds the Raft time-outs from below.
	MinTimeout = 20 * time.Millisecond
)

// Config shapes one replica of a group. Open copies it.
type Config struct {
	// ID is the number of the group, Name what errors call it, as in "shard 7".
	ID   uint32
	Name string
	// Node is the node's ID. It is the replica's Raft server ID and the address that the transport resolves.
	Node string
	// Dir keeps the log and the snapshots; it is made if it is missing.
	Dir string

	// HeartbeatTimeout is how long a follower waits for its leader, ElectionTimeout how long a candidate waits for its
	// votes. Default 500 ms each; a follower answers heartbeats between disk writes, so they must cover the slowest.
	HeartbeatTimeout, ElectionTimeout time.Duration
	// LeaseTimeout is how old the last contact with a majority may be until a leader stops to act as one, and steps
	// down. Default 400 ms; below HeartbeatTimeout.
	LeaseTimeout time.Duration
	// CommitTimeout is how soon an idle leader tells its followers what is committed, or up to twice as late. Default 1
	// s.
	CommitTimeout time.Duration
	// ApplyTimeout bounds Propose. Default 10 s; beyond it the outcome is unknown, or, if nothing was sent yet, not
	// applied.
	ApplyTimeout time.Duration
	// WriteTimeout is how long a write of the log may take until the disk counts as broken and the replica stops.
	// Default 10 s.
	WriteTimeout time.Duration
	// StopTimeout bounds each of the waits of Run's end: for Raft and for the log. Default 10 s.
	StopTimeout time.Duration

	// InFlight is the window: the log entries that wait for a majority at once. Default 2, at most MaxInFlight. While
	// it is full what comes is joined.
	InFlight int
	// DeferLimit is how long a call of ProposeDeferrable waits at most for others to travel with, and so does an entry
	// for a follower that the majority does not need. Default 25 ms.
	DeferLimit time.Duration
	// EntryCommands and EntryBytes bound what is joined to one entry; a larger command travels alone. Default 1,000 and
	// 256 KiB.
	EntryCommands, EntryBytes int
	// MaxQueued and MaxQueuedBytes bound the commands that wait to be joined in each queue. Default 65,536 and 64 MiB.
	MaxQueued      int
	MaxQueuedBytes int

	// TrailingLogs is how many entries stay in the log after a snapshot, for followers that lag. Default 2,048, at
	// least MinTrailingLogs. With attached files more stay while a follower lacks them (retention.go).
	TrailingLogs uint64
	// TrailingBytes bounds those entries in bytes, but 64 times InFlight of them always stay. Default 32 MiB; once a
	// snapshot is larger, its size.
	TrailingBytes int64
	// ReadAheadBytes bounds the committed entries that wait in memory to be applied, as after a restart;
	// MaxAppendEntries of them always may. Default 0: Raft's own bound, of 128 times MaxAppendEntries entries.
	ReadAheadBytes int64
	// MaxAppendEntries bounds the entries that Raft puts into one message, those that are deferred for a follower, and
	// those of one call of Apply. An entry has up to 256 KiB (a larger one is a single command). Default 16, at most 64.
	MaxAppendEntries int
	// SnapshotBytes and SnapshotEntries: a snapshot is taken when the log has grown by so much. Default 64 MiB and
	// 32,768. Once a snapshot is larger than SnapshotBytes, both grow with it.
	SnapshotBytes   int64
	SnapshotEntries uint64
	// SnapshotRate is how many bytes of a snapshot are written in a second, so that nothing else is held up meanwhile;
	// up to four times as many once the log has twice the bytes of its threshold. Default 8 MiB, at least 64 KiB.
	SnapshotRate int64
	// SnapshotRetain is how many snapshots are kept. Default 2.
	SnapshotRetain int
	// EraseWithin is the time within which the caller of Erase wants deleted data gone. Default 0: the leader does not
	// prepare its log for Erase.
	EraseWithin time.Duration
}

// DefaultConfig returns the defaults; ID, Node and Dir are the caller's.
func DefaultConfig() Config {
	return Config{
		HeartbeatTimeout: 500 * time.Millisecond,
		ElectionTimeout:  500 * time.Millisecond,
		LeaseTimeout:     400 * time.Millisecond,
		CommitTimeout:    time.Second,
		ApplyTimeout:     10 * time.Second,
		WriteTimeout:     10 * time.Second,
		StopTimeout:      10 * time.Second,
		InFlight:         2,
		DeferLimit:       25 * time.Millisecond,
		EntryCommands:    1000,
		EntryBytes:       256 << 10,
		MaxQueued:        65_536,
		MaxQueuedBytes:   64 << 20,
		TrailingLogs:     2048,
		TrailingBytes:    32 << 20,
		MaxAppendEntries: 16,
		SnapshotBytes:    64 << 20,
		SnapshotEntries:  32_768,
		SnapshotRate:     8 << 20,
		SnapshotRetain:   2,
	}
}

// Validate names the first field that is out of its limits.
func (c Config) Validate() error {
	if c.Node == "" {
		return &InvalidError{"node", `""`, "must not be empty"}
	}
	return CheckLimits([]Limit{
		{"heartbeat_timeout", int64(c.HeartbeatTimeout), int64(MinTimeout), int64(time.Minute)},
		{"election_timeout", int64(c.ElectionTimeout), int64(c.HeartbeatTimeout), int64(time.Minute)},
		{"lease_timeout", int64(c.LeaseTimeout), int64(MinTimeout / 2), int64(c.HeartbeatTimeout) * 9 / 10},
		{"commit_timeout", int64(c.CommitTimeout), int64(time.Millisecond), int64(time.Minute)},
		{"apply_timeout", int64(c.ApplyTimeout), int64(c.ElectionTimeout), int64(time.Hour)},
		{"write_timeout", int64(c.WriteTimeout), int64(time.Millisecond), int64(time.Hour)},
		{"stop_timeout", int64(c.StopTimeout), int64(time.Millisecond), int64(time.Hour)},
		{"in_flight", int64(c.InFlight), 1, MaxInFlight},
		{"patience", int64(c.DeferLimit), int64(time.Millisecond), int64(time.Second)},
		{"max_queued", int64(c.MaxQueued), int64(c.EntryCommands), 1 << 24},
		{"max_queued_bytes", int64(c.MaxQueuedBytes), 8 * int64(c.EntryBytes), 1 << 34},
		{"trailing_logs", int64(c.TrailingLogs), MinTrailingLogs, 1 << 24},
		{"trailing_bytes", c.TrailingBytes, 1 << 10, 1 << 40},
		{"read_ahead_bytes", c.ReadAheadBytes, 0, 1 << 60},
		{"max_append_entries", int64(c.MaxAppendEntries), 1, 64},
		{"snapshot_bytes", c.SnapshotBytes, 1 << 10, 1 << 40},
		{"snapshot_entries", int64(c.SnapshotEntries), 1, 1 << 32},
		{"snapshot_rate", c.SnapshotRate, 64 << 10, 1 << 40},
		{"snapshot_retain", int64(c.SnapshotRetain), 1, 100},
		{"erase_within", int64(c.EraseWithin), 0, math.MaxInt64},
	})
}

// Limit is what a number of a config must lie between.
type Limit struct {
	Name            string
	Value, Low, Top int64
}

// CheckLimits names the first that does not.
func CheckLimits(limits []Limit) error {
	for _, l := range limits {
		if l.Value < l.Low || l.Value > l.Top {
			return &InvalidError{l.Name, fmt.Sprint(l.Value), fmt.Sprintf("must be %d to %d", l.Low, l.Top)}
		}
	}
	return nil
}
