package node

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/carillon-timers/carillon/client"
)

// A worker is cut off from a node that is well. What that leads waited for as long as the cut lasted; it comes through
// another, with no attempt spent, and directly again afterwards.
func TestAWorkerReachesANodeThroughAnother(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := newTestCluster(t, 3), t.Context()
		c.startAll(3)
		const workerHost = "worker"
		n2 := c.network.hostsOf("n2").main
		var rejecting atomic.Bool
		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			if rejecting.Load() && strings.HasPrefix(addr, n2) {
				return nil, syscall.ECONNREFUSED
			}
			return c.network.Dialer(workerHost)(ctx, addr)
		}
		drop := func() { c.network.Cut(workerHost, n2) }
		reject := func() {
			rejecting.Store(true)
			c.network.Break(workerHost, n2)
		}
		consumer := c.dial(client.Config{
			Addrs:       []string{c.nodes["n1"].Addrs().Client},
			DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)},
		})
		came := work(t, consumer, "q")
		producer, count := c.client(), 0
		fire := func(relayed bool) {
			t.Helper()
			for range 20 {
				count++
				_, err := producer.Schedule(ctx, client.Timer{
					ID:    fmt.Sprint(count),
					After: time.Millisecond,
					Queue: "q",
					Retry: client.RetryPolicy{MaxAttempts: 1, Lease: time.Hour},
				})
				if err != nil {
					t.Fatal(err)
				}
			}
			came.wait(t, "", count)
			poller.Eventually(t, func() error {
				streams := c.nodes["n1"].server.Stats().Relayed + c.nodes["n3"].server.Stats().Relayed
				if status, err := producer.Status(ctx); err != nil || status.Pending != 0 || (streams > 0) != relayed {
					return fmt.Errorf("%d pending, %d streams relayed, %v", status.Pending, streams, err)
				}
				return nil
			})
		}
		fire(false)
		for _, cut := range []func(){drop, reject} {
			cut()
			fire(true)
			c.network.HealAll()
			rejecting.Store(false)
			fire(false)
		}
	})
}
