package webhook

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard/executor"
)

// completingSource has at-most-once timers without end. The test decides what becomes of their completions.
type completingSource struct {
	shard uint32
	taken chan *executor.Completion
}

func (s *completingSource) Shard() uint32 { return s.shard }

func (s *completingSource) Take(_ executor.Queue, most int) executor.Taken {
	c := executor.NewCompletion(most, nil)
	s.taken <- c
	return executor.Taken{Completion: c}
}

// Each shard was offered all the capacity of a host, and completed at-most-once timers that could not be posted.
func TestCompletionsTakeTheCapacityOfTheirHost(t *testing.T) {
	t.Parallel()
	posted := make(chan string, 1)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { posted <- r.Header.Get("ce-subject") }))
	defer receiver.Close()
	r := newRig(t, func(c *Config) { c.Concurrency = 1 })
	d := r.delivery("once", receiver.URL)
	d.Record.Extra.AtMostOnce, d.LeaseEnd = true, 0
	taken := make(chan *executor.Completion, 16)
	for shard := range uint32(4) {
		r.Ready(&completingSource{shard: shard, taken: taken}, executor.Queue{Namespace: "default", Name: d.Record.Queue})
	}
	if len(taken) != 1 {
		t.Errorf("%d shards complete timers for a host with capacity for one", len(taken))
	}
	(<-taken).Finish(nil) // it was cancelled meanwhile, so the capacity goes to the next
	(<-taken).Finish([]executor.Delivery{d})
	if id := <-posted; id != "once" {
		t.Errorf("%q was posted", id)
	}
	r.stop()
	for {
		select {
		case c := <-taken:
			c.Finish(nil)
		case <-r.ended:
			return
		}
	}
}

// The health of an at-most-once timer never heard how its post had gone, and counted each as a success.
func TestAtMostOncePostsAreReported(t *testing.T) {
	bubble(t, nil, func(t *testing.T, n *network, r *rig) {
		n.serve(t, "8.8.8.8:80", func(w http.ResponseWriter, q *http.Request) {
			switch q.URL.Path {
			case "/bad":
				w.WriteHeader(http.StatusInternalServerError)
			case "/cut":
				w.Header().Set("Content-Length", "10")
			}
		})
		for i, path := range []string{"good", "bad", "cut"} {
			d := r.delivery(path, "http://8.8.8.8/"+path)
			d.Record.Extra.AtMostOnce, d.Record.Extra.Reporting, d.LeaseEnd = true, &logv1.Reporting{KeepRuns: 1}, 0
			r.fire(d)
			time.Sleep(time.Second)
			if want := min(i+1, 2); r.count() != want { // the outcome of the last is unknown
				t.Errorf("after /%s, %d posts are reported, want %d", path, r.count(), want)
			}
		}
	})
}
