package transport

import (
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/auth"
)

// This file has the methods by which package httpapi makes calls; see httpapi.Server.

// UnaryMethods lists the full names of the unary methods of the contract that the node serves.
func (s *Server) UnaryMethods() []string {
	return slices.Sorted(maps.Keys(s.unaryMethods))
}

// unaryMethod is a guarded method with the service that implements it.
type unaryMethod struct {
	guard   *guard
	service any
}

// CheckCaller refuses a call over HTTP before its body is read: when the server is stopping, or by token and role.
func (s *Server) CheckCaller(ctx context.Context, method string) (context.Context, error) {
	if s.stopping.Err() != nil {
		return ctx, apierr.ErrStopping
	}
	ctx, err := s.checkCaller(ctx, method)
	if err != nil {
		return ctx, s.refuseCall(ctx, method, err)
	}
	return ctx, nil
}

// CheckClusterRole refuses a caller that lacks a role for the whole cluster, and audits the refusal under path.
func (s *Server) CheckClusterRole(ctx context.Context, role, path string) error {
	ctx, err := s.authenticate(ctx)
	if err == nil {
		err = checkClusterRole(auth.GrantOf(ctx), role)
	}
	if isDenial(err) {
		s.auditDenial(ctx, path, err)
	}
	return err
}

// CallJSON runs one of UnaryMethods with a request in JSON. It calls decode once the request is admitted.
func (s *Server) CallJSON(
	ctx context.Context, method string, body []byte, decode func(body []byte, request any) error,
) (proto.Message, error) {
	read := func(raw *rawMessage) error {
		raw.json = body
		raw.fromJSON = decode
		return nil
	}
	m := s.unaryMethods[method]
	resp, err := m.guard.handle(m.service, ctx, read, s.interceptUnary)
	if err != nil {
		return nil, err
	}
	return resp.(proto.Message), nil
}

// CountRefusedHTTP counts a call that was refused because too many HTTP calls were running.
func (s *Server) CountRefusedHTTP() { s.count(&s.counts.RefusedHTTP, 1) }
