package webhook

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// Each host that does not respond has one post at a time. More than MaxTotal of them once left none for the others.
func TestManySilentHostsDoNotDelayAnother(t *testing.T) {
	t.Parallel()
	bubble(t, func(c *Config) { c.Concurrency = 1 }, func(t *testing.T, n *network, r *rig) {
		const hosts, timersEach = MaxTotal + 100, failingAfter + 3
		n.serve(t, "8.8.4.4:80", func(http.ResponseWriter, *http.Request) {})
		for i := range hosts {
			addr := fmt.Sprint("8.8.8.8:", 10_000+i)
			n.silent(t, addr)
			for k := range timersEach {
				r.fire(r.delivery(fmt.Sprint(i, "-", k), "http://"+addr+"/"))
			}
		}
		for r.Stats().Failing < hosts {
			time.Sleep(time.Second)
		}
		time.Sleep(r.config.Timeout)
		r.fire(r.delivery("well", "http://8.8.4.4/"))
		synctest.Wait()
		if s := r.Stats(); r.outcome(OK) != 1 || s.Active > maxFailingTotal || s.Waiting == 0 {
			t.Errorf("%d posts were acked, %d are active, %d hosts wait", r.outcome(OK), s.Active, s.Waiting)
		}
		time.Sleep(20 * r.config.Timeout)
		if got := r.count(); got != hosts*timersEach+1 {
			t.Errorf("%d timers were posted, want all %d", got, hosts*timersEach+1)
		}
	})
}
