package peer

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/time/rate"
)

// A snapshot has a connection of its own: after the handshake the leader sends one Install frame, then data frames
// until the size is reached. Towards the end the follower sends a Progress frame now and then, and at last the
// response. Each side gives up when the other makes no progress for SnapshotStall. Nothing bounds the whole.

// sendSnapshot is the leader's side.
func (g *groupTransport) sendSnapshot(
	node string, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	m := g.mux
	ctx, cancel := context.WithCancelCause(g.ctx)
	defer cancel(nil)
	stopWatching := context.AfterFunc(m.context(), func() { cancel(ErrClosed) })
	defer stopWatching()
	slots := m.snapshotSlots
	if args.Size > m.config.LargeSnapshot {
		slots = m.largeSlots
	}
	select {
	case slots <- struct{}{}:
	case <-ctx.Done():
		return &CallError{Node: node, Err: context.Cause(ctx)}
	}
	release := sync.OnceFunc(func() { <-slots })
	defer release()
	dctx, done := context.WithTimeout(ctx, m.config.DialTimeout)
	defer done()
	nc, br, _, err := m.dial(dctx, kindSnapshot, node, "")
	if err != nil {
		return &CallError{Node: node, Err: err}
	}
	defer func() { _ = nc.Close() }()
	defer closeOnCancel(ctx, nc)()
	s := &snapshotSender{mux: m, nc: nc, in: reassemblerOf(br, m.config.MaxMessage), group: g.id}
	err = s.stream(ctx, args, data)
	release() // the follower may restore for long
	if errors.Is(err, errSource) {
		return &CallError{Node: node, Sent: true, Err: err}
	}
	// After a failed write the follower may still have said why.
	body, rerr := s.awaitResponse(err != nil)
	if rerr == nil {
		return g.decode(body, resp)
	}
	if err == nil {
		err = rerr
	}
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	return &CallError{Node: node, Sent: true, Err: err}
}

// errSource marks that the snapshot could not be read here.
var errSource = errors.New("read snapshot")

type snapshotSender struct {
	mux   *Mux
	nc    net.Conn
	in    *reassembler
	group uint32
}

// stream sends the request and the data.
func (s *snapshotSender) stream(ctx context.Context, args *raft.InstallSnapshotRequest, data io.Reader) error {
	request, err := encodeRaft(nil, args)
	if err != nil {
		return err
	}
	if len(request) > fragmentBytes {
		return fmt.Errorf("%w: a configuration of %d bytes", ErrTooLarge, len(request))
	}
	if err := s.write(appendFrame(nil, header{typ: typeInstall, group: s.group}, nil, request)); err != nil {
		return err
	}
	chunk := make([]byte, s.mux.snapshotRate.Burst())
	frame := make([]byte, 0, headerBytes+len(chunk))
	for left := args.Size; left > 0; {
		n, err := io.ReadFull(data, chunk[:min(left, int64(len(chunk)))])
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return fmt.Errorf("%w: %w with %d of %d bytes left", errSource, err, left-int64(n), args.Size)
		}
		if err := s.mux.snapshotRate.WaitN(ctx, n); err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		frame = appendFrame(frame[:0], header{typ: typeSnapshotData, group: s.group}, nil, chunk[:n])
		if err := s.write(frame); err != nil {
			return err
		}
		s.mux.stats.snapshotBytes.Add(uint64(n))
		left -= int64(n)
	}
	return nil
}

func (s *snapshotSender) write(frame []byte) error {
	_ = s.nc.SetWriteDeadline(now().Add(s.mux.config.SnapshotStall))
	_, err := s.nc.Write(frame)
	return stallError(err, s.mux.config.SnapshotStall)
}

// stallError turns the timeout of a socket into errStalled.
func stallError(err error, after time.Duration) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("%w for %v", errStalled, after)
	}
	return err
}

// awaitResponse waits for the response as long as the follower reports progress. If the connection is broken, it reads
// only what has arrived already.
func (s *snapshotSender) awaitResponse(broken bool) ([]byte, error) {
	end := now().Add(s.mux.config.RestoreTimeout)
	for {
		limit := now().Add(s.mux.config.SnapshotStall)
		if broken {
			limit = now().Add(s.mux.config.DialTimeout / 4)
			end = limit
		}
		if !now().Before(end) {
			return nil, fmt.Errorf("%w: no answer %v after the last byte", errStalled, s.mux.config.RestoreTimeout)
		}
		_ = s.nc.SetReadDeadline(limit)
		h, body, err := s.in.next()
		if err != nil {
			return nil, stallError(err, s.mux.config.SnapshotStall)
		}
		switch h.typ {
		case typeResponse:
			return body, nil
		case typeProgress:
		default:
			return nil, fmt.Errorf("%w: type %d on a snapshot connection", ErrBadFrame, h.typ)
		}
	}
}

// reassemblerOf goes on with a reader of the handshake.
func reassemblerOf(br *bufio.Reader, maxMessage int) *reassembler {
	return &reassembler{r: br, maxMessage: maxMessage, maxPartialBytes: maxMessage, partials: map[partialKey]*partialMessage{}}
}

// receiveSnapshot is the follower's side; it owns nc.
func (m *Mux) receiveSnapshot(ctx context.Context, nc net.Conn, br *bufio.Reader, from hello) {
	defer func() { _ = nc.Close() }()
	defer closeOnCancel(ctx, nc)()
	r := &snapshotReader{mux: m, nc: nc, in: reassemblerOf(br, m.config.MaxMessage)}
	_ = nc.SetReadDeadline(now().Add(m.config.SnapshotStall))
	h, body, err := r.in.next()
	if err == nil && h.typ != typeInstall {
		err = fmt.Errorf("%w: type %d begins a snapshot connection", ErrBadFrame, h.typ)
	}
	var command any
	if err == nil {
		command, err = decodeRaftRequest(h.typ, body)
	}
	if err != nil {
		m.snapshotFailed(from.self.node, h.group, err)
		return
	}
	r.remaining.Store(command.(*raft.InstallSnapshotRequest).Size)
	answer, err := m.install(ctx, from, h.group, r, command)
	payload := append([]byte(nil), responseOK)
	if err == nil {
		payload, err = encodeRaft(payload, answer)
	}
	if err != nil {
		m.snapshotFailed(from.self.node, h.group, err)
		payload = encodeError(nil, err)
	} else {
		m.stats.snapshotsReceived.Add(1)
	}
	_ = nc.SetWriteDeadline(now().Add(m.config.SnapshotStall))
	_, err = nc.Write(appendFrame(nil, header{typ: typeResponse, group: h.group}, nil, payload))
	if err != nil && ctx.Err() == nil {
		m.snapshotFailed(from.self.node, h.group, err)
	}
}

func (m *Mux) snapshotFailed(from string, group uint32, err error) {
	if errors.Is(err, ErrBadFrame) {
		m.stats.badFrames.Add(1)
	}
	m.log.Warn("failed to receive snapshot", "from", from, "group", group, "error", err)
}

// install hands a snapshot to Raft and waits for its response. Meanwhile it sends progress frames to the leader.
func (m *Mux) install(ctx context.Context, from hello, group uint32, r *snapshotReader, command any) (any, error) {
	own := m.config.ClusterID()
	if own == "" || own != from.self.cluster {
		return nil, m.notMember()
	}
	g := m.groupOf(group)
	if g == nil {
		return nil, m.noGroup(group)
	}
	answer := make(chan raft.RPCResponse, 1)
	rpc := raft.RPC{Command: command, Reader: r, RespChan: answer}
	consumer := (chan<- raft.RPC)(g.consumer)
	tick := time.NewTicker(m.config.SnapshotStall / 4)
	defer tick.Stop()
	progress := appendFrame(nil, header{typ: typeProgress, group: group}, nil, nil)
	for {
		select {
		case consumer <- rpc:
			consumer = nil
		case a := <-answer:
			return a.Response, a.Error
		case <-tick.C:
			if r.farFromEnd() {
				continue // the leader reads only after its last byte, and the frames of hours would fill the socket
			}
			_ = r.nc.SetWriteDeadline(now().Add(m.config.SnapshotStall))
			if _, err := r.nc.Write(progress); err != nil {
				_ = r.nc.Close() // so that Raft's reading ends too
				return nil, stallError(err, m.config.SnapshotStall)
			}
		case <-g.ctx.Done():
			return nil, m.noGroup(group)
		case <-ctx.Done():
			return nil, ErrClosed
		}
	}
}

// snapshotReader gives Raft the data of the frames. Touched by Raft's main loop alone once it is handed over, but
// for remaining.
type snapshotReader struct {
	mux       *Mux
	nc        net.Conn
	in        *reassembler
	remaining atomic.Int64
	chunk     []byte
	err       error
}

// Read implements io.Reader; it ends with io.EOF after the size that was announced.
func (r *snapshotReader) Read(p []byte) (int, error) {
	for len(r.chunk) == 0 {
		if r.err == nil && r.remaining.Load() == 0 {
			r.err = io.EOF
		}
		if r.err != nil {
			return 0, r.err
		}
		r.fill()
	}
	n := copy(p, r.chunk)
	r.chunk = r.chunk[n:]
	return n, nil
}

// WriteTo implements io.WriterTo. Raft copies the rest of a snapshot that it refuses to io.Discard, for transports that
// use the connection again. This one does not, so a large rest is not waited for.
func (r *snapshotReader) WriteTo(w io.Writer) (int64, error) {
	if w == io.Discard && r.farFromEnd() {
		return 0, nil
	}
	return io.Copy(w, struct{ io.Reader }{r})
}

func (r *snapshotReader) farFromEnd() bool { return r.remaining.Load() > r.mux.config.LargeSnapshot }

func (r *snapshotReader) fill() {
	_ = r.nc.SetReadDeadline(now().Add(r.mux.config.SnapshotStall))
	h, body, err := r.in.next()
	switch {
	case errors.Is(err, io.EOF):
		r.err = fmt.Errorf("snapshot ends with %d bytes to come: %w", r.remaining.Load(), io.ErrUnexpectedEOF)
	case err != nil:
		r.err = stallError(err, r.mux.config.SnapshotStall)
	case h.typ != typeSnapshotData || len(body) == 0 || int64(len(body)) > r.remaining.Load():
		r.err = fmt.Errorf("%w: type %d of %d bytes in a snapshot", ErrBadFrame, h.typ, len(body))
	default:
		r.chunk = body
		r.remaining.Add(-int64(len(body)))
	}
}

// newSnapshotLimiter paces all snapshots that a node sends. Its burst is the size of one data frame: an eighth of a
// second's worth, and at most a fragment.
func newSnapshotLimiter(bytesPerSecond int) *rate.Limiter {
	chunk := min(max(bytesPerSecond/8, 4<<10), fragmentBytes)
	return rate.NewLimiter(rate.Limit(bytesPerSecond), chunk)
}
