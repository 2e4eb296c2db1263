package carillonv1

import (
	"net/http"
	"strconv"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
)

// ErrorDomain is the domain of each google.rpc.ErrorInfo.
const ErrorDomain = "carillon"

// The reasons of a google.rpc.ErrorInfo, with the metadata that comes along. They are stable.
const (
	ReasonNotFound      = "TIMER_NOT_FOUND"
	ReasonAlreadyExists = "TIMER_ALREADY_EXISTS"
	ReasonRevision      = "REVISION_MISMATCH" // expected, actual
	ReasonStaleToken    = "STALE_TOKEN"
	ReasonPaused        = "TIMER_PAUSED"
	ReasonNotPaused     = "TIMER_NOT_PAUSED"
	ReasonNotPending    = "TIMER_NOT_PENDING" // state
	ReasonInvalid       = "INVALID_FIELD"     // field, value, limit
	ReasonNotSupported  = "NOT_SUPPORTED"     // field
	ReasonLimit         = "LIMIT_REACHED"     // limit, retry_after_ms; quota if a namespace is full, which no retry helps
	ReasonUnknown       = "OUTCOME_UNKNOWN"
	ReasonNotLeader     = "NOT_LEADER" // leader, address
	ReasonUnavailable   = "SHARD_UNAVAILABLE"
	ReasonTokenMissing  = "TOKEN_MISSING" // why, as with all below
	ReasonTokenInvalid  = "TOKEN_INVALID"
	ReasonTokenExpired  = "TOKEN_EXPIRED"
	ReasonTokenRevoked  = "TOKEN_REVOKED"
	ReasonNoCertificate = "CERTIFICATE_MISSING"
	ReasonRoleMissing   = "ROLE_MISSING"
	ReasonOtherTenant   = "OTHER_TENANT"
	ReasonOtherSite     = "OTHER_SITE"
)

// ErrorKind is one kind of error in each form that it takes.
type ErrorKind struct {
	// Reason is empty for what comes from gRPC itself, or is a defect.
	Reason string
	Code   codes.Code
	HTTP   int
	// Exit is the exit code of the command line: 1 failed, 2 usage, 3 not found, 4 unavailable.
	Exit int
}

// statusClientGone is what a client that has gone away would be told.
const statusClientGone = 499

// ErrorKinds lists all errors. Where several share a reason, the usual one comes first. transport/apierr and
// client/errors.go have them as Go errors.
var ErrorKinds = []ErrorKind{
	{ReasonNotFound, codes.NotFound, http.StatusNotFound, 3},
	{ReasonAlreadyExists, codes.AlreadyExists, http.StatusConflict, 1},
	{ReasonRevision, codes.FailedPrecondition, http.StatusBadRequest, 1},
	{ReasonStaleToken, codes.FailedPrecondition, http.StatusBadRequest, 1},
	{ReasonPaused, codes.FailedPrecondition, http.StatusBadRequest, 1},
	{ReasonNotPaused, codes.FailedPrecondition, http.StatusBadRequest, 1},
	{ReasonNotPending, codes.FailedPrecondition, http.StatusBadRequest, 1},
	{ReasonInvalid, codes.InvalidArgument, http.StatusBadRequest, 2},
	{ReasonNotSupported, codes.Unimplemented, http.StatusNotImplemented, 2},
	{ReasonLimit, codes.ResourceExhausted, http.StatusTooManyRequests, 4},
	{ReasonUnknown, codes.Unknown, http.StatusInternalServerError, 4},
	{ReasonUnknown, codes.DeadlineExceeded, http.StatusGatewayTimeout, 4},
	{ReasonUnknown, codes.Canceled, statusClientGone, 4},
	{ReasonNotLeader, codes.Unavailable, http.StatusServiceUnavailable, 4},
	{ReasonUnavailable, codes.Unavailable, http.StatusServiceUnavailable, 4},
	{ReasonTokenMissing, codes.Unauthenticated, http.StatusUnauthorized, 1},
	{ReasonTokenInvalid, codes.Unauthenticated, http.StatusUnauthorized, 1},
	{ReasonTokenExpired, codes.Unauthenticated, http.StatusUnauthorized, 1},
	{ReasonTokenRevoked, codes.Unauthenticated, http.StatusUnauthorized, 1},
	{ReasonNoCertificate, codes.Unauthenticated, http.StatusUnauthorized, 1},
	{ReasonRoleMissing, codes.PermissionDenied, http.StatusForbidden, 1},
	{ReasonOtherTenant, codes.PermissionDenied, http.StatusForbidden, 1},
	{ReasonOtherSite, codes.PermissionDenied, http.StatusForbidden, 1},
	{"", codes.Internal, http.StatusInternalServerError, 1},
	{"", codes.DataLoss, http.StatusInternalServerError, 1},
	{"", codes.OutOfRange, http.StatusBadRequest, 1},
	{"", codes.Aborted, http.StatusConflict, 1},
	{"", codes.PermissionDenied, http.StatusForbidden, 1},
	{"", codes.Unauthenticated, http.StatusUnauthorized, 1},
}

// KindOfReason is the usual row of a reason; one that is not in the table is a defect.
func KindOfReason(reason string) ErrorKind {
	for _, k := range ErrorKinds {
		if k.Reason == reason {
			return k
		}
	}
	return KindOfReason("")
}

// HTTPStatus is the HTTP code for a gRPC code, as google.rpc.Code maps them.
func HTTPStatus(code codes.Code) int {
	if code == codes.OK {
		return http.StatusOK
	}
	for _, k := range ErrorKinds {
		if k.Code == code {
			return k.HTTP
		}
	}
	return http.StatusInternalServerError
}

// Failure is an error as it travels: in a status, or beside an item of a batch.
type Failure struct {
	Code            codes.Code
	Reason, Message string
	Metadata        map[string]string
	// Retry is when to try again; 0 if that is not said.
	Retry time.Duration
}

// FailureOf reads a status.
func FailureOf(s *status.Status) Failure {
	f := Failure{Code: s.Code(), Message: s.Message()}
	for _, detail := range s.Details() {
		switch d := detail.(type) {
		case *errdetails.ErrorInfo:
			if d.GetDomain() == ErrorDomain {
				f.Reason, f.Metadata = d.GetReason(), d.GetMetadata()
			}
		case *errdetails.RetryInfo:
			f.Retry = d.GetRetryDelay().AsDuration()
		}
	}
	return f.withRetry()
}

// FailureOfItem reads the error of an item of a batch.
func FailureOfItem(e *ItemError) Failure {
	return Failure{Code: codes.Code(e.GetCode()), Message: e.GetMessage(), Reason: e.GetReason(), Metadata: e.GetMetadata()}.withRetry()
}

func (f Failure) withRetry() Failure {
	if f.Retry == 0 {
		f.Retry = time.Duration(f.Number("retry_after_ms")) * time.Millisecond
	}
	return f
}

// Denies reports whether it is a node's refusal of who the caller is.
func (f Failure) Denies() bool {
	return f.Reason != "" && (f.Code == codes.Unauthenticated || f.Code == codes.PermissionDenied)
}

// Number reads a number of the metadata; 0 if it is none: it is another version's, and the reason still says enough.
func (f Failure) Number(key string) uint64 {
	n, err := strconv.ParseUint(f.Metadata[key], 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// Status writes the failure as the status of a call.
func (f Failure) Status() *status.Status {
	s := status.New(f.Code, f.Message)
	if f.Reason == "" {
		return s
	}
	if detailed, err := s.WithDetails(&errdetails.ErrorInfo{Reason: f.Reason, Domain: ErrorDomain, Metadata: f.Metadata}); err == nil {
		s = detailed
	}
	if f.Retry > 0 {
		if detailed, err := s.WithDetails(&errdetails.RetryInfo{RetryDelay: durationpb.New(f.Retry)}); err == nil {
			s = detailed
		}
	}
	return s
}

// Item writes the failure as the error of an item.
func (f Failure) Item() *ItemError {
	return &ItemError{Code: int32(f.Code), Message: f.Message, Reason: f.Reason, Metadata: f.Metadata}
}
