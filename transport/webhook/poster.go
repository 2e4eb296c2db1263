package webhook

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/shard/histogram"
)

const (
	// maxTake bounds what is taken from one ready list at a time, so that those of one host take turns.
	maxTake = 32
	// failingAfter failures in a row to get an answer leave a host one post at a time.
	failingAfter = 3
	// sweepInterval is how often idle hosts are forgotten. hostIdleTimeout is longer than a rate needs to refill its
	// burst.
	sweepInterval   = 10 * time.Second
	hostIdleTimeout = 30 * time.Second

	maxIdleConns = 512
	// idleConnTimeout is shorter than receivers keep a connection (2 s and more), because a connection that they close
	// during a post costs an attempt.
	idleConnTimeout = time.Second
	maxHeaderBytes  = 32 << 10

	// stopShares divides StopTimeout. The last share but one is for settling, and the last for giving up.
	stopShares = 8
)

var errStopping = errors.New("the node stops")

// Poster posts due timers to their webhooks. It implements executor.Deliverer for the queues that IsQueue names.
//
// What is ready stays in the ready lists until its host has capacity: a delivery is taken when it can be posted at once.
type Poster struct {
	config    Config          // set before sharing
	transport *http.Transport // set before sharing
	bodyParts *rate.Limiter   // set before sharing; paces the reading of long bodies
	secrets   atomic.Pointer[Secrets]

	posting       context.Context         // set before sharing; of the posts
	abortPosts    context.CancelCauseFunc // ends it, with the cause errStopping
	settling      context.Context         // set before sharing; of what is settled
	abortSettling context.CancelFunc
	goroutines    sync.WaitGroup                // the posts
	took          [outcomes]histogram.Histogram // how long posts took until the end of the response

	mu sync.Mutex
	// What follows is guarded by mu.
	stopping      bool                     // nothing more is taken
	hosts         map[string]*host         // that have something, or had a while ago, by scheme, host and port
	active        int                      // what was taken and is not settled, over all hosts
	payloadBytes  int                      // the moving average of their payloads
	waitingHosts  []*host                  // that could post if active were not at its limit
	activeFailing int                      // the part of active that is for hosts that were failing
	failingHosts  []*host                  // that could post if activeFailing were not at its limit
	taking        int                      // the takes whose posts have not started yet
	postingOnce   map[*job]bool            // the posts of at-most-once timers, until they are settled
	stats         Stats                    // what is counted one by one
	logLimiters   [outcomes + 1]logLimiter // the last lines about failures; the last class is what could not be settled
}

// IsQueue reports whether a queue is that of a webhook's host.
func IsQueue(q executor.Queue) bool { return raftfsm.IsWebhookQueue(q.Name) }

// hostOf is the host of a queue that IsQueue names.
func hostOf(q executor.Queue) string { return raftfsm.PublicQueue(q.Name) }

// New builds a Poster. It takes deliveries from the first Ready on.
func New(c Config) (*Poster, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	p := &Poster{
		config:      c,
		bodyParts:   rate.NewLimiter(rate.Every(bodyPartInterval), 1),
		hosts:       map[string]*host{},
		postingOnce: map[*job]bool{},
	}
	p.posting, p.abortPosts = context.WithCancelCause(context.Background())
	p.settling, p.abortSettling = context.WithCancel(context.Background())
	p.secrets.Store(&Secrets{})
	p.transport = &http.Transport{
		DialContext:            p.dial,
		TLSClientConfig:        c.TLS.Clone(),
		TLSHandshakeTimeout:    tlsTimeout,
		ForceAttemptHTTP2:      true,
		DisableCompression:     true, // no answer grows as it is read
		MaxIdleConns:           maxIdleConns,
		MaxIdleConnsPerHost:    c.maxPerHost(),
		IdleConnTimeout:        idleConnTimeout,
		MaxResponseHeaderBytes: maxHeaderBytes,
		// A proxy would be dialled instead of the address that was checked.
		Proxy: nil,
		// A connection that a receiver has left without a word is found out, not waited for again and again.
		HTTP2: &http.HTTP2Config{
			SendPingTimeout:           c.Timeout,
			PingTimeout:               dialTimeout,
			MaxReceiveBufferPerStream: streamBufferBytes,
		},
	}
	return p, nil
}

// SetSecrets replaces the secrets with which posts are signed from now on.
func (p *Poster) SetSecrets(s Secrets) { p.secrets.Store(&s) }

// Ready implements executor.Deliverer. It may take timers and start their posts, but it never blocks.
func (p *Poster) Ready(src executor.Source, q executor.Queue) {
	name := hostOf(q)
	p.mu.Lock()
	if p.stopping {
		p.mu.Unlock()
		return
	}
	h := p.hosts[name]
	if h == nil {
		h = p.newHost(name)
		p.hosts[name] = h
	}
	h.lastUsed = p.config.Monotonic()
	h.ready.Ready(src, q)
	p.mu.Unlock()
	p.dispatch(h)
}

// Forget drops the ready lists of a shard that this node no longer has a replica of.
func (p *Poster) Forget(shard uint32) {
	p.mu.Lock()
	hosts := slices.Collect(maps.Values(p.hosts))
	for _, h := range hosts {
		h.ready.Forget(shard)
	}
	p.mu.Unlock()
	for _, h := range hosts {
		p.dispatch(h)
	}
}

// dispatch takes and posts as many timers as the host has capacity for.
func (p *Poster) dispatch(h *host) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		n, gate := p.capacity(h)
		if n == 0 {
			return
		}
		h.active += n
		p.active += n
		p.goroutines.Add(1) // a stop waits for what is being taken
		p.taking++
		taken := h.ready.TakeThrough(gate, &p.mu, n)
		unused := n - taken.Count()
		h.active -= unused
		p.active -= unused
		h.rate.refund(unused)
		if c := taken.Completion; c != nil {
			p.taking++
			p.goroutines.Go(func() {
				defer p.tookCompleted()
				p.postCompleted(gate, c)
			})
		} else {
			gate.release()
		}
		for _, d := range taken.Deliveries {
			p.start(h, d)
		}
		p.taking--
		p.goroutines.Done()
		if unused > 0 {
			p.dispatchWaitingHosts() // capacity that was reserved is free again
		}
	}
}

// capacity returns how many timers may be taken for a host now, and through which gate. It takes that many tokens from
// the host's rate. If it is 0, whatever frees capacity calls dispatch again: a finished post, the host's turn, or its
// timer. The caller holds p.mu.
func (p *Poster) capacity(h *host) (int, *gate) {
	if p.stopping || !h.ready.Waiting() {
		return 0, nil
	}
	now := p.config.Monotonic()
	if wait := h.pausedUntil.Sub(now); wait > 0 {
		p.dispatchAfter(h, wait)
		return 0, nil
	}
	p.countShares(h, now)
	n := min(h.shares.slots()-h.active, maxTake)
	var gate *gate
	if n > 0 {
		gate = p.gateFor(h)
	}
	if gate == nil {
		p.reviewShares(h)
		return 0, nil
	}
	if h.failing() && p.activeFailing >= maxFailingTotal {
		if !h.waitingToProbe {
			h.waitingToProbe = true
			p.failingHosts = append(p.failingHosts, h)
		}
		return 0, nil
	}
	if p.active >= MaxTotal {
		if !h.waiting {
			h.waiting = true
			p.waitingHosts = append(p.waitingHosts, h)
		}
		return 0, nil
	}
	n = min(n, MaxTotal-p.active)
	allowed, wait := h.rate.allow(now, n)
	if allowed == 0 {
		p.dispatchAfter(h, wait)
	}
	return allowed, gate
}

// dispatchWaitingHosts dispatches for the hosts that wait for maxFailingTotal or MaxTotal, as long as there is
// capacity. Failing hosts come first, or busy hosts could keep them from ever recovering. The caller holds p.mu, which is
// released during each dispatch.
func (p *Poster) dispatchWaitingHosts() {
	for len(p.failingHosts) > 0 && p.activeFailing < maxFailingTotal && p.active < MaxTotal {
		h := p.failingHosts[0]
		p.failingHosts[0] = nil
		p.failingHosts = p.failingHosts[1:]
		h.waitingToProbe = false
		p.mu.Unlock()
		p.dispatch(h)
		p.mu.Lock()
	}
	for len(p.waitingHosts) > 0 && p.active < MaxTotal {
		h := p.waitingHosts[0]
		p.waitingHosts[0] = nil
		p.waitingHosts = p.waitingHosts[1:]
		h.waiting = false
		p.mu.Unlock()
		p.dispatch(h)
		p.mu.Lock()
	}
}

// start posts a delivery; p.mu is held.
func (p *Poster) start(h *host, d executor.Delivery) {
	event := d.Record.Event()
	j := &job{
		Delivery:   d,
		host:       h,
		atMostOnce: d.Record.Extra.GetAtMostOnce(),
		id:         messageID(d.Record.Namespace, event),
		due:        raftfsm.EventTime(event),
	}
	p.payloadBytes += (len(d.Record.Payload) - p.payloadBytes) / payloadSmoothing
	if p.stopping && !j.atMostOnce { // it was taken while the stop began
		p.goroutines.Go(func() { p.settle(j, result{outcome: Returned, text: errStopping.Error(), uncounted: true}) })
		h.active--
		return
	}
	j.began = p.config.Monotonic()
	j.route = h.routes.find(d.Record.Extra.GetWebhook(), j.began)
	j.route.occupy(j.began)
	if h.adaptive != nil {
		j.tickets = h.adaptive.started(j.route, h.active)
	}
	if h.failing() {
		j.toFailing = true
		p.activeFailing++
	}
	if j.atMostOnce {
		p.postingOnce[j] = true
	}
	p.goroutines.Go(func() { p.deliver(j) })
}

// finishPost records whether a host has responded, and frees its capacity for the next post.
func (p *Poster) finishPost(j *job, outcome Outcome) {
	p.mu.Lock()
	h := j.host
	h.lastUsed = p.config.Monotonic()
	took := h.lastUsed.Sub(j.began)
	if h.adaptive != nil {
		h.adaptive.ended(j, outcome, took, &p.stats)
	}
	j.route.ended(took, outcome, h.lastUsed)
	h.active--
	if outcome.answered() && outcome != Throttled {
		h.lastAccepted = h.lastUsed
		h.probing = h.probing && h.lastUsed.Before(h.pausedUntil)
	}
	switch {
	case outcome.answered():
		h.failures = 0
	case outcome.unreachable():
		h.failures++
		h.timedOut = outcome == TimedOut
	}
	p.mu.Unlock()
	p.dispatch(h)
}

// releaseSlot frees the place of a settled delivery among MaxTotal.
func (p *Poster) releaseSlot(j *job) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if j.toFailing {
		p.activeFailing--
	}
	p.active--
	p.dispatchWaitingHosts()
}

// Run forgets idle hosts until the context ends. Then it lets posts finish for most of StopTimeout, and returns when
// all goroutines have.
func (p *Poster) Run(ctx context.Context) error {
	sweep := time.NewTicker(sweepInterval)
	defer sweep.Stop()
	for ctx.Err() == nil {
		select {
		case <-sweep.C:
			p.sweep()
		case <-ctx.Done():
		}
	}
	p.mu.Lock()
	p.stopping = true
	for _, h := range p.hosts {
		if h.timer != nil {
			h.timer.Stop()
		}
	}
	p.mu.Unlock()
	share := p.config.StopTimeout / stopShares
	postDeadline := time.AfterFunc((stopShares-2)*share, func() { p.abortPosts(errStopping) })
	defer postDeadline.Stop()
	settleDeadline := time.AfterFunc((stopShares-1)*share, p.abortSettling)
	defer settleDeadline.Stop()
	p.goroutines.Wait()
	p.transport.CloseIdleConnections()
	return nil
}
