package group

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/group/snapstore"
)

// A replica whose snapshots are damaged has its log, its term and its vote. It needs no more than the snapshot of
// another replica, and any will do, since what is in a snapshot is committed.

// errReceiving is the answer to Raft's messages while a replica waits for a snapshot.
var errReceiving = errors.New("replica is not open: waiting for a snapshot")

// SendSnapshot sends a new snapshot of this replica to a node that waits for one in ReceiveSnapshot.
func (r *replica) SendSnapshot(ctx context.Context, node string) error {
	if r.raft.Load() == nil || !r.snapshots.create(ctx) {
		return fmt.Errorf("%w: no snapshot can be taken now", ErrUnavailable)
	}
	list, err := r.stores.Snapshots.List()
	if err != nil || len(list) == 0 {
		return errors.Join(errors.New("there is no snapshot"), err)
	}
	meta, content, err := r.stores.Snapshots.Open(list[0].ID)
	if err != nil {
		return fmt.Errorf("open snapshot %s: %w", list[0].ID, err)
	}
	defer content.Close()
	id := []byte(r.c.Node)
	request := &raft.InstallSnapshotRequest{
		// The term is none: a Raft that has been started meanwhile takes nothing from it.
		RPCHeader:       raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: id, Addr: id},
		SnapshotVersion: meta.Version, LastLogIndex: meta.Index, LastLogTerm: meta.Term, Size: meta.Size,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
	}
	response := &raft.InstallSnapshotResponse{}
	stream := contextReader{Reader: content, ctx: ctx}
	err = r.transport.InstallSnapshot(raft.ServerID(node), raft.ServerAddress(node), request, response, stream)
	if err == nil && !response.Success {
		err = errors.New("replica is not waiting for a snapshot")
	}
	return err
}

// contextReader is read as long as its context lasts: a Raft that has been started meanwhile would read all of it, and
// do nothing else.
type contextReader struct {
	io.Reader
	ctx context.Context
}

func (w contextReader) Read(b []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.Reader.Read(b)
}

// ReceiveSnapshot waits until a snapshot has come over the transport, and puts it in the place of the damaged ones in
// the directory of a replica that is not open, which are kept beside without their attached files.
// It returns the context's error if none comes, and closes the transport, if it can be closed.
func ReceiveSnapshot(ctx context.Context, fsys disk.FS, dir string, t raft.Transport, logger *slog.Logger) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if closer, ok := t.(raft.WithClose); ok {
		context.AfterFunc(ctx, func() { _ = closer.Close() }) // this ends a snapshot that is coming
	}
	for {
		select {
		case rpc := <-t.Consumer():
			request, ok := rpc.Command.(*raft.InstallSnapshotRequest)
			if !ok {
				rpc.Respond(nil, errReceiving)
				continue
			}
			err := snapstore.Replace(fsys, dir, t, request, rpc.Reader, logger)
			rpc.Respond(&raft.InstallSnapshotResponse{Success: err == nil}, err)
			if err == nil {
				return nil
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
			logger.Warn("failed to receive snapshot; requesting it again", "error", err)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
