package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

// Mix has touches, keys, applies, calendars and bulk jobs go on beside a Workload. Each part does a short story again and
// again, and judges it when it has ended.
type Mix struct {
	// Client has a namespace of its own, and MixPatience as its CallTimeout.
	Client *client.Client
	Seed   uint64
	// Touches, Keys and Applies are how many stories of each kind run at once.
	Touches, Keys, Applies int
	// BulkTimers is how many timers the story of the bulk jobs changes; 0 leaves that story out.
	BulkTimers int
	// Concurrency is how many deliveries the worker takes at once.
	Concurrency int
	Log         func(format string, args ...any)

	mu         sync.Mutex
	firings    map[string][]firing // by timer; guarded by mu, as the rest
	stories    map[string]int
	violations []judge.Violation
}

// firing is a delivery, and when its handler had ended.
type firing struct {
	client.Delivery
	ended time.Time
}

const (
	// MixPatience is how long a call, or a delivery, may take during faults.
	MixPatience        = time.Minute
	idleFor, idleSlack = time.Second, 2 * time.Second
	// keyGap is that of the rate of a key; a delivery that was late makes up for keyMadeUp.
	keyGap, keyMadeUp = 20 * time.Millisecond, 10 * time.Millisecond
)

// Start begins the stories, once. end lets each story finish, and returns the violations.
func (m *Mix) Start(ctx context.Context) (end func() []judge.Violation, err error) {
	m.firings, m.stories = map[string][]firing{}, map[string]int{}
	if err := m.setUp(ctx); err != nil {
		return nil, err
	}
	working, stopWorking := context.WithCancel(ctx)
	var over atomic.Bool
	var worker, parts sync.WaitGroup
	worker.Go(func() {
		queues, options := []string{"free", "keyed", "paused"}, client.WorkOptions{Concurrency: m.Concurrency}
		m.judge("worker", "", m.Client.WorkQueues(working, queues, m.take, options))
	})
	for _, part := range []struct {
		name  string
		times int
		story func(ctx context.Context, id string, r *rand.Rand) error
	}{
		{"touch", m.Touches, m.touch},
		{"keys", m.Keys, m.keys},
		{"apply", m.Applies, m.apply},
		{"bulk", min(1, m.BulkTimers), m.bulk},
	} {
		for i := range part.times {
			random := rand.New(rand.NewPCG(m.Seed, uint64(100+i)))
			parts.Go(func() {
				for n := 0; !over.Load() && ctx.Err() == nil; n++ {
					id := fmt.Sprintf("%s-%d-%d", part.name, i, n)
					m.judge(part.name, id, part.story(ctx, id, random))
				}
			})
		}
	}
	return func() []judge.Violation {
		over.Store(true)
		parts.Wait()
		m.Log("stories beside the workload: %v", m.stories)
		stopWorking()
		worker.Wait()
		return m.violations
	}, nil
}

// setUp makes the settings, and timers that these keep from ever firing.
func (m *Mix) setUp(ctx context.Context) error {
	settings := client.QueueSettings{
		Concurrency:       new(2),
		PerKeyConcurrency: new(1),
		PerKeyRate:        new("1/" + keyGap.String()),
	}
	_, err1 := m.Client.SetQueue(ctx, "keyed", settings)
	_, err2 := m.Client.PauseQueue(ctx, "paused", 0)
	_, err3 := m.Client.PutCalendar(ctx, client.Calendar{Name: "off", Days: []string{"2000-01-01"}})
	var timers []client.Timer
	for i := range 16 {
		timers = append(timers, client.Timer{ID: fmt.Sprint("never/paused-", i), Queue: "paused"}, client.Timer{
			ID:     fmt.Sprint("never/holiday-", i),
			Queue:  "free",
			After:  time.Duration(5+2*i) * time.Second,
			Repeat: client.Repeat{Every: time.Second, Except: "off"},
		})
	}
	_, err4 := m.Client.ScheduleBatch(ctx, timers)
	calendar := client.Calendar{
		Name: "off",
		Days: []string{"2000-01-01.." + time.Now().AddDate(0, 0, 3).Format(time.DateOnly)},
	}
	_, err5 := m.Client.PutCalendar(ctx, calendar)
	return errors.Join(err1, err2, err3, err4, err5)
}

func (m *Mix) judge(promise, id string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stories[promise]++; err != nil {
		m.violations = append(m.violations, judge.Violation{Promise: promise, ID: id, Text: err.Error()})
	}
}

func (m *Mix) take(ctx context.Context, d client.Delivery) error {
	if strings.HasPrefix(d.ID, "never/") {
		m.judge("pauses and holidays", d.ID, errors.New("it fired"))
	}
	_ = pause(ctx, time.Duration(rollOf(d.ID, d.Due))*keyGap/60) // it ends either way
	m.mu.Lock()
	defer m.mu.Unlock()
	m.firings[d.ID] = append(m.firings[d.ID], firing{d, time.Now()})
	return nil
}

func (m *Mix) firingsOf(id string) []firing {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.firings[id])
}

// await returns the first firing of a timer that was dispatched from an instant on.
func (m *Mix) await(ctx context.Context, id string, from time.Time) (firing, error) {
	for end := time.Now().Add(MixPatience); ; {
		for _, r := range m.firingsOf(id) {
			if !r.HandedOut.Before(from) {
				return r, nil
			}
		}
		if pause(ctx, 20*time.Millisecond) != nil || time.Now().After(end) {
			return firing{}, fmt.Errorf("%s did not fire from %s on", id, judge.Clock(from.UnixMilli()))
		}
	}
}

// touch: a timer does not fire while it is touched, and does when that ends, late by its slack at most.
func (m *Mix) touch(ctx context.Context, id string, r *rand.Rand) error {
	var touches [][2]time.Time
	for range 1 + r.IntN(60) {
		start := time.Now()
		timer := client.Timer{ID: id, After: idleFor, Queue: "free"}
		if _, err := m.Client.Touch(ctx, timer, client.Touch{Slack: idleSlack}); err != nil {
			return err
		}
		touches = append(touches, [2]time.Time{start, time.Now()})
		gap := 100 * time.Millisecond
		if r.IntN(20) == 0 { // a touch meets the dispatch
			gap = idleFor - time.Duration(r.IntN(30))*time.Millisecond
		}
		_ = pause(ctx, gap) // the next call says so
	}
	last := touches[len(touches)-1]
	fired, err := m.await(ctx, id, last[0].Add(idleFor))
	if late := fired.Due.Sub(last[1].Add(idleFor)); err == nil && late > idleSlack+2*time.Millisecond {
		err = fmt.Errorf("it was due %v late", late)
	}
	for _, fired := range m.firingsOf(id) {
		for _, t := range touches {
			if t[1].Before(fired.HandedOut) && fired.HandedOut.Before(t[0].Add(idleFor)) {
				return fmt.Errorf("it fired at %s, %v after a touch", judge.Clock(fired.HandedOut.UnixMilli()), fired.HandedOut.Sub(t[0]))
			}
		}
	}
	return err
}

// keys: timers that are due together come in their order, one at a time, and under one leader at the rate.
func (m *Mix) keys(ctx context.Context, key string, _ *rand.Rand) error {
	var timers []client.Timer
	for i, due := 0, time.Now().Add(time.Second); i < 30; i++ {
		timers = append(timers, client.Timer{ID: fmt.Sprintf("{%s}/%d", key, i), Key: key, Due: due, Queue: "keyed"})
	}
	if _, err := m.Client.ScheduleAtomic(ctx, timers); err != nil {
		return err
	}
	var before firing
	for _, t := range timers {
		fired, err := m.await(ctx, t.ID, t.Due)
		switch gap := fired.HandedOut.Sub(before.HandedOut); {
		case err != nil:
			return err
		case fired.Received.Before(before.ended):
			return fmt.Errorf("%s came %v before %s had ended", t.ID, before.ended.Sub(fired.Received), before.ID)
		case fired.Epoch == before.Epoch && gap < keyGap-keyMadeUp:
			return fmt.Errorf("%s came %v after %s", t.ID, gap, before.ID)
		}
		before = fired
	}
	return nil
}

// apply: two programs that declare a schedule differently, in turn and more often than it is due, keep it neither from
// firing nor from counting.
func (m *Mix) apply(ctx context.Context, id string, _ *rand.Rand) error {
	for turn, end := 0, time.Now().Add(MixPatience); time.Now().Before(end); turn = 1 - turn {
		every := time.Duration(200+100*turn) * time.Millisecond
		timer := client.Timer{ID: id, Queue: "free", Payload: []byte(every.String()), Repeat: client.Repeat{Every: every}}
		_, err := m.Client.Apply(ctx, timer)
		status, err2 := m.Client.Get(ctx, id)
		if err = errors.Join(err, err2, pause(ctx, 10*time.Millisecond)); err != nil || status.Fired >= 10 {
			_, err2 = m.Client.Cancel(ctx, id)
			return errors.Join(err, err2)
		}
	}
	return fmt.Errorf("it fired %d times, and has not counted to 10", len(m.firingsOf(id)))
}

// bulk: each job changes each timer once, and its undo leaves all as it was.
func (m *Mix) bulk(ctx context.Context, id string, r *rand.Rand) error {
	count := int64(m.BulkTimers)
	due, timers := time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC), make([]client.Timer, count)
	for i := range timers {
		timers[i] = client.Timer{ID: fmt.Sprint("never/bulk-", i), Due: due, Queue: "free", IfExists: client.Keep}
	}
	var err error
	if strings.HasSuffix(id, "-0") {
		_, err = m.Client.ScheduleBatch(ctx, timers)
	}
	are := func(want int64, state client.State, at time.Time) {
		filter := client.Filter{States: []client.State{state}, DueFrom: at, DueBefore: at.Add(time.Millisecond)}
		if n, failed := m.Client.Count(ctx, client.CountQuery{Prefix: "never/bulk-", Filter: filter}); n != want || failed != nil {
			err = errors.Join(err, failed, fmt.Errorf("%d are %v and due at %v, not %d", n, state, at, want))
		}
	}
	ended := func(job client.Job, failed error) client.Job {
		job, lost := m.Client.AwaitJob(ctx, job, nil)
		err = errors.Join(err, failed, lost)
		return job
	}
	bulk := []client.Bulk{{Action: "cancel"}, {Action: "pause"}, {Action: "move", By: time.Hour}}[r.IntN(3)]
	bulk.Prefix = "never/bulk-"
	job := ended(m.Client.StartJob(ctx, bulk))
	switch are(0, client.Pending, due); bulk.Action {
	case "pause":
		are(count, client.Paused, due)
	case "move":
		are(count, client.Pending, due.Add(bulk.By))
	}
	if job = ended(m.Client.UndoJob(ctx, job.Name)); job.Changed != count || job.Undone != count {
		err = errors.Join(err, fmt.Errorf("%+v", job))
	}
	are(count, client.Pending, due)
	return errors.Join(err, pause(ctx, 2*time.Second))
}
