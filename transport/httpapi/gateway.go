package httpapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/convert"
	"github.com/carillon-timers/carillon/transport/internal/transfer"
	"github.com/carillon-timers/carillon/transport/jsonreq"
)

const (
	// MaxCalls bounds the calls that run at one time. More get LIMIT_REACHED.
	MaxCalls = 256
	// maxTransferBytes bounds the request and response bodies that are on their way. A slow body takes no place among
	// MaxCalls, so this is what bounds slow clients.
	maxTransferBytes = 128 << 20
)

// Gateway serves the unary calls of the contract as JSON over HTTP.
type Gateway struct {
	server Server
	logger *slog.Logger
	// methods has the full name of each method by its long route.
	methods map[string]string
	// running holds one element for each running call.
	running   chan struct{}
	transfers *transfer.Tracker
}

// Server is what the gateway needs of the gRPC server. Methods are named in full: "/carillon.v1.Timers/Schedule".
type Server interface {
	// UnaryMethods lists the unary methods of the contract that the node serves.
	UnaryMethods() []string
	// CheckCaller refuses a call if the server is stopping, or if the caller's token or role does not allow the method.
	// The context that it returns carries the caller's grant.
	CheckCaller(ctx context.Context, method string) (context.Context, error)
	// CheckClusterRole refuses a caller that lacks a role for the whole cluster; path is for the audit log.
	CheckClusterRole(ctx context.Context, role, path string) error
	// CallJSON runs a method. It calls decode once the request is admitted.
	CallJSON(
		ctx context.Context, method string, body []byte, decode func(body []byte, request any) error,
	) (proto.Message, error)
	// ReleaseReceived makes deliveries ready again that did not reach the caller of Receive.
	ReleaseReceived(deliveries []*carillonv1.Delivery)
	// CountRefusedHTTP counts a call that the gateway refused because too many were running.
	CountRefusedHTTP()
	// Env has the clock and the time zones by which timestamps in JSON are read.
	Env() convert.Env
}

// NewGateway returns a handler that serves each unary method as POST /v1/SERVICE/METHOD, both beginning in lower case
// ("/v1/timers/scheduleBatch"), and the short routes of routes.go. Requests, responses and errors (google.rpc.Status)
// are protobuf's JSON. The limits hold for one Gateway, so make one for each listener.
func NewGateway(server Server, logger *slog.Logger) *Gateway {
	g := &Gateway{
		server:    server,
		logger:    logger,
		methods:   make(map[string]string),
		transfers: transfer.NewTracker(maxTransferBytes),
		running:   make(chan struct{}, MaxCalls),
	}
	for _, method := range server.UnaryMethods() {
		service, name, _ := strings.Cut(method[strings.LastIndexByte(method, '.')+1:], "/")
		g.methods[pathOf(service, name)] = method
	}
	return g
}

// pathOf returns the long route of a method.
func pathOf(service, method string) string {
	return "/v1/" + lowerFirst(service) + "/" + lowerFirst(method)
}

func lowerFirst(s string) string { return strings.ToLower(s[:1]) + s[1:] }

// RequireRole serves a page only to callers that have a role for the whole cluster.
func RequireRole(server Server, role string, page http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := server.CheckClusterRole(contextOf(r), role, r.URL.Path); err != nil {
			WriteError(w, err)
			return
		}
		page.ServeHTTP(w, r)
	})
}

func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	code, message := g.serve(w, r)
	addPayloadTexts(message)
	body, err := protojson.Marshal(message)
	if err != nil {
		g.logger.Error("failed to encode response as JSON", "error", err)
		code = http.StatusInternalServerError
		body = fmt.Appendf(nil, `{"code":%d}`, codes.Internal)
	}
	body = append(withEmptyList(r, message, body), '\n')
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")

	conn := http.NewResponseController(w)
	sending := g.transfers.Begin(len(body), expire(conn.SetWriteDeadline))
	defer sending.End()
	w.WriteHeader(code)
	_, err = w.Write(body)
	received, isReceive := message.(*carillonv1.ReceiveResponse)
	if !isReceive {
		return
	}
	if err == nil {
		err = conn.Flush()
	}
	if err != nil {
		g.server.ReleaseReceived(received.Deliveries)
	}
}

// expire returns a function that aborts a read or a write by moving its deadline into the past.
func expire(setDeadline func(time.Time) error) func() {
	return func() {
		_ = setDeadline(time.Unix(1, 0)) // a writer without deadlines, such as a test's recorder, is never slow
	}
}

// serve finds the method that a request means, calls it, and returns the HTTP status and the response.
func (g *Gateway) serve(w http.ResponseWriter, r *http.Request) (code int, resp proto.Message) {
	// Without this, net/http would read the body of a refused request to its end.
	w.Header().Set("Connection", "close")
	route, isShort := shortRouteOf(r)
	if !isShort {
		route = longRoute(r.URL.Path)
	}
	method := g.methods[route.longPath]
	switch {
	case method == "":
		return http.StatusNotFound, status.Newf(codes.Unimplemented,
			"no such call: %s %s; a timer is made by %s, and /openapi.json lists all calls",
			r.Method, apierr.Quote(r.URL.Path), putExample).Proto()
	case !isShort && r.Method != http.MethodPost:
		w.Header().Set("Allow", http.MethodPost)
		message := "this call is made with POST, as " + route.example
		return http.StatusMethodNotAllowed, status.New(codes.Unimplemented, message).Proto()
	case mayBeCrossSite(r):
		contentType := apierr.Quote(r.Header.Get("Content-Type"))
		err := apierr.InvalidBecause("Content-Type", contentType, "from a browser it must be application/json")
		return http.StatusUnsupportedMediaType, apierr.StatusOf(err).Proto()
	}
	ctx, err := g.server.CheckCaller(contextOf(r), method)
	if err != nil {
		return errorResponse(w, err)
	}
	body, code, err := g.readBody(w, r)
	if err != nil {
		return code, apierr.StatusOf(err).Proto()
	}
	w.Header().Del("Connection")
	resp, err = g.call(ctx, method, route, r, body)
	if err != nil {
		return errorResponse(w, route.annotateError(err, body))
	}
	if got, ok := resp.(*carillonv1.GetResponse); ok && isShort {
		resp = got.Timer
	}
	return http.StatusOK, resp
}

// mayBeCrossSite reports whether a browser has sent a request that a page of any site could have caused, because it
// needs no CORS preflight. Only browsers must therefore declare their body as JSON.
func mayBeCrossSite(r *http.Request) bool {
	mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")) // a malformed type is not JSON
	fromBrowser := r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != ""
	return fromBrowser && r.Method == http.MethodPost && mediaType != "application/json"
}

// call calls a method, unless MaxCalls are running.
func (g *Gateway) call(ctx context.Context, method string, route route, r *http.Request, body []byte) (proto.Message, error) {
	select {
	case g.running <- struct{}{}:
	default:
		g.server.CountRefusedHTTP()
		limit := fmt.Sprintf("%d calls over HTTP at one time", MaxCalls)
		return nil, &shard.OverloadedError{Limit: limit, RetryAfter: time.Second}
	}
	release := sync.OnceFunc(func() { <-g.running })
	defer release()

	var warnings convert.Warnings
	decode := func(body []byte, request any) error {
		if _, isReceive := request.(*carillonv1.ReceiveRequest); isReceive {
			defer release() // it may wait for minutes, under a limit of its own
		}
		body, err := route.requestJSON(r, body, &warnings)
		if err != nil {
			return apiError(err)
		}
		jsonWarnings, err := decodeRequest(body, request.(proto.Message), g.server.Env())
		warnings = append(warnings, jsonWarnings...)
		if err != nil {
			return apiError(err)
		}
		if key := r.Header.Get(idempotencyKeyHeader); key != "" && route.method == http.MethodPost {
			warnings.Add(setRequestID(request.(proto.Message).ProtoReflect(), key))
		}
		return nil
	}
	resp, err := g.server.CallJSON(ctx, method, body, decode)
	if err != nil {
		return nil, err
	}
	convert.AddWarnings(resp, warnings)
	return resp, nil
}

// apiError turns an error of package jsonreq into the server's own.
func apiError(err error) error {
	if e, ok := errors.AsType[*jsonreq.InvalidError](err); ok {
		return apierr.InvalidBecause(e.Field, e.Value, e.Limit)
	}
	return err
}

// remoteAddr is the address of an HTTP client.
type remoteAddr string

func (remoteAddr) Network() string  { return "tcp" }
func (a remoteAddr) String() string { return string(a) }

// contextOf returns the context of a request with the peer and the metadata that a gRPC call would have.
func contextOf(r *http.Request) context.Context {
	ctx := peer.NewContext(r.Context(), &peer.Peer{Addr: remoteAddr(r.RemoteAddr)})
	return metadata.NewIncomingContext(ctx, metadata.MD{
		"authorization": r.Header["Authorization"],
		"traceparent":   r.Header["Traceparent"],
		"tracestate":    r.Header["Tracestate"],

		carillonv1.HeaderWorker: r.Header["Carillon-Worker"],
	})
}
