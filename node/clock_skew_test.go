package node

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
)

// One node's clock is set an hour ahead while it leads, and later right again. Timers fired an hour early meanwhile, and
// an hour late for ever after.
func TestAWrongClockLeadsNothing(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, clusterShards)
		var wrong atomic.Int64
		c.startWith(c.config("n1", 3), Deps{Now: func() time.Time { return time.Now().Add(time.Duration(wrong.Load())) }})
		c.start(c.config("n2", 3))
		c.start(c.config("n3", 3))
		c.waitReady()
		cl, n1 := c.client(), c.nodes["n1"]
		leads := func() (shards int) {
			for _, r := range n1.replicas.All() {
				if open := r.Shard(); open != nil && open.Status().Leading {
					shards++
				}
			}
			return shards
		}
		poller.Eventually(t, func() error {
			if leads() == 0 {
				return fmt.Errorf("n1 leads nothing yet")
			}
			return n1.readiness()
		})
		worker := work(t, cl, "clock")
		fire := func(prefix string) {
			t.Helper()
			for i := range 40 {
				timer := client.Timer{ID: fmt.Sprint(prefix, i), After: time.Duration(200+20*i) * time.Millisecond, Queue: "clock"}
				if _, err := cl.Schedule(t.Context(), timer); err != nil {
					t.Fatal(err)
				}
			}
			for _, d := range worker.wait(t, prefix, 40) {
				if early := d.Due.Sub(d.Received); early > 0 {
					t.Errorf("%s arrived %v early", d.ID, early)
				}
			}
		}
		if _, err := cl.Schedule(t.Context(), client.Timer{ID: "later", After: 10 * time.Minute, Queue: "clock"}); err != nil {
			t.Fatal(err)
		}
		wrong.Store(int64(time.Hour))
		fire("wrong-")
		poller.Eventually(t, func() error {
			status, err := cl.Status(t.Context())
			if err != nil || leads() > 0 || len(status.Troubles) != 1 {
				return fmt.Errorf("n1 leads %d shards, problems %v, %w", leads(), status.Troubles, err)
			}
			got := status.Troubles[0]
			if got.Node != "n1" ||
				got.Shard != nodereport.OfNode ||
				!strings.Contains(got.Reason, "its clock is 1h0m0s ahead of") {
				return fmt.Errorf("problem %+v", got)
			}
			return nil
		})
		if err := n1.readiness(); err == nil || !strings.Contains(err.Error(), "clock") {
			t.Errorf("readiness: %v", err)
		}
		wrong.Store(0)
		fire("right-")
		poller.Eventually(t, n1.readiness)
		if s, err := cl.Get(t.Context(), "later"); err != nil || s.State != client.Pending {
			t.Errorf("a timer that is due in ten minutes: %+v, %v", s, err)
		}
		c.stopAll()
	})
}
