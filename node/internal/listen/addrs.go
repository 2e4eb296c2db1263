package listen

import (
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/carillon-timers/carillon/node/internal/metadata"
)

// Bound returns the addresses on which the node listens.
func (p *Ports) Bound() metadata.Addrs { return p.bound }

// Advertised returns the addresses at which others reach the node.
func (p *Ports) Advertised() metadata.Addrs { return p.advertised }

// SetGossipAddr records where gossip listens, which is known late if it picks its port. Call it before sharing.
func (p *Ports) SetGossipAddr(bound string) {
	p.bound.Gossip = bound
	given := p.config.Advertise
	p.advertised = metadata.Addrs{
		Client: p.advertise(p.bound.Client, given.Client),
		Peer:   p.advertise(p.bound.Peer, given.Peer),
		Gossip: p.advertise(p.bound.Gossip, given.Gossip),
	}
	if p.bound.HTTP != "" {
		p.advertised.HTTP = p.advertise(p.bound.HTTP, given.HTTP)
	}
}

func (p *Ports) advertise(bound, given string) string {
	if given != "" {
		return given
	}
	host, port, err := net.SplitHostPort(bound)
	if err != nil {
		return bound // the configuration's check and the listener have accepted it, so this does not happen
	}
	if p.config.AdvertiseHost != "" {
		return net.JoinHostPort(p.config.AdvertiseHost, port)
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = machineIP()
	}
	return net.JoinHostPort(host, port)
}

// machineIP is the first address of this machine that others may reach, IPv4 before IPv6.
func machineIP() string {
	const loopback = "127.0.0.1"
	addrs, _ := net.InterfaceAddrs() // an error is as good as no addresses
	found := loopback
	for _, addr := range addrs {
		network, isIP := addr.(*net.IPNet)
		if !isIP || !network.IP.IsGlobalUnicast() {
			continue
		}
		if network.IP.To4() != nil {
			return network.IP.String()
		}
		if found == loopback {
			found = network.IP.String()
		}
	}
	return found
}

// BeyondLoopback lists the bound addresses that other machines may reach.
func (p *Ports) BeyondLoopback() []string {
	addrs := []string{p.bound.Client, p.bound.HTTP, p.bound.Peer, p.bound.Gossip}
	return slices.DeleteFunc(addrs, func(addr string) bool { return addr == "" || resolveHost(addr).IsLoopback() })
}

// CheckReachableFrom refuses to advertise a loopback address while one of the given gossip addresses is on another
// machine: that node would send its messages to itself. On Debian and Ubuntu this comes of advertising the machine's own
// name, which /etc/hosts maps to 127.0.1.1. The check may ask a name server.
func (p *Ports) CheckReachableFrom(others []string) error {
	c := p.config
	for _, port := range []struct{ field, bind, given, advertised string }{
		{field: "GossipAddr", bind: c.Bind.Gossip, given: c.Advertise.Gossip, advertised: p.advertised.Gossip},
		{field: "PeerAddr", bind: c.Bind.Peer, given: c.Advertise.Peer, advertised: p.advertised.Peer},
	} {
		ip := resolveHost(port.advertised)
		if !ip.IsLoopback() {
			continue
		}
		remote := slices.IndexFunc(others, isOnAnotherMachine)
		if remote < 0 {
			return nil
		}
		// Blame the setting that the address came from.
		_, number, _ := net.SplitHostPort(port.advertised) // resolveHost has split it
		field, value, example := port.field, port.bind, net.JoinHostPort(machineIP(), number)
		switch {
		case port.given != "":
			field, value = "Advertise"+port.field, port.given
		case c.AdvertiseHost != "":
			field, value, example = "AdvertiseHost", c.AdvertiseHost, machineIP()
		}
		return &ConfigError{
			Field: field,
			Value: strconv.Quote(value),
			Limit: fmt.Sprintf("it resolves to %s, so the node at %s, on another machine, would connect to itself: "+
				"give an address of this machine that others reach, such as %s", ip, others[remote], example),
		}
	}
	return nil
}

func isOnAnotherMachine(addr string) bool {
	ip := resolveHost(addr)
	if ip == nil || ip.IsLoopback() || ip.IsUnspecified() {
		return false
	}
	own, err := net.InterfaceAddrs()
	if err != nil {
		return false
	}
	return !slices.ContainsFunc(own, func(addr net.Addr) bool {
		network, isIP := addr.(*net.IPNet)
		return isIP && network.IP.Equal(ip)
	})
}

// resolveHost is the IP address of host:port as this machine sees it; nil if there is none.
func resolveHost(addr string) net.IP {
	resolved, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return nil
	}
	return resolved.IP
}
