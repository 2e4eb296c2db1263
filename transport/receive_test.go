package transport

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/durationpb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/auth"
	"github.com/carillon-timers/carillon/transport/hub"
	"github.com/carillon-timers/carillon/transport/internal/fixture"
)

// beside serves a node that has another, "far", at the end of a tunnel.
func beside(t *testing.T, far func(context.Context) (net.Conn, error), b Backend) *harness {
	c := testConfig()
	c.Node, c.Peers = "near", func() []string { return []string{"far"} }
	c.Tunnel = func(ctx context.Context, _ string) (net.Conn, error) { return far(ctx) }
	return serve(t, c, b)
}

// tunnel connects with the server as another node does.
func (h *harness) tunnel(ctx context.Context) (net.Conn, error) {
	pipe := bufconn.Listen(1 << 16)
	go func() { // ends with the dial below
		if conn, err := pipe.Accept(); err == nil {
			h.server.ServeTunnel(conn)
		}
	}()
	defer pipe.Close()
	return pipe.DialContext(ctx)
}

func (h *harness) receive(ctx context.Context, most int32, wait time.Duration, queues ...string) ([]*carillonv1.Delivery, error) {
	got, err := h.deliveries.Receive(ctx, &carillonv1.ReceiveRequest{Queues: queues, Max: most, Wait: durationpb.New(wait)})
	return got.GetDeliveries(), err
}

func TestReceiveTakesWhatIsAskedForAndStarvesNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		far := serve(t, testConfig(), &fakeBackend{})
		near, here, there := beside(t, far.tunnel, &fakeBackend{}), fixture.NewSource(0), fixture.NewSource(1)
		a, b := fixture.Queue("a"), fixture.Queue("b")
		here.Add(near.server.hub, a, 0, 300)
		there.Add(far.server.hub, a, 0, 300)
		there.Add(far.server.hub, b, 300, 300)
		for range 50 {
			if got, err := near.receive(t.Context(), 5, 0, "a", "b"); len(got) != 5 {
				t.Fatalf("got %d, %v; want 5", len(got), err)
			}
		}
		if x, y, z := here.Left(a), there.Left(a), there.Left(b); x+y+z != 650 || max(x, y, z) == 300 {
			t.Errorf("%d, %d and %d are left; want 650, and some taken of each", x, y, z)
		}
		if got, err := near.receive(t.Context(), 1000, 0, "a", "b"); len(got) != 650 {
			t.Errorf("got %d, %v; want all 650", len(got), err)
		}
	})
}

// However many wait, longer than other calls may take, the other node hears nothing until a timer is due, and then of
// one of them.
func TestReceiveWaitsForNextToNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		far := serve(t, testConfig(), &fakeBackend{})
		near := beside(t, far.tunnel, &fakeBackend{})
		calls := func() uint64 {
			return far.server.methods[carillonv1.Deliveries_Receive_FullMethodName].took.Snapshot().Count
		}
		var all sync.WaitGroup
		var came atomic.Int64
		for range 100 {
			all.Go(func() {
				got, err := near.receive(t.Context(), 1, 3*time.Minute, "q")
				if came.Add(int64(len(got))); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		before := calls()
		time.Sleep(2 * time.Minute)
		fixture.NewSource(0).Add(far.server.hub, fixture.Queue("q"), 0, 1)
		synctest.Wait()
		if came.Load() != 1 || calls()-before > 4 {
			t.Errorf("%d came at once, by %d calls; want 1, by at most 4", came.Load(), calls()-before)
		}
		all.Wait()
		synctest.Wait()
		if stats := far.server.hub.Stats(); stats != (hub.Stats{}) {
			t.Errorf("left behind: %+v", stats)
		}
	})
}

func TestReceiveReleasesWhenItsCallerHasGone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		far, backend, source := serve(t, testConfig(), &fakeBackend{}), &fakeBackend{}, fixture.NewSource(0)
		near := beside(t, far.tunnel, backend)
		ctx, leave := context.WithCancel(t.Context())
		source.OnTake = func() { leave(); time.Sleep(time.Millisecond) }
		source.Add(far.server.hub, fixture.Queue("q"), 0, 1)
		_, err := near.receive(ctx, 1, time.Minute, "q")
		time.Sleep(time.Second)
		if got := backend.applied(); status.Code(err) != codes.Canceled || len(got) != 1 || !got[0].GetRetry().GetReturned() {
			t.Errorf("got %v and %v; want it returned", err, got)
		}
	})
}

func TestReceiveFitsAMessage(t *testing.T) {
	t.Parallel()
	far := serve(t, testConfig(), &fakeBackend{})
	near := beside(t, far.tunnel, &fakeBackend{})
	for _, h := range []*harness{near, far} {
		source := fixture.NewSource(0)
		source.Add(h.server.hub, fixture.Queue("q"), 0, 47)
		for _, r := range source.Ready[fixture.Queue("q")] {
			r.Payload = make([]byte, raftfsm.DefaultPayloadBytes)
		}
	}
	for left := 94; left > 0; {
		got, err := near.receive(t.Context(), 1000, time.Minute, "q")
		if left -= len(got); len(got) == 0 {
			t.Fatalf("%d are left: %v", left, err)
		}
	}
}

// During an upgrade it dispatches what it can, and does not say that nothing is due where it cannot look.
func TestReceiveBesideAnOlderNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		older, ln := grpc.NewServer(), bufconn.Listen(1<<16)
		go func() { _ = older.Serve(ln) }()
		defer older.Stop()
		near := beside(t, ln.DialContext, &fakeBackend{})
		fixture.NewSource(0).Add(near.server.hub, fixture.Queue("q"), 0, 1)
		if got, err := near.receive(t.Context(), 5, time.Second, "q"); len(got) != 1 {
			t.Errorf("got %v, %v", got, err)
		}
		_, err := near.receive(t.Context(), 5, time.Second, "q")
		if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "node far") {
			t.Errorf("got %v", err)
		}
	})
}

func TestReceiveEndsWithItsTokenAndItsNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var revoked atomic.Bool
		c, source := testConfig(), fixture.NewSource(0)
		c.Authenticate = func(string) (*auth.Grant, error) {
			if revoked.Load() {
				return nil, &auth.Error{Reason: carillonv1.ReasonTokenRevoked}
			}
			return &auth.Grant{Roles: []string{auth.Work}, Namespaces: []string{auth.All}}, nil
		}
		h := serve(t, c, &fakeBackend{})
		time.AfterFunc(time.Second, func() { revoked.Store(true); source.Add(h.server.hub, fixture.Queue("q"), 0, 1) })
		_, err := h.receive(t.Context(), 1, time.Minute, "q")
		if status.Code(err) != codes.Unauthenticated || source.Left(fixture.Queue("q")) != 1 {
			t.Errorf("with a token that was revoked meanwhile: %v", err)
		}
		revoked.Store(false)
		began := time.Now()
		time.AfterFunc(time.Second, h.server.beginStop)
		if _, err := h.receive(t.Context(), 1, time.Minute, "other"); status.Code(err) != codes.Unavailable || time.Since(began) != time.Second {
			t.Errorf("at a stop: %v after %v", err, time.Since(began))
		}
	})
}

// Each shard of each node was offered the whole credit of a Receive, and what was completed beyond it stayed in memory.
func TestReceiveCompletesNoMoreThanItsMax(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		far := serve(t, testConfig(), &fakeBackend{})
		near := beside(t, far.tunnel, &fakeBackend{})
		var completed atomic.Int64
		for _, most := range []int32{1, 5, 50} {
			for shard := range uint32(16) {
				h := []*harness{near, far}[shard%2]
				h.server.hub.Ready(&fixture.AtMostOnceSource{ShardID: shard, Completed: &completed}, fixture.Queue("q"))
			}
			got, err := near.receive(t.Context(), most, 0, "q")
			if n := completed.Swap(0); len(got) != int(most) || n != int64(most) {
				t.Errorf("max %d: %d were completed and %d delivered, %v", most, n, len(got), err)
			}
		}
	})
}

// A caller that does not wait must not be told that nothing is due while due timers are being read from disk.
func TestReceiveWaitsForALoad(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h, source, queue := serve(t, testConfig(), &fakeBackend{}), fixture.NewSource(0), fixture.Queue("a")
		source.Loading = true
		h.server.hub.Ready(source, queue)
		var callers sync.WaitGroup
		for range 2 { // the second finds the load under way
			callers.Go(func() {
				if got, err := h.receive(t.Context(), 1, 0, "a"); len(got) != 1 {
					t.Errorf("got %d timers, %v; want 1", len(got), err)
				}
			})
			time.Sleep(loadWait / 3)
		}
		source.Add(h.server.hub, queue, 0, 2)
		callers.Wait()

		began := time.Now()
		got, err := h.receive(t.Context(), 1, 0, "a")
		if waited := time.Since(began); len(got) != 0 || err != nil || waited > 2*loadWait {
			t.Errorf("with a disk that hangs: got %d timers and %v after %v", len(got), err, waited)
		}
	})
}
