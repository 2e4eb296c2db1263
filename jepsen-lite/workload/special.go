package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

// Special schedules the timers that are not plain, beside the load, at a steady rate.
type Special struct {
	Client  *client.Client
	History *judge.History
	Random  *rand.Rand
	// Prefix begins the ID of each timer.
	Prefix string
	// Rate is timers a second.
	Rate int
	// Aimed is how many timers a call of Aim schedules.
	Aimed int
	// redriven is true from when dead letters were redriven on: then doomed timers are acked.
	redriven atomic.Bool
	// shots counts the calls of Aim. Touched by the nemesis alone.
	shots int
}

const (
	repeatEvery  = 400 * time.Millisecond
	repeatCount  = 20
	specialRetry = 100 * time.Millisecond
)

// Load schedules until ctx ends and returns how many. A nil Special schedules nothing.
func (s *Special) Load(ctx context.Context) int {
	if s == nil {
		return 0
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	sorts := []judge.Sort{judge.Each, judge.Counted, judge.Delayed, judge.Doomed, judge.Doomed, judge.Once, judge.Once, judge.Once}
	tick := time.NewTicker(time.Second / time.Duration(s.Rate))
	defer tick.Stop()
	for i := 0; ; i++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return i
		}
		sort := sorts[i%len(sorts)]
		id := fmt.Sprintf("%s%s%05d", s.Prefix, sort, i)
		due := time.Now().Add(500*time.Millisecond + time.Duration(s.Random.Int64N(int64(2*time.Second)))).Truncate(time.Millisecond)
		calls.Go(func() { s.schedule(sort, id, due) })
	}
}

func (s *Special) schedule(sort judge.Sort, id string, due time.Time) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	e := judge.Event{Kind: judge.Schedule, ID: id, Sort: sort, Start: time.Now().UnixNano(), Due: due.UnixMilli()}
	t := client.Timer{
		ID: id, Due: due, Queue: queue, Payload: []byte(id),
		Retry: client.RetryPolicy{Lease: 2 * time.Second, InitialBackoff: specialRetry, MaxBackoff: time.Second},
	}
	switch sort {
	case judge.Each:
		end := due.Add((repeatCount - 1) * repeatEvery)
		e.Every, e.Last = repeatEvery.Milliseconds(), end.UnixMilli()
		t.Repeat = client.Repeat{
			Every: repeatEvery, End: end, Overlap: client.OverlapAllow, Misfire: client.MisfireAll, MaxCatchUp: 1000,
		}
	case judge.Counted:
		e.Every, e.Count = repeatEvery.Milliseconds(), repeatCount
		t.Repeat = client.Repeat{Every: repeatEvery, MaxCount: repeatCount}
	case judge.Delayed:
		e.Every, e.Count = repeatEvery.Milliseconds(), repeatCount
		t.Repeat = client.Repeat{Every: repeatEvery, MaxCount: repeatCount, FixedDelay: true}
	case judge.Doomed:
		t.Retry.MaxAttempts = judge.MaxAttempts
	case judge.Once:
		t.AtMostOnce = true
	}
	_, err := s.Client.Schedule(ctx, t)
	e.End = time.Now().UnixNano()
	e.Outcome, e.Error = OutcomeOf(err)
	s.History.Add(e)
}

// doomed reports whether a delivery is to be nacked: of a doomed timer, until it was redriven.
func (s *Special) doomed(id string) bool {
	return s != nil && strings.HasPrefix(id, s.Prefix+string(judge.Doomed)) && !s.redriven.Load()
}

// aimedWithin is how far from the instant of Aim its timers fall due at most.
const aimedWithin = 15 * time.Millisecond

// Aim schedules timers that are at most once around an instant at which a leader is to be hit, and waits until they are accepted.
// Between their dispatch and what is committed lie a few milliseconds at most, which chance alone would not hit.
func (s *Special) Aim(at time.Time) {
	var calls sync.WaitGroup
	defer calls.Wait()
	s.shots++
	for i := range s.Aimed {
		due := at.Add(time.Duration(i)*2*aimedWithin/time.Duration(s.Aimed) - aimedWithin).Truncate(time.Millisecond)
		calls.Go(func() {
			s.schedule(judge.Once, fmt.Sprintf("%s%saimed%02d-%03d", s.Prefix, judge.Once, s.shots, i), due)
		})
	}
}
