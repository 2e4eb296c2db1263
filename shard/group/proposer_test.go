package group

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"
)

// An entry that does not come through although the majority answers stops the replica, so that the node opens it again.
func TestWatchdog(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		p := leader.group.proposer
		p.mu.Lock()
		p.sequence++
		p.inFlight = append(p.inFlight, &Entry[string, int]{Sequence: p.sequence, formed: true, sentAt: time.Now()})
		p.mu.Unlock()
		start := time.Now()
		leader.wg.Wait()
		least := wedgedAfter * leader.group.c.ElectionTimeout
		if took := time.Since(start); !errors.Is(leader.err, ErrWedged) || took < least || took > least+time.Second {
			t.Errorf("Run returned %v after %v", leader.err, took)
		}
		leader.restart()
		c.leader()
		c.propose("a")
		c.inStep()
	})
}

// A replica that is busy with what came before an entry is not wedged: one that had been restarted on a starved machine was stopped
// again just as it came to its first entry.
func TestWatchdogWaitsForProgress(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		p := leader.group.proposer
		p.mu.Lock()
		p.sequence++
		p.inFlight = append(p.inFlight, &Entry[string, int]{Sequence: p.sequence, formed: true, sentAt: time.Now()})
		p.mu.Unlock()
		applied := leader.group.applied.Load()
		for range 20 { // as if it applied an old entry a second
			time.Sleep(time.Second)
			applied++
			leader.group.applied.Store(applied)
		}
		if !leader.group.Holds() {
			t.Error("it was stopped though it goes on")
		}
		moved := time.Now()
		leader.wg.Wait()
		if took := time.Since(moved); !errors.Is(leader.err, ErrWedged) || took < 5*time.Second {
			t.Errorf("Run returned %v after %v without progress", leader.err, took)
		}
		leader.restart()
		c.leader()
		c.inStep()
	})
}

// An entry that Raft refused, found out by the next one that is applied: its waiter is told that it was not applied, and
// the state that it is lost.
func TestRefusedEntry(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		p := leader.group.proposer
		answer := make(chan error, 1)
		lost := &submission[string, int]{
			cmds: []string{"lost"}, results: make([]int, 1), since: time.Now(), pending: 1, next: 1, sent: 1,
			done: func(_ []int, err error) { answer <- err },
		}
		p.mu.Lock()
		p.sequence++
		p.inFlight = append(p.inFlight, &Entry[string, int]{
			Sequence: p.sequence, formed: true, sentAt: time.Now(),
			refs: []commandRef[string, int]{{lost, 0}}, Commands: lost.cmds,
		})
		p.mu.Unlock()
		c.propose("b")
		if err := <-answer; !errors.Is(err, ErrUnavailable) {
			t.Errorf("got %v", err)
		}
		leader.words.mu.Lock()
		defer leader.words.mu.Unlock()
		if got := fmt.Sprint(leader.words.lost); got != "[lost]" {
			t.Errorf("lost: %s", got)
		}
	})
}

// reading is a machine whose commands each read a third of what an entry may.
type reading struct{ *words }

func (reading) ReadSizes(cmds []string) []int {
	return slices.Repeat([]int{DefaultConfig().EntryBytes/3 - 10}, len(cmds))
}

// Commands of a few bytes can name large timers on disk, and one entry read a thousand of them.
func TestAnEntryIsBoundedByWhatItReads(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		g := c.leader().group
		before := g.proposer.stats().Entries
		results, err := g.Propose(t.Context(), slices.Repeat([]string{"a"}, 900)) // they read more than a queue may hold
		if entries := g.proposer.stats().Entries - before; err != nil || len(results) != 900 || entries != 300 {
			t.Errorf("%d results in %d entries, want 900 in 300: %v", len(results), entries, err)
		}
	}, func(c *cluster) { c.machine = func(n *node) Machine[string, int] { return reading{n.words} } })
}
