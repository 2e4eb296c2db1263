package listen

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/carillon-timers/carillon/node/internal/fdlimit"
	"github.com/carillon-timers/carillon/transport/certs"
)

const (
	// A node does not start with fewer descriptors than minDescriptors, and warns below wantDescriptors.
	minDescriptors   = 192
	wantDescriptors  = 4096
	raiseLimitAdvice = "raise ulimit -n (LimitNOFILE) to 65536"
	// webhookDescriptorShare is the inverse of the share of the free descriptors that webhooks may choose to use.
	webhookDescriptorShare = 4
	// descriptorProblemLasts is how long after a refusal the node reports a problem.
	descriptorProblemLasts = time.Minute
)

// DialFunc has the signature of net.Dialer.DialContext.
type DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// limitDescriptors checks the limit of open files, and keeps clients out of the reserve.
func (p *Ports) limitDescriptors() error {
	limit := fdlimit.Limit()
	if needed := minDescriptors + p.config.ReplicaFiles; limit < needed {
		return fmt.Errorf("the limit of open files is %d, and this node needs at least %d: %s", limit, needed, raiseLimitAdvice)
	}
	reserve := fdlimit.Reserve(limit)
	p.descriptorLimit = limit
	p.descriptorCeiling = limit - reserve
	if limit < wantDescriptors {
		p.deps.Logger.Warn("open file limit is low; "+raiseLimitAdvice,
			"limit", limit,
			"max_connections", p.descriptorCeiling)
	}
	p.Client = p.guardListener("client", p.Client, p.descriptorCeiling)
	if p.HTTP != nil { // probes and scrapes must still pass when gRPC clients have taken all that they may
		p.HTTP = p.guardListener("HTTP", p.HTTP, p.descriptorCeiling+reserve/8)
	}
	return nil
}

func (p *Ports) guardListener(port string, listener net.Listener, ceiling int) net.Listener {
	guarded := &fdlimit.Listener{
		Listener: listener,
		Ceiling:  ceiling,
		Refused:  func(remote net.Addr) { p.noteDescriptorRefusal(port, remote) },
	}
	if p.config.TLS.Dir == "" { // a TLS client could not read it
		body := p.nearLimitText() + "\n"
		guarded.Answer = fmt.Appendf(nil, "HTTP/1.1 503 Service Unavailable\r\n"+
			"Retry-After: 1\r\n"+
			"Content-Type: text/plain\r\n"+
			"Content-Length: %d\r\n"+
			"Connection: close\r\n\r\n%s", len(body), body)
	}
	return guarded
}

// GuardDial keeps the connections of webhooks out of the reserve, too.
func (p *Ports) GuardDial(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil || !fdlimit.Above(conn, p.descriptorCeiling) {
			return conn, err
		}
		p.noteDescriptorRefusal("webhook", conn.RemoteAddr())
		_ = conn.Close() // nothing was sent
		return nil, fmt.Errorf("dial %s: %s", addr, p.nearLimitText())
	}
}

// WebhookDescriptors is how many connections webhooks may open by their own choice, so that clients still find room.
func (p *Ports) WebhookDescriptors() int {
	return max(0, p.descriptorCeiling-p.config.ReplicaFiles) / webhookDescriptorShare
}

// DescriptorProblem says that connections were lately refused for lack of descriptors. It is empty if none was.
func (p *Ports) DescriptorProblem() string {
	refusedAt := p.descriptorRefusedAt.Load()
	if refusedAt == nil || p.deps.Monotonic().Sub(*refusedAt) > descriptorProblemLasts {
		return ""
	}
	return p.nearLimitText()
}

func (p *Ports) nearLimitText() string {
	return fmt.Sprintf("node %s is near its limit of %d open files, and refuses new connections: %s",
		p.config.Node, p.descriptorLimit, raiseLimitAdvice)
}

func (p *Ports) noteDescriptorRefusal(port string, remote net.Addr) {
	now := p.deps.Monotonic()
	p.descriptorRefusedAt.Store(&now)
	p.NoteRefusal(port, remote, descriptorError(p.nearLimitText()))
}

// descriptorError counts as certs.ErrMany, but has a text of its own.
type descriptorError string

func (e descriptorError) Error() string { return string(e) }

func (descriptorError) Unwrap() error { return certs.ErrMany }
