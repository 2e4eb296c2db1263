package memnet

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// now is the bubble's time.
func now() time.Time { return time.Now() }

// segment is what one Write has put in; it can be read from at.
type segment struct {
	at   time.Time
	data []byte
}

// stream is one direction of a connection. All fields are guarded by n.mu.
type stream struct {
	link
	n        *Network
	changed  *sync.Cond
	segments []segment
	bytes    int
	closed   bool  // by the writer; what is in it can still be read
	gone     bool  // the reader has closed
	err      error // reset
}

func (n *Network) newStream(l link) *stream {
	return &stream{link: l, n: n, changed: sync.NewCond(&n.mu)}
}

// wakeAt wakes those who wait for the stream.
func (s *stream) wakeAt(at time.Time) *time.Timer {
	return time.AfterFunc(time.Until(at), func() {
		s.n.mu.Lock()
		defer s.n.mu.Unlock()
		s.changed.Broadcast()
	})
}

// Conn is one end of a connection in memory.
type Conn struct {
	n             *Network
	in, out       *stream
	local, remote string
	// What follows is guarded by n.mu.
	closed      bool
	orphaned    bool // its host has lost power
	read, write deadline
}

var _ net.Conn = (*Conn)(nil)

// reset fails both ends. Called with n.mu held.
func (c *Conn) reset() {
	for _, s := range []*stream{c.in, c.out} {
		s.err = syscall.ECONNRESET
		s.changed.Broadcast()
	}
}

type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) passed() bool { return !d.at.IsZero() && !now().Before(d.at) }

// set wakes those who wait for a stream when the deadline comes.
func (d *deadline) set(s *stream, at time.Time) {
	s.n.mu.Lock()
	defer s.n.mu.Unlock()
	d.at = at
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
	if !at.IsZero() {
		d.timer = s.wakeAt(at)
	}
}

func (c *Conn) fail(op string, err error) error {
	return &net.OpError{Op: op, Net: "mem", Source: netAddr(c.local), Addr: netAddr(c.remote), Err: err}
}

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	s := c.in
	var timer *time.Timer
	for {
		switch {
		case c.closed:
			return 0, c.fail("read", net.ErrClosed)
		case c.orphaned:
			return 0, c.fail("read", syscall.ENETDOWN)
		case s.err != nil:
			return 0, c.fail("read", s.err)
		case c.read.passed():
			return 0, c.fail("read", os.ErrDeadlineExceeded)
		}
		if !c.n.held(s.link) {
			present := now()
			if len(s.segments) > 0 && !s.segments[0].at.After(present) {
				return s.take(p, present), nil
			}
			if len(s.segments) == 0 && s.closed {
				return 0, io.EOF
			}
			if len(s.segments) > 0 && timer == nil {
				timer = s.wakeAt(s.segments[0].at)
			}
		}
		s.changed.Wait()
		if timer != nil {
			timer.Stop()
			timer = nil
		}
	}
}

// take moves what has arrived into p.
func (s *stream) take(p []byte, present time.Time) int {
	n := 0
	for len(s.segments) > 0 && n < len(p) && !s.segments[0].at.After(present) {
		g := &s.segments[0]
		k := copy(p[n:], g.data)
		n += k
		if g.data = g.data[k:]; len(g.data) == 0 {
			s.segments = s.segments[1:]
		}
	}
	s.bytes -= n
	s.changed.Broadcast()
	return n
}

// Write implements net.Conn. It waits while the window is full.
func (c *Conn) Write(p []byte) (int, error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	s := c.out
	written := 0
	for {
		if err := c.writeError(); err != nil || len(p) == 0 {
			return written, err
		}
		if n := s.put(p); n > 0 {
			written += n
			p = p[n:]
			continue
		}
		s.changed.Wait()
	}
}

// TryWrite writes what there is room for, without waiting, as a socket that does not block.
func (c *Conn) TryWrite(p []byte) (int, error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if err := c.writeError(); err != nil {
		return 0, err
	}
	return c.out.put(p), nil
}

// writeError says why nothing can be written. Called with n.mu held.
func (c *Conn) writeError() error {
	switch s := c.out; {
	case c.closed:
		return c.fail("write", net.ErrClosed)
	case c.orphaned:
		return c.fail("write", syscall.ENETDOWN)
	case s.err != nil:
		return c.fail("write", s.err)
	case s.gone && !c.n.held(s.link):
		return c.fail("write", io.ErrClosedPipe)
	case c.write.passed():
		return c.fail("write", os.ErrDeadlineExceeded)
	}
	return nil
}

// put appends what there is room for.
func (s *stream) put(p []byte) int {
	room := min(windowBytes-s.bytes, len(p))
	if room <= 0 {
		return 0
	}
	at := now().Add(s.n.delay[s.link])
	s.segments = append(s.segments, segment{at: at, data: append([]byte(nil), p[:room]...)})
	s.bytes += room
	s.changed.Broadcast()
	return room
}

// Close implements net.Conn: the other end reads what was written, then the end.
func (c *Conn) Close() error {
	c.n.mu.Lock()
	c.closed, c.out.closed, c.in.gone = true, true, true
	delete(c.n.conns, c)
	c.in.changed.Broadcast()
	c.out.changed.Broadcast()
	c.n.mu.Unlock()
	return c.SetDeadline(time.Time{})
}

// LocalAddr implements net.Conn.
func (c *Conn) LocalAddr() net.Addr { return netAddr(c.local) }

// RemoteAddr implements net.Conn.
func (c *Conn) RemoteAddr() net.Addr { return netAddr(c.remote) }

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error {
	c.read.set(c.in, t)
	c.write.set(c.out, t)
	return nil
}

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.read.set(c.in, t)
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	c.write.set(c.out, t)
	return nil
}
