package transport

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/shard"
)

// Limits of the calls over HTTP.
const (
	// maxBodyBytes is above the largest request in JSON, whose bytes are a third longer.
	maxBodyBytes = 2 * maxReceiveBytes
	// bodyTimeout is how long a client may take to send its request, and to take the answer.
	bodyTimeout = 30 * time.Second
	// maxHTTPCalls bounds the calls at one time; one more gets LIMIT_REACHED.
	maxHTTPCalls = 256
)

// gateway serves the unary calls of the contract as JSON over HTTP. It knows the services by their descriptors alone, and
// goes the same way as gRPC behind the decoding: the same checks, counters, limits and errors.
type gateway struct {
	server *Server
	calls  map[string]func(ctx context.Context, decode func(request any) error) (any, error) // by path
	room   chan struct{}                                                                     // holds one for each call that runs

	transfers transfers
}

// Gateway serves each unary call as POST /v1/SERVICE/METHOD, both beginning in lower case ("/v1/timers/scheduleBatch").
// Request, response and errors (google.rpc.Status) are protobuf's JSON; the type of the body must be
// application/json, so that no page of another site can send it. It is for one listener, and refuses calls when the
// server has stopped.
func (s *Server) Gateway() http.Handler {
	g := &gateway{server: s, calls: make(map[string]func(context.Context, func(any) error) (any, error)), room: make(chan struct{}, maxHTTPCalls)}
	for desc, service := range map[*grpc.ServiceDesc]any{
		s.timersDesc(): &timers{server: s}, &carillonv1.Deliveries_ServiceDesc: &deliveries{server: s}, &carillonv1.Cluster_ServiceDesc: &cluster{server: s},
		&carillonv1.Admin_ServiceDesc: s.config.Admin,
	} {
		name := desc.ServiceName[strings.LastIndexByte(desc.ServiceName, '.')+1:]
		for _, m := range desc.Methods {
			g.calls["/v1/"+lowerFirst(name)+"/"+lowerFirst(m.MethodName)] = func(ctx context.Context, decode func(any) error) (any, error) {
				return m.Handler(service, ctx, decode, s.unary)
			}
		}
	}
	return g
}

func lowerFirst(s string) string { return strings.ToLower(s[:1]) + s[1:] }

func (g *gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	code, message := g.serve(w, r)
	showTexts(message)
	text, err := protojson.Marshal(message)
	if err != nil {
		g.server.config.Logger.Error("an answer cannot be JSON", "err", err)
		code, text = http.StatusInternalServerError, fmt.Appendf(nil, `{"code":%d}`, codes.Internal)
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	t := g.transfers.begin(len(text), http.NewResponseController(w).SetWriteDeadline)
	defer t.end()
	w.WriteHeader(code)
	_, _ = w.Write(text) // who has gone away does not need the answer
}

// serve reads the request, makes the call if there is room for one more, and gives the answer.
func (g *gateway) serve(w http.ResponseWriter, r *http.Request) (code int, answer proto.Message) {
	w.Header().Set("Connection", "close") // what is refused before its body is read is not read to its end
	call, ok := g.calls[r.URL.Path]
	kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	switch {
	case !ok:
		return http.StatusNotFound, status.New(codes.Unimplemented, "no such call: "+show(r.URL.Path)).Proto()
	case r.Method != http.MethodPost:
		w.Header().Set("Allow", http.MethodPost)
		return http.StatusMethodNotAllowed, status.New(codes.Unimplemented, "calls are made with POST").Proto()
	case err != nil || kind != "application/json":
		return http.StatusUnsupportedMediaType, StatusOf(invalid("Content-Type", show(r.Header.Get("Content-Type")), "must be application/json")).Proto()
	case g.server.stopping.Err() != nil:
		return refuse(w, errStopping)
	}
	ctx, err := g.server.authenticateHTTP(r)
	if err != nil {
		g.server.auditRefusal(ctx, r.URL.Path, err)
		return refuse(w, err)
	}
	body, code, err := g.readBody(w, r)
	if err != nil {
		return code, StatusOf(err).Proto()
	}
	w.Header().Del("Connection")
	select {
	case g.room <- struct{}{}:
		defer func() { <-g.room }()
	default:
		g.server.count(&g.server.counts.RefusedHTTP, 1)
		return refuse(w, &shard.OverloadedError{Limit: fmt.Sprintf("%d calls over HTTP at one time", maxHTTPCalls), RetryAfter: time.Second})
	}
	resp, err := call(ctx, func(request any) error { return decodeJSON(body, request, g.server.clock()) })
	if err != nil {
		return refuse(w, err)
	}
	return http.StatusOK, resp.(proto.Message)
}

// refuse gives the answer for an error.
func refuse(w http.ResponseWriter, err error) (code int, answer proto.Message) {
	s := StatusOf(err)
	if retry := carillonv1.FailureOf(s).Retry; retry > 0 {
		w.Header().Set("Retry-After", strconv.FormatInt(int64((retry+time.Second-1)/time.Second), 10))
	}
	if s.Code() == codes.Unauthenticated {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	return carillonv1.HTTPStatus(s.Code()), s.Proto()
}

// showTexts adds the payloads that are texts, beside the timers: a program may change the payload of one and schedule it again.
func showTexts(message proto.Message) {
	var all []*carillonv1.TimerStatus
	switch m := message.(type) {
	case *carillonv1.GetResponse:
		all = append(all, m.Timer)
	case *carillonv1.ExplainResponse:
		all = append(all, m.Timer)
	case *carillonv1.ListResponse:
		all = m.Timers
	case *carillonv1.ListDeadLettersResponse:
		for _, l := range m.Letters {
			l.Text = textOf(l.Timer)
		}
	}
	for _, s := range all {
		s.Text = textOf(s.Timer)
	}
}

// textOf is the payload if it is a text.
func textOf(t *carillonv1.Timer) string {
	if !utf8.Valid(t.GetPayload()) {
		return ""
	}
	return string(t.GetPayload())
}

// clock reads the instants of a request that has come.
func (s *Server) clock() input.Clock {
	return input.Clock{Now: s.config.Now(), In: s.config.Zones.In}
}

func decodeJSON(body []byte, request any, clock input.Clock) error {
	if raw, ok := request.(*rawMessage); ok {
		raw.json, raw.clock = body, clock
		return nil
	}
	message, ok := request.(proto.Message)
	if !ok {
		return errPanic
	}
	name := string(message.ProtoReflect().Descriptor().Name())
	if len(body) == 0 {
		if message.ProtoReflect().Descriptor().Fields().Len() == 0 { // there is nothing to say
			return nil
		}
		return invalid("body", "(empty)", "a "+name+" in protobuf's JSON, at least {}")
	}
	body, err := spell(body, message.ProtoReflect().Descriptor(), clock)
	if err != nil {
		return err
	}
	if err = protojson.Unmarshal(body, message); err == nil {
		return nil
	}
	return invalid("body", "JSON of "+byteCount(len(body)), "a "+name+" in protobuf's JSON: "+cutText(err.Error(), maxStatusBytes/2))
}

// Limits of the requests and answers that are on their way, all together: then the oldest is cut off, so that whoever is slow keeps
// nobody else waiting.
const (
	maxTransfers     = 4096
	maxTransferBytes = 128 << 20
)

// transfers are the requests that are being read and the answers that are being taken.
type transfers struct {
	mu    sync.Mutex
	open  []*transfer // the oldest first; guarded by mu
	bytes int         // of all of them; guarded by mu
}

// transfer is one of them, and reads what is read of a request.
type transfer struct {
	io.Reader
	all   *transfers
	cut   func()      // makes its connection fail
	slow  *time.Timer // does so after bodyTimeout
	bytes int         // guarded by all.mu
}

// begin adds one of so many bytes.
func (a *transfers) begin(bytes int, deadline func(time.Time) error) *transfer {
	cut := func() { _ = deadline(time.Unix(1, 0)) } // what cannot have a deadline (a test's recorder) is not slow
	t := &transfer{all: a, cut: cut, slow: time.AfterFunc(bodyTimeout, cut)}
	a.mu.Lock()
	a.open = append(a.open, t)
	a.mu.Unlock()
	t.grow(bytes)
	return t
}

func (t *transfer) end() {
	t.slow.Stop()
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	t.all.remove(t)
}

// grow says that it has so many bytes more.
func (t *transfer) grow(bytes int) {
	a, late := t.all, []*transfer(nil)
	a.mu.Lock()
	if slices.Contains(a.open, t) {
		t.bytes, a.bytes = t.bytes+bytes, a.bytes+bytes
	}
	for len(a.open) > maxTransfers || a.bytes > maxTransferBytes {
		late = append(late, a.open[0])
		a.remove(a.open[0])
	}
	a.mu.Unlock()
	for _, t := range late {
		t.cut()
	}
}

// remove takes one out that may have been taken out before. The caller holds mu.
func (a *transfers) remove(t *transfer) {
	if i := slices.Index(a.open, t); i >= 0 {
		a.open = slices.Delete(a.open, i, i+1)
		a.bytes -= t.bytes
	}
}

func (t *transfer) Read(p []byte) (int, error) {
	n, err := t.Reader.Read(p)
	t.grow(n)
	return n, err
}

// errTooLong is about a body that is too long when it is unpacked.
var errTooLong = &http.MaxBytesError{Limit: maxBodyBytes}

// readBody reads and unpacks a whole body. An error comes with its HTTP code.
func (g *gateway) readBody(w http.ResponseWriter, r *http.Request) (text []byte, code int, err error) {
	t := g.transfers.begin(0, http.NewResponseController(w).SetReadDeadline)
	defer t.end()
	in, packed := io.Reader(http.MaxBytesReader(w, r.Body, maxBodyBytes)), false
	switch encoding := strings.ToLower(r.Header.Get("Content-Encoding")); encoding {
	case "", "identity":
	case "gzip", "x-gzip":
		packed = true
		if in, err = gzip.NewReader(in); err != nil {
			in = strings.NewReader("")
		}
	default:
		return nil, http.StatusUnsupportedMediaType, invalid("Content-Encoding", show(encoding), "gzip or none")
	}
	if err == nil {
		t.Reader = in
		text, err = io.ReadAll(io.LimitReader(t, maxBodyBytes+1))
	}
	if len(text) > maxBodyBytes {
		err = errTooLong
	}
	if err != nil {
		code, err = bodyError(err, r.ContentLength, len(text), packed)
		return nil, code, err
	}
	if text, err = input.Text(text); err != nil {
		return nil, http.StatusBadRequest, invalid("body", "half of a character", err.Error())
	}
	return text, http.StatusOK, nil
}

// bodyError says why a body could not be read, of which read bytes were; its header said how long it is, or -1.
func bodyError(err error, length int64, read int, packed bool) (int, error) {
	if _, tooLong := errors.AsType[*http.MaxBytesError](err); tooLong {
		size := "over " + byteCount(maxBodyBytes)
		if length >= 0 && !packed {
			size = fmt.Sprintf("%d bytes", length)
		}
		return http.StatusRequestEntityTooLarge, invalid("body", size, "at most "+byteCount(maxBodyBytes)+" (4 MiB)")
	}
	came := "cut off after " + byteCount(read)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return http.StatusBadRequest, invalid("body", came, fmt.Sprintf("a whole body within %v, sooner if many are on their way", bodyTimeout))
	case packed:
		return http.StatusBadRequest, invalid("body", came, "whole gzip, as its Content-Encoding says")
	case length >= 0:
		return http.StatusBadRequest, invalid("body", came, fmt.Sprintf("a whole body, of %d bytes as its Content-Length says", length))
	}
	return http.StatusBadRequest, invalid("body", came, "a whole body, with its end")
}
