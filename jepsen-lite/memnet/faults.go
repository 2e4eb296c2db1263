package memnet

import "time"

// change runs f under the lock and wakes everyone.
func (n *Network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	n.changed.Broadcast()
	for c := range n.conns {
		c.in.changed.Broadcast()
		c.out.changed.Broadcast()
	}
}

// held reports whether nothing gets through a link. Called with mu held.
func (n *Network) held(l link) bool {
	return n.cut[l] || n.frozen[l.from] || n.frozen[l.to] || n.off[l.from] || n.off[l.to]
}

// Cut holds back everything between two hosts: what is written waits, dials wait. Streams lose nothing, as with TCP.
func (n *Network) Cut(a, b string) {
	n.change(func() { n.cut[link{a, b}], n.cut[link{b, a}] = true, true })
}

// CutOneWay is Cut for one direction. Open streams still carry data in the other.
func (n *Network) CutOneWay(from, to string) { n.change(func() { n.cut[link{from, to}] = true }) }

// Heal undoes the cuts between two hosts.
func (n *Network) Heal(a, b string) {
	n.change(func() {
		delete(n.cut, link{a, b})
		delete(n.cut, link{b, a})
	})
}

// Isolate cuts a host off from all others that listen now.
func (n *Network) Isolate(host string) {
	n.change(func() {
		for _, l := range n.listeners {
			if l.host != host {
				n.cut[link{host, l.host}], n.cut[link{l.host, host}] = true, true
			}
		}
	})
}

// HealAll undoes every cut, Freeze, Silence, Part and Lose.
func (n *Network) HealAll() {
	n.change(func() {
		clear(n.isolated)
		clear(n.cut)
		clear(n.frozen)
		clear(n.silent)
		clear(n.loss)
	})
}

// Freeze stops a host like a suspended process: dials to it succeed, and nothing goes in or out.
func (n *Network) Freeze(host string) { n.change(func() { n.frozen[host] = true }) }

// Thaw undoes Freeze.
func (n *Network) Thaw(host string) { n.change(func() { delete(n.frozen, host) }) }

// Silence makes dials to a host wait for ever, like a firewall that drops; open connections go on.
func (n *Network) Silence(host string) { n.change(func() { n.silent[host] = true }) }

// Part parts a living host from all others, like a firewall that rejects: its connections are reset, and dials to it
// and from it are refused.
func (n *Network) Part(host string) {
	n.change(func() {
		n.isolated[host] = true
		n.reset(host)
	})
}

// Rejoin undoes Part.
func (n *Network) Rejoin(host string) { n.change(func() { delete(n.isolated, host) }) }

// reset resets the connections of a host. Called with mu held.
func (n *Network) reset(host string) {
	for c := range n.conns {
		if c.out.from == host || c.out.to == host {
			c.reset()
		}
	}
}

// Delay sets the time that each way between two hosts takes, for what is written from now on.
func (n *Network) Delay(a, b string, d time.Duration) {
	n.change(func() { n.delay[link{a, b}], n.delay[link{b, a}] = d, d })
}

// Lose drops a share of the datagrams between two hosts, from 0 to 1.
func (n *Network) Lose(a, b string, share float64) {
	n.change(func() { n.loss[link{a, b}], n.loss[link{b, a}] = share, share })
}

// Break resets all connections between two hosts; both ends see it at once.
func (n *Network) Break(a, b string) {
	n.change(func() {
		for c := range n.conns {
			if c.out.link == (link{a, b}) || c.out.link == (link{b, a}) {
				c.reset()
			}
		}
	})
}

// Kill ends a host like a process that dies: its listeners are gone, its connections are reset, and it cannot dial
// until it listens again.
func (n *Network) Kill(host string) {
	n.change(func() {
		n.endProcess(host)
		n.reset(host)
	})
}

// PowerOff is Kill without a word to the other hosts: their connections and dials hang. When the host starts again, it
// resets those connections.
func (n *Network) PowerOff(host string) {
	n.change(func() {
		n.endProcess(host)
		n.off[host] = true
		for c := range n.conns {
			c.orphaned = c.orphaned || c.out.from == host
		}
	})
}

// endProcess closes the ports of a host. Called with mu held.
func (n *Network) endProcess(host string) {
	n.dead[host] = true
	delete(n.processes, host)
	for addr, l := range n.listeners {
		if l.host == host {
			l.closed = true
			delete(n.listeners, addr)
			delete(n.gossips, addr)
		}
	}
}
