package memnet

import (
	"bytes"
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// queuedDatagrams is how many datagrams wait for their reader; more are lost.
const queuedDatagrams = 64

// GossipPort is a port for datagrams and streams. It implements memberlist.Transport.
type GossipPort struct {
	// These are set before sharing.
	process  *Process
	listener net.Listener
	packets  chan *memberlist.Packet
	streams  chan net.Conn
	closed   context.Context
	close    context.CancelFunc

	accepting sync.WaitGroup
}

// Gossip opens a port for memberlist at an IP address. The caller must call Shutdown.
func (p *Process) Gossip(addr string) (memberlist.Transport, error) {
	listener, err := p.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	g := &GossipPort{
		process:  p,
		listener: listener,
		packets:  make(chan *memberlist.Packet, queuedDatagrams),
		streams:  make(chan net.Conn),
	}
	g.closed, g.close = context.WithCancel(context.Background())
	p.n.mu.Lock()
	defer p.n.mu.Unlock()
	if !p.dead() {
		p.n.gossips[listener.Addr().String()] = g
	}
	g.accepting.Go(g.accept)
	return g, nil
}

func (g *GossipPort) accept() {
	for {
		conn, err := g.listener.Accept()
		if err != nil {
			return
		}
		select {
		case g.streams <- conn:
		case <-g.closed.Done():
			_ = conn.Close() // it never fails
		}
	}
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (g *GossipPort) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	if port == 0 {
		port = g.listener.Addr().(*net.TCPAddr).Port
	}
	return net.ParseIP(ip).To4(), port, nil
}

// WriteTo implements memberlist.Transport. As with UDP, the sender does not learn of a loss.
func (g *GossipPort) WriteTo(datagram []byte, addr string) (time.Time, error) {
	n, way := g.process.n, link{g.process.host, hostOf(addr)}
	n.mu.Lock()
	defer n.mu.Unlock()
	receiver := n.gossips[addr]
	blocked := n.held(way) || n.isolated[way.from] || n.isolated[way.to]
	if receiver == nil || blocked || g.process.dead() || rand.Float64() < n.loss[way] {
		return now(), nil
	}
	packet := &memberlist.Packet{Buf: bytes.Clone(datagram), From: g.listener.Addr()}
	time.AfterFunc(n.delay[way], func() {
		packet.Timestamp = now()
		select {
		case receiver.packets <- packet:
		default:
		}
	})
	return now(), nil
}

// PacketCh implements memberlist.Transport.
func (g *GossipPort) PacketCh() <-chan *memberlist.Packet { return g.packets }

// DialTimeout implements memberlist.Transport.
func (g *GossipPort) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return g.process.Dial(ctx, addr)
}

// StreamCh implements memberlist.Transport.
func (g *GossipPort) StreamCh() <-chan net.Conn { return g.streams }

// Shutdown implements memberlist.Transport.
func (g *GossipPort) Shutdown() error {
	n, addr := g.process.n, g.listener.Addr().String()
	n.mu.Lock()
	if n.gossips[addr] == g {
		delete(n.gossips, addr)
	}
	n.mu.Unlock()
	g.close()
	err := g.listener.Close()
	g.accepting.Wait()
	return err
}
