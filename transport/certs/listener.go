package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"
)

// Limits of the connections that have not finished their handshake. Beyond maxHandshakes the oldest goes, so that who is slow keeps nobody out.
const (
	handshakeTimeout = 10 * time.Second
	maxHandshakes    = 1024
	// handshakeRecord is the first byte of TLS.
	handshakeRecord = 0x16
)

// Why a connection is refused, beside what crypto/tls says.
var (
	ErrPlain = errors.New("this port needs TLS")
	ErrSlow  = fmt.Errorf("no TLS handshake within %v", handshakeTimeout)
	ErrMany  = errors.New("it is the oldest of too many connections")
)

// Port says how a listener takes connections.
type Port struct {
	// Config is asked for each handshake.
	Config func() *tls.Config
	// Refusal is what is said to a connection without TLS. If it is nil, that is accepted as it is.
	Refusal []byte
	// Refused is told of each connection that is.
	Refused func(from net.Addr, why error)
}

// Listen gives the connections of a listener when their handshake is done.
func Listen(inner net.Listener, p Port) net.Listener {
	l := &listener{Listener: inner, port: p, ready: make(chan accepted)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.threads.Go(l.accept)
	return l
}

type listener struct {
	net.Listener
	port    Port
	ready   chan accepted
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	threads sync.WaitGroup

	mu      sync.Mutex
	pending []*context.CancelCauseFunc // of the handshakes, the oldest first; guarded by mu
}

type accepted struct {
	conn net.Conn
	err  error
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case a := <-l.ready:
		return a.conn, a.err
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.cancel()
	defer l.threads.Wait()
	return l.Listener.Close()
}

// accept passes errors on, too: the caller of Accept knows how long to wait after one.
func (l *listener) accept() {
	for l.ctx.Err() == nil {
		conn, err := l.Listener.Accept()
		if err != nil {
			l.give(nil, err)
			continue
		}
		ctx, end := l.begin()
		l.threads.Go(func() {
			stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
			secure, err := l.handshake(conn)
			if !stop() {
				err = context.Cause(ctx)
			}
			if end(); err == nil && l.give(secure, nil) {
				return
			}
			if l.ctx.Err() == nil && !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) { // who only looks whether the port is open is no news
				l.port.Refused(conn.RemoteAddr(), err)
			}
			_ = conn.Close()
		})
	}
}

func (l *listener) give(conn net.Conn, err error) bool {
	select {
	case l.ready <- accepted{conn, err}:
		return true
	case <-l.ctx.Done():
		return false
	}
}

// begin is the context of one more handshake.
func (l *listener) begin() (ctx context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(l.ctx)
	slow := time.AfterFunc(handshakeTimeout, func() { cancel(ErrSlow) })
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pending = append(l.pending, &cancel); len(l.pending) > maxHandshakes {
		(*l.pending[0])(fmt.Errorf("%w: over %d in their handshake", ErrMany, maxHandshakes))
		l.pending = l.pending[1:]
	}
	return ctx, func() {
		slow.Stop()
		cancel(nil)
		l.mu.Lock()
		defer l.mu.Unlock()
		l.pending = slices.DeleteFunc(l.pending, func(other *context.CancelCauseFunc) bool { return other == &cancel })
	}
}

// handshake tells TLS from all else by what comes first. A frame of the peer port may begin with the same byte, but not go on with a version.
func (l *listener) handshake(conn net.Conn) (net.Conn, error) {
	s := &socket{Conn: conn, ahead: make([]byte, 2)}
	if _, err := io.ReadFull(conn, s.ahead); err != nil {
		return nil, err
	}
	err := ErrPlain
	switch {
	case s.ahead[0] == handshakeRecord && s.ahead[1] == tls.VersionTLS12>>8:
		secure := tls.Server(s, l.port.Config())
		if err = secure.Handshake(); err == nil {
			return secure, nil
		}
	case l.port.Refusal == nil:
		return s, nil
	default:
		_, _ = conn.Write(l.port.Refusal) // who has gone does not need it
	}
	// To close with bytes unread would reset the connection, and the other end might not read why.
	defer time.AfterFunc(time.Second, func() { _ = conn.Close() }).Stop()
	_, _ = io.Copy(io.Discard, conn)
	return nil, err
}

// socket is a connection of which something may have been read ahead.
type socket struct {
	net.Conn
	ahead []byte
}

func (s *socket) Read(b []byte) (int, error) {
	if len(s.ahead) == 0 {
		return s.Conn.Read(b)
	}
	n := copy(b, s.ahead)
	s.ahead = s.ahead[n:]
	return n, nil
}

// NetConn is what lies below, as of a tls.Conn.
func (s *socket) NetConn() net.Conn { return s.Conn }
