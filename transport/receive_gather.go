package transport

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// Taking from all nodes at once could yield more timers than the caller has asked for, and an at-most-once timer cannot
// be put back. So a gather watches all nodes at once, which takes nothing, and then takes from one node at a time. The
// cost is one round trip more than a Work stream needs, so a stream with credit gets a timer first.

const (
	// pollTimeout is how long a node that hangs can keep a caller from the timers of the other nodes.
	pollTimeout = 300 * time.Millisecond
	// rewatchInterval is how soon a node is watched that has joined, or whose watch has failed.
	rewatchInterval = 250 * time.Millisecond
	// minWaitIfReady is the least wait for a timer that was ready but could not be taken. It may need a permit that its
	// node has yet to claim.
	minWaitIfReady = 100 * time.Millisecond
)

var errPartitioned = fmt.Errorf(
	"%w: this node reaches no majority, or not every leader, and cannot tell what is due", shard.ErrUnavailable)

// gatherer is one Receive at the node that the client has called.
type gatherer struct {
	server   *Server
	request  *carillonv1.ReceiveRequest
	response carillonv1.ReceiveResponse
}

// gather takes what is ready on any node. If nothing is, it waits as long as the request asks.
func (s *Server) gather(ctx context.Context, r *carillonv1.ReceiveRequest) (*carillonv1.ReceiveResponse, error) {
	worker, err := pollingWorker(ctx, r.Namespace)
	if err != nil {
		return nil, err
	}
	group, err := s.receivers.join(r)
	if err != nil {
		s.count(&s.counts.RefusedWorkers, 1)
		return nil, err
	}
	defer s.receivers.leave(group)
	visit := s.roster.Begin(worker, r.Queues...)
	defer visit.End()
	g := &gatherer{server: s, request: r}
	wasPartitioned := s.partitioned()

	wait := requestedWait(r)
	ready, pollErr := g.poll(ctx)
	for _, node := range ready {
		wait = max(wait, minWaitIfReady)
		g.take(ctx, node)
	}
	if g.isEmpty() && wait > 0 {
		waitCtx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		err = g.waitAndTake(waitCtx, group)
	}
	switch {
	case !g.isEmpty():
		visit.Delivered(g.response.Deliveries)
		return &g.response, nil
	case err != nil:
		return nil, err
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case wasPartitioned && s.partitioned():
		return nil, errPartitioned // else the caller would stay here while its timers are due elsewhere
	}
	return &g.response, pollErr
}

func (s *Server) partitioned() bool { return s.config.Partitioned != nil && s.config.Partitioned() }

func (g *gatherer) isEmpty() bool { return len(g.response.Deliveries) == 0 }

// poll returns the nodes that have ready timers now, in random order so that none is preferred. The error says why an
// empty response would be misleading. An unreachable node is no such reason, because its shards are about to get other
// leaders.
func (g *gatherer) poll(ctx context.Context) (ready []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	nodes := g.nodes()
	responses := make([]*carillonv1.ReceiveResponse, len(nodes))
	errs := make([]error, len(nodes))
	var polls sync.WaitGroup
	for i, node := range nodes {
		polls.Go(func() { responses[i], errs[i] = g.call(ctx, node, partWatch, &carillonv1.ReceiveRequest{}) })
	}
	polls.Wait()
	for _, i := range rand.Perm(len(nodes)) {
		code := status.Code(errs[i])
		denied := code == codes.Unauthenticated || code == codes.PermissionDenied
		switch {
		case responses[i].GetReady():
			ready = append(ready, nodes[i])
		case code == codes.Unimplemented:
			err = fmt.Errorf("%w: node %s runs a version without Receive: what it leads waits until it is upgraded",
				shard.ErrUnavailable, nodes[i])
		case err == nil && (denied || nodes[i] == g.server.config.Node):
			err = errs[i]
		}
	}
	return ready, err
}

// take fills the response from one node. Once begun it outlives the caller, so that what the node has dispatched is
// known here and can be released.
func (g *gatherer) take(ctx context.Context, node string) {
	wanted := g.request.Max - int32(len(g.response.Deliveries))
	if wanted == 0 || g.response.SizeVT() >= receiveFillBytes || ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	resp, err := g.call(ctx, node, partTake, &carillonv1.ReceiveRequest{Max: wanted})
	if err != nil {
		g.server.config.Logger.Debug("failed to take deliveries from node", "node", node, "error", err)
	}
	g.response.Deliveries = append(g.response.Deliveries, resp.GetDeliveries()...)
}

// waitAndTake takes the first timers that become ready before the context ends. Only one call of a group watches at a
// time, so a timer wakes one caller, however many wait.
func (g *gatherer) waitAndTake(ctx context.Context, group *receiveGroup) error {
	_, unsubscribe := g.server.subscribeAll(g.request) // a call that waits for its turn counts as a consumer too
	select {
	case group.watcher <- struct{}{}:
		defer func() { <-group.watcher }()
	case <-ctx.Done():
	}
	unsubscribe()
	for g.isEmpty() && ctx.Err() == nil {
		node := g.watch(ctx)
		if err := g.server.reauthorize(secretOf(ctx), g.request.Namespace); err != nil {
			return err
		}
		g.take(ctx, node)
	}
	return nil
}

// watch returns the first node that reports ready timers, or "" when the context ends.
func (g *gatherer) watch(ctx context.Context) string {
	var watches sync.WaitGroup
	defer watches.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	rewatch := time.NewTicker(rewatchInterval)
	defer rewatch.Stop()
	var watched sync.Map
	ready := make(chan string)
	for {
		for _, node := range g.nodes() {
			_, running := watched.LoadOrStore(node, true)
			if running {
				continue
			}
			watches.Go(func() {
				defer watched.Delete(node)
				g.watchNode(ctx, node, ready)
			})
		}
		select {
		case node := <-ready:
			return node
		case <-rewatch.C:
		case <-ctx.Done():
			return ""
		}
	}
}

// watchNode sends a node to ready when it has ready timers.
func (g *gatherer) watchNode(ctx context.Context, node string, ready chan<- string) {
	request := &carillonv1.ReceiveRequest{Wait: durationpb.New(maxReceiveWait)}
	resp, _ := g.call(ctx, node, partWatch, request) // whatever has failed, watch tries again
	if !resp.GetReady() {
		return
	}
	select {
	case ready <- node:
	case <-ctx.Done():
	}
}

// nodes returns this node and the others that are alive.
func (g *gatherer) nodes() []string {
	config := &g.server.config
	if config.Peers == nil {
		return []string{config.Node}
	}
	return append(config.Peers(), config.Node)
}

// call has a node serve its part, with the caller's token.
func (g *gatherer) call(
	ctx context.Context, node, part string, r *carillonv1.ReceiveRequest,
) (*carillonv1.ReceiveResponse, error) {
	r.Namespace = g.request.Namespace
	r.Queues = g.request.Queues
	if node == g.server.config.Node {
		return g.server.receiveLocal(ctx, part, r)
	}
	conn, err := g.server.receivers.conn(node, g.server.dialNode)
	if err != nil {
		return nil, err
	}
	ctx = metadata.AppendToOutgoingContext(ctx, partHeader, part, "authorization", header(ctx, "authorization"))
	return carillonv1.NewDeliveriesClient(conn).Receive(ctx, r)
}

// maxReceives bounds the gathers of one node. Each has one call at a time to another node, and all of those must fit
// one connection (maxStreams).
const maxReceives = 4000

// receivers is what the gathers of one node share. Its fields are guarded by mu.
type receivers struct {
	mu     sync.Mutex
	calls  int
	groups map[string]*receiveGroup    // by key
	conns  map[string]*grpc.ClientConn // by node
	closed bool
}

// receiveGroup is the gathers that want the same queues.
type receiveGroup struct {
	// key is the namespace and the queues.
	key string
	// watcher holds an element while one of the calls watches the nodes.
	watcher chan struct{}
	calls   int // guarded by receivers.mu
}

// join counts a gather and returns its group.
func (r *receivers) join(request *carillonv1.ReceiveRequest) (*receiveGroup, error) {
	key := request.Namespace + "\x00" + strings.Join(request.Queues, "\x00")
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.calls >= maxReceives {
		limit := fmt.Sprintf("%d calls of Receive at one node", maxReceives)
		return nil, &shard.OverloadedError{Limit: limit, RetryAfter: time.Second}
	}
	if r.groups == nil {
		r.groups = map[string]*receiveGroup{}
		r.conns = map[string]*grpc.ClientConn{}
	}
	group := r.groups[key]
	if group == nil {
		group = &receiveGroup{key: key, watcher: make(chan struct{}, 1)}
		r.groups[key] = group
	}
	r.calls++
	group.calls++
	return group, nil
}

func (r *receivers) leave(group *receiveGroup) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls--
	group.calls--
	if group.calls == 0 {
		delete(r.groups, group.key)
	}
}

// conn returns the shared connection to a node. dial must not block.
func (r *receivers) conn(node string, dial func(string) (*grpc.ClientConn, error)) (*grpc.ClientConn, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil, apierr.ErrStopping
	}
	if r.conns[node] == nil {
		conn, err := dial(node)
		if err != nil {
			return nil, err
		}
		r.conns[node] = conn
	}
	return r.conns[node], nil
}

func (r *receivers) closeConns() {
	r.mu.Lock()
	conns := r.conns
	r.closed = true
	r.mu.Unlock()
	for _, conn := range conns {
		_ = conn.Close() // it fails only if it is closed already
	}
}
