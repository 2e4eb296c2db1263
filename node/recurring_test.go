package node

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/raftfsm"
)

// settableNode starts a cluster of one node whose wall clock is ahead by what the test stores.
func settableNode(c *testCluster, config Config, ahead *atomic.Int64) *client.Client {
	c.startWith(config, Deps{Now: func() time.Time { return time.Now().Round(0).Add(time.Duration(ahead.Load())) }})
	c.waitReady()
	return c.client()
}

// A calendar change must show in the next read, in both directions. After a restart across a holiday, runs that became timers
// were made before the calendars were loaded.
func TestCalendarsCountAtOnceAndAfterARestart(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const day = 24 * time.Hour
		c, ctx := newTestCluster(t, 2), t.Context()
		config, ahead := c.config("n1", 1), &atomic.Int64{}
		cl := settableNode(c, config, ahead)
		first := time.Now().UTC().Truncate(day).Add(2*day + 9*time.Hour)
		exclude := func(from, to time.Time) {
			days := from.Format(time.DateOnly) + ".." + to.Format(time.DateOnly)
			must(cl.PutCalendar(ctx, client.Calendar{Name: "off", Days: []string{days}}))
		}
		exclude(first, first.Add(1000*day))
		ids := []string{"a", "b", "c", "d"}
		for _, id := range ids {
			repeat := client.Repeat{Cron: "0 9 * * *", Start: first, Except: "off", Overlap: client.OverlapAllow}
			must(cl.Schedule(ctx, client.Timer{ID: id, Queue: "q", Repeat: repeat}))
		}
		exclude(first.Add(day), first.Add(day))
		for _, id := range ids {
			if due := must(cl.Get(ctx, id)).NextDue; !due.Equal(first) {
				t.Errorf("%s is due at %v after the correction, want %v", id, due, first)
			}
		}
		c.stop("n1")
		ahead.Store(int64(time.Until(first.Add(day + time.Hour))))
		cl = settableNode(c, config, ahead)
		for _, d := range work(t, cl, "q").wait(t, "{", len(ids)) {
			if !d.Due.Equal(first) {
				t.Errorf("%s came for %v, want the run before the holiday", d.ID, d.Due)
			}
		}
	})
}

// A timer that was armed while the only node's clock was a year ahead stayed a year ahead.
func TestTimersComeBackWithTheClock(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := newTestCluster(t, 1), t.Context()
		ahead := &atomic.Int64{}
		ahead.Store(int64(365 * 24 * time.Hour))
		cl := settableNode(c, c.config("n1", 1), ahead)
		repeats := []client.Repeat{{Every: time.Hour}, {Every: time.Hour, FixedDelay: true}, {Cron: "@daily"}, {Period: "1d"}}
		for i, repeat := range repeats {
			must(cl.Schedule(ctx, client.Timer{ID: fmt.Sprint(i), Queue: "q", Repeat: repeat}))
		}
		ahead.Store(0)
		poller.Eventually(t, func() error {
			for i, repeat := range repeats {
				if due := must(cl.Get(ctx, fmt.Sprint(i))).NextDue; time.Until(due) > 25*time.Hour {
					return fmt.Errorf("%+v is due at %v", repeat, due)
				}
			}
			return nil
		})
	})
}

// Runs that became timers passed a paused queue's misfire policy, and the quota of their namespace.
func TestRunsWaitForTheirQueueAndTheirQuota(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := newTestCluster(t, 2), t.Context()
		c.startAll(1)
		cl := c.client()
		must(cl.CreateNamespace(ctx, "default", client.NamespaceSettings{MaxTimers: new(int64(6))}))
		must(cl.PauseQueue(ctx, "paused", 0))
		for _, id := range []string{"paused", "full"} {
			repeat := client.Repeat{Every: 5 * time.Millisecond, Overlap: client.OverlapAllow}
			must(cl.Schedule(ctx, client.Timer{ID: id, Queue: id, Repeat: repeat}))
		}
		poller.Eventually(t, func() error {
			full := &raftfsm.Record{Namespace: "default", Queue: "full", ID: "full"}
			if c.nodes["n1"].recurring.WaitReason(full) == "" {
				return fmt.Errorf("no run waits for the quota")
			}
			return nil
		})
		var queues []string
		for timer, err := range cl.List(ctx, client.ListQuery{}) {
			queues = append(queues, must(timer, err).Queue)
		}
		slices.Sort(queues)
		if want := []string{"full", "full", "full", "full", "full", "paused"}; !slices.Equal(queues, want) {
			t.Errorf("the timers are for %v, want %v", queues, want)
		}
		must(cl.Cancel(ctx, "full"))
		working, stop := context.WithCancel(ctx)
		defer stop()
		go cl.Work(working, "full", func(context.Context, client.Delivery) error { return nil }, client.WorkOptions{})
		must(cl.ResumeQueue(ctx, "paused"))
		work(t, cl, "paused").wait(t, "{paused}", 3)
	})
}
