package transport

import (
	"context"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Operator is the part of a Backend that changes the cluster itself. It checks the requests: their limits lie in the cluster's state.
type Operator interface {
	Drain(context.Context, *carillonv1.DrainRequest) (*carillonv1.ChangeResponse, error)
	Remove(context.Context, *carillonv1.RemoveRequest) (*carillonv1.ChangeResponse, error)
	SetCopies(context.Context, *carillonv1.SetCopiesRequest) (*carillonv1.ChangeResponse, error)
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
