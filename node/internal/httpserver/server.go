package httpserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	_ "net/http/pprof" // it registers with http.DefaultServeMux
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/carillon-timers/carillon/node/internal/listen"
	"github.com/carillon-timers/carillon/node/web"
	"github.com/carillon-timers/carillon/transport/auth"
	"github.com/carillon-timers/carillon/transport/httpapi"
)

const (
	headerTimeout  = 5 * time.Second
	idleTimeout    = time.Minute
	stopTimeout    = time.Second
	maxHeaderBytes = 16 << 10
	maxConnections = 10_000
	maxScrapes     = 4
)

// Config is the configuration of the HTTP port.
type Config struct {
	// Advertised is the port's advertised address. Its host is a name of this node.
	Advertised string
	// Hosts are further names of this node. If there are any, requests for other names are always refused.
	Hosts []string
	// ClientCertRequired refuses requests without a client certificate.
	ClientCertRequired bool
	// TokenRequired is true if the API refuses requests without a token.
	TokenRequired bool
	PProf         bool
}

// Ports is what a Server needs of *listen.Ports.
type Ports interface {
	WrongPortText(port string) string
	NoteRefusal(port string, remote net.Addr, err error)
}

// Deps are what a Server needs from the rest of the node.
type Deps struct {
	Listener net.Listener
	Ports    Ports
	// API serves the paths under /v1/.
	API http.Handler
	// RequireRole lets only callers with a role through to a handler.
	RequireRole func(role string, next http.Handler) http.Handler
	// Readiness says why the node is not ready. If it is ready, remark continues the word "ready".
	Readiness func() (remark string, err error)
	Metrics   prometheus.Gatherer
	Monotonic func() time.Time
}

// Server is the HTTP server of a node. All its fields are set before sharing.
type Server struct {
	config Config
	deps   Deps
	routes *http.ServeMux
}

// New returns a Server.
func New(config Config, deps Deps) *Server {
	s := &Server{config: config, deps: deps, routes: http.NewServeMux()}
	metrics := promhttp.HandlerFor(deps.Metrics, promhttp.HandlerOpts{MaxRequestsInFlight: maxScrapes})
	s.routes.HandleFunc("GET /healthz", serveLiveness)
	s.routes.HandleFunc("GET /livez", serveLiveness)
	s.routes.HandleFunc("GET /readyz", s.serveReadiness)
	s.routes.Handle("GET /metrics", deps.RequireRole(auth.Read, metrics))
	s.routes.Handle("GET /openapi.json", httpapi.OpenAPI())
	s.routes.HandleFunc("GET /page/", web.ServeFile)
	s.routes.HandleFunc("GET /{$}", s.serveRoot)
	if config.PProf {
		s.routes.Handle("/debug/pprof/", deps.RequireRole(auth.Admin, http.DefaultServeMux))
	}
	return s
}

// Run serves until the context ends, and closes the listener.
func (s *Server) Run(ctx context.Context) error {
	server := &http.Server{
		Handler:           s,
		ConnState:         newConnLimiter(maxConnections, s.deps).track,
		ReadHeaderTimeout: headerTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
	}
	stopped := make(chan struct{})
	disarm := context.AfterFunc(ctx, func() {
		defer close(stopped)
		shutDown(server)
	})
	defer disarm()
	err := server.Serve(s.deps.Listener)
	if !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve HTTP on %v: %w", s.deps.Listener.Addr(), err)
	}
	<-stopped
	return nil
}

func shutDown(server *http.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	if err := server.Shutdown(ctx); err != nil {
		_ = server.Close() // cuts off the requests that did not finish in time
	}
}

// ServeHTTP screens a request and routes it.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Security-Policy", contentSecurityPolicy)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if err := s.screen(r); err != nil {
		httpapi.WriteError(w, err)
		return
	}
	if strings.HasPrefix(r.URL.Path, "/v1/") { // the mux would clean up the slashes and dots in a timer's ID
		s.deps.API.ServeHTTP(w, r)
		return
	}
	s.routes.ServeHTTP(w, r)
}

func serveLiveness(w http.ResponseWriter, _ *http.Request) { writeText(w, http.StatusOK, "ok") }

func (s *Server) serveReadiness(w http.ResponseWriter, _ *http.Request) {
	remark, err := s.deps.Readiness()
	if err != nil {
		writeText(w, http.StatusServiceUnavailable, "not ready: "+err.Error())
		return
	}
	writeText(w, http.StatusOK, "ready"+remark)
}

// serveRoot serves the web UI, except to an SDK that was given the wrong port and asks which one it is.
func (s *Server) serveRoot(w http.ResponseWriter, r *http.Request) {
	fromSDK := r.Header.Get("Accept") == "" && strings.HasPrefix(r.UserAgent(), "Go-http-client/")
	if !fromSDK {
		web.ServeIndex(w, r)
		return
	}
	w.Header().Set(listen.PortHeader, "HTTP")
	writeText(w, http.StatusMisdirectedRequest, s.deps.Ports.WrongPortText("HTTP"))
}

func writeText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text+"\n") // a caller that has gone needs no answer
}
