package webhook

// An at-most-once timer is completed before it is posted, so its shard does not know that the post goes on. A test clock
// must wait for it all the same, or it would pass a deadline while the receiver is still at work.

// PostsOnce reports whether an at-most-once timer of a namespace is being posted, or may be about to be. It names the
// timer if that is known already.
func (p *Poster) PostsOnce(namespace string) (id string, busy bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for j := range p.postingOnce {
		if j.Record.Namespace == namespace {
			return j.Record.ID, true
		}
	}
	return "", p.taking > 0
}

// tookCompleted ends a take of at-most-once timers, whose posts have started.
func (p *Poster) tookCompleted() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.taking--
}

// postedOnce forgets the post of an at-most-once timer.
func (p *Poster) postedOnce(j *job) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.postingOnce, j)
}
