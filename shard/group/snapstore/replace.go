package snapstore

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/disk"
)

// Replace stores the snapshot of another replica in place of the damaged ones of the group in dir, which must not be
// open. The damaged ones are kept beside it, without their attached files.
func Replace(
	fsys disk.FS, dir string, t raft.Transport, request *raft.InstallSnapshotRequest, content io.Reader,
	logger *slog.Logger,
) error {
	// In a directory of its own: beside damaged ones that claim to be newer it would not be kept.
	snapshotDir, received := filepath.Join(dir, snapshotsDir), filepath.Join(dir, receivedDir)
	if err := disk.RemoveAll(fsys, received); err != nil {
		return err
	}
	store, err := Open(fsys, received, 1, nil)
	if err != nil {
		return err
	}
	store.stepLog = stepLog{logger}
	sink, err := store.Create(request.SnapshotVersion, request.LastLogIndex, request.LastLogTerm,
		raft.DecodeConfiguration(request.Configuration), request.ConfigurationIndex, t)
	if err != nil {
		return err
	}
	if n, err := io.Copy(sink, content); err != nil || n != request.Size {
		short := fmt.Errorf("received %d of %d bytes", n, request.Size)
		return errors.Join(short, err, sink.Cancel(), disk.RemoveAll(fsys, received))
	}
	if err := sink.Close(); err != nil {
		return err
	}
	err = errors.Join(
		disk.RemoveAll(fsys, snapshotDir+damagedSuffix),
		disk.Rename(fsys, snapshotDir, snapshotDir+damagedSuffix),
		disk.Rename(fsys, filepath.Join(received, snapshotsDir), snapshotDir),
		fsys.Remove(received),
	)
	if err != nil {
		return err
	}
	if err := stripDamaged(fsys, dir); err != nil { // no reason for another transfer: the next start tries again
		logger.Warn("failed to remove the files of damaged snapshots", "error", err)
	}
	return nil
}

// stripDamaged removes the attached files of the snapshots that were put aside in a replica's directory. They may be
// half of the disk.
func stripDamaged(fsys disk.FS, dir string) error {
	aside := filepath.Join(dir, snapshotsDir+damagedSuffix)
	entries, _ := fsys.ReadDir(aside) // mostly there is none
	var err error
	for _, entry := range entries {
		if entry.IsDir() {
			err = errors.Join(err, disk.RemoveAll(fsys, filepath.Join(aside, entry.Name(), attachedDir)))
		}
	}
	return err
}
