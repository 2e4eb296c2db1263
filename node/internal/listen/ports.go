package listen

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/transport/certs"
)

// Config says where a node listens, and how.
type Config struct {
	Node string
	// Bind are the addresses to listen on. HTTP may be empty. Package gossip opens the gossip port.
	Bind metadata.Addrs
	// Advertise are the addresses that others are told. An empty one is made of AdvertiseHost, or else of the bound host,
	// and the bound port.
	Advertise     metadata.Addrs
	AdvertiseHost string
	TLS           TLS
	// ReplicaFiles is how many files the replicas keep open.
	ReplicaFiles int
}

// Deps are what Ports need from their environment.
type Deps struct {
	Listen    func(network, addr string) (net.Listener, error)
	Dial      func(ctx context.Context, addr string) (net.Conn, error)
	Now       func() time.Time
	Monotonic func() time.Time
	Logger    *slog.Logger
}

// ConfigError is a setting that cannot work on this machine. Field is its name in the node's configuration.
type ConfigError struct{ Field, Value, Limit string }

func (e *ConfigError) Error() string {
	return fmt.Sprintf("invalid %s %s: %s", e.Field, e.Value, e.Limit)
}

// Ports are a node's open listeners.
type Ports struct {
	// Client, Peer and HTTP accept the connections that have passed the checks. HTTP is nil if it has no address.
	Client, Peer, HTTP net.Listener

	// These are set before sharing.
	config            Config
	deps              Deps
	bound, advertised metadata.Addrs
	certs             *certs.Store        // nil without TLS
	keyring           *memberlist.Keyring // nil without TLS
	descriptorLimit   int
	descriptorCeiling int // descriptors from here on are the reserve

	descriptorRefusedAt atomic.Pointer[time.Time]
	refusals            refusals
}

// Open opens the client, peer and HTTP ports. If it fails, none stays open.
func Open(config Config, deps Deps) (*Ports, error) {
	p := &Ports{config: config, deps: deps}
	for _, step := range []func() error{p.bind, p.limitDescriptors, p.enableTLS} {
		if err := step(); err != nil {
			return nil, errors.Join(err, p.Close())
		}
	}
	return p, nil
}

func (p *Ports) bind() error {
	var err error
	p.Client, p.bound.Client, err = p.bindOne("client", p.config.Bind.Client)
	if err != nil {
		return err
	}
	p.Peer, p.bound.Peer, err = p.bindOne("peer", p.config.Bind.Peer)
	if err != nil {
		return err
	}
	if p.config.Bind.HTTP != "" {
		p.HTTP, p.bound.HTTP, err = p.bindOne("HTTP", p.config.Bind.HTTP)
		if err != nil {
			return err
		}
	}
	p.SetGossipAddr(p.config.Bind.Gossip)
	return nil
}

func (p *Ports) bindOne(port, addr string) (listener net.Listener, bound string, err error) {
	listener, err = p.deps.Listen("tcp", addr)
	if err != nil {
		return nil, "", fmt.Errorf("%s address %s: %w", port, addr, err)
	}
	return listener, listener.Addr().String(), nil
}

// Close closes the listeners of a node that does not start.
func (p *Ports) Close() error {
	var errs []error
	for _, listener := range []net.Listener{p.Client, p.Peer, p.HTTP} {
		if listener != nil {
			errs = append(errs, listener.Close())
		}
	}
	return errors.Join(errs...)
}
