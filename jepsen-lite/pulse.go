package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/judge"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// The pulse sleeps for pulseEvery and flushes a few bytes, again and again. If that takes pulseLate longer, the machine stood still for
// the nodes too: a heartbeat waits for several flushes and wake-ups, a lease ends after 400 ms, and an election may be the machine's fault.
const (
	pulseEvery = 50 * time.Millisecond
	pulseLate  = 100 * time.Millisecond
)

// pulse notes, until ctx ends, when the machine or the disk under dir stood still.
func pulse(ctx context.Context, dir string, h *judge.History) error {
	f, err := os.Create(filepath.Join(dir, "pulse"))
	if err != nil {
		return fmt.Errorf("pulse: %w", err)
	}
	defer f.Close()
	for {
		start := time.Now()
		if local.Pause(ctx, pulseEvery) != nil {
			return nil
		}
		_, err := f.WriteAt([]byte(start.String()), 0)
		if err := errors.Join(err, f.Sync()); err != nil {
			return fmt.Errorf("pulse: %w", err)
		}
		if took := time.Since(start); took > pulseEvery+pulseLate {
			h.Add(judge.Event{Kind: judge.Stall, Start: start.UnixNano(), End: start.Add(took).UnixNano()})
		}
	}
}
