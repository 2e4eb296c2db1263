package overview

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/nodereport"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// watched is a running Watcher, with the status that it reads and the lines that it logs.
type watched struct {
	*Watcher
	status    atomic.Pointer[carillonv1.StatusResponse]
	restoring atomic.Bool

	mu    sync.Mutex
	lines []string // guarded by mu
}

func (w *watched) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines = append(w.lines, string(line))
	return len(line), nil
}

// show keeps a status up for some time, and returns what was logged meanwhile.
func (w *watched) show(status *carillonv1.StatusResponse, lasting time.Duration) []string {
	w.status.Store(status)
	<-time.After(lasting)
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	lines := w.lines
	w.lines = nil
	return lines
}

func watch(t *testing.T) *watched {
	w := &watched{}
	w.status.Store(&carillonv1.StatusResponse{Ready: true})
	w.Watcher = NewWatcher(WatcherDeps{
		Status:     func(context.Context) *carillonv1.StatusResponse { return w.status.Load() },
		Down:       func() []string { return nil },
		Restoring:  w.restoring.Load,
		CheckReady: func() error { return nil },
		Monotonic:  time.Now,
		Logger:     slog.New(slog.NewTextHandler(w, nil)),
	})
	var running sync.WaitGroup
	running.Go(func() { _ = w.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return w
}

func TestTheLogSaysOnceAMinuteWhatIsWrong(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := watch(t)
		healthy := &carillonv1.StatusResponse{Ready: true}
		electing := &carillonv1.StatusResponse{NotReady: "1 of 2 shards have no leader that fires"}
		degraded := &carillonv1.StatusResponse{Ready: true, Troubles: []*problem{
			nodeProblem("n2", "memory is nearly full"),
			{Node: "n3", Shard: 0, Reason: nodereport.NoAnswer},
			{Node: "n3", Shard: 1, Reason: nodereport.NoAnswer},
		}}
		if lines := slices.Concat(w.show(electing, 11*time.Second), w.show(healthy, time.Hour)); len(lines) > 0 {
			t.Errorf("an election was logged: %q", lines)
		}
		lines := w.show(degraded, 10*time.Minute)
		const want = `count=2 problems="n2: memory is nearly full | n3, 2 shards: the node does not answer"`
		if len(lines) != 10 || !strings.Contains(lines[9], want) {
			t.Errorf("ten minutes gave %d lines: %q", len(lines), lines)
		}
		if lines := w.show(healthy, time.Hour); len(lines) != 1 || !strings.Contains(lines[0], "healthy again") {
			t.Errorf("the end was logged as %q", lines)
		}
	})
}

func TestMovesAreStuckWhenNoneAdvances(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := watch(t)
		moving := func(reasons ...string) *carillonv1.StatusResponse {
			status := &carillonv1.StatusResponse{Ready: true}
			for shard, reason := range reasons {
				status.Moves = append(status.Moves, &carillonv1.Move{Shard: int32(shard), To: []string{"n4"}, Reason: reason})
			}
			return status
		}
		const queued, copying, silent = "n4 gets other shards first", "n4 has not received its data yet", "n4 does not answer"
		for _, status := range []*carillonv1.StatusResponse{moving(queued, queued), moving(queued, copying), moving(queued)} {
			if lines := w.show(status, 9*time.Minute); len(lines) > 0 {
				t.Errorf("moves that advance were logged: %q", lines)
			}
		}
		for range 6 {
			w.show(moving(copying), time.Minute)
			w.show(moving(silent), time.Minute)
		}
		if seen := w.Last(); seen.Moves != 1 || seen.MovesStalled < stuckAfter || len(seen.Problems) != 1 {
			t.Errorf("a move that goes back and forth: %+v", seen)
		}
		w.restoring.Store(true)
		w.show(moving("a restored backup is held"), time.Hour)
		if seen := w.Last(); seen.Moves != 0 || seen.MovesStalled != 0 {
			t.Errorf("a held restore: %+v", seen)
		}
	})
}
