package deadlines

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
)

// fakeShard has so many passed deadlines, and commits at once unless it hangs.
type fakeShard struct {
	mu      sync.Mutex
	passed  int
	hangs   bool
	reasons []string
}

func (s *fakeShard) PassedDeadlines(most int) []raftfsm.PassedDeadline {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Repeat([]raftfsm.PassedDeadline{{ID: "late"}}, min(most, s.passed))
}

func (s *fakeShard) Propose(ctx context.Context, commands []*raftfsm.Command) ([]raftfsm.Result, error) {
	s.mu.Lock()
	if s.hangs {
		s.hangs = false
		s.mu.Unlock()
		<-ctx.Done()
		return nil, ctx.Err()
	}
	defer s.mu.Unlock()
	s.passed -= len(commands)
	for _, command := range commands {
		s.reasons = append(s.reasons, command.GetMiss().Reason)
	}
	return make([]raftfsm.Result, len(commands)), nil
}

func (s *fakeShard) missed() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.reasons)
}

func TestAShardThatHangsHoldsUpNoOtherAndIsAskedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const many = 5*batchSize + 1
		hanging, busy := &fakeShard{passed: 1, hangs: true}, &fakeShard{passed: many}
		w := New(Config{CommitTimeout: time.Second}, Deps{
			Shards:     func() map[int]Shard { return map[int]Shard{0: hanging, 1: busy} },
			WaitReason: func(raftfsm.Status) string { return "no worker" },
			Logger:     slog.New(slog.DiscardHandler),
		})
		go w.Run(t.Context())

		time.Sleep(2 * checkEvery)
		if hanging.missed() != 0 || busy.missed() != many {
			t.Fatalf("%d and %d timers are missed, want 0 and %d", hanging.missed(), busy.missed(), many)
		}
		time.Sleep(2 * time.Second)
		if hanging.missed() != 1 || hanging.reasons[0] != "no worker" {
			t.Errorf("after the time-out the reasons are %q", hanging.reasons)
		}
	})
}

func TestMissPassedNeedsNoCheck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const many = 2*batchSize + 1
		shard := &fakeShard{passed: many, hangs: true}
		w := New(Config{CommitTimeout: time.Minute}, Deps{
			Shards:     func() map[int]Shard { return map[int]Shard{0: shard} },
			WaitReason: func(raftfsm.Status) string { return "no worker" },
			Logger:     slog.New(slog.DiscardHandler),
		})
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if left := w.MissPassed(short); left != "late" {
			t.Errorf("on a shard that hangs %q is left, want the timer's ID", left)
		}
		began := time.Now()
		if left := w.MissPassed(t.Context()); left != "" || shard.missed() != many || time.Since(began) > 0 {
			t.Errorf("%d are missed after %v and %q is left, want %d at once", shard.missed(), time.Since(began), left, many)
		}
	})
}
