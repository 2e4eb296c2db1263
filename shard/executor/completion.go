package executor

import "sync"

// Completion stands for at-most-once timers that a Take has claimed for its caller. They are completed in the log
// before they are sent, and after that nobody else will ever deliver them. So they use up the caller's credit from the
// Take on, and go to that caller alone: no more are completed than consumers have credit for.
//
// The caller waits for OnDone, then calls either Collect or Abandon, once.
type Completion struct {
	// Count is how much credit it takes, Bytes about the size of its timers. Set before sharing, as unsent.
	Count, Bytes int
	unsent       *Unsent

	mu sync.Mutex
	// What follows is guarded by mu.
	done       bool
	onDone     func()
	deliveries []Delivery
}

// NewCompletion is for a Source. Timers that cannot be sent go to unsent, which may be nil.
func NewCompletion(count int, unsent *Unsent) *Completion {
	return &Completion{Count: count, unsent: unsent}
}

// Finish is called once by the Source, with the timers whose completion was committed.
func (c *Completion) Finish(committed []Delivery) {
	c.mu.Lock()
	c.done, c.deliveries = true, committed
	onDone := c.onDone
	c.mu.Unlock()
	if onDone != nil {
		onDone()
	}
}

// OnDone calls f once when the outcome is known: at once if it is known already, else from the goroutine that applies
// the log. So f must not wait, and the caller must not hold a lock that f takes. The outcome is known within about an
// election time-out, also without a majority.
func (c *Completion) OnDone(f func()) {
	c.mu.Lock()
	done := c.done
	c.onDone = f
	c.mu.Unlock()
	if done {
		f()
	}
}

// Collect returns the timers to be sent now. They are fewer than Count if some were not completed, or may not be
// delivered any more; the rest of the credit is the caller's again. It may call the Deliverer.
func (c *Completion) Collect() []Delivery { return c.unsent.screen(c.drain()) }

// Abandon leaves the timers to the next consumer, because the caller's has gone. It may call the Deliverer.
func (c *Completion) Abandon() { c.unsent.Add(c.drain()) }

func (c *Completion) drain() []Delivery {
	c.mu.Lock()
	defer c.mu.Unlock()
	deliveries := c.deliveries
	c.deliveries = nil
	return deliveries
}
