package peer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/wheel/backoff"
)

// redialTimes are the instants after a loss at which the node is dialled again.
var redialTimes = [...]time.Duration{0, 2 * time.Millisecond, 10 * time.Millisecond, 40 * time.Millisecond}

// link is what this node knows of one other node: its connection, and when to dial.
type link struct {
	mux  *Mux
	node string
	// unreachable is true if the last direct dial got no answer.
	unreachable atomic.Bool

	mu       sync.Mutex
	active   *conn         // guarded by mu; new requests go here
	dialling bool          // guarded by mu
	changed  chan struct{} // guarded by mu; closed when a dial ends or active is set
	failures int           // guarded by mu; dials in a row
	retryAt  time.Time     // guarded by mu; not dialled before
	flaps    int           // guarded by mu; connections in a row that broke soon
	lastErr  error         // guarded by mu; of the last dial
	boot     string        // guarded by mu; the newest boot seen
	deadBoot string        // guarded by mu; the last boot reported as gone
	via      string        // guarded by mu; the node that carries new connections, empty for none
}

func newLink(m *Mux, node string) *link {
	return &link{mux: m, node: node, changed: make(chan struct{})}
}

// get returns the connection to use. It dials if there is none, waits for a dial under way, and fails at once while
// the last failed dial is too recent.
func (l *link) get(ctx context.Context) (*conn, error) {
	for {
		if l.mux.context().Err() != nil {
			return nil, ErrClosed
		}
		l.mu.Lock()
		if c := l.active; c != nil {
			l.mu.Unlock()
			return c, nil
		}
		if !l.dialling {
			if wait := l.retryAt.Sub(now()); wait > 0 {
				err := l.lastErr
				l.mu.Unlock()
				return nil, fmt.Errorf("next dial in %v: %w", wait.Round(time.Millisecond), err)
			}
			l.dialling = true
			if !l.mux.spawn(l.dialOnce) {
				l.dialling = false
				l.mu.Unlock()
				return nil, ErrClosed
			}
		}
		changed := l.changed
		l.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// await waits until there is a connection, through any number of failed dials, or until ctx ends.
func (l *link) await(ctx context.Context) error {
	for {
		_, err := l.get(ctx)
		if err == nil || ctx.Err() != nil || errors.Is(err, ErrClosed) {
			return err
		}
		l.mu.Lock()
		changed, wait := l.changed, l.retryAt.Sub(now())
		l.mu.Unlock()
		next := time.NewTimer(max(wait, time.Millisecond))
		select {
		case <-changed:
		case <-next.C:
		case <-ctx.Done():
		}
		next.Stop()
	}
}

// notify wakes all that wait for a change; l.mu is held.
func (l *link) notify() {
	close(l.changed)
	l.changed = make(chan struct{})
}

func (l *link) dialOnce() {
	l.finishDial(l.dial())
}

// finishDial records the outcome of a dial, or of the redials after a loss.
func (l *link) finishDial(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dialling = false
	l.lastErr = err
	if err == nil || l.active != nil {
		l.failures = 0
	} else {
		l.backOff()
	}
	l.notify()
}

// backOff sets the time of the next dial after a failure. The caller holds l.mu.
func (l *link) backOff() {
	policy := backoff.Policy{Min: l.mux.config.BackoffMin, Max: l.mux.config.BackoffMax, Jitter: 0.25}
	l.retryAt = now().Add(policy.Delay(l.failures))
	l.failures++
}

// dial opens a connection and adds it.
func (l *link) dial() error {
	m := l.mux
	ctx, cancel := context.WithTimeout(m.context(), m.config.DialTimeout)
	defer cancel()
	own := m.identity()
	nc, br, remote, err := m.dial(ctx, kindPeer, l.node, "")
	if err != nil {
		m.log.Debug("failed to dial peer", "node", l.node, "error", err)
		return err
	}
	_, err = m.openConn(nc, br, l, own, remote, true)
	return err
}

// add takes a new connection in and picks the one to use. Both ends pick the same: a newer boot over an older, then
// the one dialled by the node with the lower ID, then the newer. The others are drained.
func (l *link) add(c *conn) {
	l.mu.Lock()
	old := l.active
	keep := old != nil && old.remote.boot == c.remote.boot && old.dialledBy() < c.dialledBy()
	lost := ""
	if l.boot != "" && l.boot != c.remote.boot && l.deadBoot != l.boot {
		lost = l.boot
		l.deadBoot = l.boot
	}
	l.boot = c.remote.boot
	if l.deadBoot == l.boot {
		l.deadBoot = "" // it had only closed its listener
	}
	if !keep {
		l.active = c
	}
	l.failures = 0
	l.retryAt = time.Time{}
	l.lastErr = nil
	l.notify()
	l.mu.Unlock()
	switch {
	case keep:
		c.drain(true)
	case old != nil && old.remote.boot != c.remote.boot:
		old.closeReplaced()
	case old != nil:
		old.drain(true)
	}
	if lost != "" {
		l.reportRestart(lost, true)
	}
}

// dialledBy is the ID of the node that dialled.
func (c *conn) dialledBy() string {
	if c.dialled {
		return c.mux.config.NodeID
	}
	return c.remote.node
}

// closeReplaced ends a connection to a process that is gone.
func (c *conn) closeReplaced() {
	c.mu.Lock()
	c.draining = true
	c.mu.Unlock()
	c.close(errReplaced)
}

// demote takes a connection out of use that is still open.
func (l *link) demote(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.active == c {
		l.active = nil
	}
}

// remove removes a connection that has ended, and reports whether that was a loss. A loss starts the redials, unless
// connections to the node keep breaking at once.
func (l *link) remove(c *conn, drained bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.active != c {
		return false
	}
	l.active = nil
	if drained || l.dialling {
		return !drained
	}
	l.flaps++
	if now().Sub(c.openedAt) >= l.mux.config.BackoffMax {
		l.flaps = 0
	}
	if l.flaps > maxFlaps {
		l.lastErr = fmt.Errorf("%d connections in a row broke at once: %w", l.flaps, ErrConnLost)
		l.failures = max(l.failures, l.flaps-1)
		l.backOff()
		return true
	}
	boot := c.remote.boot
	l.dialling = l.mux.spawn(func() { l.redial(boot) })
	return true
}

// redial dials a node whose connection has broken, and reports it if that fails.
func (l *link) redial(boot string) {
	start := now()
	refused := false
	var err error
	for _, at := range redialTimes {
		if !sleep(l.mux.context(), at-now().Sub(start)) {
			l.finishDial(ErrClosed)
			return
		}
		if l.connected() {
			break // the node has dialled us
		}
		err = l.dial()
		if err == nil {
			l.mux.stats.reconnects.Add(1)
			break
		}
		refused = errors.Is(err, syscall.ECONNREFUSED)
		if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
	}
	l.finishDial(err)
	if l.mux.context().Err() != nil || l.connected() {
		return
	}
	l.reportLoss(boot, refused)
}

// reportLoss calls OnPeerLost. A boot that is known to be dead is reported only once.
func (l *link) reportLoss(boot string, refused bool) {
	l.mu.Lock()
	known := l.deadBoot == boot
	if refused {
		l.deadBoot = boot
	}
	l.mu.Unlock()
	if known {
		return
	}
	l.mux.log.Warn("peer lost", "node", l.node, "boot", boot, "refused", refused)
	if l.mux.config.OnPeerLost != nil {
		l.mux.config.OnPeerLost(l.node, boot, refused)
	}
}

// reportRestart calls OnPeerLost for a boot that a newer one has replaced, on a goroutine of its own.
func (l *link) reportRestart(boot string, refused bool) {
	l.mux.log.Info("peer restarted", "node", l.node, "boot", boot)
	if l.mux.config.OnPeerLost != nil {
		l.mux.spawn(func() { l.mux.config.OnPeerLost(l.node, boot, refused) })
	}
}

func (l *link) connected() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.active != nil
}

// sleep waits for d; false means that ctx has ended.
func sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}
