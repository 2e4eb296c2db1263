package gossip

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/carillon-timers/carillon/node/internal/memory"
	"github.com/carillon-timers/carillon/node/internal/metadata"
)

// clusterIDLength is the number of hexadecimal digits in a cluster's ID.
const clusterIDLength = 32

// Meta is what a process announces about itself. Its JSON keys are short because it must fit into 512 bytes.
type Meta struct {
	metadata.Member
	// Cluster is the cluster's ID. It is empty until the node has seen that its cluster exists.
	Cluster string `json:"k,omitempty"`
	// Expect and Shards describe the cluster that an empty node is willing to bootstrap: its nodes and its shards.
	Expect int `json:"e,omitempty"`
	Shards int `json:"s,omitempty"`
	// Leaving is true if the process has begun to stop.
	Leaving bool `json:"l,omitempty"`
	// Name is the cluster's name.
	Name string `json:"cn,omitempty"`
	// DiskLow is true if the node's disk is nearly full.
	DiskLow bool `json:"dl,omitempty"`
	// DataGone is true if files of the node's data directory were deleted while it runs.
	DataGone bool `json:"dg,omitempty"`
	// Memory says how short of memory the node is.
	Memory memory.Level `json:"ml,omitempty"`
	// OnDisk is true if the node keeps far timers on disk, NoSplit if it has too little memory for a split.
	OnDisk  bool `json:"od,omitempty"`
	NoSplit bool `json:"ns,omitempty"`
	// HeldBelow is set by a node that holds the feature level: it knows this level, but offers only Member.Level.
	HeldBelow uint32 `json:"fk,omitempty"`
	// Timeouts is the factor by which the node stretches its time-outs; 0 stands for 1.
	Timeouts float64 `json:"t,omitempty"`
}

// Peer is a process that gossip sees. It may be this one.
type Peer struct {
	Meta
	// Since is when the process was first seen here, by the monotonic clock.
	Since time.Time
}

// KnownLevel is the highest feature level that the process's version knows.
func (m Meta) KnownLevel() uint32 { return max(m.Level, m.HeldBelow) }

// HoldsLevel reports whether the process keeps a cluster at a feature level on purpose.
func (m Meta) HoldsLevel(level uint32) bool { return m.Level <= level && level < m.HeldBelow }

// supersedes says which of two processes with one node ID counts: a member rather than a process without a cluster,
// else the later one. On one disk the later one always counts, since it names its cluster only a moment after its start.
func (m Meta) supersedes(other Meta) bool {
	isMember, otherIsMember := m.Cluster != "", other.Cluster != ""
	if m.Disk != other.Disk && isMember != otherIsMember {
		return isMember
	}
	return m.Boot > other.Boot
}

// foreignTo reports whether two processes belong to different clusters. Between members the ID decides, so that a
// running cluster can be given a name one node at a time.
func (m Meta) foreignTo(other Meta) bool {
	if m.Cluster != "" && other.Cluster != "" {
		return m.Cluster != other.Cluster
	}
	return m.Name != other.Name
}

// describeCluster gives the cluster's name and ID, for messages.
func (m Meta) describeCluster() string {
	name := m.Name
	if name == "" {
		name = "(no name)"
	}
	return strings.TrimSpace(name + " " + m.Cluster)
}

// checkSize refuses a record that would outgrow memberlist's limit once all its flags are set.
func (m Meta) checkSize() error {
	longest := m
	longest.Cluster = strings.Repeat("0", clusterIDLength)
	longest.Leaving = true
	longest.DiskLow = true
	longest.DataGone = true
	longest.Memory = memory.Critical
	longest.OnDisk = true
	longest.NoSplit = true
	if size := len(longest.encode()); size > memberlist.MetaMaxSize {
		return fmt.Errorf("gossip: node ID, addresses, failure domain and version take %d bytes, at most %d fit: use shorter host names",
			size, memberlist.MetaMaxSize)
	}
	return nil
}

func (m Meta) encode() []byte {
	raw, err := json.Marshal(m)
	if err != nil {
		panic("gossip: encode meta: " + err.Error()) // strings, numbers and bools always marshal
	}
	return raw
}

func decodeMeta(process *memberlist.Node) (Meta, error) {
	var m Meta
	if err := json.Unmarshal(process.Meta, &m); err != nil || m.ID == "" {
		return m, fmt.Errorf("gossip: %s is not a Carillon node", process.Name)
	}
	return m, nil
}
