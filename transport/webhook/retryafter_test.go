package webhook

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/shard/executor"
)

// Twenty timers for a host that is over its limit: those that were under way when it said so are given back, the host
// is left alone for as long as it asks, one post tries, and only when that is taken the others follow. No attempt is
// counted.
func TestRetryAfterHoldsTheHost(t *testing.T) {
	t.Parallel()
	for _, form := range []string{"seconds", "date"} {
		t.Run(form, func(t *testing.T) {
			t.Parallel()
			bubble(t, nil, func(t *testing.T, n *network, r *rig) {
				began := time.Now()
				var mu sync.Mutex
				posts := map[int]int{} // by second; guarded by mu
				n.serve(t, "8.8.8.8:80", func(w http.ResponseWriter, _ *http.Request) {
					time.Sleep(time.Millisecond) // so that all 14 posts are under way before the first answer
					mu.Lock()
					defer mu.Unlock()
					at := int(time.Since(began).Seconds())
					posts[at]++
					switch {
					case at >= 100:
					case form == "date":
						w.Header().Set("Retry-After", time.Now().Add(40*time.Second).UTC().Format(http.TimeFormat))
						w.WriteHeader(http.StatusServiceUnavailable)
					default:
						w.Header().Set("Retry-After", "40")
						w.WriteHeader(http.StatusTooManyRequests)
					}
				})
				r.shard, r.url = true, "http://8.8.8.8/"
				for i := range 20 {
					r.fire(r.delivery(fmt.Sprint(i), r.url))
				}
				time.Sleep(30 * time.Second)
				queue := r.delivery("", r.url).Record.Queue
				why := r.Why(executor.Queue{Name: queue})
				if r.Stats().Held != 1 || !strings.Contains(why, "by its Retry-After nothing is posted there until") {
					t.Errorf("%d held: %q", r.Stats().Held, why)
				}
				time.Sleep(100 * time.Second)
				r.mu.Lock()
				defer r.mu.Unlock()
				mu.Lock()
				defer mu.Unlock()
				if want := map[int]int{0: 14, 40: 1, 80: 1, 120: 20}; fmt.Sprint(posts) != fmt.Sprint(want) {
					t.Errorf("posts by second %v, want %v", posts, want)
				}
				for id, c := range r.settled {
					if c.GetComplete() == nil {
						t.Errorf("%s: %v", id, c)
					}
				}
				if len(r.settled) != 20 || r.Why(executor.Queue{Name: queue}) != "" {
					t.Errorf("%d of 20 were taken; %s", len(r.settled), r.Why(executor.Queue{Name: queue}))
				}
			})
		})
	}
}

// A host that does nothing but ask for more time: it is asked once an hour, whatever it says, and after a day its
// answers count.
func TestEndlessRetryAfter(t *testing.T) {
	t.Parallel()
	bubble(t, nil, func(t *testing.T, n *network, r *rig) {
		began := time.Now()
		posts := 0
		n.serve(t, "8.8.8.8:80", func(w http.ResponseWriter, _ *http.Request) {
			posts++
			w.Header().Set("Retry-After", "999999")
			w.WriteHeader(http.StatusTooManyRequests)
		})
		r.shard, r.url = true, "http://8.8.8.8/"
		r.fire(r.delivery("a", r.url))
		for r.count() == 0 {
			time.Sleep(time.Minute)
		}
		retry := r.wait("a").GetRetry()
		took := time.Since(began).Round(time.Hour)
		if took != 24*time.Hour || posts != 25 || retry.GetReturned() || retry.GetDelayMs() != 24*3600*1000 {
			t.Errorf("after %v and %d posts: %v", took, posts, retry)
		}
	})
}
