package webhook

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/shard/executor"
)

// From its completion to the end of its post, no shard knows of an at-most-once timer. The poster does.
func TestPostsOnce(t *testing.T) {
	t.Parallel()
	bubble(t, func(c *Config) { c.Concurrency = 1 }, func(t *testing.T, n *network, r *rig) {
		n.serve(t, "8.8.8.8:80", func(http.ResponseWriter, *http.Request) { time.Sleep(time.Second) })
		var got []string
		ask := func(namespace string) {
			synctest.Wait()
			id, busy := r.PostsOnce(namespace)
			got = append(got, fmt.Sprintf("%q %v", id, busy))
		}
		d := r.delivery("once", "http://8.8.8.8/")
		d.Record.Extra.AtMostOnce, d.LeaseEnd = true, 0
		source := &completingSource{taken: make(chan *executor.Completion, 1)}
		r.Ready(source, executor.Queue{Namespace: "default", Name: d.Record.Queue})
		ask("default")
		(<-source.taken).Finish([]executor.Delivery{d})
		ask("default")
		ask("other")
		r.Forget(source.shard)
		time.Sleep(time.Second)
		ask("default")
		if want := []string{`"" true`, `"once" true`, `"" false`, `"" false`}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
