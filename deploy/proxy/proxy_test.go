package proxy

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/carillon-timers/carillon/client"
)

func TestExamples(t *testing.T) {
	t.Parallel()
	for _, proxy := range []string{"nginx", "haproxy"} {
		t.Run(proxy, func(t *testing.T) {
			t.Parallel()
			s := startSite(t, proxy)
			t.Run("web UI", s.testWebUI)
			t.Run("HTTP", s.testHTTP)
			t.Run("abandoned poll", s.testAbandonedPoll)
			t.Run("command line", s.testCommandLine)
			t.Run("worker and a dead node", s.testWorker)
		})
	}
}

// The page stayed blank, because the nodes took its requests for those of another site.
func (s *site) testWebUI(t *testing.T) {
	s.expect(t, http.MethodGet, "/", "", "page/app.js")
	s.expect(t, http.MethodGet, "/page/app.js", "", "import ")
	s.expect(t, http.MethodPost, "/v1/cluster/status", "{}", `"ready"`)
	foreign := s.request(t.Context(), http.MethodPost, "/v1/cluster/status", "{}")
	foreign.Header.Set("Origin", "https://other.example")
	if status, body := s.send(foreign, true); status != http.StatusForbidden {
		t.Errorf("a page of another site gets %d %s", status, body)
	}
}

func (s *site) testHTTP(t *testing.T) {
	const path = "/v1/timers/a//b/../c%20d%3F"
	s.expect(t, http.MethodPut, path, `{"in":"1h","queue":"later"}`, `"due"`)
	s.expect(t, http.MethodGet, path, "", `"a//b/../c d?"`)
	s.expect(t, http.MethodPost, "/v1/timers/count", "{"+strings.Repeat(" ", 3<<20)+"}", `"count"`)
}

// With HAProxy's defaults, the poll of a worker that had gone took the only attempt of a timer.
func (s *site) testAbandonedPoll(t *testing.T) {
	const poll = `{"queue":"once","wait":"5m"}`
	for _, http2 := range []bool{false, true} {
		ctx, leave := context.WithCancel(t.Context())
		defer leave()
		var caller sync.WaitGroup
		caller.Go(func() { s.send(s.request(ctx, http.MethodPost, "/v1/deliveries/receive", poll), http2) })
		poller.Until(t, "the poll reaches a node", func() bool { return s.polling(t.Context()) })
		leave()
		caller.Wait()
		poller.Until(t, "the node learns that the caller has gone", func() bool { return !s.polling(t.Context()) })
		id := fmt.Sprint("once-", http2)
		s.expect(t, http.MethodPut, "/v1/timers/"+id, `{"in":0,"queue":"once","maxAttempts":1}`, `"due"`)
		s.expect(t, http.MethodPost, "/v1/deliveries/receive", `{"queue":"once","wait":"30s","ack":true}`, id)
	}
}

// The command line refused any certificate that was not a node's.
func (s *site) testCommandLine(t *testing.T) {
	for _, args := range [][]string{
		{"schedule", "tea", "--in", "1ms", "--queue", "kitchen"},
		{"work", "kitchen", "--count", "1"},
		{"backup", filepath.Join(s.dir, "backup")},
	} {
		if out, err := s.cli(t, args...); err != nil {
			t.Errorf("carillon %s: %v\n%s", args, err, out)
		}
	}
	hostPort := strings.TrimPrefix(s.url, "https://")
	for want, args := range map[string][]string{
		"for a proxy, write " + s.url: {"--addr", hostPort, "--tls", s.public},
		"unknown authority":           {"--tls", filepath.Join(s.dir, "certs")},
		"not localhost":               {"--addr", strings.Replace(s.url, "127.0.0.1", "localhost", 1), "--tls", s.public},
	} {
		if out, err := s.cli(t, append([]string{"cluster", "status"}, args...)...); err == nil || !strings.Contains(out, want) {
			t.Errorf("with %s: got %v, %s; want %s", args, err, out, want)
		}
	}
}

// A worker gets the timers of all nodes, although the proxy sends each of its streams to any of them.
func (s *site) testWorker(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	onlyTheProxy := func(ctx context.Context, addr string) (net.Conn, error) {
		if "https://"+addr != s.url {
			t.Errorf("the client dials %s past the proxy", addr)
		}
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	logFile := must(os.Create(filepath.Join(s.dir, "worker.log")))
	defer logFile.Close()
	c := must(client.Dial(ctx, client.Config{
		Addrs:       []string{s.url},
		TLS:         s.public,
		Token:       s.token,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(onlyTheProxy)},
		Logger:      slog.New(slog.NewTextHandler(logFile, nil)),
	}))
	defer c.Close()
	var delivered sync.Map
	var worker sync.WaitGroup
	defer worker.Wait()
	defer cancel()
	worker.Go(func() {
		handle := func(_ context.Context, d client.Delivery) error {
			delivered.Store(d.ID, true)
			return nil
		}
		if err := c.Work(ctx, "many", handle, client.WorkOptions{}); err != nil && ctx.Err() == nil {
			t.Errorf("the worker ended: %v", err)
		}
	})
	scheduleAndAwait := func(round string) {
		const timers = 24
		for i := range timers {
			must(c.Schedule(ctx, client.Timer{ID: fmt.Sprint(round, i), After: time.Millisecond, Queue: "many"}))
		}
		for i := range timers {
			poller.Until(t, fmt.Sprint("the timer ", round, i, " is delivered"), func() bool {
				_, found := delivered.Load(fmt.Sprint(round, i))
				return found
			})
		}
	}
	scheduleAndAwait("before-")
	if log := string(must(os.ReadFile(logFile.Name()))); strings.Contains(log, "relay") {
		t.Errorf("the worker takes healthy nodes for unreachable:\n%s", log)
	}
	s.Nodes[0].Kill()
	scheduleAndAwait("after-")
	for range s.Nodes {
		s.expect(t, http.MethodPost, "/v1/cluster/members", "{}", `"n1"`)
	}
}
