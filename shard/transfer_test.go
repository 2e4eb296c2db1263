package shard

import (
	"errors"
	"fmt"
	"testing"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/group"
)

// Each planned stop of a leader failed or repeated all that its consumers had in hand. What is out stays out, over several leaders: it is
// not dispatched again while its lease lasts, the lease can be moved, the old token settles it, and no attempt is counted.
func TestHandOverKeepsWhatIsOut(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		c.leader()
		const timers = 100
		for i := range timers {
			c.propose(with(after(fmt.Sprint(i), time.Second), func(s *logv1.Schedule) { s.Retry.MaxAttempts = 1 }))
		}
		time.Sleep(2 * time.Second)
		if n := len(c.sink.all()); n != timers {
			t.Fatalf("%d of %d are out", n, timers)
		}
		for range 3 {
			if err := c.leader().shard.Transfer(t.Context(), ""); err != nil {
				t.Fatal(err)
			}
			time.Sleep(500 * time.Millisecond)
			leader := c.leader()
			d := c.sink.all()[timers-1]
			end, err := leader.shard.ExtendLease(t.Context(), []raftfsm.Token{d.Token}, []int64{20_000})
			if err != nil || end[0] != time.Now().UnixMilli()+20_000 {
				t.Errorf("extend at the next leader: %v, %v", end, err)
			}
			s, err := leader.shard.Get(t.Context(), "default", d.Token.ID)
			if err != nil || s.State != raftfsm.Firing || s.DispatchedAt != d.DispatchedAt {
				t.Errorf("it is %v, dispatched at %d, %v; want firing since %d", s.State, s.DispatchedAt, err, d.DispatchedAt)
			}
			if r := c.propose(cancelOf("0"))[0]; r.Answer == raftfsm.AnswerCancelled {
				t.Error("what is out was cancelled as if it were not")
			}
		}
		if n := len(c.sink.all()); n != timers {
			t.Errorf("%d deliveries of %d timers", n, timers)
		}
		got := c.sink.all()
		for _, d := range got[1 : timers/2] { // the first is cancelled
			if r := c.propose(completeOf(d.Delivery))[0]; r.Code != raftfsm.OK && d.Token.ID != "0" {
				t.Errorf("ack of %s with its old token: %+v", d.Token.ID, r)
			}
		}
		time.Sleep(4 * time.Second) // the leases of the others end, but for that which was extended
		if s := c.leader().shard.Status().State; s.Dead != timers/2-1 || s.Pending != 1 {
			t.Errorf("%d lapsed and %d are pending, want %d and 1", s.Dead, s.Pending, timers/2-1)
		}
		if r := c.propose(completeOf(got[timers-1].Delivery))[0]; r.Code != raftfsm.OK {
			t.Errorf("ack of the one that was extended: %+v", r)
		}
		c.inStep()
	})
}

// A server that stops breaks off a post that takes too long, and nobody knows what the receiver made of it. The timer
// stays out to the end of its lease and is then posted again: nobody has failed, so that costs not even the last
// attempt.
func TestPostThatWasBrokenOffCostsNoAttempt(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		first := c.leader()
		c.propose(with(after("a", time.Second), func(s *logv1.Schedule) {
			s.Retry.MaxAttempts, s.Retry.LeaseMs = 1, 10_000
			s.Queue, s.Extra = "\x00https://example.com:443", &logv1.Extra{Webhook: "https://example.com/"}
		}))
		time.Sleep(2 * time.Second)
		if err := first.shard.Transfer(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		time.Sleep(8 * time.Second)
		if n := len(c.sink.all()); n != 1 {
			t.Errorf("%d deliveries within the lease, want 1", n)
		}
		time.Sleep(3 * time.Second)
		if got := c.sink.all(); len(got) != 2 || got[1].Token.Attempt != 0 {
			t.Errorf("%d deliveries, want a second one that is the first attempt still", len(got))
		}
		if s := c.leader().shard.Status().State; s.Dead != 0 {
			t.Error("it is a dead letter")
		}
		c.inStep()
	})
}

// A leadership transfer that fails goes on with what is out, and dispatches what falls due.
func TestHandOverThatFailsGoesOn(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		c.propose(after("a", time.Second), after("b", 3*time.Second))
		time.Sleep(2 * time.Second)
		var to *node
		for _, n := range c.nodes {
			if n != leader {
				to = n
			}
		}
		c.cut(to)
		if err := leader.shard.Transfer(t.Context(), to.id); err == nil {
			t.Fatal("it was handed over to a node that is cut off")
		}
		time.Sleep(2 * time.Second)
		got := c.sink.all()
		if len(got) != 2 {
			t.Fatalf("%d deliveries, want one of each", len(got))
		}
		for _, d := range got {
			if r := c.propose(completeOf(d.Delivery))[0]; r.Code != raftfsm.OK {
				t.Errorf("ack of %s: %+v", d.Token.ID, r)
			}
		}
		c.heal()
		c.inStep()
	})
}

// A leader that was cut off lost its term during the transfer, and reported a transfer to nobody.
func TestIsolatedLeaderReportsNoTransfer(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		c.cut(leader)
		// The transfer waits for this entry, which is never committed.
		go leader.shard.Propose(t.Context(), []*raftfsm.Command{after("a", time.Hour)})
		time.Sleep(10 * time.Millisecond)
		if err := leader.shard.Transfer(t.Context(), ""); !errors.Is(err, group.ErrTransfer) {
			t.Errorf("got %v, want %v", err, group.ErrTransfer)
		}
		c.heal()
		c.inStep()
	})
}

// Who leads after a death between two leadership transfers, or was told nothing, dispatches anew; what was told of an
// epoch before does not count.
func TestOldWordOfWhatIsOutIsForgotten(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		first := c.leader()
		c.propose(after("a", time.Second))
		time.Sleep(2 * time.Second)
		if err := first.shard.Transfer(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		second := c.leader(first)
		if err := second.stop(); err != nil {
			t.Fatal(err)
		}
		c.leader(second)
		time.Sleep(time.Second)
		if n := len(c.sink.all()); n != 2 {
			t.Errorf("%d deliveries, want a second one after the death", n)
		}
		second.restart()
		c.inStep()
	})
}

// What was told for a leadership transfer that failed does not count long after it: leases have been moved since, and who leads
// after a death would end them.
func TestWordOfAHandOverThatFailedGrowsOld(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		first := c.leader()
		c.propose(with(after("a", time.Second), func(s *logv1.Schedule) { s.Retry.MaxAttempts = 1 }))
		time.Sleep(2 * time.Second)
		told := Outstanding{Epoch: first.shard.Status().Epoch, InFlight: first.shard.exec.Freeze()}
		first.shard.exec.Thaw()
		for _, n := range c.nodes {
			n.shard.Expect(told)
		}
		d := c.sink.all()[0]
		if _, err := first.shard.ExtendLease(t.Context(), []raftfsm.Token{d.Token}, []int64{60_000}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if err := first.stop(); err != nil {
			t.Fatal(err)
		}
		next := c.leader(first)
		time.Sleep(time.Second)
		if n, s := len(c.sink.all()), next.shard.Status().State; n != 2 || s.Dead != 0 {
			t.Errorf("%d deliveries and %d dead letters, want a second delivery, as after any death", n, s.Dead)
		}
		first.restart()
		c.inStep()
	})
}

// What a leader had out when all stopped counts however long it takes until there is a majority again.
func TestLastWordDoesNotGrowOld(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		first := c.leader()
		c.propose(with(after("a", time.Second), func(s *logv1.Schedule) { s.Retry.LeaseMs = 60_000 }))
		time.Sleep(2 * time.Second)
		told := first.shard.Leave()
		for _, n := range c.nodes {
			if err := n.stop(); err != nil {
				t.Fatal(err)
			}
		}
		for i, n := range c.nodes {
			n.restart()
			n.shard.Expect(told)
			if i == 0 {
				time.Sleep(10 * time.Second)
			}
		}
		c.leader()
		time.Sleep(time.Second)
		if n := len(c.sink.all()); n != 1 {
			t.Errorf("%d deliveries, want the one that is out", n)
		}
		c.inStep()
	})
}
