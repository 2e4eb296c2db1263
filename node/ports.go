package node

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"

	"github.com/hashicorp/memberlist"
)

// This file has the ports that are not for clients say so. A gRPC client that is led to one learns no more than that no gRPC answers; the SDK
// then asks in HTTP, which each port answers with its name in this header and a sentence.

const portHeader = "Carillon-Port"

func portText(port, node, clients string) string {
	return fmt.Sprintf("this is the %s port of node %s; clients use %s\n", port, node, clients)
}

// portAnswer is all that a port which does not speak HTTP says to whoever does.
func portAnswer(port, node, clients string) []byte {
	return plainAnswer(port, portText(port, node, clients))
}

func plainAnswer(port, text string) []byte {
	return fmt.Appendf(nil, "HTTP/1.1 %d Misdirected Request\r\n%s: %s\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s",
		http.StatusMisdirectedRequest, portHeader, port, len(text), text)
}

// gossipPort is memberlist's transport with an answer for who speaks HTTP to it.
type gossipPort struct {
	*memberlist.NetTransport
	answer  []byte
	streams chan net.Conn
	stop    chan struct{}
	once    sync.Once // closes stop
	running sync.WaitGroup
}

func newGossipPort(c *memberlist.Config, answer []byte) (*gossipPort, error) {
	inner, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{BindAddrs: []string{c.BindAddr}, BindPort: c.BindPort, Logger: c.Logger})
	if err != nil {
		return nil, err
	}
	p := &gossipPort{NetTransport: inner, answer: answer, streams: make(chan net.Conn), stop: make(chan struct{})}
	p.running.Go(p.run)
	return p, nil
}

func (p *gossipPort) run() {
	for {
		select {
		case conn := <-p.NetTransport.StreamCh():
			select {
			case p.streams <- &gossipConn{Conn: conn, answer: p.answer}:
			case <-p.stop:
				_ = conn.Close()
				return
			}
		case <-p.stop:
			return
		}
	}
}

func (p *gossipPort) StreamCh() <-chan net.Conn { return p.streams }

// Shutdown implements memberlist.Transport. What has come is passed on until no more can: the listener waits for that.
func (p *gossipPort) Shutdown() error {
	err := p.NetTransport.Shutdown()
	p.once.Do(func() { close(p.stop) })
	p.running.Wait()
	return err
}

// gossipConn answers if what comes first is HTTP. The goroutine that reads touches it alone.
type gossipConn struct {
	net.Conn
	answer []byte // nil when something has come
}

func (c *gossipConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && c.answer != nil {
		if b[0] >= 'A' && b[0] <= 'Z' { // no message of memberlist begins so
			_, _ = c.Conn.Write(c.answer)
			return 0, io.EOF
		}
		c.answer = nil
	}
	return n, err
}
