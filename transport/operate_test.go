package transport

import (
	"context"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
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
