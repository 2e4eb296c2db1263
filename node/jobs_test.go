package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// workUntil runs a worker until a condition holds. Handlers that wait for their context keep their timers until stop is called.
func workUntil(t *testing.T, cl *client.Client, queue string, handler client.Handler, holds func() error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var worker sync.WaitGroup
	worker.Go(func() { _ = cl.Work(ctx, queue, handler, client.WorkOptions{Concurrency: 8}) }) // it ends with ctx
	stop = func() { cancel(); worker.Wait() }
	t.Cleanup(stop)
	poller.Eventually(t, holds)
	return stop
}

// A move made timers run again that workers held, and a redrive passed over the second letter of an ID, both without a word.
func TestJobsSayWhatTheyDidNotDo(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := newTestCluster(t, 2), t.Context()
		c.startAll(1)
		cl := c.client()
		run := func(b client.Bulk) client.Job { return must(cl.AwaitJob(ctx, must(cl.StartJob(ctx, b)), nil)) }

		for i, after := range []time.Duration{0, 0, time.Hour} {
			must(cl.Schedule(ctx, client.Timer{ID: fmt.Sprint("held-", i), After: after, Queue: "held"}))
		}
		release := make(chan struct{})
		defer close(release)
		workUntil(t, cl, "held", func(context.Context, client.Delivery) error { <-release; return nil }, func() error {
			if n := must(cl.Count(ctx, client.CountQuery{Filter: client.Filter{States: []client.State{client.Firing}}})); n != 2 {
				return fmt.Errorf("%d are in flight", n)
			}
			return nil
		})
		move := run(client.Bulk{Action: "move", Prefix: "held-", By: time.Hour})
		if move.Changed != 3 || move.InFlight != 2 || !strings.Contains(move.Warning, "runs again") {
			t.Errorf("the move: %+v", move)
		}

		for range 2 {
			must(cl.Schedule(ctx, client.Timer{ID: "twice", Queue: "dying"}))
			refuse := func(context.Context, client.Delivery) error { return client.Refuse(errors.New("no")) }
			stop := workUntil(t, cl, "dying", refuse, func() error {
				if s := must(cl.Get(ctx, "twice")); s.State != client.Dead {
					return fmt.Errorf("it is %v", s.State)
				}
				return nil
			})
			stop()
		}
		redrive := run(client.Bulk{Action: "redrive", All: true})
		if redrive.Changed != 1 || redrive.Skipped != 1 || !strings.HasPrefix(redrive.Refusal, "twice: another dead letter") {
			t.Errorf("the redrive: %+v", redrive)
		}
	})
}

// A timer that was paused in a back-off was imported as due, so a resume delivered it early.
func TestImportKeepsTheBackoffOfAPausedTimer(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := newTestCluster(t, 1), t.Context()
		c.startAll(1)
		cl := c.client()
		must(cl.Schedule(ctx, client.Timer{ID: "retry", Queue: "q"}))
		busy := func(context.Context, client.Delivery) error { return client.RetryAfter(errors.New("busy"), time.Hour) }
		var waiting client.TimerStatus
		workUntil(t, cl, "q", busy, func() error {
			waiting = must(cl.Get(ctx, "retry"))
			if waiting.Attempt == 0 {
				return errors.New("no attempt has failed yet")
			}
			return nil
		})
		must(cl.Pause(ctx, "retry", client.Pause{}))
		exported := must(cl.ListPage(ctx, client.ListQuery{})).Timers
		must(cl.Cancel(ctx, "retry"))
		must(cl.Import(ctx, exported))
		if got := must(cl.Get(ctx, "retry")); got.State != client.Paused || !got.Due.Equal(waiting.NextDue) {
			t.Errorf("imported as %v and due %v, want it paused and due %v", got.State, got.Due, waiting.NextDue)
		}
	})
}

// An apply took the imported retry of a recurring timer for a run that had outstayed its window, and made it due at once.
func TestApplyKeepsAnImportedBackoff(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := newTestCluster(t, 1), t.Context()
		c.startAll(1)
		cl := c.client()
		busy := func(context.Context, client.Delivery) error { return client.RetryAfter(errors.New("busy"), time.Hour) }
		for _, id := range []string{"pending", "paused", "frozen"} {
			timer := client.Timer{ID: id, Queue: id, Repeat: client.Repeat{Cron: "* * * * * *"}}
			must(cl.Apply(ctx, timer))
			workUntil(t, cl, id, busy, func() error {
				if must(cl.Get(ctx, id)).Attempt == 0 {
					return errors.New("no attempt has failed yet")
				}
				return nil
			})()
			retry := must(cl.Get(ctx, id)).NextDue
			if id != "pending" {
				must(cl.Pause(ctx, id, client.Pause{Freeze: id == "frozen"}))
			}
			for range 2 { // the second export shows no failed attempt
				exported := must(cl.Get(ctx, id))
				must(cl.Cancel(ctx, id))
				must(cl.Import(ctx, []client.TimerStatus{exported}))
			}
			timer.Repeat.Except = "2100-01-01"
			must(cl.Apply(ctx, timer))
			if id != "pending" {
				must(cl.Resume(ctx, id, client.Change{}))
			}
			if got := must(cl.Get(ctx, id)).NextDue; got.Before(retry) {
				t.Errorf("%s: due %v before the end of its back-off", id, retry.Sub(got))
			}
		}
	})
}

// An import lost the local time and the bound of a paused timer, and added the window to a due time that was placed in it.
func TestImportGivesTheSameTimers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := newTestCluster(t, 2), t.Context()
		c.startAll(1)
		cl := c.client()
		start := time.Now().Add(time.Hour).Truncate(time.Second)
		for _, pause := range []string{"pending", "paused", "frozen"} {
			timers := []client.Timer{
				{ID: "local", Local: "2090-03-31 09:00 Europe/Berlin"},
				{ID: "window", After: time.Hour, Window: time.Hour},
				{ID: "cron", Repeat: client.Repeat{Cron: "0 2 1 1 *", MaxCount: 5}, Window: 4 * time.Hour},
				{ID: "past-its-end", Repeat: client.Repeat{Every: time.Hour, Start: start, End: start}, Window: time.Hour},
				{ID: "before-its-start", Repeat: client.Repeat{Every: time.Hour, Start: start}},
				{ID: "touched", After: time.Hour},
			}
			for _, timer := range timers {
				kind := timer.ID
				timer.ID, timer.Queue = pause+"/"+kind, "q"
				if kind == "touched" {
					must(cl.Touch(ctx, timer, client.Touch{MaxWait: 2 * time.Hour}))
				} else {
					must(cl.Schedule(ctx, timer))
				}
				if kind == "before-its-start" {
					must(cl.Reschedule(ctx, timer.ID, client.Move{After: time.Minute * 30}))
				}
				if pause != "pending" {
					must(cl.Pause(ctx, timer.ID, client.Pause{Freeze: pause == "frozen"}))
				}
			}
		}
		exported := must(cl.ListPage(ctx, client.ListQuery{})).Timers
		exported[1].Fired, exported[1].DeadRuns, exported[1].Skipped.Late = 2, 1, 7 // frozen/cron
		for _, s := range exported {
			must(cl.Cancel(ctx, s.ID))
		}
		must(cl.Import(ctx, exported))
		for _, want := range exported {
			got := must(cl.Get(ctx, want.ID))
			got.Revision, got.Created = want.Revision, want.Created
			if !reflect.DeepEqual(got, want) {
				t.Errorf("exported %+v\nimported %+v", want, got)
			}
		}
		exported[1].Fired = 4
		if _, err := cl.Import(ctx, exported[1:2]); err == nil || !strings.Contains(err.Error(), "imported.fired") {
			t.Errorf("a timer that has used up its count: %v", err)
		}
	})
}

// A touched at-most-once timer came twice: its record said that it was not due yet, so a restore did not pause it.
func TestRestorePausesTouchedTimersThatWereDue(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, from, to := t.Context(), newTestCluster(t, 1), newTestCluster(t, 1)
		from.startAll(1)
		to.startAll(1)
		source, target := from.client(), to.client()
		for id, after := range map[string]time.Duration{"soon": 300 * time.Millisecond, "later": time.Hour} {
			must(source.Touch(ctx, client.Timer{ID: id, After: after, Queue: "q", AtMostOnce: true}, client.Touch{Slack: time.Hour}))
		}
		var file bytes.Buffer
		must(0, source.Backup(ctx, &file, nil))
		must(target.Restore(ctx, &file, client.RestoreOptions{}))
		for id, state := range map[string]client.State{"soon": client.Paused, "later": client.Pending} {
			got, want := must(target.Get(ctx, id)), must(source.Get(ctx, id))
			if got.State != state || !got.Due.Equal(want.Due) {
				t.Errorf("%s is %v and due at %v, want %v and %v", id, got.State, got.Due, state, want.Due)
			}
		}
	})
}
