package node

import (
	"context"
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/carillon-timers/carillon/client"
)

// A load balancer chooses a node for each call. The SDK asked once which node its address leads to, and sent that
// node's stream there without naming it: the stream landed elsewhere, and that node's timers never came. Here all
// unary calls reach n1 and all streams n2, and the nodes' own addresses cannot be dialled.
func TestAWorkerBehindALoadBalancerGetsEveryTimer(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 4)
		c.startAll(2)
		n2 := c.conn("n2")
		const balancer = "127.0.0.1:1" // it is never dialled
		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			if addr != balancer {
				return nil, syscall.ECONNREFUSED
			}
			return c.network.dial(ctx, c.nodes["n1"].Addrs().Client)
		}
		streamsToN2 := func(
			ctx context.Context, desc *grpc.StreamDesc, _ *grpc.ClientConn, method string, _ grpc.Streamer, opts ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			return n2.NewStream(ctx, desc, method, opts...)
		}
		consumer := c.dial(client.Config{
			Addrs:       []string{balancer},
			DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial), grpc.WithStreamInterceptor(streamsToN2)},
		})
		came, producer := work(t, consumer, "q"), c.client()
		for i := range 40 {
			must(producer.Schedule(t.Context(), client.Timer{ID: fmt.Sprint(i), After: time.Millisecond, Queue: "q"}))
		}
		came.wait(t, "", 40)
	})
}
