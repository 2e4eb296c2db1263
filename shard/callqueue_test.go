package shard

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
)

// slowly makes each write of the log take so long.
func (l *faultyLog) slowly(d time.Duration) {
	wait := func() { time.Sleep(d) }
	l.slow.Store(&wait)
}

// flood has so many calls wait, each with so many commands.
func flood(t *testing.T, s *Shard, calls, each int, command func(id string) *raftfsm.Command) {
	t.Helper()
	for i := range calls {
		cmds := make([]*raftfsm.Command, each)
		for k := range cmds {
			cmds[k] = command(fmt.Sprintf("%d-%d", i, k))
		}
		if _, err := s.Submit(cmds, func([]raftfsm.Result, error) {}); err != nil {
			t.Fatalf("call %d: %v", i, err)
		}
	}
}

func hourly(id string) *raftfsm.Command { return after(id, time.Hour) }

// large is more than an entry holds of joined commands.
func large(id string) *raftfsm.Command {
	return with(hourly(id), func(s *logv1.Schedule) { s.Payload = make([]byte, raftfsm.MaxPayloadBytes) })
}

// What settles an accepted timer waited behind all schedules that had come before it: acks, the next due times of repeats, and
// at-most-once timers, which are dispatched only when that is done, were seconds late in a flood. Nor do schedules, even large ones, wait
// behind a flood of the others.
func TestNeitherLineWaitsForTheOther(t *testing.T) {
	t.Parallel()
	const write = 5 * time.Millisecond
	for name, test := range map[string]struct {
		flood func(id string) *raftfsm.Command
		other func(out executor.Delivery) *raftfsm.Command
	}{
		"ack":            {hourly, completeOf},
		"cancel":         {hourly, func(executor.Delivery) *raftfsm.Command { return cancelOf("far") }},
		"schedule":       {cancelOf, func(executor.Delivery) *raftfsm.Command { return hourly("new") }},
		"large schedule": {cancelOf, func(executor.Delivery) *raftfsm.Command { return large("new") }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, 1, func(t *testing.T, c *cluster) {
				leader := c.leader()
				c.propose(hourly("far"), after("out", 0))
				time.Sleep(10 * time.Millisecond)
				out := c.sink.all()[0].Delivery
				leader.log.slowly(write)
				flood(t, leader.shard, 60, 1000, test.flood)
				start := time.Now()
				r := c.propose(test.other(out))[0]
				took, waiting := time.Since(start), leader.shard.Status().Proposer.Queued
				// Two entries are in flight, the next may have no room for a large command.
				if r.Code != raftfsm.OK || took > 5*write || waiting < 50_000 {
					t.Errorf("applied after %v, when %d still waited: %+v", took, waiting, r)
				}
			})
		})
	}
}

// An ack that has come before its lease ends counts, however many commands wait. When what the executor proposes had a line of its own, the
// end of the lease overtook the ack, and a timer with one attempt became a dead letter.
func TestNoLeaseEndOvertakesAnAck(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		const timers, lease = 300, 300
		leader := c.leader()
		rnd := rand.New(rand.NewPCG(1, 2))
		var cmds []*raftfsm.Command
		for i := range timers {
			cmds = append(cmds, with(after(fmt.Sprint(i), time.Duration(rnd.IntN(1000))*time.Millisecond), func(s *logv1.Schedule) {
				s.Retry.MaxAttempts, s.Retry.LeaseMs = 1, lease
			}))
		}
		c.propose(cmds...)
		c.sink.answer(func(d executor.Delivery) {
			time.Sleep(time.Duration(d.Token.DispatchedAt%lease) * time.Millisecond)
			c.propose(completeOf(d))
		})
		leader.log.slowly(50 * time.Millisecond)
		flood(t, leader.shard, 30, 1000, func(id string) *raftfsm.Command { return cancelOf("none " + id) })
		flood(t, leader.shard, 30, 1000, hourly)
		time.Sleep(10 * time.Second)
		if state := leader.shard.Status().State; state.Dead != 0 || state.Pending != 30_000 || len(c.sink.all()) != timers {
			t.Errorf("%d deliveries, %+v", len(c.sink.all()), state)
		}
	})
}

// Operations on one timer are linearizable while floods of schedules and of cancels have some overtake others, and the leadership flips.
func TestLinearizableInAFlood(t *testing.T) {
	t.Parallel()
	for seed := range scaled(uint64(3)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			inBubble(t, 3, func(t *testing.T, c *cluster) {
				for _, n := range c.nodes {
					n.log.slowly(5 * time.Millisecond)
				}
				rnd, floods := rand.New(rand.NewPCG(seed, 11)), 0
				c.operateAll(t, seed, func() {
					leader := c.leader()
					if rnd.IntN(5) == 0 {
						_ = leader.shard.Transfer(context.Background(), "")
						return
					}
					command := []func(string) *raftfsm.Command{hourly, cancelOf}[rnd.IntN(2)]
					for range rnd.IntN(10) {
						floods++
						cmds := make([]*raftfsm.Command, raftfsm.MaxBatchItems)
						for i := range cmds {
							cmds[i] = command(fmt.Sprintf("%d-%d", floods, i))
						}
						_, _ = leader.shard.Submit(cmds, func([]raftfsm.Result, error) {})
					}
				})
			})
		})
	}
}

// Each queue has its own capacity: when schedules have filled theirs acks and cancels are taken, and the other way round.
func TestCapacityOfEachQueue(t *testing.T) {
	t.Parallel()
	full := func(t *testing.T, s *Shard, limit string, cmd *raftfsm.Command) {
		t.Helper()
		var overloaded *OverloadedError
		_, err := s.Submit([]*raftfsm.Command{cmd}, nil)
		if !errors.As(err, &overloaded) || overloaded.Limit != limit || overloaded.RetryAfter <= 0 {
			t.Errorf("got %v, want %s", err, limit)
		}
	}
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		leader := c.leader()
		defer leader.log.stall()()
		for range 2 { // the window holds two
			flood(t, leader.shard, 1, 1, hourly)
			time.Sleep(time.Millisecond)
		}
		flood(t, leader.shard, 3, 1, large)
		full(t, leader.shard, "2097152 bytes of commands wait on shard 7", large("one more"))
		flood(t, leader.shard, 1, 997, hourly)
		full(t, leader.shard, "1000 commands wait on shard 7", hourly("one more"))
		flood(t, leader.shard, 1, 1000, cancelOf)
		full(t, leader.shard, "1000 commands wait on shard 7", cancelOf("one more"))
	}, func(c *cluster) {
		c.config = func(c *Config) { c.MaxQueued, c.MaxQueuedBytes = raftfsm.MaxBatchItems, 2*raftfsm.MaxBatchBytes }
	})
}

// Calls of both queues that share an entry each end soon after they are as old as ApplyTimeout, though they are not in
// the order in which they came.
func TestApplyTimeoutInOneEntry(t *testing.T) {
	t.Parallel()
	const limit = 3 * time.Second
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		leader := c.leader()
		release := leader.log.stall()
		flood(t, leader.shard, 1, 1, hourly) // the window holds one
		time.Sleep(time.Millisecond)
		const calls = 6
		ends := make(chan error, calls)
		for i := range calls {
			cmd := hourly(fmt.Sprint(i))
			if i%2 == 1 {
				cmd = cancelOf("none")
			}
			go func() {
				start := time.Now()
				_, err := leader.shard.Propose(context.Background(), []*raftfsm.Command{cmd})
				ends <- inTime(start, limit, err)
			}()
			time.Sleep(100 * time.Millisecond)
		}
		release()
		defer leader.log.stall()() // they are in an entry that hangs
		for range calls {
			if err := <-ends; err != ErrUnknown {
				t.Errorf("got %v, want %v", err, ErrUnknown)
			}
		}
	}, func(c *cluster) {
		c.config = func(c *Config) { c.InFlight, c.ApplyTimeout, c.WriteTimeout = 1, limit, time.Hour }
	})
}
