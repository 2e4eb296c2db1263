package node

import (
	"context"
	"net"
	"net/netip"

	"github.com/hashicorp/memberlist"
)

// Simulation is what a node needs, beside the other Deps, to run in a bubble of testing/synctest. Such a node sleeps
// only on the timers of package time, and leaves the garbage collector alone.
//
// It serves Carillon's own tests, and may change with any release.
type Simulation struct {
	// Gossip opens the gossip port.
	Gossip func(addr string) (memberlist.Transport, error)
	// ResolveWebhook and DialWebhook reach the hosts of webhooks.
	ResolveWebhook func(ctx context.Context, host string) ([]netip.Addr, error)
	DialWebhook    func(ctx context.Context, network, addr string) (net.Conn, error)

	// Small values for these let a short run rotate the segments of its log, and cut the log behind a snapshot. With 0
	// they are those of a real server.
	SegmentBytes, TrailingBytes int64
}
