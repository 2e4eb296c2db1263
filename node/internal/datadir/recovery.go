package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/group"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// Recovery is the plan to go on after a majority of the nodes was lost. It is in node.json from PrepareRecovery until
// the lost nodes are no longer members. Its JSON also goes over the wire.
type Recovery struct {
	// Keep lists the surviving nodes, sorted.
	Keep []string `json:"keep"`
	// Inventories says, by node, what the survivors held while they were down. At first it has only this node's; the
	// decision adds the others'.
	Inventories map[string]Inventory `json:"left"`
	// Lost lists the other members. It is set by the decision.
	Lost []string `json:"lost,omitempty"`
}

// Inventory is what one node held when its recovery was prepared.
type Inventory struct {
	ID     string                      `json:"id"`
	Groups map[uint32]ReplicaInventory `json:"groups"`
}

// ReplicaInventory is what one replica held.
type ReplicaInventory struct {
	group.LogPosition
	Voters []string
	// PossiblyStale is true if the replica will not vote before it has heard from the other voters.
	PossiblyStale bool `json:"InDoubt"`
}

// Decided reports whether the inventories of all survivors are known.
func (r *Recovery) Decided() bool { return len(r.Lost) > 0 }

// ID identifies a decided recovery. It is the same on all survivors.
func (r *Recovery) ID() string { return r.Inventories[r.Keep[0]].ID }

// DecideRecovery records a decided recovery, and in the same write retires the disks of the lost nodes.
func (d *Dir) DecideRecovery(decided *Recovery) error {
	return d.update(func(next *Record) {
		next.Recovery = decided
		next.Disks = cloneDisks(next.Disks)
		for _, node := range decided.Lost {
			next.Disks[node]++
		}
	})
}

// EndRecovery forgets the recovery.
func (d *Dir) EndRecovery() error {
	return d.update(func(next *Record) { next.Recovery = nil })
}

// RecoveryReport says what a data directory holds, and which nodes a recovery gives up.
type RecoveryReport struct {
	ClusterID string
	NodeID    string
	Lost      []string
	Groups    []GroupReport
}

// GroupReport describes one replica in a RecoveryReport.
type GroupReport struct {
	Name string
	// Voters counts the group's voters, and Kept those that survive.
	Voters, Kept int
	// LastWrite is the leader's clock in a shard's last entry. It is zero if that is unknown.
	LastWrite time.Time
}

// PrepareRecovery records in the data directory of a stopped node that only the nodes in keep survive. It changes no
// Raft state, because one directory cannot tell which survivor has the longest log. If confirm is empty it only
// reports. Otherwise confirm must be the cluster's ID.
func PrepareRecovery(path string, keep []string, confirm string) (report RecoveryReport, err error) {
	d, err := openAsAnyNode(path)
	if err != nil {
		return report, err
	}
	defer func() { err = errors.Join(err, d.CloseLog(), d.Close()) }()
	record := d.Record()
	keep = slices.Compact(slices.Sorted(slices.Values(keep)))
	report.ClusterID = record.ClusterID
	report.NodeID = record.NodeID
	report.Lost = stringset.Minus(stringset.Keys(record.Members), keep)
	if err := checkRecovery(record, keep, confirm); err != nil {
		return report, err
	}
	if err := d.OpenLog(LogConfig{}, slog.New(slog.DiscardHandler)); err != nil {
		return report, err
	}
	inventory := Inventory{ID: NewUUID(), Groups: map[uint32]ReplicaInventory{}}
	for _, id := range record.OpenedGroups() {
		replica, lastWrite, err := d.takeInventory(id)
		if err != nil {
			return report, fmt.Errorf("read %s: %w", GroupName(id), err)
		}
		inventory.Groups[id] = replica
		report.Groups = append(report.Groups, GroupReport{
			Name:      GroupName(id),
			Voters:    len(replica.Voters),
			Kept:      len(replica.Voters) - len(stringset.Minus(replica.Voters, keep)),
			LastWrite: lastWrite,
		})
	}
	if confirm == "" {
		return report, nil
	}
	return report, d.update(func(next *Record) {
		next.Recovery = &Recovery{Keep: keep, Inventories: map[string]Inventory{next.NodeID: inventory}}
	})
}

// openAsAnyNode opens an existing data directory under the node ID that it records.
func openAsAnyNode(path string) (*Dir, error) {
	raw, err := disk.ReadFile(disk.OS, filepath.Join(path, RecordFile))
	if err != nil {
		return nil, fmt.Errorf("%s is not a data directory: %w", path, err)
	}
	var record Record
	_ = json.Unmarshal(raw, &record) // Open says what is wrong with it
	return Open(disk.OS, path, record.NodeID)
}

func checkRecovery(record *Record, keep []string, confirm string) error {
	members := stringset.Keys(record.Members)
	keepsStranger := len(stringset.Minus(keep, members)) > 0
	keepsAll := len(stringset.Minus(members, keep)) == 0
	switch {
	case record.Level < metadata.UpdatesLevel:
		return apierr.Invalid("feature level", fmt.Sprint(record.Level), fmt.Sprintf("%d or higher", metadata.UpdatesLevel))
	case !slices.Contains(keep, record.NodeID) || keepsStranger || keepsAll:
		expected := fmt.Sprintf("some but not all of the members %s, with %s among them",
			strings.Join(members, ", "), record.NodeID)
		return apierr.Invalid("keep", apierr.Quote(strings.Join(keep, ",")), expected)
	case confirm != "" && confirm != record.ClusterID:
		return apierr.Invalid("accept-loss", apierr.Quote(confirm),
			"the ID of this data directory's cluster, which is shown without it")
	}
	return nil
}

func (d *Dir) takeInventory(id uint32) (replica ReplicaInventory, lastWrite time.Time, err error) {
	shared, err := d.Stores(id)
	if err != nil {
		return replica, lastWrite, err
	}
	replica.PossiblyStale = d.IsPossiblyStale(id)
	err = group.ViewStores(d.fsys, d.GroupDir(id), shared, func(stores *group.Stores) (err error) {
		replica.LogPosition, err = stores.LogPosition()
		if err != nil {
			return err
		}
		if id != metadata.Group {
			lastWrite = lastWriteTime(stores.Log, replica.LastIndex)
		}
		replica.Voters, err = stores.Voters()
		return err
	})
	return replica, lastWrite, err
}

// lastWriteTime returns the leader's clock in the last command of a shard's log, or zero if the log has none.
func lastWriteTime(log raft.LogStore, lastIndex uint64) time.Time {
	var stored raft.Log
	for index := lastIndex; log.GetLog(index, &stored) == nil; index-- {
		if entry, err := raftfsm.DecodeEntry(stored.Data); err == nil { // otherwise the entry is Raft's own
			return time.UnixMilli(entry.ClockMs)
		}
	}
	return time.Time{}
}
