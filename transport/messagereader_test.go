package transport

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/status"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/convert"
	"github.com/carillon-timers/carillon/transport/internal/admission"
	"github.com/carillon-timers/carillon/transport/internal/transfer"
)

// rawClient speaks HTTP/2 by hand, because gRPC's client cannot send half of a message.
type rawClient struct {
	t      *testing.T
	framer *http2.Framer
	nextID uint32

	mu sync.Mutex
	// codes has the gRPC code of each stream that the server has ended. Guarded by mu.
	codes map[uint32]string
}

func newRawClient(t *testing.T, h *harness) *rawClient {
	t.Helper()
	conn, err := h.listener.DialContext(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	c := &rawClient{t: t, framer: http2.NewFramer(conn, conn), nextID: 1, codes: map[uint32]string{}}
	c.framer.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	go c.readTrailers()
	_, err = io.WriteString(conn, http2.ClientPreface)
	c.must(err)
	c.must(c.framer.WriteSettings())
	return c
}

func (c *rawClient) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *rawClient) readTrailers() {
	for {
		frame, err := c.framer.ReadFrame()
		if err != nil {
			return
		}
		headers, ok := frame.(*http2.MetaHeadersFrame)
		if !ok {
			continue
		}
		for _, field := range headers.Fields {
			if field.Name == "grpc-status" {
				c.mu.Lock()
				c.codes[headers.StreamID] = field.Value
				c.mu.Unlock()
			}
		}
	}
}

// announce starts a call and sends only the header of a message of so many bytes. It returns the stream's ID.
func (c *rawClient) announce(method string, size uint32) uint32 {
	id := c.nextID
	c.nextID += 2
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for _, field := range []hpack.HeaderField{
		{Name: ":method", Value: "POST"},
		{Name: ":scheme", Value: "http"},
		{Name: ":authority", Value: "node"},
		{Name: ":path", Value: method},
		{Name: "content-type", Value: "application/grpc"},
	} {
		c.must(encoder.WriteField(field))
	}
	c.must(c.framer.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block.Bytes(), EndHeaders: true}))
	c.must(c.framer.WriteData(id, false, binary.BigEndian.AppendUint32([]byte{0}, size)))
	synctest.Wait()
	return id
}

// code returns the code with which the server has ended a stream, or OK if it has not.
func (c *rawClient) code(id uint32) codes.Code {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, _ := strconv.Atoi(c.codes[id])
	return codes.Code(n)
}

// Each of any number of Work streams could make the node hold 2 MiB of an unfinished message.
func TestUnfinishedStreamMessagesAreBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, testConfig(), &fakeBackend{})
		client := newRawClient(t, h)
		const excess = 3
		var streams []uint32
		for range admission.BudgetFor(0).Waiting/convert.MaxRequestBytes + excess {
			streams = append(streams, client.announce(carillonv1.Deliveries_Work_FullMethodName, convert.MaxRequestBytes))
		}
		for i, id := range streams {
			if ended := client.code(id) == codes.ResourceExhausted; ended != (i < excess) {
				t.Errorf("stream %d has the code %v; only the oldest %d should have ended", i, client.code(id), excess)
			}
		}

		// The streams that stall keep no worker from sending a large message.
		worker := h.work("q", 0)
		acks := slices.Repeat([][]byte{make([]byte, 100)}, 100)
		worker.send(&carillonv1.WorkRequest{Acks: acks})
		worker.settled(len(acks))
	})
}

// The same held for the unary calls of a caller with a token: gRPC read them, and only whole requests were counted.
func TestUnfinishedRequestsAreBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, testConfig(), &fakeBackend{})
		client := newRawClient(t, h)
		stream := client.announce(carillonv1.Deliveries_Work_FullMethodName, convert.MaxRequestBytes)
		methods := []string{carillonv1.Timers_Schedule_FullMethodName, carillonv1.Deliveries_Ack_FullMethodName}
		const excess = 3
		var calls []uint32
		for i := range admission.BudgetFor(0).Receiving/convert.MaxRequestBytes + excess {
			calls = append(calls, client.announce(methods[i%len(methods)], convert.MaxRequestBytes))
		}
		for i, id := range calls {
			if ended := client.code(id) == codes.ResourceExhausted; ended != (i < excess) {
				t.Errorf("call %d has the code %v; only the oldest %d should have ended", i, client.code(id), excess)
			}
		}
		if got := client.code(stream); got != codes.OK {
			t.Errorf("unary calls have ended a stream with %v", got)
		}

		// The calls that stall keep no other caller from sending a large request.
		for _, compressor := range []string{encoding.Identity, "gzip"} {
			if _, err := h.timers.ScheduleBatch(t.Context(), batchOf("a", 10, 50<<10), grpc.UseCompressor(compressor)); err != nil {
				t.Errorf("with %s: %v", compressor, err)
			}
		}
	})
}

// A request that has come whole is held until its caller closes its side, so it counts until then.
func TestRequestWithoutEndIsEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, testConfig(), &fakeBackend{})
		client := newRawClient(t, h)
		const size = 2 * smallRequestBytes
		id := client.announce(carillonv1.Timers_Schedule_FullMethodName, size)
		client.must(client.framer.WriteData(id, false, make([]byte, size)))
		for range transfer.Timeout / time.Second {
			client.must(client.framer.WriteData(id, false, nil)) // for keep-alive
			time.Sleep(time.Second)
		}
		synctest.Wait()
		if got := client.code(id); got != codes.ResourceExhausted {
			t.Errorf("got %v, want %v", got, codes.ResourceExhausted)
		}
	})
}

// A caller without a token could make the node buffer 2 MiB for each call of health or reflection.
func TestAnonymousCallerCannotMakeTheNodeBuffer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, authConfig(), &fakeBackend{})
		client := newRawClient(t, h)
		for method := range h.server.methods {
			want := codes.Unauthenticated
			if strings.HasPrefix(method, "/grpc.") {
				want = codes.InvalidArgument
			}
			if got := client.code(client.announce(method, 1<<20)); got != want {
				t.Errorf("%s: got %v before the message was sent, want %v", method, got, want)
			}
		}
	})
}

func TestStalledMessageEndsItsStream(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, testConfig(), &fakeBackend{})
		client := newRawClient(t, h)
		id := client.announce(carillonv1.Deliveries_Work_FullMethodName, 2*smallRequestBytes)
		for range transfer.Timeout / time.Second {
			if got := client.code(id); got != codes.OK {
				t.Fatalf("the stream has ended early with %v", got)
			}
			client.must(client.framer.WriteData(id, false, []byte{0})) // which also satisfies keep-alive
			time.Sleep(time.Second)
		}
		synctest.Wait()
		if got := client.code(id); got != codes.ResourceExhausted {
			t.Errorf("got %v, want %v", got, codes.ResourceExhausted)
		}
	})
}

// The limit on a stream's message also holds for what comes out of decompression.
func TestStreamMessageSizeLimit(t *testing.T) {
	t.Parallel()
	h := serve(t, testConfig(), &fakeBackend{})
	for _, compressor := range []string{encoding.Identity, "gzip"} {
		for size, want := range map[int]codes.Code{
			convert.MaxRequestBytes / 2: codes.OK,
			convert.MaxRequestBytes:     codes.ResourceExhausted,
		} {
			stream, err := h.deliveries.Work(t.Context(), grpc.UseCompressor(compressor))
			if err != nil {
				t.Fatal(err)
			}
			_ = stream.Send(&carillonv1.WorkRequest{ // Recv tells what has failed
				Start: &carillonv1.WorkStart{Queue: "q"},
				Nacks: []*carillonv1.Nack{{Error: strings.Repeat("x", size)}},
			})
			if _, err := stream.Recv(); status.Code(err) != want {
				t.Errorf("%d bytes with %s: got %v, want %v", size, compressor, err, want)
			}
		}
	}
}
