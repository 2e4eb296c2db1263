package node

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/carillon-timers/carillon/shard/group"
)

// A replica that has lost all it had, with the disk of its node or alone, is one more that may have forgotten what it promised (proof.go): the extreme of an older
// copy. It begins empty, under its old name, when the others have told how far it may have come, and its leader sends it what it lacks.

// replaceable says that what this disk loses other nodes can give back: they all know how. Nodes of feature level 0 do not.
func (d *identityData) replaceable() bool { return d.Level > 0 && len(d.Members) > 1 }

// lose notes that a group's store begins empty.
func (d *identityData) lose(group uint32) {
	name := storeName(group)
	if !slices.Contains(d.Lost, name) {
		d.Lost = append(d.Lost, name)
	}
	if !slices.Contains(d.Unproven, name) {
		d.Unproven = append(d.Unproven, name)
	}
}

// lost says whether the replica of a group has lost what it had, and not got it back yet.
func (id *identity) lost(group uint32) bool { return slices.Contains(id.get().Lost, storeName(group)) }

// loseLog empties the log of a group that is damaged. No replica may be open on it.
func (n *Node) loseLog(id uint32) error {
	if err := n.identity.update(func(d *identityData) { d.lose(id) }); err != nil {
		return err
	}
	if n.identity.get().storeOf(id) == LogStoreSegment {
		return n.segments.Group(id).Forget()
	}
	folder := n.identity.folder(id)
	file := filepath.Join(folder, raftFile)
	return errors.Join(os.Rename(file, file+".damaged"), syncDir(folder))
}

// renewed empties a replica whose log is damaged once the others have told how far it had come; false for other failures, or if there is nobody to tell.
func (r *supervised) renewed(ctx context.Context, failure error) bool {
	var damaged *group.DamagedError
	if !errors.As(failure, &damaged) || damaged.Snapshots || !r.n.identity.get().replaceable() {
		return false
	}
	r.log.Error("the log of the replica is damaged; it begins anew when the others have told how far it had come", "error", failure)
	_, _, err := r.n.proofs.hear(ctx, r.id, nil, "its log is damaged", func(reason string) { r.waits.Store(&reason) })
	r.waits.Store(nil)
	if err == nil {
		err = r.n.loseLog(r.id)
	}
	if err != nil {
		r.log.Error("the damaged log was not emptied", "error", err)
	}
	return err == nil
}

// replaced has nobody listen to the disks that a node had before this one, neither now nor after a restart.
func (n *Node) replaced(node string, disk uint64) error {
	err := n.identity.update(func(d *identityData) {
		if disk > d.Disks[node] {
			d.Disks = maps.Clone(d.Disks)
			if d.Disks == nil {
				d.Disks = map[string]uint64{}
			}
			d.Disks[node] = disk
		}
	})
	if err == nil && disk > 0 {
		n.mux.DropFormer(node)
	}
	return err
}
