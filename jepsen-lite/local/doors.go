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

// Doors stand before the peer ports of a cluster: the nodes are told to reach each other through them, so that one can be parted from
// the others while all processes live. It takes no root and no firewall.
type Doors struct {
	waiter sync.WaitGroup // what accepts, and two goroutines for each connection

	mu     sync.Mutex
	doors  map[*Node]net.Listener // guarded by mu; nil while it is shut
	addrs  map[*Node]string       // set before sharing
	parted string                 // guarded by mu; the node that is parted from the others, "" if none
	pair   [2]string              // guarded by mu; two nodes that are cut from each other alone
	open   map[*passage]bool      // guarded by mu
}

// passage is a connection through a door.
type passage struct {
	from, to string
	in, out  *net.TCPConn
}

// reset ends it as a firewall would that rejects.
func (p *passage) reset() {
	for _, c := range []*net.TCPConn{p.in, p.out} {
		_ = c.SetLinger(0) // fails if it has ended
		_ = c.Close()
	}
}

// AddDoors puts a door before each node that is not started yet. Stop closes them.
func (c *Cluster) AddDoors() error {
	c.Doors = &Doors{doors: map[*Node]net.Listener{}, addrs: map[*Node]string{}, open: map[*passage]bool{}}
	ports, err := FreePorts(len(c.Nodes))
	if err != nil {
		return err
	}
	for i, n := range c.Nodes {
		c.Doors.addrs[n] = fmt.Sprintf("127.0.0.1:%d", ports[i])
		n.Args = append(n.Args, "--advertise-peer", c.Doors.addrs[n])
	}
	return c.Doors.Join()
}

// Part parts the node from the others: its connections are reset, the others' dials are refused, and its own are reset.
func (d *Doors) Part(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.parted = name
	for n, ln := range d.doors {
		if n.Name == name && ln != nil {
			d.doors[n] = nil
			shut(ln)
		}
	}
	for p := range d.open {
		if p.from == name || p.to == name {
			p.reset()
		}
	}
}

// Cut resets the connections between two nodes, also new ones. Both still reach the others.
func (d *Doors) Cut(a, b string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pair = [2]string{a, b}
	for p := range d.open {
		if d.blocks(p) {
			p.reset()
		}
	}
}

// blocks says that a passage may not be; mu is held.
func (d *Doors) blocks(p *passage) bool {
	return d.parted == p.from || d.parted == p.to || d.pair == [2]string{p.from, p.to} || d.pair == [2]string{p.to, p.from}
}

// Join opens all doors.
func (d *Doors) Join() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.parted, d.pair = "", [2]string{}
	for n, addr := range d.addrs {
		if d.doors[n] != nil {
			continue
		}
		ln, err := net.Listen("tcp", addr)
		if err != nil {
			return fmt.Errorf("open the door of %s: %w", n.Name, err)
		}
		d.doors[n] = ln
		d.waiter.Go(func() { d.accept(ln, n) }) // ends with the listener
	}
	return nil
}

// Close shuts all doors for good, and waits for what went through them.
func (d *Doors) Close() {
	for n := range d.addrs {
		d.Part(n.Name)
	}
	d.waiter.Wait()
}

func (d *Doors) accept(ln net.Listener, n *Node) {
	for {
		in, err := ln.Accept()
		if err != nil {
			return
		}
		d.waiter.Go(func() { d.pass(in.(*net.TCPConn), n) }) // ends with the connection
	}
}

// pass joins a connection with the node's peer port, until either ends.
func (d *Doors) pass(in *net.TCPConn, n *Node) {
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
	p := &passage{name, n.Name, in, out.(*net.TCPConn)}
	defer p.out.Close()
	d.mu.Lock()
	d.open[p] = true
	if d.blocks(p) {
		p.reset()
	}
	d.mu.Unlock()
	defer func() {
		d.mu.Lock()
		delete(d.open, p)
		d.mu.Unlock()
	}()
	d.waiter.Go(func() { // ends with the connection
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
