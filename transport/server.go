package transport

import (
	"context"
	"fmt"
	"maps"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	_ "google.golang.org/grpc/encoding/gzip" // clients may compress; the limits apply after decompression
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/convert"
	"github.com/carillon-timers/carillon/transport/hub"
	"github.com/carillon-timers/carillon/transport/internal/admission"
	"github.com/carillon-timers/carillon/transport/internal/roster"
	"github.com/carillon-timers/carillon/transport/internal/transfer"
)

// Keep-alive. A client that has vanished or is frozen is noticed within 13 s, so that others get its deliveries. The
// values are tested together with the SDK's (a ping every 20 s, a reply within 10 s), so that none of its pings counts
// as one too many.
const (
	pingInterval     = 5 * time.Second
	pingTimeout      = 8 * time.Second
	pingMinInterval  = 10 * time.Second
	handshakeTimeout = 20 * time.Second
)

// The flow-control windows of HTTP/2 are fixed. To size them by itself, gRPC answers nearly every message with a ping,
// which doubles the writes and wake-ups under light load. A stream's window bounds what arrives before its call reads;
// a message that is being read gets as much as it needs.
const (
	streamWindow = 256 << 10
	connWindow   = 16 << 20
)

// Server is the gRPC server of a node.
type Server struct {
	// Set before sharing.
	config  Config
	convert convert.Config
	backend Backend
	hub     *hub.Hub
	grpc    *grpc.Server
	health  *health.Server
	tunnels *tunnelListener
	// methods has all methods by their full name, and unaryMethods those that are served over HTTP too.
	methods      map[string]*method
	unaryMethods map[string]unaryMethod

	// writeQueue admits the large requests that change timers, and otherQueue all other large requests.
	writeQueue, otherQueue *admission.Queue
	// partialRequests tracks the large unary requests that are being received, and partialMessages the large stream
	// messages. They are apart so that a flood of batches ends no worker's stream.
	partialRequests, partialMessages *transfer.Tracker
	// anonymousCalls tracks the health and reflection calls that came without a token.
	anonymousCalls *transfer.Tracker

	counts      counts
	denials     denialLimiter
	lostWorkers lostWorkers
	receivers   receivers
	roster      *roster.Roster
	// namedStreams maps the name of a Work stream to its *work.
	namedStreams sync.Map

	// stopping ends when Run begins to stop.
	stopping  context.Context
	beginStop context.CancelFunc
	// background is the context of work that outlives its call. It ends when that work must give up.
	background context.Context
	abort      context.CancelFunc
	// goroutines counts those of Work streams. They may outlive their handler, but not Run.
	goroutines sync.WaitGroup
}

// NewServer returns a server on top of a backend. Run serves it.
func NewServer(c Config, backend Backend) *Server {
	if c.Tracer != nil {
		backend = tracedBackend{Backend: backend, tracer: c.Tracer}
	}
	budget := admission.BudgetFor(c.MemoryLimit)
	s := &Server{
		config: c,
		convert: convert.Config{
			Zones:               c.Zones,
			Calendar:            c.Calendar,
			TestClock:           c.TestClock,
			CheckWebhookURL:     c.CheckWebhookURL,
			CheckWebhookHeaders: c.CheckWebhookHeaders,
		},
		backend:         backend,
		hub:             hub.New(),
		roster:          roster.New(c.Now),
		health:          health.NewServer(),
		tunnels:         newTunnelListener(),
		writeQueue:      admission.NewQueue(c.Now, budget),
		otherQueue:      admission.NewQueue(c.Now, budget),
		partialRequests: transfer.NewTracker(budget.Receiving),
		partialMessages: transfer.NewTracker(budget.Waiting),
		anonymousCalls:  transfer.NewTracker(maxAnonymousCalls * streamWindow),
	}
	s.stopping, s.beginStop = context.WithCancel(context.Background())
	s.background, s.abort = context.WithCancel(context.Background())
	s.grpc = grpc.NewServer(
		grpc.ForceServerCodecV2(requestCodec),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingInterval, Timeout: pingTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingMinInterval, PermitWithoutStream: true}),
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connWindow),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.MaxSendMsgSize(maxSendBytes),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.WaitForHandlers(true),
		grpc.InTapHandle(makeAbortable),
		grpc.UnaryInterceptor(s.interceptUnary),
		grpc.StreamInterceptor(s.interceptStream),
	)
	s.registerServices()
	s.SetServing(false)
	return s
}

// registerServices registers the server's own services, the node's, health and reflection.
func (s *Server) registerServices() {
	services := map[*grpc.ServiceDesc]any{
		&carillonv1.Timers_ServiceDesc:     &timerService{server: s},
		&carillonv1.Deliveries_ServiceDesc: &deliveryService{server: s},
	}
	maps.Copy(services, s.config.Services)

	registrar := guardedRegistrar{server: s}
	s.unaryMethods = make(map[string]unaryMethod)
	for desc, service := range services {
		registrar.RegisterService(desc, service)
		for _, m := range desc.Methods {
			name := fullMethod(desc.ServiceName, m.MethodName)
			s.unaryMethods[name] = unaryMethod{guard: s.newGuard(name, m.Handler), service: service}
		}
	}
	healthv1.RegisterHealthServer(registrar, s.health)
	reflection.Register(s.grpc)

	s.methods = make(map[string]*method)
	for service, info := range s.grpc.GetServiceInfo() {
		for _, m := range info.Methods {
			name := fullMethod(service, m.Name)
			s.methods[name] = &method{name: name, isStream: m.IsClientStream || m.IsServerStream}
		}
	}
}

func fullMethod(service, method string) string { return "/" + service + "/" + method }

// Hub returns the hub to which the shards' executors announce ready timers.
func (s *Server) Hub() *hub.Hub { return s.hub }

// Env returns what requests are checked against, as of now.
func (s *Server) Env() convert.Env {
	return convert.Env{Config: &s.convert, Now: s.config.Now()}
}

// SetServing sets what grpc.health.v1 reports, for the whole server and for each service.
func (s *Server) SetServing(serving bool) {
	state := healthv1.HealthCheckResponse_NOT_SERVING
	if serving {
		state = healthv1.HealthCheckResponse_SERVING
	}
	for service := range s.grpc.GetServiceInfo() {
		s.health.SetServingStatus(service, state)
	}
	s.health.SetServingStatus("", state)
}

// Run serves on a listener until the context ends. Then it closes the listener, ends the streams, lets calls finish for
// StopTimeout and aborts the rest. It returns when all goroutines of the server have. It can be called once.
func (s *Server) Run(ctx context.Context, ln net.Listener) error {
	defer s.abort()
	var serving sync.WaitGroup
	served := make(chan error, 1)
	serving.Go(func() {
		served <- s.grpc.Serve(&boundedListener{Listener: ln, server: s})
	})
	serving.Go(func() {
		_ = s.grpc.Serve(&boundedListener{Listener: s.tunnels, server: s, tunnel: true}) // fails only when the server stops
	})
	var err error
	select {
	case <-ctx.Done():
	case err = <-served:
	}
	s.stop()
	serving.Wait()
	if err != nil {
		return fmt.Errorf("serve gRPC on %v: %w", ln.Addr(), err)
	}
	return nil
}

// stop ends the server within about StopTimeout.
func (s *Server) stop() {
	s.health.Shutdown()
	s.beginStop()
	deadline := time.AfterFunc(s.config.StopTimeout, func() {
		s.config.Logger.Warn("grpc calls aborted at the stop timeout", "timeout", s.config.StopTimeout)
		s.abort()
		s.grpc.Stop()
	})
	defer deadline.Stop()
	s.grpc.GracefulStop()
	s.goroutines.Wait()
	s.receivers.closeConns()
}
