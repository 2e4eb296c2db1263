package transport

import (
	"cmp"
	"context"
	"net"
	"unicode/utf8"

	"google.golang.org/grpc/peer"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/convert"
	"github.com/carillon-timers/carillon/transport/internal/roster"
)

// Workers lists the workers of a namespace that are connected to this node: those of one queue, or of all if none is
// named.
func (s *Server) Workers(namespace, queue string) []*carillonv1.ConnectedWorker {
	return s.roster.List(namespace, queue)
}

// rosterWorker identifies the caller as a worker. The port is no part of its address, because it differs from one
// connection to the next. A stream that another node relays has no address.
func rosterWorker(ctx context.Context, name, namespace string) roster.Worker {
	var address string
	if from, ok := peer.FromContext(ctx); ok && !fromNode(ctx) {
		address, _, _ = net.SplitHostPort(from.Addr.String()) // empty if the listener has no IP addresses
	}
	return roster.Worker{Namespace: namespace, Name: cmp.Or(name, address), Address: address}
}

// pollingWorker identifies the caller of Receive or ExtendLease. The name travels in a header and not in the request,
// because a node of an older version refuses a field that it does not know.
func pollingWorker(ctx context.Context, namespace string) (roster.Worker, error) {
	name := header(ctx, carillonv1.HeaderWorker)
	if !utf8.ValidString(name) {
		return roster.Worker{}, apierr.Invalid(carillonv1.HeaderWorker, apierr.Quote(name), "text in UTF-8")
	}
	worker := rosterWorker(ctx, name, namespace)
	worker.Polls = true
	return worker, convert.CheckText(carillonv1.HeaderWorker, name, convert.MaxWorkerBytes)
}
