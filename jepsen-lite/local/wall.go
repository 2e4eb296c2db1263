package local

import (
	"context"
	"net"
	"sync"
	"syscall"
)

// Wall stands between clients and the addresses that they dial through it, as a firewall would. The zero value lets all pass.
type Wall struct {
	mu sync.Mutex
	// What follows is guarded by mu. addr is cut off; lifted is closed when that ends, and nil if connections are refused instead of held.
	addr   string
	lifted chan struct{}
	conns  []*walled
}

// Dial connects, unless the address is rejected.
func (w *Wall) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	c := &walled{Conn: conn, wall: w, addr: addr, closed: make(chan struct{})}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.addr == addr && w.lifted == nil {
		_ = conn.Close() // nothing was sent
		return nil, syscall.ECONNREFUSED
	}
	w.conns = append(w.conns, c)
	return c, nil
}

// Drop lets nothing pass to an address or from it, and tells neither end.
func (w *Wall) Drop(addr string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.addr, w.lifted = addr, make(chan struct{})
}

// Reject ends the connections to an address, and refuses new ones.
func (w *Wall) Reject(addr string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.addr = addr
	for _, c := range w.conns {
		if c.addr == addr {
			_ = c.Close() // it may have ended
		}
	}
}

// Lift ends either.
func (w *Wall) Lift() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lifted != nil {
		close(w.lifted)
	}
	w.addr, w.lifted = "", nil
}

type walled struct {
	net.Conn
	wall   *Wall
	addr   string
	closed chan struct{}
	once   sync.Once
}

// hold waits while its address is dropped.
func (c *walled) hold() {
	c.wall.mu.Lock()
	addr, lifted := c.wall.addr, c.wall.lifted
	c.wall.mu.Unlock()
	if addr == c.addr && lifted != nil {
		select {
		case <-lifted:
		case <-c.closed:
		}
	}
}

func (c *walled) Read(b []byte) (int, error) {
	defer c.hold()
	return c.Conn.Read(b)
}

func (c *walled) Write(b []byte) (int, error) {
	c.hold()
	return c.Conn.Write(b)
}

func (c *walled) Close() error {
	defer c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
