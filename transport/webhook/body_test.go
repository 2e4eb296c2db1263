package webhook

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// progress is a receiver that sends its status, and then prints a line every second. It stops when the client has gone,
// as many scripts do. It counts the requests that it has finished.
func progress(status, seconds int, finished *atomic.Int32) http.HandlerFunc {
	return func(w http.ResponseWriter, q *http.Request) {
		w.WriteHeader(status)
		for range seconds {
			_, _ = io.WriteString(w, ".")
			w.(http.Flusher).Flush()
			select {
			case <-time.After(time.Second):
			case <-q.Context().Done():
				return
			}
		}
		finished.Add(1)
	}
}

// The connection was cut 2 s after the status, which ended the receiver's work, and the timer was acked all the same.
func TestSlowBody(t *testing.T) {
	t.Parallel()
	const unknown = "outcome unknown: HTTP 200 OK, but the body "
	type end struct {
		took                  time.Duration
		finished, acked, dead bool
		text                  string
	}
	for name, c := range map[string]struct {
		status, seconds int
		lease           time.Duration
		want            end
	}{
		"in time": {200, 14, time.Minute, end{took: 14 * time.Second, finished: true, acked: true}},
		"past the time-out": {200, 16, time.Minute,
			end{took: 15 * time.Second, dead: true, text: unknown + "did not end within 15s (--webhook-timeout)"}},
		"past the lease": {200, 16, 5500 * time.Millisecond,
			end{took: 4500 * time.Millisecond, dead: true, text: unknown + "did not end within 4.5s (the timer's lease)"}},
		"a failure": {500, 5, time.Minute,
			end{took: 5 * time.Second, finished: true, text: "HTTP 500 Internal Server Error: ....."}},
		"a failure past the lease": {404, 16, 5500 * time.Millisecond,
			end{took: 4500 * time.Millisecond, text: "HTTP 404 Not Found: ....."}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble(t, nil, func(t *testing.T, n *network, r *rig) {
				var finished atomic.Int32
				n.serve(t, "8.8.8.8:80", progress(c.status, c.seconds, &finished))
				d := r.delivery("a", "http://8.8.8.8/")
				d.LeaseEnd = d.DispatchedAt + c.lease.Milliseconds()
				began := time.Now()
				r.fire(d)
				command := r.wait("a")
				got := end{
					took:     time.Since(began),
					finished: finished.Load() == 1,
					acked:    command.GetComplete() != nil,
					dead:     command.GetRetry().GetDead(),
					text:     command.GetRetry().GetError(),
				}
				if got != c.want {
					t.Errorf("got %+v, want %+v", got, c.want)
				}
			})
		})
	}
}

// Whether a body is complete depends on how it is framed. Real connections, because only they can be reset.
func TestEndOfBody(t *testing.T) {
	t.Parallel()
	const ok = "HTTP/1.1 200 OK\r\n"
	for name, c := range map[string]struct {
		response string
		reset    bool
		want     Outcome
	}{
		"its whole length":         {response: ok + "Content-Length: 2\r\n\r\nab", want: OK},
		"less than its length":     {response: ok + "Content-Length: 3\r\n\r\nab", want: Incomplete},
		"all chunks":               {response: ok + "Transfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n", want: OK},
		"no last chunk":            {response: ok + "Transfer-Encoding: chunked\r\n\r\n2\r\nab\r\n", want: Incomplete},
		"no last chunk, and reset": {response: ok + "Transfer-Encoding: chunked\r\n\r\n", reset: true, want: Incomplete},
		"no framing":               {response: ok + "\r\nab", want: OK},
		"no framing, and reset":    {response: ok + "\r\nab", reset: true, want: OK},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, _ := receiver(t, func(w http.ResponseWriter, _ *http.Request) {
				conn, _, _ := w.(http.Hijacker).Hijack()
				_, _ = io.WriteString(conn, c.response)
				if c.reset {
					_ = conn.(*net.TCPConn).SetLinger(0)
				}
				_ = conn.Close()
			})
			r := newRig(t, nil)
			got := r.post("a", server.URL)
			if r.outcome(c.want) != 1 || got.GetRetry().GetDead() != (c.want == Incomplete) {
				t.Errorf("settled with %v, want the outcome %v", got, c.want)
			}
		})
	}
}

// A 101 hands the connection over, and reading from it blocked for as long as the receiver kept it open.
func TestSwitchingProtocols(t *testing.T) {
	t.Parallel()
	bubble(t, nil, func(t *testing.T, n *network, r *rig) {
		n.serve(t, "8.8.8.8:80", func(w http.ResponseWriter, _ *http.Request) {
			conn, _, _ := w.(http.Hijacker).Hijack()
			_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			_, _ = io.Copy(io.Discard, conn)
		})
		if got := r.post("a", "http://8.8.8.8/").GetRetry(); got.GetError() != "HTTP 101 Switching Protocols" {
			t.Errorf("settled with %v, want a failed attempt", got)
		}
	})
}

// Endless bodies share one pace, end at the time-out, and do not delay a body of ordinary size.
func TestEndlessBodies(t *testing.T) {
	t.Parallel()
	const posts, timeout = 4, 205 * time.Millisecond
	bubble(t, func(c *Config) { c.Timeout = timeout }, func(t *testing.T, n *network, r *rig) {
		var sent atomic.Int64
		piece := make([]byte, bodyPart/4)
		n.serve(t, "8.8.8.8:80", func(w http.ResponseWriter, q *http.Request) {
			for {
				if _, err := w.Write(piece); err != nil || q.URL.Path == "/well" {
					return
				}
				sent.Add(int64(len(piece)))
			}
		})
		began := time.Now()
		for i := range posts {
			r.fire(r.delivery(fmt.Sprint(i), "http://8.8.8.8/endless"))
		}
		synctest.Wait()
		if got := r.post("well", "http://8.8.8.8/well"); got.GetComplete() == nil || time.Since(began) > 0 {
			t.Errorf("an ordinary post: %v after %v", got, time.Since(began))
		}
		for i := range posts {
			if got := r.wait(fmt.Sprint(i)); !got.GetRetry().GetDead() || time.Since(began) != timeout {
				t.Errorf("%v after %v, want a dead letter after %v", got, time.Since(began), timeout)
			}
		}
		if got, want := sent.Load()/bodyPart, int64(posts+1+timeout/bodyPartInterval); got != want {
			t.Errorf("%d parts were read, want %d", got, want)
		}
	})
}

// A path is slow by the end of its responses. However early their status comes, it leaves slots to other paths.
func TestSlowBodiesBesideAHealthyPath(t *testing.T) {
	t.Parallel()
	bubble(t, nil, func(t *testing.T, n *network, r *rig) {
		var finished atomic.Int32
		n.serve(t, "8.8.8.8:80", func(w http.ResponseWriter, q *http.Request) {
			if q.URL.Path == "/slow" {
				progress(200, 60, &finished)(w, q)
			}
		})
		for i := range 100 {
			r.fire(r.delivery(fmt.Sprint("slow", i), "http://8.8.8.8/slow"))
		}
		for i := range 20 {
			time.Sleep(1700 * time.Millisecond)
			d := r.delivery(fmt.Sprint("well", i), "http://8.8.8.8/well")
			d.Record.Namespace = "other" // the rig's ready lists do not go past a refused timer
			began := time.Now()
			r.fire(d)
			if r.wait(d.Record.ID); time.Since(began) > 0 {
				t.Fatalf("post %d took %v", i, time.Since(began))
			}
		}
		if s := r.Stats(); s.SlowRoutes != 1 || s.Failing != 0 || r.outcome(Incomplete) == 0 {
			t.Errorf("%d slow paths, %d failing hosts, %d incomplete; want 1, 0, some", s.SlowRoutes, s.Failing, r.outcome(Incomplete))
		}
	})
}

// A stop that breaks a body off neither acks the timer nor gives it up: it is posted again when its lease ends.
func TestStopDuringBody(t *testing.T) {
	t.Parallel()
	bubble(t, nil, func(t *testing.T, n *network, r *rig) {
		var finished atomic.Int32
		n.serve(t, "8.8.8.8:80", progress(200, 10, &finished))
		n.serve(t, "8.8.4.4:80", progress(200, 3, &finished))
		r.fire(r.delivery("long", "http://8.8.8.8/"), r.delivery("short", "http://8.8.4.4/"))
		synctest.Wait()
		began := time.Now()
		r.stop()
		<-r.ended
		if took := time.Since(began); took != 3750*time.Millisecond {
			t.Errorf("the stop took %v, want 3.75 s", took)
		}
		if r.wait("short").GetComplete() == nil || finished.Load() != 1 || r.count() != 1 || r.outcome(Unanswered) != 1 {
			t.Errorf("%d finished, %d unanswered, settled: %v; want 1, 1, an ack", finished.Load(), r.outcome(Unanswered), r.settled)
		}
	})
}
