package local

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
)

// Proxies stand in front of the peer ports of a cluster. The nodes are told to reach each other through them, so that
// one can be isolated from the others while all processes live. It takes no root and no firewall.
type Proxies struct {
	waiter sync.WaitGroup // what accepts, and two goroutines for each connection

	mu        sync.Mutex
	listeners map[*Node]net.Listener // guarded by mu; nil while the proxy is closed
	addrs     map[*Node]string       // set before sharing
	isolated  string                 // guarded by mu; the node that is isolated from the others, "" if none
	pair      [2]string              // guarded by mu; two nodes that are cut from each other alone
	open      map[*link]bool         // guarded by mu
}

// link is a connection through a proxy.
type link struct {
	from, to string
	in, out  *net.TCPConn
}

// reset ends it as a firewall would that rejects.
func (p *link) reset() {
	for _, c := range []*net.TCPConn{p.in, p.out} {
		_ = c.SetLinger(0) // fails if it has ended
		_ = c.Close()
	}
}

// AddProxies puts a proxy in front of each node that is not started yet. Stop closes them.
func (c *Cluster) AddProxies() error {
	c.Proxies = &Proxies{listeners: map[*Node]net.Listener{}, addrs: map[*Node]string{}, open: map[*link]bool{}}
	ports, err := FreePorts(len(c.Nodes))
	if err != nil {
		return err
	}
	for i, n := range c.Nodes {
		c.Proxies.addrs[n] = fmt.Sprintf("127.0.0.1:%d", ports[i])
		n.Args = append(n.Args, "--advertise-peer", c.Proxies.addrs[n])
	}
	return c.Proxies.Heal()
}

// Isolate cuts the node off from the others: its connections are reset, the others' dials are refused, and its own are reset.
func (ps *Proxies) Isolate(name string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.isolated = name
	for n, ln := range ps.listeners {
		if n.Name == name && ln != nil {
			ps.listeners[n] = nil
			shut(ln)
		}
	}
	for p := range ps.open {
		if p.from == name || p.to == name {
			p.reset()
		}
	}
}

// Cut resets the connections between two nodes, also new ones. Both still reach the others.
func (ps *Proxies) Cut(a, b string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.pair = [2]string{a, b}
	for p := range ps.open {
		if ps.blocks(p) {
			p.reset()
		}
	}
}

// blocks reports whether a link may not be; mu is held.
func (ps *Proxies) blocks(p *link) bool {
	return ps.isolated == p.from || ps.isolated == p.to || ps.pair == [2]string{p.from, p.to} || ps.pair == [2]string{p.to, p.from}
}

// Heal ends every cut and opens all proxies.
func (ps *Proxies) Heal() error {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.isolated, ps.pair = "", [2]string{}
	for n, addr := range ps.addrs {
		if ps.listeners[n] != nil {
			continue
		}
		ln, err := net.Listen("tcp", addr)
		if err != nil {
			return fmt.Errorf("open the proxy of %s: %w", n.Name, err)
		}
		ps.listeners[n] = ln
		ps.waiter.Go(func() { ps.accept(ln, n) }) // ends with the listener
	}
	return nil
}

// Close closes all proxies for good, and waits for what went through them.
func (ps *Proxies) Close() {
	for n := range ps.addrs {
		ps.Isolate(n.Name)
	}
	ps.waiter.Wait()
}

func (ps *Proxies) accept(ln net.Listener, n *Node) {
	for {
		in, err := ln.Accept()
		if err != nil {
			return
		}
		ps.waiter.Go(func() { ps.forward(in.(*net.TCPConn), n) }) // ends with the connection
	}
}

// forward joins a connection with the node's peer port, until either ends.
func (ps *Proxies) forward(in *net.TCPConn, n *Node) {
	defer in.Close()
	from := bufio.NewReader(in)
	name, err := dialler(from)
	if err != nil {
		return
	}
	out, err := net.Dial("tcp", n.Peer)
	if err != nil {
		return
	}
	p := &link{name, n.Name, in, out.(*net.TCPConn)}
	defer p.out.Close()
	ps.mu.Lock()
	ps.open[p] = true
	if ps.blocks(p) {
		p.reset()
	}
	ps.mu.Unlock()
	defer func() {
		ps.mu.Lock()
		delete(ps.open, p)
		ps.mu.Unlock()
	}()
	ps.waiter.Go(func() { // ends with the connection
		_, _ = io.Copy(p.in, p.out) // how it ended is the nodes' business
		_, _ = p.in.Close(), p.out.Close()
	})
	_, _ = io.Copy(p.out, from) // as above
}

// dialler reads who dials, and leaves it to be read again: a connection to a peer port begins with a frame whose header of 24 bytes
// starts with the length of the rest, and that is "CRLN", 5 bytes, the cluster's ID and the node's, each behind its length.
func dialler(r *bufio.Reader) (string, error) {
	const header = 24
	b, err := r.Peek(header)
	if err != nil {
		return "", err
	}
	if b, err = r.Peek(header + int(binary.LittleEndian.Uint32(b))); err != nil {
		return "", err
	}
	b, ok := bytes.CutPrefix(b[header:], []byte("CRLN"))
	if !ok || len(b) < 5 {
		return "", errors.New("not a node's hello")
	}
	var name []byte
	for rest, i := b[5:], 0; i < 2; i++ {
		size, width := binary.Uvarint(rest)
		if width <= 0 || size > uint64(len(rest)-width) {
			return "", errors.New("a hello that is cut off")
		}
		name, rest = rest[width:width+int(size)], rest[width+int(size):]
	}
	return string(name), nil
}
