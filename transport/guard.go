package transport

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/auth"
	"github.com/carillon-timers/carillon/transport/internal/admission"
)

// gRPC decodes a unary request before it calls an interceptor. A check there comes too late: an unauthenticated caller
// would already have made the node decompress and decode megabytes. So a guard wraps the handler of every unary method,
// for gRPC and for HTTP. Each step runs only if the cheaper one before it has passed:
//
//  1. check token, role and cluster ID, before a byte of the request is read;
//  2. read and decompress the request, up to the size limit and within a byte budget (messagereader.go);
//  3. wait for admission, if it is large;
//  4. count its items, and decode it (rawmessage.go);
//  5. run Server.interceptUnary, and in it the method.

// smallRequestBytes is the size up to which a request is in no budget: serving it costs less than accounting for it.
const smallRequestBytes = 4 << 10

// guardedRegistrar registers services with a guard around each unary method.
type guardedRegistrar struct{ server *Server }

func (r guardedRegistrar) RegisterService(desc *grpc.ServiceDesc, service any) {
	guarded := *desc
	guarded.Methods = slices.Clone(desc.Methods)
	for i, m := range desc.Methods {
		guarded.Methods[i].Handler = r.server.newGuard(fullMethod(desc.ServiceName, m.MethodName), m.Handler).handleGRPC
	}
	r.server.grpc.RegisterService(&guarded, service)
}

// guard stands before one unary method. Its fields are set before sharing.
type guard struct {
	server  *Server
	method  string
	handler grpc.MethodHandler
	// queue admits the method's large requests.
	queue *admission.Queue
	// isBatch is set for ScheduleBatch and CancelBatch.
	isBatch bool
}

func (s *Server) newGuard(method string, handler grpc.MethodHandler) *guard {
	g := &guard{server: s, method: method, handler: handler, queue: s.otherQueue}
	if requirementOf(method).role == auth.Schedule { // an overload of schedules must not keep acks out
		g.queue = s.writeQueue
	}
	switch method {
	case carillonv1.Timers_ScheduleBatch_FullMethodName, carillonv1.Timers_CancelBatch_FullMethodName:
		g.isBatch = true
	}
	return g
}

// handleGRPC is a grpc.MethodHandler. It does not use gRPC's function to read the request, which has no byte budget.
func (g *guard) handleGRPC(
	service any, ctx context.Context, _ func(any) error, next grpc.UnaryServerInterceptor,
) (any, error) {
	if isPublic(g.method) {
		end := g.server.trackIfAnonymous(ctx)
		defer end()
	}
	reader := newMessageReader(ctx, g.method, g.server.partialRequests)
	return g.handle(service, ctx, reader.read, next)
}

// handle serves one call, whose request comes from read.
func (g *guard) handle(
	service any, ctx context.Context, read func(*rawMessage) error, next grpc.UnaryServerInterceptor,
) (any, error) {
	s := g.server
	ctx, err := s.checkCaller(ctx, g.method)
	if err == nil && !isPublic(g.method) {
		err = s.checkCluster(ctx)
	}
	if err == nil && g.method == carillonv1.Deliveries_Receive_FullMethodName {
		err = checkPartHeader(ctx)
	}
	if err != nil {
		return nil, s.refuseCall(ctx, g.method, err)
	}
	if !g.isBatch {
		return g.serve(service, ctx, read, next)
	}
	gate := retryGateOf(ctx, g.method)
	if err := s.awaitRetryTime(ctx, gate); err != nil {
		return nil, s.refuseCall(ctx, g.method, err)
	}
	resp, err := g.serve(service, ctx, read, next)
	gate.recordRefusal(s.config.Now(), err)
	return resp, err
}

// serve reads, admits and decodes the request of a caller that may call the method, and calls it.
func (g *guard) serve(
	service any, ctx context.Context, read func(*rawMessage) error, next grpc.UnaryServerInterceptor,
) (any, error) {
	s := g.server
	raw := &rawMessage{}
	defer raw.free()
	if err := read(raw); err != nil {
		if _, fromGRPC := status.FromError(err); fromGRPC {
			return nil, err // the caller has gone, or does not speak the protocol
		}
		return nil, s.refuseCall(ctx, g.method, err)
	}
	permit, err := g.admit(ctx, raw)
	if err != nil {
		return nil, s.refuseCall(ctx, g.method, err)
	}
	if permit != nil {
		defer permit.Release()
		ctx = context.WithValue(ctx, permitKey{}, permit)
	}
	decode := func(request any) error {
		err := s.recoverPanic(g.method, func() error { return raw.decode(request) })
		g.afterDecoding(permit)
		if _, invalid := errors.AsType[*shard.InvalidError](err); invalid || errors.Is(err, errPanic) {
			return s.refuseCall(ctx, g.method, err)
		}
		return err
	}
	return g.handler(service, ctx, decode, next)
}

// admit waits until a request may be decoded. A small request gets no permit and needs none.
func (g *guard) admit(ctx context.Context, raw *rawMessage) (*admission.Permit, error) {
	if raw.size() <= smallRequestBytes {
		return nil, nil
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	items := 1
	if g.isBatch {
		items = raw.estimateItems()
	}
	permit, err := g.queue.Enter(ctx, g.server.stopping, items, raw.size())
	if err != nil {
		return nil, err
	}
	permit.EncodedBytes = raw.data.Len()
	return permit, nil
}

// afterDecoding gives up as much of a permit as the method no longer needs.
func (g *guard) afterDecoding(permit *admission.Permit) {
	switch {
	case permit == nil:
	case g.isBatch:
		// Checking the items costs as much as decoding them, so a batch keeps its slot until freeDecodeSlot.
	case g.method == carillonv1.Deliveries_Receive_FullMethodName:
		permit.Release() // it may wait for minutes, under a limit of its own
	default:
		permit.Decoded()
	}
}

// permitKey is the context key of a call's *admission.Permit.
type permitKey struct{}

// freeDecodeSlot lets the next large request be decoded. It is called before a call begins to wait for the backend.
func freeDecodeSlot(ctx context.Context) {
	if permit, ok := ctx.Value(permitKey{}).(*admission.Permit); ok {
		permit.Decoded()
	}
}

// encodedSize returns the size of a batch in protobuf: as it came or, over HTTP, as it would have come.
func encodedSize(ctx context.Context, batch interface{ SizeVT() int }) int {
	if permit, ok := ctx.Value(permitKey{}).(*admission.Permit); ok && permit.EncodedBytes > 0 {
		return permit.EncodedBytes
	}
	return batch.SizeVT()
}
