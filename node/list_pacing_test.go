package node

import (
	"fmt"
	"testing"
	"time"
)

// A node that led no shard that fired gave its lists all they asked for, and the leaders' timers were three times as late.
func TestEachReplicaKnowsThatTimersFire(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll(3)
		cl := c.client()
		must(cl.ScheduleBatch(t.Context(), timersIn(time.Millisecond, 1)))
		for id, n := range c.nodes {
			if n.router.PacesLists() {
				t.Errorf("%s paces lists though nobody takes a timer", id)
			}
		}
		work(t, cl, "q").wait(t, "", 1)
		for id, n := range c.nodes {
			poller.Eventually(t, func() error {
				if !n.router.PacesLists() {
					return fmt.Errorf("%s does not pace lists", id)
				}
				return nil
			})
		}
	})
}
