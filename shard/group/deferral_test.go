package group

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// submitted is a call of a story about patience.
type submitted struct {
	word       string
	deferrable bool
	at         time.Time
	took       time.Duration
	err        error
}

// submit has a leader apply words, patiently or not, and notes how that ends. The word is in its line when it returns.
func (n *node) submit(wait *sync.WaitGroup, deferrable bool, words ...string) *submitted {
	s := &submitted{word: strings.Join(words, " "), deferrable: deferrable, at: time.Now()}
	propose := n.group.Propose
	if deferrable {
		propose = n.group.ProposeDeferrable
	}
	wait.Go(func() {
		_, s.err = propose(context.Background(), words)
		s.took = time.Since(s.at)
	})
	synctest.Wait()
	return s
}

// Patient calls travel with others or at the next instant of the grid, whatever comes when: all is applied in the order
// in which it came, who is in a hurry waits for nothing, who is deferrable for no longer than the patience.
func TestDeferrableCallsAreBatched(t *testing.T) {
	t.Parallel()
	for seed := range uint64(10) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			inBubble(t, 3, func(t *testing.T, c *cluster) {
				leader, rnd := c.leader(), rand.New(rand.NewPCG(seed, 1))
				patience := leader.group.c.DeferLimit
				before := leader.group.Status().Proposer.Entries
				var wait sync.WaitGroup
				var all []*submitted
				for i := range 500 {
					all = append(all, leader.submit(&wait, rnd.IntN(10) > 0, fmt.Sprint(i)))
					time.Sleep(time.Duration(rnd.Int64N(int64(10 * time.Millisecond))))
				}
				wait.Wait()
				var words []string
				for _, s := range all {
					words = append(words, s.word)
					limit := time.Duration(0)
					if s.deferrable {
						limit = patience
						if left := patience - time.Duration(s.at.UnixNano())%patience; s.took > left {
							t.Errorf("%s waited for %v, the next instant was %v away", s.word, s.took, left)
						}
					}
					if s.err != nil || s.took > limit {
						t.Errorf("%+v took longer than %v", *s, limit)
					}
				}
				if want, got := strings.Join(words, " "), leader.words.text(); got != want {
					t.Errorf("applied as\n%s, not as\n%s", got, want)
				}
				if n := leader.group.Status().Proposer.Entries - before; n > 200 {
					t.Errorf("%d entries for %d calls", n, len(all))
				}
				c.inStep()
			})
		})
	}
}

// What waits patiently goes at once when it is much, and before the leadership is handed over; afterwards it is refused as all else.
func TestDeferralEnds(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		grid := leader.group.c.DeferLimit
		time.Sleep(grid - time.Duration(time.Now().UnixNano())%grid) // the next instant is as far away as can be
		var wait sync.WaitGroup
		words := make([]string, maxDeferred-1)
		for i := range words {
			words[i] = fmt.Sprint(i)
		}
		few := leader.submit(&wait, true, words...)
		time.Sleep(time.Millisecond)
		last := leader.submit(&wait, true, "last")
		wait.Wait()
		if few.took != time.Millisecond || last.took != 0 {
			t.Errorf("%d waited for %v, then one more for %v", len(words), few.took, last.took)
		}

		one := leader.submit(&wait, true, "one")
		if err := leader.group.Transfer(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		wait.Wait()
		if one.err != nil || one.took > 2*time.Millisecond {
			t.Errorf("before the leadership transfer: %+v", *one)
		}
		late := leader.submit(&wait, true, "late")
		wait.Wait()
		var notLeader *NotLeaderError
		if !errors.As(late.err, &notLeader) {
			t.Errorf("after the leadership transfer: %+v", *late)
		}
		if next := c.leader(); !slices.Contains(strings.Fields(next.words.text()), "one") {
			t.Errorf("the next leader has %q", next.words.text())
		}
	})
}

// A deferrable call that is given up on is gone, and leaves nothing that others would wait for or with.
func TestDeferrableCallIsAbandoned(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		leader := c.leader()
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() {
			_, err := leader.group.ProposeDeferrable(ctx, []string{"gone"})
			ended <- err
		}()
		synctest.Wait()
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}
		time.Sleep(time.Second)
		var wait sync.WaitGroup
		s := leader.submit(&wait, true, "next")
		wait.Wait()
		stats := leader.group.Status().Proposer
		if s.err != nil || s.took > leader.group.c.DeferLimit || stats.Queued != 0 || leader.words.text() != "next" {
			t.Errorf("%+v, %+v, %q", *s, stats, leader.words.text())
		}
	})
}
