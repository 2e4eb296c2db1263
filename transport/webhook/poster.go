package webhook

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/shard/executor"
)

const (
	// takeMax bounds what is taken from one ready list at a time, so that those of one host take turns.
	takeMax = 32
	// failingAfter failures in a row to get an answer leave a host one post at a time.
	failingAfter = 3
	// sweepEvery is how often hosts are forgotten that had nothing for forgetAfter: longer than it takes to earn a rate's burst.
	sweepEvery  = 10 * time.Second
	forgetAfter = 30 * time.Second

	idleConns = 512
	// idleConnTimeout is shorter than receivers keep a connection (2 s and more): one that they close under a post costs an attempt.
	idleConnTimeout = time.Second
	maxHeaderBytes  = 32 << 10

	// stopShares: of so many parts of StopTimeout the last two are for settling what is answered, and for giving up.
	stopShares = 8
)

var errStopping = errors.New("the node stops")

// Poster posts due timers to their webhooks. It implements executor.Deliverer for the queues that IsQueue names.
//
// What is ready stays in the ready lists until its host has room: a delivery is taken when it can be posted at once.
type Poster struct {
	config    Config          // set before sharing
	transport *http.Transport // set before sharing
	secrets   atomic.Pointer[Secrets]

	posting  context.Context         // set before sharing; of the posts
	breakOff context.CancelCauseFunc // ends it, with the cause errStopping
	settling context.Context         // set before sharing; of what is settled
	giveUp   context.CancelFunc
	threads  sync.WaitGroup               // the posts
	took     [outcomes]executor.Histogram // how long posts took until the head of the answer

	mu sync.Mutex
	// What follows is guarded by mu.
	stopping bool                   // nothing more is taken
	hosts    map[string]*host       // that have something, or had a while ago, by scheme, host and port
	active   int                    // what was taken and is not settled, over all hosts
	line     []*host                // that could post if active were not at its limit
	stats    Stats                  // what is counted one by one
	logged   [outcomes + 1]logClass // the last lines about failures; the last class is what could not be settled
}

// host is where posts go to; guarded by Poster.mu.
type host struct {
	name     string
	ready    executor.Turns
	active   int // what is being posted
	rate     bucket
	failures int         // posts without an answer since the last one with one
	waits    bool        // it is in line
	alarm    *time.Timer // set while it waits for its rate, or for until
	used     time.Time   // when it last had something
	// until is when it may be posted to again after a Retry-After; then alone is true, one post at a time, until it answers something else.
	until time.Time
	alone bool
	why   string    // the answer that asked for it
	took  time.Time // when it last answered something else, or was first known
}

// IsQueue says whether a queue is that of a webhook's host.
func IsQueue(q executor.Queue) bool { return strings.HasPrefix(q.Name, queueMark) }

// hostOf is the host of a queue that IsQueue names.
func hostOf(q executor.Queue) string { return strings.TrimPrefix(q.Name, queueMark) }

// New builds a Poster. It takes deliveries from the first Ready on.
func New(c Config) (*Poster, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	p := &Poster{config: c, hosts: map[string]*host{}}
	p.posting, p.breakOff = context.WithCancelCause(context.Background())
	p.settling, p.giveUp = context.WithCancel(context.Background())
	p.secrets.Store(&Secrets{})
	p.transport = &http.Transport{
		DialContext:            p.dial,
		TLSClientConfig:        c.TLS.Clone(),
		TLSHandshakeTimeout:    tlsTimeout,
		ForceAttemptHTTP2:      true,
		DisableCompression:     true, // no answer grows as it is read
		MaxIdleConns:           idleConns,
		MaxIdleConnsPerHost:    c.Concurrency,
		IdleConnTimeout:        idleConnTimeout,
		MaxResponseHeaderBytes: maxHeaderBytes,
		// A proxy would be dialled instead of the address that was checked.
		Proxy: nil,
		// A connection that a receiver has left without a word is found out, not waited for again and again.
		HTTP2: &http.HTTP2Config{SendPingTimeout: c.Timeout, PingTimeout: dialTimeout},
	}
	return p, nil
}

// SetSecrets replaces the secrets with which posts are signed from now on.
func (p *Poster) SetSecrets(s Secrets) { p.secrets.Store(&s) }

// Ready implements executor.Deliverer. It may take, and post in other goroutines, but waits for nobody.
func (p *Poster) Ready(src executor.Source, q executor.Queue) {
	name := hostOf(q)
	p.mu.Lock()
	if p.stopping {
		p.mu.Unlock()
		return
	}
	h := p.hosts[name]
	if h == nil {
		h = &host{name: name, rate: newBucket(p.config.Rate), took: p.config.Monotonic()}
		p.hosts[name] = h
	}
	h.used = p.config.Monotonic()
	h.ready.Ready(src, q)
	p.mu.Unlock()
	p.pump(h)
}

// Forget drops what is remembered of a shard's ready lists: for a shard that this node keeps no more.
func (p *Poster) Forget(shard uint32) {
	p.mu.Lock()
	hosts := slices.Collect(maps.Values(p.hosts))
	for _, h := range hosts {
		h.ready.Forget(shard)
	}
	p.mu.Unlock()
	for _, h := range hosts {
		p.pump(h)
	}
}

// pump takes and posts what the host has room for.
func (p *Poster) pump(h *host) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		n := p.room(h)
		if n == 0 {
			return
		}
		h.active, p.active = h.active+n, p.active+n
		p.threads.Add(1) // a stop waits for what is being taken
		taken := h.ready.Take(&p.mu, n)
		unused := n - taken.Count()
		h.active, p.active = h.active-unused, p.active-unused
		h.rate.giveBack(unused)
		for _, d := range taken.Deliveries {
			p.start(h, d)
		}
		if c := taken.Completion; c != nil {
			p.threads.Go(func() { p.postCompleted(h, c) })
		}
		p.threads.Done()
		if unused > 0 {
			p.nextUnlocked() // room that was reserved is free again
		}
	}
}

// room is how many deliveries may be taken for the host now; p.mu is held. The rate's part is taken already. If there is
// none, what makes room pumps again: a post that ends, the host's turn in line, its alarm.
func (p *Poster) room(h *host) int {
	if p.stopping || !h.ready.Waiting() {
		return 0
	}
	now := p.config.Monotonic()
	if wait := h.until.Sub(now); wait > 0 {
		p.wake(h, wait)
		return 0
	}
	limit := p.config.Concurrency
	if h.failures >= failingAfter || h.alone {
		limit = 1
	}
	n := min(limit-h.active, takeMax)
	if n <= 0 {
		return 0
	}
	if p.active >= MaxTotal {
		if !h.waits {
			h.waits = true
			p.line = append(p.line, h)
		}
		return 0
	}
	n = min(n, MaxTotal-p.active)
	allowed, wait := h.rate.allow(now, n)
	if allowed == 0 {
		p.wake(h, wait)
	}
	return allowed
}

// nextUnlocked pumps the hosts that wait in line while there is room; p.mu is held, but not meanwhile.
func (p *Poster) nextUnlocked() {
	for len(p.line) > 0 && p.active < MaxTotal {
		h := p.line[0]
		p.line[0] = nil
		p.line = p.line[1:]
		h.waits = false
		p.mu.Unlock()
		p.pump(h)
		p.mu.Lock()
	}
}

// start posts a delivery; p.mu is held.
func (p *Poster) start(h *host, d executor.Delivery) {
	event := d.Record.Event()
	j := &job{Delivery: d, host: h, once: d.Record.Extra.GetAtMostOnce(), id: messageID(d.Record.Namespace, event), due: event.DueMs}
	if p.stopping && !j.once { // it was taken while the stop began
		p.threads.Go(func() { p.settle(j, verdict{outcome: Returned, text: errStopping.Error(), free: true}) })
		h.active--
		return
	}
	p.threads.Go(func() { p.serve(j) })
}

// answered notes whether a host answered, and makes room for its next post.
func (p *Poster) answered(j *job, v Outcome) {
	p.mu.Lock()
	h := j.host
	h.active--
	h.used = p.config.Monotonic()
	if v.answered() && v != Throttled {
		h.took, h.alone = h.used, h.alone && h.used.Before(h.until)
	}
	switch {
	case v.answered():
		h.failures = 0
	case v.unreachable():
		h.failures++
	}
	p.mu.Unlock()
	p.pump(h)
}

// ended makes room for a delivery of any host.
func (p *Poster) ended() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.active--
	p.nextUnlocked()
}

// Run keeps house until the context ends, and then until all has ended: posts may finish for most of StopTimeout.
func (p *Poster) Run(ctx context.Context) error {
	sweep := time.NewTicker(sweepEvery)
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
		if h.alarm != nil {
			h.alarm.Stop()
		}
	}
	p.mu.Unlock()
	share := p.config.StopTimeout / stopShares
	defer time.AfterFunc((stopShares-2)*share, func() { p.breakOff(errStopping) }).Stop()
	defer time.AfterFunc((stopShares-1)*share, p.giveUp).Stop()
	p.threads.Wait()
	p.transport.CloseIdleConnections()
	return nil
}

// sweep forgets hosts that had nothing for a while.
func (p *Poster) sweep() {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.config.Monotonic()
	for name, h := range p.hosts {
		if h.active == 0 && h.ready.Idle() && !h.waits && h.alarm == nil && now.After(h.until) && now.Sub(h.used) > forgetAfter {
			delete(p.hosts, name)
		}
	}
}

const (
	// maxHold bounds how long a host is left alone in one piece, whatever it asks for: then one post asks again.
	maxHold = time.Hour
	// patience is how long a host may take nothing but say Retry-After before its answers count as failed attempts.
	patience = 24 * time.Hour
)

// hold leaves a host alone for as long as an answer asks, and says whether the attempt is free, and the delivery given back.
func (p *Poster) hold(h *host, v verdict) (free bool) {
	if v.outcome != Throttled || v.delay == 0 {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.config.Monotonic()
	if until := now.Add(min(v.delay, maxHold)); until.After(h.until) {
		h.until = until
	}
	h.alone, h.why = true, v.text
	return now.Sub(h.took) < patience
}

// wake pumps a host after a while; p.mu is held.
func (p *Poster) wake(h *host, wait time.Duration) {
	if h.alarm != nil {
		return // what it wakes looks anew
	}
	h.alarm = time.AfterFunc(wait, func() {
		p.mu.Lock()
		h.alarm = nil
		p.mu.Unlock()
		p.pump(h)
	})
}

// Why says what the timers of a queue that are due wait for; empty if nothing holds them up here.
func (p *Poster) Why(q executor.Queue) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.hosts[hostOf(q)]
	if h == nil {
		return ""
	}
	now := p.config.Monotonic()
	switch {
	case now.Before(h.until):
		return fmt.Sprintf("%s answers %s: by its Retry-After nothing is posted there until %s, which costs no attempt", h.name, h.why,
			p.config.Now().Add(h.until.Sub(now)).UTC().Format(time.RFC3339))
	case h.alone:
		return fmt.Sprintf("%s answered %s: it gets one post at a time until it takes one", h.name, h.why)
	case h.failures >= failingAfter:
		return fmt.Sprintf("%s has not answered %d times in a row: it gets one post at a time until it does", h.name, h.failures)
	case h.waits:
		return fmt.Sprintf("%d posts are under way from this node, the most that it makes", p.active)
	case h.alarm != nil:
		return fmt.Sprintf("%s gets %d posts a second from this node (--webhook-rate)", h.name, p.config.Rate)
	case h.active >= p.config.Concurrency:
		return fmt.Sprintf("%d posts to %s are under way from this node (--webhook-concurrency)", h.active, h.name)
	}
	return ""
}

// bucket bounds a rate: so many a second, evenly, and a tenth of that at once after a pause; 0 is no bound. Guarded by Poster.mu.
type bucket struct {
	perSecond, burst int
	tokens           float64
	at               time.Time // when tokens was right
}

func newBucket(perSecond int) bucket {
	burst := max(1, perSecond/10)
	return bucket{perSecond: perSecond, burst: burst, tokens: float64(burst)}
}

// allow takes up to n tokens; if there is none it says how long until there is.
func (b *bucket) allow(now time.Time, n int) (taken int, wait time.Duration) {
	if b.perSecond == 0 {
		return n, 0
	}
	if !b.at.IsZero() {
		b.tokens = min(float64(b.burst), b.tokens+now.Sub(b.at).Seconds()*float64(b.perSecond))
	}
	b.at = now
	taken = min(n, int(b.tokens))
	if taken == 0 {
		return 0, time.Duration((1-b.tokens)/float64(b.perSecond)*float64(time.Second)).Round(time.Microsecond) + time.Microsecond
	}
	b.tokens -= float64(taken)
	return taken, 0
}

// giveBack returns tokens that were not used.
func (b *bucket) giveBack(n int) {
	b.tokens = min(float64(b.burst), b.tokens+float64(n))
}

// Stats is what a Poster has done since its start, and what it is at.
type Stats struct {
	// Took is how long the posts took that came to each Outcome, from the start to the head of the answer.
	Took [outcomes]executor.HistogramSnapshot
	// Settled answers are on a majority; Stale ones came too late; Unsettled ones were given up at the end of their leases or
	// at a stop. Lost counts posts of at-most-once timers that failed.
	Settled, Stale, Unsettled, Lost uint64
	Panics                          uint64
	// Hosts are known, Failing ones have not answered three times in a row, Waiting ones wait for others because MaxTotal is
	// reached, Limited ones because of their rate; Held ones have asked by Retry-After to be left alone.
	Hosts, Failing, Waiting, Limited, Held int
	// Active deliveries are being posted or settled.
	Active int
}

// count counts one more of what Stats counts.
func (p *Poster) count(n *uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	*n++
}

// Stats reads what was counted.
func (p *Poster) Stats() Stats {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.stats
	for o := range outcomes {
		s.Took[o] = p.took[o].Snapshot()
	}
	s.Hosts, s.Waiting, s.Active = len(p.hosts), len(p.line), p.active
	for _, h := range p.hosts {
		if h.failures >= failingAfter {
			s.Failing++
		}
		switch {
		case p.config.Monotonic().Before(h.until):
			s.Held++
		case h.alarm != nil:
			s.Limited++
		}
	}
	return s
}

// logEvery is how often a line about one class of failure is written.
const logEvery = 10 * time.Second

// logClass is a class of failures, of which a line is written now and then, with how many it stands for.
type logClass struct {
	at     time.Time
	silent int
}

// logs says whether a line is to be written, and how many were not since the last.
func (p *Poster) logs(class Outcome) (silent int, now bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c, at := &p.logged[class], p.config.Monotonic()
	if !c.at.IsZero() && at.Sub(c.at) < logEvery {
		c.silent++
		return 0, false
	}
	silent, c.at, c.silent = c.silent, at, 0
	return silent, true
}

// logFailed tells of a post that failed. Of the URL it says the host alone: the rest may hold a secret.
func (p *Poster) logFailed(j *job, v verdict, took time.Duration) {
	silent, now := p.logs(v.outcome)
	if !now {
		return
	}
	level := slog.LevelWarn
	if v.outcome >= Returned {
		level = slog.LevelInfo
	}
	p.config.Logger.Log(context.Background(), level, "webhook failed", "outcome", v.outcome.String(), "host", j.host.name, "namespace", j.Record.Namespace,
		"timer", j.Record.ID, "attempt", j.Token.Attempt+1, "took", took, "error", cleanText(v.text), "more_since_last_line", silent)
}

func (p *Poster) logUnsettled(err error) {
	if silent, now := p.logs(outcomes); now {
		p.config.Logger.Warn("a webhook's outcome could not be settled: its lease ends, and it is posted again", "error", err, "more_since_last_line", silent)
	}
}
