package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/auth"
	"github.com/carillon-timers/carillon/transport/convert"
	"github.com/carillon-timers/carillon/transport/hub"
	"github.com/carillon-timers/carillon/transport/internal/roster"
)

// A Work stream carries credits, acks and lease extensions from a worker, and deliveries to it.
//
//	work.go          the stream's life, and the reader
//	work_send.go     the sender
//	work_settle.go   acks, nacks and lease extensions on their way to the shards
//	work_release.go  what becomes of unacknowledged deliveries when the stream ends
//	work_relay.go    streams that are passed on to another node

// sendTimeout is how often a stream is checked for a Send that is stuck. It ends after one to two such intervals.
const sendTimeout = 60 * time.Second

const (
	// leavingHeader tells the worker that this node understands WorkRequest.leaving.
	leavingHeader = "carillon-leaving"
	// leasesTrailer with the value leasesKept tells the worker that it keeps its deliveries and may ack them elsewhere.
	leasesTrailer = "carillon-leases"
	leasesKept    = "kept"
)

var (
	errWorkerStalled = fmt.Errorf("%w: the stream was ended because its worker does not read", shard.ErrUnavailable)
	errReplaced      = fmt.Errorf("%w: its worker has replaced the stream by one through another node", shard.ErrUnavailable)
	// errWorkerDone ends a stream with the status OK.
	errWorkerDone = errors.New("the worker has closed its side")
)

// workStream is the server's side of a Work call.
type workStream = grpc.BidiStreamingServer[carillonv1.WorkRequest, carillonv1.WorkResponse]

// work is one Work stream.
type work struct {
	// Set before sharing.
	server *Server
	stream workStream
	secret string
	// canKeepLeases is true if the worker goes on with its deliveries after the stream has ended.
	canKeepLeases bool
	// ctx ends with the stream. finish ends it at once; the first cause counts.
	ctx    context.Context
	finish context.CancelCauseFunc
	// backlogShrunk holds a signal for the reader when unsettled or extending has decreased.
	backlogShrunk chan struct{}

	// Set by the reader, before the sender starts. sub is written under mu, because drain may read it earlier.
	worker string
	sub    *hub.Subscriber
	visit  *roster.Visit

	// Touched by the sender alone. slots are the messages that it reuses, and slotList points to them. unsent is what it
	// could not send, and is read after it has returned.
	slots    [hub.MaxTake]carillonv1.Delivery
	slotList [hub.MaxTake]*carillonv1.Delivery
	unsent   []executor.Delivery

	// sendCount is incremented before and after each Send, so it is odd during one.
	sendCount  atomic.Uint64
	goroutines sync.WaitGroup

	mu sync.Mutex
	// The fields below are guarded by mu.

	// draining is why nothing more is taken. The stream ends with it once its acks are settled.
	draining error
	// inFlight has the lease end of each delivery that was taken and not acknowledged.
	inFlight map[raftfsm.Token]int64
	// settlements and extensions were read and wait for a call to their shard.
	settlements shardBatches[settlement]
	extensions  shardBatches[extension]
	// settled waits to be sent.
	settled []*carillonv1.Settled
	// unsettled counts the settlements that were read and whose outcome is not sent yet.
	unsettled int
	// extending counts the extensions that were read and are not made yet.
	extending int
	// batchers counts the goroutines that work off settlements and extensions.
	batchers int
}

func (d *deliveryService) Work(stream workStream) error {
	s := d.server
	workers := s.count(&s.counts.Workers, 1)
	defer s.count(&s.counts.Workers, -1)
	if workers > maxWorkers {
		s.count(&s.counts.RefusedWorkers, 1)
		return &shard.OverloadedError{Limit: fmt.Sprintf("%d Work streams of a node", maxWorkers), RetryAfter: HeartbeatLimit}
	}
	node := header(stream.Context(), carillonv1.HeaderNode)
	if node != "" && node != s.config.Node && s.config.Tunnel != nil {
		return s.relay(stream, node)
	}
	w := newWork(s, stream)
	unregister := s.registerStream(w)
	defer unregister()
	return w.run()
}

func newWork(s *Server, stream workStream) *work {
	w := &work{
		server:        s,
		stream:        stream,
		secret:        secretOf(stream.Context()),
		canKeepLeases: !isFirstSDK(stream.Context()),
		backlogShrunk: make(chan struct{}, 1),
		inFlight:      make(map[raftfsm.Token]int64),
		settlements:   make(shardBatches[settlement]),
		extensions:    make(shardBatches[extension]),
	}
	w.ctx, w.finish = context.WithCancelCause(stream.Context())
	return w
}

// isFirstSDK recognizes the first versions of the Go SDK, whose user agent has no version number. When a stream ends,
// they drop the deliveries that they have not begun.
func isFirstSDK(ctx context.Context) bool {
	return strings.HasPrefix(header(ctx, "user-agent"), "carillon-go ")
}

// registerStream makes a stream known under its name, and ends the stream that it replaces. What was sent on the old
// one is lost, and keep-alive would take 13 s to find that out.
func (s *Server) registerStream(w *work) (unregister func()) {
	if old, ok := s.namedStreams.Load(header(w.ctx, carillonv1.HeaderReplaces)); ok {
		old.(*work).finish(errReplaced)
	}
	name := header(w.ctx, carillonv1.HeaderStream)
	if name != "" {
		s.namedStreams.Store(name, w)
	}
	return func() { s.namedStreams.CompareAndDelete(name, w) }
}

// run starts the stream's goroutines and returns when the stream must end. It does not wait for them, because only its
// return frees a reader or a sender that is blocked in gRPC.
func (w *work) run() error {
	s := w.server
	w.spawn(w.readLoop)
	s.goroutines.Go(func() {
		w.goroutines.Wait()
		_ = s.recoverPanic("Work: release", w.releaseInFlight) // after a panic, which is logged, the leases just end
	})

	stallCheck := time.NewTicker(sendTimeout)
	defer stallCheck.Stop()
	var lastSendCount uint64
	stopping := s.stopping.Done()
	var drainDeadline <-chan time.Time
	for {
		select {
		case <-w.ctx.Done():
			return w.endStatus()
		case <-stopping:
			stopping = nil
			w.drain(apierr.ErrStopping)
			drainDeadline = time.After(s.config.StopTimeout / 2)
		case <-drainDeadline:
			w.finish(apierr.ErrStopping)
		case <-stallCheck.C:
			sendCount := w.sendCount.Load()
			if sendCount%2 == 1 && sendCount == lastSendCount {
				s.count(&s.counts.StalledStreams, 1)
				w.finish(errWorkerStalled)
			}
			lastSendCount = sendCount
		}
	}
}

// endStatus returns the error of a stream that has ended, and sets its trailer.
func (w *work) endStatus() error {
	err := context.Cause(w.ctx)
	if err == errWorkerDone {
		return nil
	}
	if w.keepsLeases(err) {
		w.stream.SetTrailer(metadata.Pairs(leasesTrailer, leasesKept))
	}
	return err
}

// keepsLeases reports whether the worker keeps its deliveries if the stream ends with an error. It does if it can ack
// them afterwards: at another node, or with a fresh token.
func (w *work) keepsLeases(end error) bool {
	denial, denied := errors.AsType[*auth.Error](end)
	tokenExpired := denied && denial.Reason == carillonv1.ReasonTokenExpired
	return w.canKeepLeases && (end == apierr.ErrStopping || tokenExpired)
}

// spawn starts a goroutine of the stream. Its error ends the stream.
func (w *work) spawn(f func() error) {
	w.goroutines.Go(func() {
		if err := w.server.recoverPanic("Work", f); err != nil {
			w.finish(err)
		}
	})
}

// drain ends the stream gracefully: nothing more is taken, and the acks that were read are settled first.
func (w *work) drain(reason error) {
	w.mu.Lock()
	sub := w.sub
	if w.draining == nil {
		w.draining = reason
	}
	w.mu.Unlock()
	if sub == nil { // the first message has not come, so there is no sender to end the stream
		w.finish(reason)
		return
	}
	w.server.hub.Unsubscribe(sub)
	sub.Signal()
}

// readLoop handles the worker's messages until the stream ends or the worker closes its side.
func (w *work) readLoop() error {
	msg, err := w.stream.Recv()
	if err != nil && !errors.Is(err, io.EOF) { // without a message, subscribe reports the missing start
		return err
	}
	if err := w.subscribe(msg.GetStart()); err != nil {
		return err
	}
	for {
		if err := w.handleMessage(msg); err != nil {
			return err
		}
		if !w.awaitBacklog() {
			return nil
		}
		msg, err = w.stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			w.drain(errWorkerDone)
			return nil
		case err != nil:
			return err
		case msg.Start != nil:
			return apierr.InvalidBecause("start", "(set)", "only in the first message")
		}
	}
}

// subscribe subscribes to the queue that the first message names, and starts the sender.
func (w *work) subscribe(start *carillonv1.WorkStart) error {
	if err := convert.CheckWorkStart(start); err != nil {
		return err
	}
	if err := auth.GrantOf(w.ctx).Covers(subjectOf(start)); err != nil {
		return err
	}
	if err := w.stream.SetHeader(metadata.Pairs(leavingHeader, "1")); err != nil {
		return err
	}
	w.worker = start.Worker
	if from, ok := peer.FromContext(w.ctx); ok && w.worker == "" {
		w.worker = from.Addr.String()
	}
	sub := w.server.hub.Subscribe(executor.Queue{Namespace: convert.Namespace(start.Namespace), Name: start.Queue})
	w.mu.Lock()
	w.sub = sub
	draining := w.draining != nil
	w.mu.Unlock()
	if draining {
		w.server.hub.Unsubscribe(sub)
	}
	worker := rosterWorker(w.ctx, start.Worker, sub.Queue().Namespace)
	w.visit = w.server.roster.Begin(worker, start.Queue)
	context.AfterFunc(w.ctx, w.visit.End)
	w.spawn(w.sendLoop)
	return nil
}

// handleMessage handles the acks of a message before its credits, so that they count against MaxCredits no longer.
func (w *work) handleMessage(msg *carillonv1.WorkRequest) error {
	if err := convert.CheckWork(msg); err != nil {
		return err
	}
	if err := w.queueExtensions(msg.Extends); err != nil {
		return err
	}
	w.queueSettlements(w.parseSettlements(msg))
	if msg.Leaving {
		w.server.hub.Withdraw(w.sub)
	}
	if msg.Credits == 0 {
		return nil
	}
	credits := int(msg.Credits)
	if total := w.outstandingWith(credits); total > convert.MaxCredits {
		return apierr.Invalid("credits", fmt.Sprintf("%d (%d outstanding with them)", credits, total),
			fmt.Sprintf("at most %d outstanding: not used, or delivered and not answered", convert.MaxCredits))
	}
	w.server.hub.Grant(w.sub, credits)
	return nil
}

// outstandingWith returns how many credits and deliveries the stream would have outstanding with more credits.
//
// A delivery whose lease has ended does not count, because its ack would come too late. A delivery must not count
// twice, as a credit and as in flight, or a worker that keeps to the limit would be ended. Holding mu prevents that: a
// delivery that is taken meanwhile cannot enter inFlight.
func (w *work) outstandingWith(credits int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	total := len(w.inFlight) + w.server.hub.Outstanding(w.sub) + credits
	if total <= convert.MaxCredits {
		return total
	}
	now := w.server.config.Now().UnixMilli()
	maps.DeleteFunc(w.inFlight, func(_ raftfsm.Token, leaseEnd int64) bool { return leaseEnd < now })
	return len(w.inFlight) + w.server.hub.Outstanding(w.sub) + credits
}
