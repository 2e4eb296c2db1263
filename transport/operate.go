package transport

import (
	"context"
	"errors"
	"io"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Operator is the part of a Backend that changes the cluster itself. It checks the requests: their limits lie in the cluster's state.
type Operator interface {
	Drain(context.Context, *carillonv1.DrainRequest) (*carillonv1.ChangeResponse, error)
	Remove(context.Context, *carillonv1.RemoveRequest) (*carillonv1.ChangeResponse, error)
	SetCopies(context.Context, *carillonv1.SetCopiesRequest) (*carillonv1.ChangeResponse, error)
	Backup(ctx context.Context, send func(*carillonv1.BackupChunk) error) error
	Restore(ctx context.Context, from io.Reader, hold bool) (*carillonv1.RestoreResponse, error)
	EndRestore(context.Context, *carillonv1.EndRestoreRequest) (*carillonv1.ChangeResponse, error)
	Split(context.Context, *carillonv1.SplitRequest) (*carillonv1.ChangeResponse, error)
}

func (c *cluster) Drain(ctx context.Context, r *carillonv1.DrainRequest) (*carillonv1.ChangeResponse, error) {
	return c.server.backend.Drain(ctx, r)
}

func (c *cluster) Remove(ctx context.Context, r *carillonv1.RemoveRequest) (*carillonv1.ChangeResponse, error) {
	return c.server.backend.Remove(ctx, r)
}

func (c *cluster) SetCopies(ctx context.Context, r *carillonv1.SetCopiesRequest) (*carillonv1.ChangeResponse, error) {
	return c.server.backend.SetCopies(ctx, r)
}

func (c *cluster) Split(ctx context.Context, r *carillonv1.SplitRequest) (*carillonv1.ChangeResponse, error) {
	return c.server.backend.Split(ctx, r)
}

func (c *cluster) EndRestore(ctx context.Context, r *carillonv1.EndRestoreRequest) (*carillonv1.ChangeResponse, error) {
	return c.server.backend.EndRestore(ctx, r)
}

func (c *cluster) Backup(_ *carillonv1.BackupRequest, stream carillonv1.Cluster_BackupServer) error {
	return c.server.backend.Backup(stream.Context(), stream.Send)
}

func (c *cluster) Restore(stream carillonv1.Cluster_RestoreServer) error {
	first, err := stream.Recv()
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	resp, err := c.server.backend.Restore(stream.Context(), &restoreReader{stream, first.GetData()}, first.GetHold())
	if err != nil {
		return err
	}
	return stream.SendAndClose(resp)
}

// restoreReader reads the bytes of a stream.
type restoreReader struct {
	stream carillonv1.Cluster_RestoreServer
	rest   []byte
}

func (r *restoreReader) Read(b []byte) (int, error) {
	for len(r.rest) == 0 {
		next, err := r.stream.Recv()
		if err != nil {
			return 0, err
		}
		r.rest = next.Data
	}
	n := copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
