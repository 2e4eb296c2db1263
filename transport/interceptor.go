package transport

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/convert"
)

// errPanic reaches the caller as INTERNAL.
var errPanic = errors.New("the server has a defect; its log says more")

// defaultTimeout is how long a call without a deadline may take.
func defaultTimeout(request any) time.Duration {
	if carillonv1.MayScan(request) {
		return scanTimeout
	}
	return callTimeout + requestedWait(request)
}

// interceptUnary runs around each unary call once its request is decoded. It sets a deadline, authorizes the request,
// checks the fields that all requests share, and counts and audits the outcome.
func (s *Server) interceptUnary(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
) (any, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultTimeout(req))
		defer cancel()
	}
	m := s.methods[info.FullMethod]
	m.begin()
	start := s.config.Now()
	var resp any
	err := s.recoverPanic(m.name, func() (err error) {
		ctx, err = s.authorize(ctx, m.name, req)
		if err != nil {
			return err
		}
		if message, ok := req.(proto.Message); ok && !isPublic(m.name) {
			if err := convert.CheckFields(message); err != nil {
				return err
			}
		}
		resp, err = handler(ctx, req)
		return err
	})
	m.took.Observe(s.config.Now().Sub(start).Microseconds())
	s.audit(ctx, m.name, req, err)
	if statusErr := s.endCall(m, err); statusErr != nil {
		return nil, statusErr
	}
	return resp, nil
}

// interceptStream runs around each stream, before any of its messages is read.
func (s *Server) interceptStream(
	service any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler,
) error {
	m := s.methods[info.FullMethod]
	running := m.begin()
	ctx, err := s.checkCaller(ss.Context(), m.name)
	if m.name != carillonv1.Deliveries_Work_FullMethodName { // Work ends itself gracefully when the server stops
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		stopWatching := context.AfterFunc(s.stopping, cancel)
		defer stopWatching()
	}
	reader := newMessageReader(ctx, m.name, s.partialMessages)
	reader.many = info.IsClientStream
	stream := &guardedStream{ServerStream: ss, ctx: ctx, reader: reader}
	if isPublic(m.name) {
		end := s.trackIfAnonymous(ctx)
		defer end()
		if m.name == healthv1.Health_Watch_FullMethodName {
			stream.onReceived = end // a watch may last, and costs little once its request is read
			err = checkHealthWatches(running)
		}
	}
	if err == nil {
		err = s.recoverPanic(m.name, func() error { return handler(service, stream) })
	}
	s.audit(ctx, m.name, nil, err)
	return s.endCall(m, err)
}

// recoverPanic turns a panic into an error, so that one bad call does not end the node.
func (s *Server) recoverPanic(where string, f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			s.count(&s.counts.Panics, 1)
			s.config.Logger.Error("grpc handler panicked", "in", where, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			err = errPanic
		}
	}()
	return f()
}

// endCall counts the end of a call, and returns its error as a gRPC status.
func (s *Server) endCall(m *method, err error) error {
	status := apierr.StatusOf(err)
	m.end(status.Code())
	// A panic is logged already, and an anonymous caller must not be able to fill the log.
	if status.Code() == codes.Internal && !errors.Is(err, errPanic) && !isPublic(m.name) {
		s.config.Logger.Error("grpc call failed", "method", m.name, "error", err)
	}
	return status.Err()
}

// refuseCall counts and audits a call that ends before it reaches interceptUnary, and returns its error as a status.
func (s *Server) refuseCall(ctx context.Context, method string, err error) error {
	m := s.methods[method]
	m.begin()
	m.took.Observe(0)
	s.audit(ctx, method, nil, err)
	return s.endCall(m, err)
}
