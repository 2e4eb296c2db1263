package webhook

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// maxAddrs bounds the addresses of a name that are tried, each dialStagger after the one before.
	maxAddrs    = 8
	dialStagger = 250 * time.Millisecond
)

// dialError says in which phase a connection failed.
type dialError struct {
	outcome Outcome
	error
}

func (e *dialError) Unwrap() error { return e.error }

// dial is the DialContext of http.Transport. It resolves the name once and dials the addresses that it has checked, so
// that DNS cannot answer differently in between. It has its own timeout, because the transport goes on dialling after
// the request has ended.
func (p *Poster) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	defer context.AfterFunc(p.posting, cancel)()
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, &dialError{Unconnected, err}
	}
	addrs, err := p.addrs(ctx, host)
	if err != nil {
		return nil, err
	}
	conn, err := p.race(ctx, network, addrs, port)
	if err != nil {
		return nil, &dialError{Unconnected, err}
	}
	return conn, nil
}

// addrs are the addresses of a host that may be dialled.
func (p *Poster) addrs(ctx context.Context, host string) ([]netip.Addr, error) {
	policy := p.config.Policy
	if addr, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{addr}, policy.CheckAddr(addr)
	}
	name, rule := hostName(host)
	if rule != "" {
		return nil, &dialError{Unresolved, errors.New(rule)}
	}
	all, err := p.config.Resolve(ctx, host)
	if err == nil && len(all) == 0 {
		err = fmt.Errorf("%s has no address", name)
	}
	if err != nil {
		return nil, &dialError{Unresolved, err}
	}
	var fit []netip.Addr
	for _, addr := range all {
		addr = addr.Unmap()
		if refused := policy.CheckAddr(addr); refused != nil && !policy.allowsHost(name) {
			err = fmt.Errorf("%s: %w", name, refused)
			continue
		}
		fit = append(fit, addr)
	}
	if len(fit) == 0 {
		return nil, err
	}
	return fit[:min(len(fit), maxAddrs)], nil
}

// race dials the addresses one after the other, each as soon as the one before has failed or has taken dialStagger. The
// first that connects wins.
func (p *Poster) race(ctx context.Context, network string, addrs []netip.Addr, port string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var all sync.WaitGroup
	conns, failed := make(chan net.Conn, len(addrs)), make(chan error, len(addrs))
	// No timer here is due at once: in testing/synctest many such timers crash the race detector.
	stagger := time.NewTimer(dialStagger)
	defer stagger.Stop()
	started := 0
	dialNext := func() {
		if started == len(addrs) {
			return
		}
		addr := net.JoinHostPort(addrs[started].String(), port)
		started++
		stagger.Reset(dialStagger)
		all.Go(func() {
			if conn, err := p.config.Dial(ctx, network, addr); err != nil {
				failed <- err
			} else {
				conns <- conn
			}
		})
	}
	dialNext()
	var errs []error
	for len(errs) < len(addrs) {
		select {
		case <-stagger.C:
			dialNext()
		case err := <-failed:
			errs = append(errs, err)
			dialNext()
		case conn := <-conns:
			cancel()
			all.Wait()
			for len(conns) > 0 {
				_ = (<-conns).Close() // it came second
			}
			return conn, nil
		}
	}
	return nil, errors.Join(errs...)
}
