package httpserver

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

type fakePorts struct{ refusals int }

func (*fakePorts) WrongPortText(port string) string      { return "this is the " + port + " port" }
func (p *fakePorts) NoteRefusal(string, net.Addr, error) { p.refusals++ }

func testDeps() Deps {
	return Deps{
		Ports: &fakePorts{},
		API: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			writeText(w, http.StatusOK, "API "+r.URL.Path)
		}),
		RequireRole: func(_ string, next http.Handler) http.Handler { return next },
		Readiness:   func() (string, error) { return "", errors.New("stopping") },
		Metrics:     prometheus.NewRegistry(),
		Monotonic:   time.Now,
	}
}

func TestScreeningAndRouting(t *testing.T) {
	t.Parallel()
	const otherSite, served = carillonv1.ReasonOtherSite, "API /v1/"
	for name, c := range map[string]struct {
		config            Config
		url, origin, want string
	}{
		"by address":          {url: "http://127.0.0.1/v1/timers", want: served},
		"an ID with dots":     {url: "http://localhost/v1/timers/a/../b", want: "API /v1/timers/a/../b"},
		"the node's own page": {url: "http://localhost/v1/timers", origin: "http://localhost", want: served},
		"another site's page": {url: "http://localhost/v1/timers", origin: "http://site.example", want: otherSite},
		"a rebound page":      {url: "http://site.example/metrics", origin: "http://site.example", want: otherSite},
		"a rebound read":      {url: "http://site.example/v1/timers", want: otherSite},
		"a read with tokens": {
			config: Config{TokenRequired: true},
			url:    "http://site.example/v1/timers",
			want:   served,
		},
		"a read over TLS": {url: "https://site.example/v1/timers", want: served},
		"a private name":  {url: "http://carillon.svc/v1/timers", want: served},
		"the advertised name": {
			config: Config{Advertised: "N1.example:7480"},
			url:    "http://n1.example/v1/timers",
			want:   served,
		},
		"a listed name": {
			config: Config{Hosts: []string{"a.example"}},
			url:    "http://a.example/v1/timers",
			want:   served,
		},
		"an unlisted name": {
			config: Config{Hosts: []string{"a.example"}},
			url:    "https://carillon.svc/v1/timers",
			want:   otherSite,
		},
		"no certificate": {
			config: Config{ClientCertRequired: true},
			url:    "https://localhost/metrics",
			want:   carillonv1.ReasonNoCertificate,
		},
		"a probe needs none": {
			config: Config{ClientCertRequired: true},
			url:    "https://site.example/readyz",
			want:   "not ready: stopping",
		},
		"behind an unlisted proxy": {
			url:    "http://127.0.0.1/v1/timers",
			origin: "https://timers.example:8443",
			want:   `add \"timers.example\" to --http-hosts`,
		},
		"the script that shows that": {url: "http://127.0.0.1/page/app.js", origin: "https://timers.example", want: "import "},
		"an SDK on this port":        {url: "http://localhost/", want: "this is the HTTP port"},
		"pprof is off at first":      {url: "http://localhost/debug/pprof/", want: "404"},
	} {
		request := httptest.NewRequest(http.MethodGet, c.url, nil)
		request.Header.Set("User-Agent", "Go-http-client/1.1")
		request.Header.Set("Origin", c.origin)
		response := httptest.NewRecorder()
		New(c.config, testDeps()).ServeHTTP(response, request)
		if got := response.Body.String(); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// No page of another site gets in, not even by a name that it has pointed here. Programs may call a node by any name.
func TestABrowserIsNoWayIn(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		hosts, host, origin string
		refused             bool
	}{
		{host: "timers.internal"},
		{host: "127.0.0.1:7480", origin: "http://127.0.0.1:7480"},
		{host: "[::1]:7480", origin: "http://[::1]:7480"},
		{host: "127.0.0.1:7480", origin: "http://other.example", refused: true},
		{host: "localhost:7480", origin: "http://localhost:3000", refused: true},
		{host: "localhost", origin: "null", refused: true},
		{host: "other.example:7480", origin: "http://other.example:7480", refused: true},
		{hosts: "localhost", host: "other.example", refused: true},
		{hosts: "Timers.internal", host: "timers.internal:80", origin: "http://timers.internal:80"},
		// A proxy has replaced the Host header, or has dropped its port.
		{hosts: "timers.example", host: "127.0.0.1:7480", origin: "https://Timers.example"},
		{hosts: "timers.example", host: "timers.example", origin: "https://timers.example:8443"},
		{hosts: "timers.example:8443", host: "127.0.0.1:7480", origin: "https://timers.example:8443"},
		{hosts: "localhost:8080", host: "127.0.0.1:7480", origin: "http://localhost:8080"},
		{hosts: "timers.example:8443", host: "127.0.0.1:7480", origin: "https://timers.example:9000", refused: true},
		{hosts: "timers.example", host: "127.0.0.1:7480", origin: "https://timers.example.other.example", refused: true},
		{hosts: "localhost", host: "localhost:7480", origin: "http://localhost:3000", refused: true},
	} {
		request := httptest.NewRequest(http.MethodPost, "http://"+c.host+"/v1/x", nil)
		request.Header.Set("Origin", c.origin)
		response := httptest.NewRecorder()
		New(Config{Hosts: strings.Fields(c.hosts)}, testDeps()).ServeHTTP(response, request)
		status, text := http.StatusOK, "API"
		if c.refused {
			status, text = http.StatusForbidden, carillonv1.ReasonOtherSite
		}
		if response.Code != status || !strings.Contains(response.Body.String(), text) {
			t.Errorf("%+v: %d %s", c, response.Code, response.Body)
		}
	}
}

func TestTheIdlestConnectionMakesRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ports := &fakePorts{}
		limiter := newConnLimiter(2, Deps{Ports: ports, Monotonic: time.Now})
		busy, _ := net.Pipe()
		idle, _ := net.Pipe()
		newcomer, _ := net.Pipe()
		for _, conn := range []net.Conn{busy, idle, busy, newcomer} {
			limiter.track(conn, http.StateActive)
			time.Sleep(time.Second)
		}
		if _, err := idle.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) || ports.refusals != 1 {
			t.Errorf("the idle connection reads %v after %d refusals", err, ports.refusals)
		}
	})
}
