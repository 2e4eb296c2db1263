package outboxcmd

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/carillon-timers/carillon/cmd/carillon/outbox"
)

// serve serves the health checks and metrics of a relay until stop is called.
func serve(addr string, status func() outbox.Status, logger *slog.Logger) (stop func(), err error) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	server := &http.Server{
		Handler:      handler(status),
		ReadTimeout:  5 * time.Second,
		WriteTimeout: 10 * time.Second,
		IdleTimeout:  2 * time.Minute,
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			logger.Error("failed to serve health checks and metrics", "error", err)
		}
	})
	return func() {
		_ = server.Close() // the process is ending
		wg.Wait()
	}, nil
}

func handler(status func() outbox.Status) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(
		collector(status),
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	alive := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") }

	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /livez", alive)
	mux.HandleFunc("GET /healthz", alive)
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		switch s := status(); {
		case !s.DatabaseUp:
			http.Error(w, "database unavailable", http.StatusServiceUnavailable)
		case !s.ClusterUp:
			http.Error(w, "cluster unavailable", http.StatusServiceUnavailable)
		case s.ClusterChanged():
			http.Error(w, "cluster changed; "+outbox.ResumeHint, http.StatusServiceUnavailable)
		case s.Active:
			fmt.Fprintln(w, "active")
		default:
			fmt.Fprintln(w, "standby")
		}
	})
	return mux
}
