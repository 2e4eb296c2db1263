package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/convert"
	"github.com/carillon-timers/carillon/transport/internal/admission"
	"github.com/carillon-timers/carillon/transport/internal/transfer"
)

// gRPC buffers a whole message before a handler sees its size. A caller could announce 2 MiB on each of thousands of
// streams, send all but the last byte, and so fill the node's memory. gRPC has no hook between the length of a message
// and its body. The server therefore reads all messages itself, one level below RecvMsg, and counts each large one
// against a budget before it reads the body. When the budget is exceeded, the call with the oldest unfinished message
// is ended.

// frameReader is the part of gRPC's transport stream that RecvMsg uses. It is not in gRPC's public API. If an upgrade
// changes it, every test of a call fails with errNoFrameReader.
type frameReader interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
	RecvCompress() string
}

// In gRPC a message is preceded by a flag that says whether it is compressed, and by its length in four bytes.
const (
	messageHeaderBytes = 5
	flagUncompressed   = 0
	flagCompressed     = 1
)

var (
	errNoFrameReader = errors.New("read message: this version of gRPC has another transport stream")
	errCutShort      = status.Error(codes.Internal, "grpc: the stream has ended inside a message")
	errNotOneMessage = status.Error(codes.Internal, "cardinality violation: expected exactly one request message")
	errSlowMessage   = &shard.OverloadedError{
		Limit:      "a message of this call was not sent in time, or too many are being received by this node",
		RetryAfter: admission.MaxRetryAfter,
	}
)

// abortKey is the context key of the context.CancelCauseFunc that ends a call even while it is being read.
type abortKey struct{}

// makeAbortable is a tap.ServerInHandle. Only a context that is made here ends the reads and writes of a gRPC stream.
func makeAbortable(ctx context.Context, _ *tap.Info) (context.Context, error) {
	ctx, abort := context.WithCancelCause(ctx)
	return context.WithValue(ctx, abortKey{}, abort), nil
}

// abortFuncOf returns what ends a gRPC call.
func abortFuncOf(ctx context.Context) context.CancelCauseFunc {
	return ctx.Value(abortKey{}).(context.CancelCauseFunc)
}

// messageReader reads the messages of one call. One goroutine uses it at a time.
type messageReader struct {
	ctx    context.Context
	frames frameReader
	// partial tracks the large messages of all calls of this kind.
	partial *transfer.Tracker
	public  bool
	// many is true if the client may send any number of messages, and not exactly one.
	many   bool
	header [messageHeaderBytes]byte
}

func newMessageReader(ctx context.Context, method string, partial *transfer.Tracker) *messageReader {
	frames, _ := grpc.ServerTransportStreamFromContext(ctx).(frameReader)
	return &messageReader{ctx: ctx, frames: frames, partial: partial, public: isPublic(method)}
}

// read reads the next message into raw, which the caller frees even after an error. It returns io.EOF when a client
// that may send many has closed its side.
func (r *messageReader) read(raw *rawMessage) error {
	if r.frames == nil {
		return errNoFrameReader
	}
	err := r.frames.ReadMessageHeader(r.header[:])
	if err == io.EOF && !r.many {
		return errNotOneMessage
	}
	if err != nil {
		return readError(err)
	}
	flag := r.header[0]
	length := int64(binary.BigEndian.Uint32(r.header[1:]))
	if err := r.checkSize(length); err != nil {
		return err
	}
	if flag == flagUncompressed && length <= smallRequestBytes {
		return r.readBody(raw, int(length))
	}
	return r.readWithinBudget(raw, flag, int(length))
}

// readWithinBudget reads a message that is large, or that may be so once it is decompressed.
func (r *messageReader) readWithinBudget(raw *rawMessage, flag byte, length int) error {
	// The tracker may abort a transfer just as it ends. By then the call may be changing timers, so that must not count.
	var outcome sync.Once
	abort := abortFuncOf(r.ctx)
	partial := r.partial.Begin(length, func() { outcome.Do(func() { abort(errSlowMessage) }) })
	defer partial.End()
	err := r.readBody(raw, length)
	if err == nil && flag != flagUncompressed {
		err = r.decompress(raw, flag, partial)
	}
	outcome.Do(func() {})
	if context.Cause(r.ctx) == errSlowMessage {
		return errSlowMessage
	}
	return err
}

// readBody reads what follows a message's header. After a client's only message it also waits until the client has
// closed its side. Else the client could fill the stream's window with bytes that nobody reads.
func (r *messageReader) readBody(raw *rawMessage, length int) (err error) {
	raw.data, err = r.frames.Read(length)
	if err == io.EOF {
		return errCutShort
	}
	if err != nil || r.many {
		return readError(err)
	}
	switch err := r.frames.ReadMessageHeader(r.header[:]); err {
	case io.EOF:
		return nil
	case nil:
		return errNotOneMessage
	default:
		return readError(err)
	}
}

// readError gives an error of the transport a gRPC status, as RecvMsg does.
func readError(err error) error {
	if _, hasStatus := status.FromError(err); hasStatus || err == io.EOF {
		return err
	}
	if err == io.ErrUnexpectedEOF {
		return errCutShort
	}
	return status.Error(codes.Unavailable, err.Error())
}

// decompress replaces a message by its plain form, whose bytes count for its transfer.
func (r *messageReader) decompress(raw *rawMessage, flag byte, partial *transfer.Transfer) error {
	compressor := encoding.GetCompressor(r.frames.RecvCompress())
	if flag != flagCompressed || compressor == nil {
		return status.Errorf(codes.Internal, "grpc: compression flag %d does not match the stream's encoding", flag)
	}
	compressed := raw.data.Reader()
	defer compressed.Close()
	raw.free()
	plain, err := compressor.Decompress(compressed)
	if err == nil {
		plain = contextReader{ctx: r.ctx, from: io.LimitReader(plain, r.maxBytes()+1)}
		raw.data, err = mem.ReadAll(partial.Reader(plain), mem.DefaultBufferPool())
	}
	if err != nil {
		return status.Errorf(codes.Internal, "grpc: failed to decompress the received message: %v", err)
	}
	return r.checkSize(int64(raw.size()))
}

// contextReader stops reading when a call has ended.
type contextReader struct {
	ctx  context.Context
	from io.Reader
}

func (r contextReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.from.Read(p)
}

func (r *messageReader) maxBytes() int64 {
	if r.public {
		return maxPublicRequestBytes
	}
	return convert.MaxRequestBytes
}

func (r *messageReader) checkSize(bytes int64) error {
	switch limit := r.maxBytes(); {
	case bytes <= limit:
		return nil
	case r.public:
		return apierr.Invalid("request", fmt.Sprintf("%d bytes", bytes), fmt.Sprintf("at most %d bytes", limit))
	default: // as gRPC itself would answer
		return status.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", bytes, limit)
	}
}

// guardedStream is a stream whose messages are read by a messageReader, and whose context has the caller's grant.
type guardedStream struct {
	grpc.ServerStream
	ctx    context.Context
	reader *messageReader
	// onReceived is called after each message. It may be nil.
	onReceived func()
}

func (s *guardedStream) Context() context.Context { return s.ctx }

func (s *guardedStream) RecvMsg(request any) error {
	var raw rawMessage
	defer raw.free()
	if err := s.reader.read(&raw); err != nil {
		return err
	}
	if s.onReceived != nil {
		s.onReceived()
	}
	return raw.decode(request)
}
