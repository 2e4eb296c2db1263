package webhook

import "github.com/carillon-timers/carillon/shard/executor"

// postCompleted posts at-most-once timers once their completion is committed. The host's capacity was reserved when
// they were taken, so none of them waits in memory afterwards.
func (p *Poster) postCompleted(g *gate, c *executor.Completion) {
	h := g.host
	done := make(chan struct{})
	c.OnDone(func() { close(done) })
	<-done
	var deliveries []executor.Delivery
	if p.mayPostCompleted(h) {
		deliveries = c.Collect()
	} else {
		c.Abandon()
	}
	unused := c.Count - len(deliveries)

	p.mu.Lock()
	g.release()
	h.active -= unused
	p.active -= unused
	h.rate.refund(unused)
	for _, d := range deliveries {
		p.start(h, d)
	}
	p.dispatchWaitingHosts()
	p.mu.Unlock()
	p.dispatch(h)
}

// mayPostCompleted returns false if a timer's only attempt would be wasted: the host was paused during the commit, or
// the node has aborted its posts.
func (p *Poster) mayPostCompleted(h *host) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.posting.Err() == nil && !p.config.Monotonic().Before(h.pausedUntil)
}
