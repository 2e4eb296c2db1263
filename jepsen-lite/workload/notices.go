package workload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

// Notices has three kinds of schedules, each with a queue of its name. A leader is killed while their
// health changes.
const (
	// flaky schedules fail five times and then succeed.
	flaky = "flaky"
	// abandoned ones have no worker until they are missed.
	abandoned = "abandoned"
	// onHoliday ones have no worker, and nothing is due.
	onHoliday = "holiday"
)

const (
	noticeQueue   = "ops"
	flakyFailures = 5
	// noticePatience is how long a round waits for a notice that must come.
	noticePatience = time.Minute
)

// wantedNotices are the notices of a schedule at the end of its round.
var wantedNotices = map[string][]client.NoticeKind{
	flaky:     {client.NoticeFailing, client.NoticeRecovered},
	abandoned: {client.NoticeMissed, client.NoticeRecovered},
	onHoliday: nil,
}

// inbox is the consumer of the notices.
type inbox struct {
	mu sync.Mutex
	// byID has each notice once, however often it was delivered. Guarded by mu.
	byID map[string]client.Notice
}

func (in *inbox) take(_ context.Context, d client.Delivery) error {
	notice, err := client.ParseNotice(d.Payload)
	if err != nil {
		return err
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.byID[d.ID] = notice
	return nil
}

// about returns the notices of a timer in the order in which they were raised.
func (in *inbox) about(id string) []client.Notice {
	in.mu.Lock()
	defer in.mu.Unlock()
	notices := slices.DeleteFunc(slices.Collect(maps.Values(in.byID)), func(n client.Notice) bool { return n.ID != id })
	slices.SortFunc(notices, func(a, b client.Notice) int { return a.At.Compare(b.At) })
	return notices
}

// await waits until each of some timers has had a notice of a kind.
func (in *inbox) await(ctx context.Context, ids []string, kind client.NoticeKind) error {
	ctx, cancel := context.WithTimeout(ctx, noticePatience)
	defer cancel()
	for _, id := range ids {
		for !slices.ContainsFunc(in.about(id), func(n client.Notice) bool { return n.Kind == kind }) {
			if pause(ctx, 50*time.Millisecond) != nil {
				return fmt.Errorf("%s has had no notice %s, only %+v", id, kind, in.about(id))
			}
		}
	}
	return nil
}

// Notices has schedules fail, recover and be missed, and checks that each change of their health raises one notice. The
// schedules stay pending, so a Workload that is to be drained needs another namespace.
type Notices struct {
	Client *client.Client
	// Rounds is how often that is done, Schedules how many of each kind a round has. With several, some are on the leader
	// that is killed and some are not.
	Rounds, Schedules int
	// Kill kills a node, and returns what starts it again.
	Kill func(node string) (restart func(context.Context) error)
	Log  func(format string, args ...any)
}

// noticeRound is one round of Notices.
type noticeRound struct {
	*Notices
	number int
	inbox  *inbox
}

// Run plays the rounds until one fails. Any error is a broken promise.
func (n *Notices) Run(ctx context.Context) []judge.Violation {
	in := &inbox{byID: map[string]client.Notice{}}
	stop := startWorker(ctx, n.Client, noticeQueue, in.take)
	var err error
	for number := 1; number <= n.Rounds && err == nil; number++ {
		err = (&noticeRound{Notices: n, number: number, inbox: in}).play(ctx)
	}
	err = errors.Join(err, stop())
	n.Log("%d notices", len(in.byID))
	if err != nil {
		return []judge.Violation{{Promise: "P9 nothing silent", Text: err.Error()}}
	}
	return nil
}

// startWorker works a queue until stop is called.
func startWorker(ctx context.Context, c *client.Client, queue string, handler client.Handler) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	var worker sync.WaitGroup
	var err error
	worker.Go(func() { err = c.Work(ctx, queue, handler, client.WorkOptions{}) })
	return func() error {
		cancel()
		worker.Wait()
		return err
	}
}

func (n *noticeRound) ids(kind string) (ids []string) {
	for i := range n.Schedules {
		ids = append(ids, fmt.Sprintf("%s-%d-%d", kind, n.number, i))
	}
	return ids
}

func (n *noticeRound) play(ctx context.Context) error {
	if err := n.schedule(ctx); err != nil {
		return err
	}
	restart, err := n.failAcrossAKill(ctx)
	if err != nil {
		return err
	}
	if err := n.inbox.await(ctx, n.ids(abandoned), client.NoticeMissed); err != nil {
		return err
	}
	if err := restart(ctx); err != nil {
		return err
	}
	stop := startWorker(ctx, n.Client, abandoned, func(context.Context, client.Delivery) error { return nil })
	if err := errors.Join(n.inbox.await(ctx, n.ids(abandoned), client.NoticeRecovered), stop()); err != nil {
		return err
	}
	return n.judge(ctx)
}

func (n *noticeRound) schedule(ctx context.Context) error {
	today := time.Now().UTC()
	days := []string{today.Format(time.DateOnly), today.AddDate(0, 0, 1).Format(time.DateOnly)}
	if _, err := n.Client.PutCalendar(ctx, client.Calendar{Name: "holidays", Days: days}); err != nil {
		return err
	}
	for kind := range wantedNotices {
		for i, id := range n.ids(kind) {
			t := client.Timer{ID: id, Queue: kind, KeepRuns: 10, Notify: noticeQueue}
			t.Repeat = client.Repeat{Every: time.Hour, Start: time.Now().Add(time.Second)}
			switch kind {
			case flaky:
				t.Retry = client.RetryPolicy{InitialBackoff: 200 * time.Millisecond, Multiplier: 1}
			case abandoned:
				t.SucceedWithin = time.Duration(i+1) * 200 * time.Millisecond // before, during and after the failover
			case onHoliday:
				t.Repeat = client.Repeat{Cron: "* * * * * *", Except: "holidays"}
				t.SucceedWithin = time.Millisecond
			}
			if kind != onHoliday {
				t.Due = t.Repeat.Start
			}
			if _, err := n.Client.Schedule(ctx, t); err != nil {
				return fmt.Errorf("schedule %s: %w", id, err)
			}
		}
	}
	return nil
}

// failAcrossAKill works the flaky schedules until all have recovered. It kills the leader of the first while one of its
// failing attempts is in flight, in each round another, and returns what starts that node again.
func (n *noticeRound) failAcrossAKill(ctx context.Context) (restart func(context.Context) error, err error) {
	first, fatalAttempt := n.ids(flaky)[0], 1+(2*n.number-2)%flakyFailures
	var reached atomic.Bool
	killed := make(chan error, 1)
	stop := startWorker(ctx, n.Client, flaky, func(_ context.Context, d client.Delivery) error {
		if d.ID == first && d.Attempt == fatalAttempt && !reached.Swap(true) {
			leader, err := n.leaderOf(ctx, first)
			if err == nil {
				restart = n.Kill(leader)
			}
			killed <- err
		}
		if d.Attempt <= flakyFailures {
			return fmt.Errorf("failure %d", d.Attempt)
		}
		d.SetNote("done")
		return nil
	})
	err = errors.Join(n.inbox.await(ctx, n.ids(flaky), client.NoticeRecovered), stop())
	if !reached.Swap(true) {
		killed <- fmt.Errorf("%s has had no attempt %d", first, fatalAttempt)
	}
	err = errors.Join(err, <-killed)
	return restart, err
}

// leaderOf waits until the shard of a timer has a leader, and returns that node.
func (n *noticeRound) leaderOf(ctx context.Context, id string) (string, error) {
	timer, err := n.Client.Get(ctx, id)
	if err != nil {
		return "", err
	}
	for {
		if shards, err := n.Client.Shards(ctx); err == nil && shards[timer.Shard].Leader != "" {
			return shards[timer.Shard].Leader, nil
		}
		if err := pause(ctx, 50*time.Millisecond); err != nil {
			return "", fmt.Errorf("find the leader of %s: %w", id, err)
		}
	}
}

// judge checks the notices and the history of each schedule, once no notice is on its way.
func (n *noticeRound) judge(ctx context.Context) error {
	Settled(ctx, n.Client, "{", n.Log) // the IDs of notices begin with a hash tag
	var violations []error
	for kind := range wantedNotices {
		for _, id := range n.ids(kind) {
			history, err := n.Client.Runs(ctx, id)
			if err == nil {
				err = judgeSchedule(kind, n.inbox.about(id), history.Runs)
			}
			if err != nil {
				violations = append(violations, fmt.Errorf("%s: %w", id, err))
			}
		}
	}
	return errors.Join(violations...)
}

// judgeSchedule checks what a schedule of a kind has told and kept at the end of its round.
func judgeSchedule(kind string, notices []client.Notice, runs []client.Run) error {
	var kinds []client.NoticeKind
	for _, notice := range notices {
		kinds = append(kinds, notice.Kind)
	}
	if !slices.Equal(kinds, wantedNotices[kind]) {
		return fmt.Errorf("its notices are %v, and should be %v", kinds, wantedNotices[kind])
	}
	if len(runs) != 1 {
		return fmt.Errorf("its runs are %+v, and should be one", runs)
	}
	switch run := runs[0]; {
	case kind == flaky && (run.Outcome != client.RunSucceeded || run.Attempts != flakyFailures+1 || run.Note != "done"):
		return fmt.Errorf("its run is %+v, and has succeeded after %d failures", run, flakyFailures)
	case kind == abandoned && !strings.Contains(notices[0].Reason, "no worker"):
		return fmt.Errorf("it was missed because %q, and had no worker", notices[0].Reason)
	case kind == onHoliday && run.Outcome != client.RunSkipped:
		return fmt.Errorf("its run is %+v, and was on a holiday", run)
	}
	return nil
}
