package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	_ "net/http/pprof" // it registers at the DefaultServeMux
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport"
	"github.com/carillon-timers/carillon/transport/auth"
	"github.com/carillon-timers/carillon/transport/certs"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Limits of the HTTP server.
const (
	httpHeaderTimeout = 5 * time.Second
	httpIdleTimeout   = time.Minute
	httpHeaderBytes   = 16 << 10
	httpStopTimeout   = time.Second
	maxHTTPConns      = 10_000
	scrapesAtOnce     = 4
)

// newHTTPServer answers health, metrics and the calls as JSON.
func newHTTPServer(n *Node) *http.Server {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { answer(w, http.StatusOK, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := n.readiness(); err != nil {
			answer(w, http.StatusServiceUnavailable, "not ready: "+err.Error())
			return
		}
		answer(w, http.StatusOK, "ready"+n.replicas.differing())
	})
	mux.Handle("GET /metrics", n.server.Guard(auth.Read, promhttp.HandlerFor(n.metrics.registry, promhttp.HandlerOpts{MaxRequestsInFlight: scrapesAtOnce})))
	mux.Handle("/v1/", n.server.Gateway())
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(portHeader, "HTTP")
		answer(w, http.StatusMisdirectedRequest, strings.TrimSpace(portText("HTTP", n.config.ID, n.advertise.Client)))
	})
	if n.config.PProf {
		mux.Handle("/debug/pprof/", n.server.Guard(auth.Admin, http.DefaultServeMux))
	}
	return &http.Server{
		Handler: n.screen(mux), ConnState: (&httpConns{n: n, since: map[net.Conn]time.Time{}}).note,
		ReadHeaderTimeout: httpHeaderTimeout, IdleTimeout: httpIdleTimeout, MaxHeaderBytes: httpHeaderBytes,
	}
}

// screen keeps out the pages of other sites, and who lacks a certificate that is needed.
func (n *Node) screen(next http.Handler) http.Handler {
	ours := append([]string{"localhost", n.advertise.HTTP}, n.config.HTTPHosts...)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", "default-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		refuse := func(reason, format string, args ...any) {
			transport.WriteError(w, &auth.Error{Reason: reason, Text: fmt.Sprintf(format, args...)})
		}
		origin, host := r.Header.Get("Origin"), hostOf(r.Host)
		_, site, _ := strings.Cut(origin, "://")
		known := net.ParseIP(host) != nil || slices.ContainsFunc(ours, func(name string) bool { return hostOf(name) == host })
		switch {
		case r.URL.Path == "/healthz" || r.URL.Path == "/readyz":
			next.ServeHTTP(w, r)
		case n.config.TLS.Clients && len(r.TLS.PeerCertificates) == 0:
			refuse(carillonv1.ReasonNoCertificate, "a client's certificate is needed, as carillon cert --clients makes one")
		case origin != "" && !strings.EqualFold(site, r.Host):
			refuse(carillonv1.ReasonOtherSite, "Origin %.100q is another site: no page of it may call this node", origin)
		case !known && (len(n.config.HTTPHosts) > 0 || origin != "" && r.TLS == nil):
			refuse(carillonv1.ReasonOtherSite, "Host %.100q is no name of this node: call it by its address, or add the name to --http-hosts", host)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func hostOf(addr string) string { return strings.ToLower((&url.URL{Host: addr}).Hostname()) }

// httpConns bounds the connections of the HTTP port. Beyond the limit the one goes that has done nothing for longest.
type httpConns struct {
	n     *Node
	mu    sync.Mutex
	since map[net.Conn]time.Time // guarded by mu
}

var errManyHTTP = fmt.Errorf("%w: over %d of HTTP", certs.ErrMany, maxHTTPConns)

func (h *httpConns) note(conn net.Conn, state http.ConnState) {
	var oldest net.Conn
	h.mu.Lock()
	if h.since[conn] = h.n.mono(); state == http.StateClosed || state == http.StateHijacked {
		delete(h.since, conn)
	}
	if len(h.since) > maxHTTPConns {
		oldest = slices.MinFunc(slices.Collect(maps.Keys(h.since)), func(a, b net.Conn) int { return h.since[a].Compare(h.since[b]) })
		delete(h.since, oldest)
	}
	h.mu.Unlock()
	if oldest != nil {
		h.n.refusals.note(h.n, "HTTP", oldest.RemoteAddr(), errManyHTTP)
		_ = oldest.SetDeadline(time.Unix(1, 0)) // the server closes it
	}
}

func answer(w http.ResponseWriter, code int, words string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(code)
	_, _ = io.WriteString(w, words+"\n") // who has gone away does not need the answer
}

// serveHTTP serves until the context ends.
func serveHTTP(ctx context.Context, server *http.Server, ln net.Listener) error {
	stopped := make(chan struct{})
	defer context.AfterFunc(ctx, func() {
		defer close(stopped)
		end, cancel := context.WithTimeout(context.Background(), httpStopTimeout)
		defer cancel()
		if server.Shutdown(end) != nil {
			_ = server.Close() // what did not finish in time is cut off
		}
	})()
	err := server.Serve(ln)
	if !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve HTTP on %v: %w", ln.Addr(), err)
	}
	<-stopped
	return nil
}
