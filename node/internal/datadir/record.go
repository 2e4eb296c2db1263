package datadir

import (
	"cmp"
	"maps"
	"slices"

	"github.com/carillon-timers/carillon/node/internal/metadata"
)

// The formats of a data directory.
const (
	// FormatSharedLog keeps the metadata group's log in the node's log store. A directory has this format while the
	// feature level is 0, so that a version that knows no levels can open it.
	FormatSharedLog = 1
	// FormatSeparateLog keeps the metadata group's log in a file of its own.
	FormatSeparateLog = 2
)

// Record is the content of node.json: what a node must never forget. Readers must not modify it.
type Record struct {
	Format   int    `json:"format"`
	NodeID   string `json:"node_id"`
	DiskUUID string `json:"disk_uuid"`
	// ClusterID is the one cluster that this node has joined, or has promised to bootstrap.
	ClusterID string `json:"cluster_id,omitempty"`
	Shards    int    `json:"shards,omitempty"`
	// ClusterName is the name that the operator gave the cluster.
	ClusterName string `json:"cluster_name,omitempty"`
	// LogStore is where the Raft logs are. It is empty in a directory made before there was a choice, which means bolt.
	LogStore string `json:"log_store,omitempty"`
	// Level is a feature level that the cluster has reached. It never falls.
	Level uint32 `json:"level,omitempty"`
	// Bootstrap is set on the nodes that create the cluster together.
	Bootstrap *Bootstrap `json:"pledge,omitempty"`
	// Members has the members' last known addresses, by node ID. After a restart the metadata group can tell them only
	// once its members have found each other.
	Members map[string]MemberAddrs `json:"members,omitempty"`
	// MembersVersion is the version of the metadata that last changed Members.
	MembersVersion uint64 `json:"members_version,omitempty"`
	// Metadata and Replicas are the phases of this node's replicas: of the metadata group, and by shard.
	Metadata Phase         `json:"directory,omitempty"`
	Replicas map[int]Phase `json:"replicas,omitempty"`
	// MapVersion is the last version of the metadata in which a replica was moving here, or had moved away.
	MapVersion uint64 `json:"map_version,omitempty"`
	// RulesVersion is the last version of the metadata that had queue settings or calendars; 0 if a later one had none.
	RulesVersion uint64 `json:"rules_version,omitempty"`
	// TestClocks are a test server's clocks in Unix milliseconds, by namespace. Each starts at the entry for "".
	TestClocks map[string]int64 `json:"test_clocks,omitempty"`
	// LockFile identifies the lock file. The lock file of a copy of the directory differs.
	LockFile *fileIdentity `json:"place,omitempty"`
	// PossiblyStale lists the replicas, by GroupDirName, that may have forgotten votes or log entries.
	PossiblyStale []string `json:"unproven,omitempty"`
	// Lost lists those of them that have lost everything and start empty.
	Lost []string `json:"lost,omitempty"`
	// DiskNumber is how many disks this node had before this one.
	DiskNumber uint64 `json:"disk_number,omitempty"`
	// Disks is the same for other nodes. Messages from their earlier disks are ignored.
	Disks map[string]uint64 `json:"disks,omitempty"`
	// Recovery is set while the cluster recovers from a lost majority.
	Recovery *Recovery `json:"recovery,omitempty"`
	// PeerProgress is a log index that the replicas of other nodes are known to have reached, by node ID and group.
	PeerProgress map[string]map[uint32]uint64 `json:"seen,omitempty"`
	// Checksum is the CRC32C of the file with zeros in its place.
	Checksum string `json:"checksum"`
}

// MemberAddrs are the addresses at which other nodes reach a member.
type MemberAddrs struct {
	Peer   string `json:"peer"`
	Gossip string `json:"gossip"`
}

// Bootstrap is what the nodes that create a cluster have agreed on.
type Bootstrap struct {
	Proposer string   `json:"proposer"`
	Nodes    []string `json:"nodes"`
	Replicas int      `json:"replicas"`
	Level    uint32   `json:"level,omitempty"`
}

// Phase tells a replica that may still be empty from one that may hold votes. It is empty if there is no replica.
type Phase string

const (
	// PhaseOpening is a replica that has never been fully opened, and so has never voted.
	PhaseOpening Phase = "opening"
	// PhaseOpened is a replica that may have voted. If its files are gone, it must not simply start empty.
	PhaseOpened Phase = "opened"
	// PhaseDropped is a replica that has moved away, and whose files are being deleted.
	PhaseDropped Phase = "dropped"
)

// clone copies the record and the collections that updates modify in place. An update replaces the others whole.
func (r *Record) clone() *Record {
	c := *r
	c.Replicas = maps.Clone(r.Replicas)
	c.PossiblyStale = slices.Clone(r.PossiblyStale)
	c.Lost = slices.Clone(r.Lost)
	return &c
}

func (r *Record) phase(group uint32) Phase {
	if group == metadata.Group {
		return r.Metadata
	}
	return r.Replicas[int(group)]
}

func (r *Record) setPhase(group uint32, phase Phase) {
	if group == metadata.Group {
		r.Metadata = phase
	} else {
		r.Replicas[int(group)] = phase
	}
}

// OpenedGroups lists the groups whose replicas may have voted: the shards in order, then the metadata group.
func (r *Record) OpenedGroups() []uint32 {
	var groups []uint32
	for _, shard := range slices.Sorted(maps.Keys(r.Replicas)) {
		if r.Replicas[shard] == PhaseOpened {
			groups = append(groups, uint32(shard))
		}
	}
	if r.Metadata == PhaseOpened {
		groups = append(groups, metadata.Group)
	}
	return groups
}

// LogStoreOf returns the log store that holds a group's log.
func (r *Record) LogStoreOf(group uint32) string {
	if group == metadata.Group && r.Format != FormatSharedLog {
		return LogStoreBolt
	}
	return cmp.Or(r.LogStore, LogStoreBolt)
}

// CanRestoreFromPeers reports whether other nodes can give back what this disk loses. There must be other nodes, and
// they must know how, which nodes of feature level 0 do not.
func (r *Record) CanRestoreFromPeers() bool { return r.Level > 0 && len(r.Members) > 1 }

func (r *Record) markPossiblyStale(group uint32) {
	if name := GroupDirName(group); !slices.Contains(r.PossiblyStale, name) {
		r.PossiblyStale = append(r.PossiblyStale, name)
	}
}

// markLost records that a replica starts empty. That is the extreme case of a stale replica.
func (r *Record) markLost(group uint32) {
	if name := GroupDirName(group); !slices.Contains(r.Lost, name) {
		r.Lost = append(r.Lost, name)
	}
	r.markPossiblyStale(group)
}
