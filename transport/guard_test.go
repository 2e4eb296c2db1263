package transport

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/auth"
	"github.com/carillon-timers/carillon/transport/internal/admission"
	"github.com/carillon-timers/carillon/transport/internal/transfer"
)

// contractMethods are all methods of all services of the contract, so that a new one is tested without a new line here.
func contractMethods() map[string]protoreflect.MethodDescriptor {
	all := map[string]protoreflect.MethodDescriptor{}
	protoregistry.GlobalFiles.RangeFilesByPackage("carillon.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				m := service.Methods().Get(j)
				all[fmt.Sprintf("/%s/%s", service.FullName(), m.Name())] = m
			}
		}
		return true
	})
	return all
}

// authConfig has the whole contract, and takes the secrets "admin" and "none", which has no role.
func authConfig() Config {
	c := testConfig()
	c.Authenticate = func(secret string) (*auth.Grant, error) {
		if secret == "" {
			return nil, auth.ErrMissing
		}
		return &auth.Grant{Name: secret, Roles: []string{secret}, Namespaces: []string{auth.All}}, nil
	}
	c.Services = map[*grpc.ServiceDesc]any{
		&carillonv1.Cluster_ServiceDesc:   carillonv1.UnimplementedClusterServer{},
		&carillonv1.Admin_ServiceDesc:     carillonv1.UnimplementedAdminServer{},
		&carillonv1.Queues_ServiceDesc:    carillonv1.UnimplementedQueuesServer{},
		&carillonv1.Jobs_ServiceDesc:      carillonv1.UnimplementedJobsServer{},
		&carillonv1.Calendars_ServiceDesc: carillonv1.UnimplementedCalendarsServer{},
		&carillonv1.Clock_ServiceDesc:     carillonv1.UnimplementedClockServer{},
	}
	return c
}

// refusalsOf says how callers without a token, and without a role, are refused by a method.
func refusalsOf(method string) map[string]string {
	want := map[string]string{"": carillonv1.ReasonTokenMissing}
	if requirementOf(method).role != "" {
		want["none"] = carillonv1.ReasonRoleMissing
	}
	return want
}

// wireCodec sends bytes as they are, and drops the answers.
type wireCodec struct{}

func (wireCodec) Name() string                         { return "proto" }
func (wireCodec) Unmarshal(mem.BufferSlice, any) error { return nil }
func (wireCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.([]byte))}, nil
}

// begin starts a call of any kind, and sends nothing.
func (h *harness) begin(secret, method string, options ...grpc.CallOption) grpc.ClientStream {
	ctx := metadata.AppendToOutgoingContext(h.t.Context(), "authorization", secret)
	desc := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	stream, err := h.conn.NewStream(ctx, desc, method, append(options, grpc.ForceCodecV2(wireCodec{}))...)
	if err != nil {
		h.t.Fatal(err)
	}
	return stream
}

func failureOfStream(stream grpc.ClientStream) carillonv1.Failure {
	return carillonv1.FailureOf(status.Convert(stream.RecvMsg(nil)))
}

// Requests were unpacked and decoded before the token was looked at. Here none is ever sent, so a method
// that reads first never comes to its refusal.
func TestEveryMethodRefusesBeforeItReads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, authConfig(), &fakeBackend{})
		for method := range contractMethods() {
			for secret, want := range refusalsOf(method) {
				stream := h.begin(secret, method)
				synctest.Wait()
				if running := h.server.methods[method].stats().Running; running > 0 || h.server.Stats().Denied == 0 {
					t.Fatalf("%s waits for the request of %q", method, secret)
				}
				h.server.count(&h.server.counts.Denied, -1)
				if got := failureOfStream(stream); got.Reason != want {
					t.Errorf("%s with the token %q: %+v, want %s", method, secret, got, want)
				}
			}
		}
	})
}

type watchedBody struct{ read bool }

func (b *watchedBody) Read([]byte) (int, error) {
	b.read = true
	return 0, io.EOF
}

type httpRoute struct{ method, path string }

// Over HTTP the role was checked after the body had been read and decoded.
func TestEveryRouteRefusesBeforeItReads(t *testing.T) {
	t.Parallel()
	g := gatewayOf(NewServer(authConfig(), &fakeBackend{}))
	routes := map[httpRoute]string{
		{"PUT", "/v1/timers/tea"}:    carillonv1.Timers_Schedule_FullMethodName,
		{"GET", "/v1/timers/tea"}:    carillonv1.Timers_Get_FullMethodName,
		{"DELETE", "/v1/timers/tea"}: carillonv1.Timers_Cancel_FullMethodName,
		{"GET", "/v1/runs/tea"}:      carillonv1.Timers_ListRuns_FullMethodName,
		{"GET", "/v1/finished"}:      carillonv1.Timers_ListFinished_FullMethodName,
		{"GET", "/v1/timers"}:        carillonv1.Timers_List_FullMethodName,
	}
	lowerFirst := func(name protoreflect.Name) string { return strings.ToLower(string(name[:1])) + string(name[1:]) }
	for method, m := range contractMethods() {
		if !m.IsStreamingClient() && !m.IsStreamingServer() {
			routes[httpRoute{"POST", "/v1/" + lowerFirst(m.Parent().Name()) + "/" + lowerFirst(m.Name())}] = method
		}
	}
	for route, method := range routes {
		for secret, want := range refusalsOf(method) {
			body, answer := &watchedBody{}, httptest.NewRecorder()
			request := httptest.NewRequest(route.method, route.path, body)
			request.Header.Set("Authorization", secret)
			g.ServeHTTP(answer, request)
			if body.read || !strings.Contains(answer.Body.String(), want) {
				t.Errorf("%s %s with the token %q: body read %t, answer %s", route.method, route.path, secret, body.read, answer.Body)
			}
		}
	}
}

// floods makes, for each list at any depth of a message, a message of about 1 MiB in which that list has empty items.
func floods(message protoreflect.MessageDescriptor) map[string][]byte {
	all := map[string][]byte{}
	for i := range message.Fields().Len() {
		field := message.Fields().Get(i)
		tag := protowire.AppendTag(nil, field.Number(), protowire.BytesType)
		switch {
		case field.IsPacked():
			all[string(field.Name())] = protowire.AppendBytes(tag, make([]byte, 1<<20))
		case field.Cardinality() == protoreflect.Repeated:
			all[string(field.Name())] = bytes.Repeat(protowire.AppendBytes(tag, nil), 1<<19)
		}
		if field.Message() != nil {
			for name, inner := range floods(field.Message()) {
				all[string(field.Name())+"."+name] = protowire.AppendBytes(bytes.Clone(tag), inner)
			}
		}
	}
	return all
}

// allocated is how many bytes the process allocates during f. Its test must not be parallel.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// A Nack with a million empty items, 2 KB when packed, took 120 MB to refuse. No list of any request may do that, also
// not for an admin.
func TestLongListsAreRefusedOnTheWire(t *testing.T) {
	const most = 20 << 20 // both ends, with gzip's tables
	h := serve(t, authConfig(), &fakeBackend{})
	tried := 0
	for method, m := range contractMethods() {
		for list, flood := range floods(m.Input()) {
			var got carillonv1.Failure
			bytes := allocated(func() {
				stream := h.begin("admin", method, grpc.UseCompressor(gzip.Name))
				_ = stream.SendMsg(flood) // RecvMsg tells what has failed
				_ = stream.CloseSend()
				got = failureOfStream(stream)
			})
			tried++
			if got.Reason != carillonv1.ReasonInvalid || !strings.Contains(got.Metadata["value"], " items") || bytes > most {
				t.Errorf("%s, %s: %d bytes allocated for %+v", method, list, bytes, got)
			}
		}
	}
	if tried < 20 {
		t.Errorf("only %d lists were tried", tried)
	}
}

// The same in JSON, on each route.
func TestLongJSONIsRefusedBeforeDecoding(t *testing.T) {
	g := gatewayOf(NewServer(testConfig(), &fakeBackend{}))
	flood := `{"text":"\",[{\\","items":[` + strings.Repeat("{},", maxRequestItems) + `{}]}`
	for _, route := range []httpRoute{{"PUT", "/v1/timers/tea"}, {"POST", "/v1/timers/scheduleBatch"}, {"POST", "/v1/deliveries/nack"}} {
		answer := httptest.NewRecorder()
		bytes := allocated(func() {
			g.ServeHTTP(answer, httptest.NewRequest(route.method, route.path, strings.NewReader(flood)))
		})
		want := fmt.Sprintf("JSON with %d values", 2*maxRequestItems+4)
		if answer.Code != http.StatusBadRequest || !strings.Contains(answer.Body.String(), want) || bytes > 10*uint64(len(flood)) {
			t.Errorf("%s: %d bytes allocated for %d %s", route.path, bytes, answer.Code, answer.Body)
		}
	}
}

// Only batches were admitted by their size: any number of other large requests could be in memory at once. And what a
// caller has given up must leave the line without reaching the backend.
func TestLargeRequestsAreBoundedAndEndWithTheirCaller(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const payload, callers = 64 << 10, 300
		var inside atomic.Int64
		backend := &fakeBackend{onApply: func(ctx context.Context, _ *raftfsm.Command) Outcome {
			inside.Add(1)
			defer inside.Add(-1)
			<-ctx.Done()
			return Outcome{Err: ctx.Err()}
		}}
		h := serve(t, testConfig(), backend)
		request := batchOf("a", 1, payload).Items[0]
		var calls sync.WaitGroup
		start := func(count int) context.CancelFunc {
			ctx, cancel := context.WithCancel(t.Context())
			for range count {
				calls.Go(func() { _, _ = h.timers.Schedule(ctx, request) })
			}
			synctest.Wait()
			return cancel
		}
		leaveFirst, leaveLast := start(callers), start(callers)
		admitted := inside.Load()
		if admitted == 0 || int(admitted)*payload > admission.BudgetFor(0).Admitted {
			t.Errorf("%d requests of %d bytes are worked on", admitted, payload)
		}
		leaveLast()
		synctest.Wait()
		leaveFirst()
		calls.Wait()
		synctest.Wait()
		if left := h.server.writeQueue.Stats(); left.Items != 0 || left.Bytes != 0 || left.WaitingBytes != 0 {
			t.Errorf("left in admission: %+v", left)
		}
		if applied := len(backend.applied()); applied > callers || inside.Load() > 0 {
			t.Errorf("%d were applied; %d calls are left", applied, inside.Load())
		}
	})
}

// Health needs no token. Strangers that stall must neither pile up nor keep a probe out, and a watch may last.
func TestAnonymousCallsAreBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, authConfig(), &fakeBackend{})
		health := healthv1.NewHealthClient(h.conn)
		watch := h.begin("", healthv1.Health_Watch_FullMethodName)
		_ = watch.SendMsg([]byte{}) // RecvMsg tells what has failed
		_ = watch.CloseSend()
		if err := watch.RecvMsg(nil); err != nil {
			t.Fatal(err)
		}
		var stalled []grpc.ClientStream
		for range maxAnonymousCalls + 1 {
			stalled = append(stalled, h.begin("", healthv1.Health_Check_FullMethodName))
			synctest.Wait()
		}
		began := time.Now()
		if _, err := health.Check(t.Context(), &healthv1.HealthCheckRequest{}); err != nil {
			t.Errorf("a probe: %v", err)
		}
		if got := failureOfStream(stalled[0]); got.Code != codes.Canceled || time.Since(began) != 0 {
			t.Errorf("the oldest: %+v after %v", got, time.Since(began))
		}
		if got := failureOfStream(stalled[len(stalled)-1]); got.Code != codes.Canceled || time.Since(began) != transfer.Timeout {
			t.Errorf("the newest: %+v after %v", got, time.Since(began))
		}
		h.server.SetServing(true)
		if err := watch.RecvMsg(nil); err != nil {
			t.Errorf("the watch: %v", err)
		}
		_, err := health.Check(t.Context(), &healthv1.HealthCheckRequest{Service: strings.Repeat("x", 2*maxPublicRequestBytes)})
		if status.Code(err) != codes.InvalidArgument {
			t.Errorf("a large request: %v", err)
		}
	})
}

// With the header that nodes send each other, a client got past the limit on calls of Receive.
func TestOnlyNodesAskForAPart(t *testing.T) {
	t.Parallel()
	h := serve(t, testConfig(), &fakeBackend{})
	ctx := metadata.AppendToOutgoingContext(t.Context(), partHeader, partWatch)
	_, err := h.deliveries.Receive(ctx, &carillonv1.ReceiveRequest{Queue: "q"})
	if got := carillonv1.FailureOf(status.Convert(err)); got.Metadata["field"] != partHeader {
		t.Errorf("got %+v", got)
	}
}
