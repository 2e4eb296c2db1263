package transport

import (
	"context"
	"net"
	"sync"

	"google.golang.org/grpc/peer"
)

// boundedListener closes the connections beyond maxConnections at once. Only the accepting goroutine touches it.
type boundedListener struct {
	net.Listener
	server *Server
	// tunnel is true if its connections come from other nodes.
	tunnel bool
	// full is true if the last connection was refused.
	full bool
}

func (l *boundedListener) Accept() (net.Conn, error) {
	s := l.server
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		open := s.count(&s.counts.Connections, 1)
		uncount := sync.OnceFunc(func() { s.count(&s.counts.Connections, -1) })
		if open <= maxConnections {
			l.full = false
			addr := &callerAddr{Addr: conn.RemoteAddr(), tunnel: l.tunnel}
			return &countedConn{Conn: conn, uncount: uncount, addr: addr}, nil
		}
		uncount()
		s.count(&s.counts.RefusedConnections, 1)
		if !l.full { // one line for each time that the node fills up
			l.full = true
			s.config.Logger.Warn("client connection refused at the limit", "limit", maxConnections, "remote", conn.RemoteAddr())
		}
		_ = conn.Close() // nothing was sent on it
	}
}

// countedConn is a connection that counts towards maxConnections until it is closed.
type countedConn struct {
	net.Conn
	uncount func()
	addr    *callerAddr
}

func (c *countedConn) RemoteAddr() net.Addr { return c.addr }

func (c *countedConn) Close() error {
	c.uncount()
	return c.Conn.Close()
}

// callerAddr is the remote address of a connection. gRPC passes it to each call, so it also carries the state that the
// server keeps per connection.
type callerAddr struct {
	net.Addr
	// tunnel is true if the caller is another node.
	tunnel bool
	// schedules and cancels are apart so that refused schedules do not delay cancels, which free capacity.
	schedules, cancels retryGate
}

// callerAddrOf returns the address of a gRPC call's connection, or nil for a call over HTTP.
func callerAddrOf(ctx context.Context) *callerAddr {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}
	addr, _ := p.Addr.(*callerAddr)
	return addr
}

// fromNode reports whether a call came from another node, through a tunnel of the peer port.
func fromNode(ctx context.Context) bool {
	addr := callerAddrOf(ctx)
	return addr != nil && addr.tunnel
}
