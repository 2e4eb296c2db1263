package transport

import (
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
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
	calls  map[string]*gatewayCall // by path
	room   chan struct{}           // holds one for each call that runs

	transfers transfers
}

// gatewayCall is a unary method with the service that has it.
type gatewayCall struct {
	*guard
	service any
}

// Gateway serves each unary call as POST /v1/SERVICE/METHOD, both beginning in lower case ("/v1/timers/scheduleBatch").
// Request, response and errors (google.rpc.Status) are protobuf's JSON. routes.go has the short routes. It is for one listener, and
// refuses calls when the server has stopped.
func (s *Server) Gateway() http.Handler {
	g := &gateway{server: s, calls: make(map[string]*gatewayCall), room: make(chan struct{}, maxHTTPCalls)}
	for desc, service := range s.services() {
		name := desc.ServiceName[strings.LastIndexByte(desc.ServiceName, '.')+1:]
		for _, m := range desc.Methods {
			path := "/v1/" + lowerFirst(name) + "/" + lowerFirst(m.MethodName)
			g.calls[path] = &gatewayCall{guard: s.newGuard(fullMethod(desc, m), m.Handler), service: service}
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
	text = append(showEmpty(r, message, text), '\n')
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(text)))
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	conn := http.NewResponseController(w)
	t := g.transfers.begin(len(text), conn.SetWriteDeadline)
	defer t.end()
	w.WriteHeader(code)
	_, err = w.Write(text)
	if taken, ok := message.(*carillonv1.ReceiveResponse); ok && (err != nil || conn.Flush() != nil) {
		g.server.unreceive(taken.Deliveries)
	}
}

// serve finds the call that a request means, and gives its answer.
func (g *gateway) serve(w http.ResponseWriter, r *http.Request) (code int, answer proto.Message) {
	w.Header().Set("Connection", "close") // what is refused before its body is read is not read to its end
	route, short := shortRouteOf(r)
	if !short {
		route = longRoute(r.URL.Path)
	}
	switch {
	case g.calls[route.call] == nil:
		return http.StatusNotFound, status.Newf(codes.Unimplemented, "no such call: %s %s; a timer is made by %s, and /openapi.json lists all calls",
			r.Method, show(r.URL.Path), putExample).Proto()
	case !short && r.Method != http.MethodPost:
		w.Header().Set("Allow", http.MethodPost)
		return http.StatusMethodNotAllowed, status.New(codes.Unimplemented, "this call is made with POST, as "+route.example).Proto()
	case mayBeForm(r):
		return http.StatusUnsupportedMediaType, StatusOf(invalid("Content-Type", show(r.Header.Get("Content-Type")), "from a browser it must be application/json")).Proto()
	case g.server.stopping.Err() != nil:
		return refuse(w, errStopping)
	}
	method := g.calls[route.call].method
	ctx, err := g.server.checkCaller(contextOf(r), method)
	if err != nil {
		return refuse(w, g.server.refuseCall(ctx, method, err))
	}
	body, code, err := g.readBody(w, r)
	if err != nil {
		return code, StatusOf(err).Proto()
	}
	w.Header().Del("Connection")
	if answer, err = g.call(ctx, route, r, body); err != nil {
		return refuse(w, route.explain(err, body))
	}
	if got, ok := answer.(*carillonv1.GetResponse); ok && short {
		answer = got.Timer
	}
	return http.StatusOK, answer
}

// mayBeForm says that a browser has sent what it would send for any site's page without asking. Other programs need not say that a body is JSON.
func mayBeForm(r *http.Request) bool {
	kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")) // what cannot be read is no JSON
	browser := r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != ""
	return browser && r.Method == http.MethodPost && kind != "application/json"
}

// call makes the call if there is room for one more. Receive, which waits, has a limit of its own once it is decoded.
func (g *gateway) call(ctx context.Context, route route, r *http.Request, body []byte) (proto.Message, error) {
	select {
	case g.room <- struct{}{}:
	default:
		g.server.count(&g.server.counts.RefusedHTTP, 1)
		return nil, &shard.OverloadedError{Limit: fmt.Sprintf("%d calls over HTTP at one time", maxHTTPCalls), RetryAfter: time.Second}
	}
	leave := sync.OnceFunc(func() { <-g.room })
	defer leave()
	var spelling warnings
	fromJSON := func(body []byte, request any) error {
		if _, waits := request.(*carillonv1.ReceiveRequest); waits {
			defer leave()
		}
		body, err := route.request(r, body)
		if err != nil {
			return err
		}
		spelling, err = readJSON(body, request, g.server.clock(body), g.server.config.Zones)
		return err
	}
	call := g.calls[route.call]
	answer, err := call.handle(call.service, ctx, func(message any) error {
		raw := message.(*rawMessage)
		raw.json, raw.fromJSON = body, fromJSON
		return nil
	}, g.server.unary)
	if err != nil {
		return nil, err
	}
	addWarnings(answer.(proto.Message), spelling)
	return answer.(proto.Message), nil
}

// showEmpty writes the empty list that protobuf's JSON leaves out, where scripts go through one.
func showEmpty(r *http.Request, message proto.Message, text []byte) []byte {
	switch m := message.(type) {
	case *carillonv1.ReceiveResponse:
		if len(m.Deliveries) == 0 {
			return []byte(`{"deliveries":[]}`)
		}
	case *carillonv1.ListResponse:
		if len(m.Timers) == 0 && r.Method == http.MethodGet {
			return fmt.Appendf(nil, `{"timers":[],"nextCursor":%q}`, m.NextCursor)
		}
	}
	return text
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
	case *carillonv1.ReceiveResponse:
		for _, d := range m.Deliveries {
			d.Text = textOf(d)
		}
	case *carillonv1.TimerStatus:
		all = append(all, m)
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
func textOf(t interface{ GetPayload() []byte }) string {
	if !utf8.Valid(t.GetPayload()) {
		return ""
	}
	return string(t.GetPayload())
}

// clock reads the instants of a request that has come.
func (s *Server) clock(body []byte) input.Clock {
	var about subject
	if s.config.TestClock != nil { // each namespace has a time of its own
		_ = json.Unmarshal(body, &about) // what is wrong with it is told when it is decoded
	}
	return input.Clock{Now: s.limits().in(about.namespace()).now, In: s.config.Zones.In}
}

// subject is where the JSON of a request names its namespace. Of a batch the first item counts.
type subject struct {
	Namespace string
	Timer     struct{ Namespace string }
	Items     []subject
}

func (s subject) namespace() string {
	if len(s.Items) > 0 {
		return s.Items[0].namespace()
	}
	return cmp.Or(s.Namespace, s.Timer.Namespace)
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
