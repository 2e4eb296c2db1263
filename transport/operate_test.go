package transport

import (
	"context"
	"io"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard"
)

// What the Operator of a node does is tested with real nodes.

func (*fakeBackend) Drain(context.Context, *carillonv1.DrainRequest) (*carillonv1.ChangeResponse, error) {
	return &carillonv1.ChangeResponse{}, nil
}

func (*fakeBackend) Remove(context.Context, *carillonv1.RemoveRequest) (*carillonv1.ChangeResponse, error) {
	return &carillonv1.ChangeResponse{}, nil
}

func (*fakeBackend) SetCopies(context.Context, *carillonv1.SetCopiesRequest) (*carillonv1.ChangeResponse, error) {
	return &carillonv1.ChangeResponse{}, nil
}

func (*fakeBackend) EndRestore(context.Context, *carillonv1.EndRestoreRequest) (*carillonv1.ChangeResponse, error) {
	return &carillonv1.ChangeResponse{}, nil
}

func (*fakeBackend) Backup(context.Context, func(*carillonv1.BackupChunk) error) error {
	return shard.ErrUnavailable
}

func (*fakeBackend) Restore(context.Context, io.Reader, bool) (*carillonv1.RestoreResponse, error) {
	return nil, shard.ErrUnavailable
}

func (*fakeBackend) Split(context.Context, *carillonv1.SplitRequest) (*carillonv1.ChangeResponse, error) {
	return &carillonv1.ChangeResponse{}, nil
}

func (b *fakeBackend) ShardOf(namespace, id string) int {
	return carillonv1.ShardOf(namespace, id, max(b.Shards(), 1))
}
