package datadir

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"

	"github.com/carillon-timers/carillon/node/internal/metadata"
)

// UUIDLength is the length of what NewUUID returns.
const UUIDLength = 32

// NewUUID returns 128 random bits in hexadecimal digits, as the ID of a disk, a cluster or a recovery.
func NewUUID() string {
	random := make([]byte, UUIDLength/2)
	_, _ = rand.Read(random) // it never fails
	return hex.EncodeToString(random)
}

// ErrOtherCluster says that the node already belongs to another cluster.
var ErrOtherCluster = errors.New("this node belongs to another cluster")

// Cluster is what a node records when it joins or creates a cluster.
type Cluster struct {
	ID     string
	Shards int
	Level  uint32
	// Bootstrap is nil on a node that joins an existing cluster.
	Bootstrap *Bootstrap
}

// ClusterID returns the cluster that this node belongs to, or "" for none. It never waits.
func (d *Dir) ClusterID() string { return d.Record().ClusterID }

// JoinCluster binds the directory to a cluster for ever. A second call changes nothing, and returns ErrOtherCluster if
// it names another cluster.
func (d *Dir) JoinCluster(cluster Cluster) error {
	err := d.update(func(next *Record) {
		if next.ClusterID != "" {
			return
		}
		next.ClusterID = cluster.ID
		next.Shards = cluster.Shards
		next.Bootstrap = cluster.Bootstrap
		next.Level = cluster.Level
		if cluster.Level > 0 && d.takesBolt() {
			next.Format = FormatSeparateLog
		}
	})
	if err != nil {
		return err
	}
	if joined := d.ClusterID(); joined != cluster.ID {
		return fmt.Errorf("%w: %s, not %s", ErrOtherCluster, joined, cluster.ID)
	}
	return nil
}

// ClusterNameError refuses a name because the directory belongs to a cluster with another one.
type ClusterNameError struct{ Stored string }

func (e *ClusterNameError) Error() string {
	return fmt.Sprintf("the data directory belongs to the cluster %q", e.Stored)
}

// SetClusterName records the configured name of the cluster. Once the directory belongs to a cluster with a name, that
// name stays: an empty name is ignored, and another one is a *ClusterNameError.
func (d *Dir) SetClusterName(name string) error {
	record := d.Record()
	if record.ClusterID == "" || record.ClusterName == "" {
		return d.update(func(next *Record) { next.ClusterName = name })
	}
	if name != "" && name != record.ClusterName {
		return &ClusterNameError{Stored: record.ClusterName}
	}
	return nil
}

// SaveMembers records the members' addresses and the feature level. After a start the metadata group replays its older
// states, whose addresses are ignored.
func (d *Dir) SaveMembers(state *metadata.State) error {
	members := make(map[string]MemberAddrs, len(state.Members))
	for id, member := range state.Members {
		members[id] = MemberAddrs{Peer: member.Peer, Gossip: member.Gossip}
	}
	return d.update(func(next *Record) {
		next.Level = max(next.Level, state.Level)
		if state.Version >= next.MembersVersion && !maps.Equal(members, next.Members) {
			next.Members = members
			next.MembersVersion = state.Version
		}
	})
}

// SetDiskNumber records how many disks this node had before this one.
func (d *Dir) SetDiskNumber(number uint64) error {
	return d.update(func(next *Record) { next.DiskNumber = number })
}

// RetireDisksBefore records that another node's disks with lower numbers no longer count.
func (d *Dir) RetireDisksBefore(node string, number uint64) error {
	return d.update(func(next *Record) {
		if number > next.Disks[node] {
			next.Disks = cloneDisks(next.Disks)
			next.Disks[node] = number
		}
	})
}

// cloneDisks is maps.Clone, but never returns nil.
func cloneDisks(disks map[string]uint64) map[string]uint64 {
	clone := map[string]uint64{}
	maps.Copy(clone, disks)
	return clone
}

// SavePeerProgress replaces Record.PeerProgress. The caller must not modify the maps afterwards.
func (d *Dir) SavePeerProgress(progress map[string]map[uint32]uint64) error {
	return d.update(func(next *Record) { next.PeerProgress = progress })
}

// SetRulesVersion replaces Record.RulesVersion.
func (d *Dir) SetRulesVersion(version uint64) error {
	return d.update(func(next *Record) { next.RulesVersion = version })
}

// SaveTestClocks replaces Record.TestClocks by what read returns, which must be a copy. It calls read while no other
// write can start, so concurrent callers cannot store older clocks over newer ones.
func (d *Dir) SaveTestClocks(read func() map[string]int64) error {
	return d.update(func(next *Record) { next.TestClocks = read() })
}

// DiskChangedError refuses a node that the cluster knows with another disk UUID. It wraps metadata.ErrDiskChanged.
func DiskChangedError(node, known, disk string) error {
	return fmt.Errorf("%w: %s is known with disk %s, not %s: its data directory was lost or replaced, and a voter that "+
		"has forgotten its votes could vote twice in one term; %s", metadata.ErrDiskChanged, node, known, disk, StartEmptyAdvice)
}
