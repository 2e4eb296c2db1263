package client

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// This file makes the calls that are not batched.

// unary is a gRPC method of an endpoint with the request Q and the response A.
type unary[Q, A any] = func(*endpoint, context.Context, *Q, ...grpc.CallOption) (*A, error)

// read makes a call that changes nothing. id is the timer's ID, if the call is about one timer. If one of the checks
// has failed, read returns its error without calling.
func read[Q, A any](
	ctx context.Context, c *Client, name, id string, method unary[Q, A], request *Q, checks ...error,
) (*A, error) {
	// A request without a namespace is about the node, or about the cluster as that node sees it.
	_, hasNamespace := any(request).(interface{ GetNamespace() string })
	return callUnary(ctx, c, name, &op{id: id, aboutNode: !hasNamespace}, method, request, checks)
}

// write is like read, for a call that changes something. The request must be safe to repeat, as by a request ID.
func write[Q, A any](
	ctx context.Context, c *Client, name, id string, method unary[Q, A], request *Q, checks ...error,
) (*A, error) {
	return callUnary(ctx, c, name, &op{id: id, writes: true}, method, request, checks)
}

func callUnary[Q, A any](
	ctx context.Context, c *Client, name string, o *op, method unary[Q, A], request *Q, checks []error,
) (pb *A, err error) {
	o.scans = carillonv1.MayScan(request)
	err = cmp.Or(checks...)
	if err == nil {
		err = c.call(ctx, o, func(ctx context.Context, e *endpoint, _ time.Duration) (err error) {
			pb, err = method(e, ctx, request)
			return err
		})
	}
	if err != nil {
		return nil, wrap(name, o.id, err)
	}
	return pb, nil
}

// onService adapts a method of a service that endpoint cannot embed, because its method names clash with another's.
func onService[S, Q, A any](
	service func(grpc.ClientConnInterface) S, method func(S, context.Context, *Q, ...grpc.CallOption) (*A, error),
) unary[Q, A] {
	return func(e *endpoint, ctx context.Context, request *Q, options ...grpc.CallOption) (*A, error) {
		return method(service(e.conn), ctx, request, options...)
	}
}

// each converts every item of a list. A nil list stays nil.
func each[A, B any](list []A, of func(A) B) []B {
	if list == nil {
		return nil
	}
	to := make([]B, len(list))
	for i, x := range list {
		to[i] = of(x)
	}
	return to
}
