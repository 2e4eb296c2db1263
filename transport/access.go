package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/auth"
	"github.com/carillon-timers/carillon/transport/convert"
)

// This file alone decides who may make which call.

// contractPrefix begins the full name of every method of the contract.
const contractPrefix = "/carillon.v1."

// requirement is what a caller needs for a method.
type requirement struct {
	// role is empty if any role will do.
	role  string
	scope scope
}

// scope says what the caller's grant must cover.
type scope int

const (
	// scopeCluster is every namespace and every ID.
	scopeCluster scope = iota
	// scopeRequest is the namespace, and the ID or prefix, that the request names.
	scopeRequest
	// scopeNamespace is the request's namespace. The grant may be limited to a prefix.
	scopeNamespace
	// scopeNone is for what every client has to ask.
	scopeNone
)

var (
	needToken    = requirement{scope: scopeNone}
	needSchedule = requirement{role: auth.Schedule, scope: scopeRequest}
	needRead     = requirement{role: auth.Read, scope: scopeRequest}
	needWork     = requirement{role: auth.Work, scope: scopeRequest}
	needAdmin    = requirement{role: auth.Admin, scope: scopeRequest}
)

// requirements lists the methods that need less than the role admin for the whole cluster.
var requirements = map[string]requirement{
	"Cluster/Status":  needToken,
	"Cluster/Members": needToken,
	"Cluster/Shards":  needToken,
	"Cluster/Vitals":  needToken,
	"Cluster/History": needToken,
	"Timers/Preview":  needToken,

	"Clock/Get":       {scope: scopeNamespace},
	"Cluster/Checkup": {role: auth.Read, scope: scopeCluster},

	"Timers/Schedule":      needSchedule,
	"Timers/ScheduleBatch": needSchedule,
	"Timers/Touch":         needSchedule,
	"Timers/Apply":         needSchedule,
	"Timers/Cancel":        needSchedule,
	"Timers/CancelBatch":   needSchedule,
	"Timers/Reschedule":    needSchedule,
	"Timers/Pause":         needSchedule,
	"Timers/Resume":        needSchedule,
	"Timers/FireNow":       needSchedule,

	"Timers/Get":                 needRead,
	"Timers/Explain":             needRead,
	"Timers/ListRuns":            needRead,
	"Timers/List":                needRead,
	"Timers/ListFinished":        needRead,
	"Timers/Count":               needRead,
	"Deliveries/ListDeadLetters": needRead,
	"Cluster/Forecast":           needRead,
	"Queues/List":                needRead,
	"Queues/ListWorkers":         needRead,
	"Jobs/Plan":                  needRead,
	"Jobs/List":                  needRead,
	"Calendars/List":             needRead,

	"Deliveries/Work":        needWork,
	"Deliveries/Receive":     needWork,
	"Deliveries/Ack":         needWork,
	"Deliveries/Nack":        needWork,
	"Deliveries/ExtendLease": needWork,

	"Deliveries/Redrive": needAdmin,
	"Deliveries/Purge":   needAdmin,
	"Queues/Set":         needAdmin,
	"Queues/Pause":       needAdmin,
	"Queues/Resume":      needAdmin,
	"Jobs/Start":         needAdmin,
	"Jobs/Stop":          needAdmin,
	"Jobs/Undo":          needAdmin,
	"Calendars/Put":      needAdmin,
	"Calendars/Delete":   needAdmin,
	"Clock/Advance":      needAdmin,
}

func requirementOf(method string) requirement {
	if need, ok := requirements[strings.TrimPrefix(method, contractPrefix)]; ok {
		return need
	}
	return requirement{role: auth.Admin, scope: scopeCluster}
}

// maySchedule tells of which timers the caller sees the credentials.
func (s *Server) maySchedule(ctx context.Context) convert.MaySchedule {
	grant := auth.GrantOf(ctx)
	if grant == nil && s.config.Authenticate != nil { // the context is not that of a call
		return nil
	}
	grant, err := grant.For(auth.Schedule)
	if err != nil {
		return nil
	}
	return func(namespace, id string) bool { return grant.Covers(namespace, id) == nil }
}

func secretOf(ctx context.Context) string { return auth.Bearer(header(ctx, "authorization")) }

// authenticate adds the caller's grant to the context of a call.
func (s *Server) authenticate(ctx context.Context) (context.Context, error) {
	if s.config.Authenticate == nil || auth.GrantOf(ctx) != nil {
		return ctx, nil
	}
	grant, err := s.config.Authenticate(secretOf(ctx))
	if unknown, ok := errors.AsType[*auth.UnknownKeyError](err); ok {
		refreshErr := unknown.Provider.AwaitRefresh(ctx)
		if refreshErr != nil { // an unauthenticated caller is not told the cause; the node's own fetches log it
			return ctx, fmt.Errorf("%w: the key of the JWT is unknown, and the key set could not be fetched",
				shard.ErrUnavailable)
		}
		grant, err = s.config.Authenticate(secretOf(ctx))
	}
	if err != nil {
		return ctx, err
	}
	return auth.WithGrant(ctx, grant), nil
}

// checkCaller checks the token and the role of a call. It runs before the request is read. The grant in the context
// that it returns covers only the namespaces in which the caller has that role.
func (s *Server) checkCaller(ctx context.Context, method string) (context.Context, error) {
	if s.config.Authenticate == nil || isPublic(method) {
		return ctx, nil
	}
	ctx, err := s.authenticate(ctx)
	if err != nil {
		return ctx, err
	}
	need := requirementOf(method)
	switch {
	case need.role == "":
		return ctx, nil
	case need.scope == scopeCluster:
		return ctx, checkClusterRole(auth.GrantOf(ctx), need.role)
	}
	grant, err := auth.GrantOf(ctx).For(need.role)
	if grant != auth.GrantOf(ctx) {
		ctx = auth.WithGrant(ctx, grant)
	}
	return ctx, err
}

// checkClusterRole refuses a grant that lacks the role, or has it only for some namespaces or IDs.
func checkClusterRole(grant *auth.Grant, role string) error { return grant.Allows(role, auth.All, "") }

// authorize is checkCaller, followed by a check of what the decoded request is about. The items of a batch are left to
// authorizedCommands.
func (s *Server) authorize(ctx context.Context, method string, request any) (context.Context, error) {
	ctx, err := s.checkCaller(ctx, method)
	grant := auth.GrantOf(ctx)
	if err != nil || grant == nil {
		return ctx, err
	}
	namespace, id := subjectOf(request)
	switch scope := requirementOf(method).scope; {
	case scope == scopeNamespace:
		return ctx, grant.CoversSome(namespace)
	case scope == scopeRequest && namespace != "":
		return ctx, grant.Covers(namespace, id)
	}
	return ctx, nil
}

// reauthorize checks the token of a waiting worker again. It may have been revoked, have expired or have lost its role.
func (s *Server) reauthorize(secret, namespace string) error {
	if s.config.Authenticate == nil {
		return nil
	}
	grant, err := s.config.Authenticate(secret)
	if err != nil {
		return err
	}
	return grant.Allows(auth.Work, namespace, "")
}

// subjectOf returns what a request is about: a namespace, and an ID or a prefix of IDs. Both are empty for a request
// whose items say that.
func subjectOf(request any) (namespace, id string) {
	switch r := request.(type) {
	case *carillonv1.ScheduleRequest:
		return convert.Namespace(r.GetTimer().GetNamespace()), r.GetTimer().GetId()
	case *carillonv1.ForecastRequest:
		return cmp.Or(r.Namespace, auth.All), ""
	case interface{ GetId() string }:
		id = r.GetId()
	case interface{ GetPrefix() string }:
		id = r.GetPrefix()
	}
	if r, ok := request.(interface{ GetNamespace() string }); ok {
		namespace = convert.Namespace(r.GetNamespace())
	}
	return namespace, id
}

// authorizedCommands makes the commands of a batch. An item that the caller's grant does not cover fails alone, because
// the SDK joins calls that have nothing to do with each other.
func authorizedCommands[R any](ctx context.Context, items []R, command func(R) (*raftfsm.Command, error)) commandAt {
	grant := auth.GrantOf(ctx)
	return func(i int) (*raftfsm.Command, error) {
		if grant != nil {
			if err := grant.Covers(subjectOf(items[i])); err != nil {
				return nil, err
			}
		}
		return command(items[i])
	}
}

// tokenReader parses the delivery tokens that one caller presents. If the caller has a grant, they must be signed and
// must belong to timers that it covers. The zero value checks neither.
type tokenReader struct {
	signer *auth.Signer
	grant  *auth.Grant
}

func (s *Server) tokenReader(ctx context.Context) tokenReader {
	return tokenReader{signer: s.signer(), grant: auth.GrantOf(ctx)}
}

func (s *Server) signer() *auth.Signer {
	if s.config.Signer == nil {
		return nil
	}
	return s.config.Signer()
}

func (r tokenReader) read(field string, signed []byte) (raftfsm.Token, error) {
	unsigned, authentic := r.signer.Open(signed)
	if r.grant != nil && !authentic {
		return raftfsm.Token{}, apierr.Invalid(field, "(not signed by this cluster)", "the token of a delivery, as it came")
	}
	token, err := convert.ParseToken(field, unsigned)
	if err != nil {
		return token, err
	}
	return token, r.grant.Covers(token.Namespace, token.ID)
}
