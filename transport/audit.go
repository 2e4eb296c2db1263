package transport

import (
	"cmp"
	"context"
	"errors"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/auth"
	"github.com/carillon-timers/carillon/transport/redact"
)

// maxDenialLines bounds the denied calls that are logged per second, because anybody can cause them.
const maxDenialLines = 10

// denialLimiter counts the denied calls of the current second of Config.Now.
type denialLimiter struct {
	second atomic.Int64
	// before is how many calls had been denied when that second began.
	before atomic.Int64
}

// allow reports whether a denial is logged. total counts all denials, including this one.
func (l *denialLimiter) allow(now time.Time, total int64) bool {
	previous := l.second.Swap(now.Unix())
	if previous != now.Unix() {
		l.before.Store(total - 1)
	}
	return total-l.before.Load() <= maxDenialLines
}

// audit logs a call that has ended if it was denied, was an admin's change, or changed a timer under AuditTimers.
func (s *Server) audit(ctx context.Context, method string, request any, err error) {
	if isPublic(method) {
		return
	}
	if isDenial(err) {
		s.auditDenial(ctx, method, err)
		return
	}
	switch role := requirementOf(method).role; {
	case role == auth.Admin && !strings.Contains(method, "/List"):
		s.logAudit(ctx, method, err, "request", requestText(request, err))
	case role == auth.Schedule && s.config.AuditTimers:
		namespace, id := subjectOf(request)
		if namespace == "" {
			return // a batch, which auditItems logs
		}
		s.logAudit(ctx, method, err,
			"namespace", apierr.Truncate(namespace, raftfsm.MaxNamespaceBytes),
			"id", apierr.Truncate(id, raftfsm.MaxIDBytes))
	}
}

// requestText returns an admin's request as JSON, without what may be a secret. err is the outcome of the call.
func requestText(request any, err error) string {
	message, _ := request.(proto.Message) // a stream has no request
	if message == nil {
		return "{}"
	}
	message = proto.Clone(message)
	_ = protorange.Range(message.ProtoReflect(), func(at protopath.Values) error { // only the function could fail it
		last := at.Index(-1)
		switch value := last.Value.Interface().(type) {
		case []byte:
			replaceValue(at, protoreflect.ValueOfBytes(nil))
		case string:
			field := last.Step.FieldDescriptor()
			switch {
			case len(value) > apierr.MaxMessageBytes:
				value = "(" + apierr.ByteCount(len(value)) + ")"
			case err != nil && field != nil && field.Name() == "notify": // it may be a URL without a scheme
				value = redact.Marker
			}
			replaceValue(at, protoreflect.ValueOfString(auth.Redact(redact.URL(value))))
		}
		return nil
	})
	text, _ := protojson.Marshal(message) // a request that is not valid UTF-8 is logged without its text
	return apierr.Truncate(string(text), apierr.MaxMessageBytes)
}

// replaceValue replaces the value at the end of a path in its message, list or map.
func replaceValue(at protopath.Values, value protoreflect.Value) {
	parent := at.Index(-2).Value
	switch step := at.Index(-1).Step; step.Kind() {
	case protopath.FieldAccessStep:
		parent.Message().Set(step.FieldDescriptor(), value)
	case protopath.ListIndexStep:
		parent.List().Set(step.ListIndex(), value)
	case protopath.MapIndexStep:
		parent.Map().Set(step.MapIndex(), value)
	}
}

// auditItems audits each item of a batch as if it had been a call of the method. batchErr is the error of the whole
// batch.
func auditItems[R any](ctx context.Context, s *Server, method string, items []R, outcomes []Outcome, batchErr error) {
	for i, item := range items {
		err := batchErr
		if i < len(outcomes) {
			err = outcomes[i].Err
		}
		failedAlone := err != nil && batchErr == nil // possibly a denial
		if s.config.AuditTimers || failedAlone {
			s.audit(ctx, method, item, err)
		}
	}
}

// isDenial reports whether an error is about the caller's token.
func isDenial(err error) bool {
	_, denied := errors.AsType[*auth.Error](err)
	return denied
}

func (s *Server) auditDenial(ctx context.Context, call string, err error) {
	total := s.count(&s.counts.Denied, 1)
	if s.denials.allow(s.config.Now(), total) {
		s.logAudit(ctx, call, err, "error", err)
	}
}

func (s *Server) logAudit(ctx context.Context, call string, err error, details ...any) {
	who := ""
	if grant := auth.GrantOf(ctx); grant != nil {
		who = grant.Name
	}
	from := ""
	if p, ok := peer.FromContext(ctx); ok {
		from = p.Addr.String()
	}
	outcome := "OK"
	if err != nil {
		failure := carillonv1.FailureOf(apierr.StatusOf(err))
		outcome = cmp.Or(failure.Reason, failure.Code.String())
	}
	attributes := []any{"who", who, "from", from, "call", path.Base(call), "outcome", outcome}
	s.config.Logger.Info("audit", append(attributes, details...)...)
}
