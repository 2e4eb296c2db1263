package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

// Drain waits until no timer of the namespace is pending, redrives the dead letters, and waits again. The cluster must
// be healed, the load must have ended, and Work must still run.
func (w *Workload) Drain(ctx context.Context, log func(string, ...any)) error {
	Settled(ctx, w.Clients[0], "", log)
	if w.Special == nil {
		return nil
	}
	if err := w.Special.readLetters(ctx, true); err != nil {
		return err
	}
	Settled(ctx, w.Clients[0], "", log)
	return w.Special.readLetters(ctx, false) // none may be left, a second letter is a violation
}

// readLetters notes all dead letters, and makes them timers again if it is told to.
func (s *Special) readLetters(ctx context.Context, redrive bool) error {
	for l, err := range s.Client.DeadLetters(ctx, client.DeadQuery{}) {
		if err != nil {
			return fmt.Errorf("read the dead letters: %w", err)
		}
		now := time.Now().UnixNano()
		s.History.Add(judge.Event{
			Kind: judge.Letter, ID: l.Timer.ID, Start: now, End: now, Outcome: judge.OK,
			Due: l.Timer.Due.UnixMilli(), Attempt: l.Attempts, Answer: l.Reason.String(), Error: l.LastError,
		})
		if !redrive {
			continue
		}
		s.redriven.Store(true)
		if _, err := s.Client.Redrive(ctx, client.Letters{Keys: []string{l.Key}}); err != nil {
			return fmt.Errorf("redrive %s: %w", l.Timer.ID, err)
		}
		s.History.Add(judge.Event{Kind: judge.Redrive, ID: l.Timer.ID, Start: now, End: time.Now().UnixNano(), Outcome: judge.OK})
	}
	return nil
}

// Settled waits until nothing is pending whose ID begins so, for a minute at most.
func Settled(ctx context.Context, c *client.Client, prefix string, log func(string, ...any)) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		page, err := c.ListPage(ctx, client.ListQuery{Prefix: prefix, Limit: 10})
		if err == nil && len(page.Timers) == 0 {
			log("nothing is pending any more")
			return
		}
		if waited := pause(ctx, 200*time.Millisecond); waited != nil {
			log("still pending after a minute: %d timers or more (%v)", len(page.Timers), err)
			return // the judge says which were lost
		}
	}
}
