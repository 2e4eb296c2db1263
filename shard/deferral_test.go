package shard

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
)

// plan is what becomes of one timer in a story: when it is due, how long its worker takes, and what somebody does soon after the ack.
type plan struct {
	timer             *raftfsm.Command
	due, works, after time.Duration
	then              *raftfsm.Command
}

// plans makes timers of all kinds whose acks come at all times: at once, and just before and after the lease ends or
// the next due time comes.
func plans(rnd *rand.Rand, n int) []plan {
	near := func(d time.Duration) time.Duration { return d + time.Duration(rnd.IntN(60)-30)*time.Millisecond }
	all := make([]plan, n)
	for i := range all {
		id := fmt.Sprintf("t%d", i)
		lease := []time.Duration{300 * time.Millisecond, time.Second, 2 * time.Second}[rnd.IntN(3)]
		p := &all[i]
		p.due = time.Duration(rnd.IntN(4000)) * time.Millisecond
		p.works = []time.Duration{0, time.Duration(rnd.IntN(50)) * time.Millisecond, near(lease)}[rnd.IntN(3)]
		p.after = time.Duration(rnd.IntN(30)) * time.Millisecond
		p.timer = with(hourly(id), func(s *logv1.Schedule) {
			s.Retry.MaxAttempts, s.Retry.LeaseMs = 1, lease.Milliseconds()
			if kind := rnd.IntN(6); kind < 2 {
				every := time.Duration(rnd.IntN(1500)+20) * time.Millisecond
				s.Extra = &logv1.Extra{Repeat: &logv1.Repeat{
					EveryMs: every.Milliseconds(), MaxCount: 5, Misfire: 1, Overlap: uint32(overlapSkip + rnd.IntN(2)), FixedDelay: kind == 1,
				}}
				p.works = min(p.works, near(every))
			} else if kind == 2 {
				s.Extra = &logv1.Extra{AtMostOnce: true}
			}
		})
		choices := []*raftfsm.Command{
			cancelOf(id),
			with(hourly(id), func(s *logv1.Schedule) { s.RequestId = []byte("again") }),
			pauseOf(id, false),
		}
		p.then = choices[rnd.IntN(3)]
	}
	return all
}

// tell plays a story in which acks are given in one way or another, and says what everybody saw, and when.
func tell(t *testing.T, seed uint64, ack func(*Shard, context.Context, []*raftfsm.Command) ([]raftfsm.Result, error)) (saw []string) {
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		leader := c.leader()
		begin := time.Now().Truncate(10 * time.Second).Add(10 * time.Second)
		var mu sync.Mutex
		see := func(at time.Time, format string, args ...any) {
			mu.Lock()
			defer mu.Unlock()
			saw = append(saw, fmt.Sprintf("%s: ", fmt.Sprintf(format, args...))+at.Sub(begin).String())
		}
		all := plans(rand.New(rand.NewPCG(seed, 5)), 200)
		byID := map[string]*plan{}
		for i := range all {
			p := &all[i]
			s := p.timer.GetSchedule()
			s.IsDelay, s.DelayMs, s.DueMs = false, 0, begin.Add(p.due).UnixMilli()
			byID[s.Id] = p
			if r := c.propose(p.timer)[0]; r.Code != raftfsm.OK {
				t.Fatalf("%s: %+v", s.Id, r)
			}
		}
		c.sink.answer(func(d executor.Delivery) {
			id := d.Record.ID
			p := byID[id]
			see(time.Now(), "%s is delivered", id)
			time.Sleep(p.works + 100*time.Microsecond) // so that nothing else happens at the same instant
			results, err := ack(leader.shard, context.Background(), []*raftfsm.Command{completeOf(d)})
			if err != nil {
				t.Errorf("ack of %s: %v", id, err)
				return
			}
			see(begin, "%s is acked: %v", id, results[0].Code)
		})
		var others sync.WaitGroup
		for i := range all {
			p := &all[i]
			others.Go(func() {
				time.Sleep(time.Until(begin.Add(p.due+p.works+p.after)) + 200*time.Microsecond)
				r := c.propose(p.then)[0]
				see(time.Now(), "%s %T: %v %d", p.timer.GetSchedule().Id, p.then.Kind, r.Code, r.Answer)
			})
		}
		others.Wait()
		time.Sleep(30 * time.Second)
		state := leader.shard.Status().State
		see(begin, "%d pending, %d paused, %d dead", state.Pending, state.Paused, state.Dead)
	})
	slices.Sort(saw)
	return saw
}

// Whether acks are patient or not, everything is delivered at the same instant, and everybody gets the same answer: no
// lease end, cancel or new timer overtakes an ack, and no repeat is late or skipped for one.
func TestPatienceChangesNothing(t *testing.T) {
	t.Parallel()
	for seed := range scaled(uint64(10)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			want, got := tell(t, seed, (*Shard).Propose), tell(t, seed, (*Shard).Settle)
			if !slices.Equal(want, got) {
				only := func(a, b []string) string {
					return strings.Join(slices.DeleteFunc(slices.Clone(a), func(s string) bool { return slices.Contains(b, s) }), "\n")
				}
				t.Errorf("only at once:\n%s\nonly with patience:\n%s", only(want, got), only(got, want))
			}
		})
	}
}

// Only acks that end a timer with a lease of a second or more wait for company.
func TestWhoIsPatient(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		leader := c.leader()
		nack := func(d executor.Delivery) *raftfsm.Command { return retryOf(d, "cannot") }
		for i, test := range []struct {
			name   string
			timer  *raftfsm.Command
			answer func(executor.Delivery) *raftfsm.Command
			waits  bool
		}{
			{"an ack", after("one", 0), completeOf, true},
			{"a nack", after("two", 0), nack, false},
			{"of a short lease", with(after("three", 0), func(s *logv1.Schedule) { s.Retry.LeaseMs = atOnceMillis - 1 }), completeOf, false},
			{"of a repeat", repeat("four", &logv1.Repeat{EveryMs: 3_600_000}), completeOf, false},
			{"of a repeat's delay", repeat("five", &logv1.Repeat{EveryMs: 3_600_000, FixedDelay: true}), completeOf, false},
		} {
			due := time.Now().Truncate(leader.shard.c.DeferLimit).Add(time.Duration(i+1)*time.Minute + time.Millisecond)
			s := test.timer.GetSchedule()
			s.First, s.IsDelay, s.DueMs = false, false, due.UnixMilli()
			c.propose(test.timer)
			time.Sleep(time.Until(due))
			synctest.Wait()
			given := c.sink.all()
			start := time.Now()
			results, err := leader.shard.Settle(t.Context(), []*raftfsm.Command{test.answer(given[len(given)-1].Delivery)})
			want := time.Duration(0)
			if test.waits {
				want = leader.shard.c.DeferLimit - time.Millisecond
			}
			if took := time.Since(start); err != nil || results[0].Code != raftfsm.OK || took != want {
				t.Errorf("%s took %v, want %v: %+v, %v", test.name, took, want, results, err)
			}
		}
	})
}
