package diagnostics

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/apierr"
)

const (
	// checkupTimeout is how long the members may take for a checkup.
	checkupTimeout = 2 * time.Second
	// filesTimeout is how long a member may take for its files, in addition to the CPU profile.
	filesTimeout  = 10 * time.Second
	maxCPUProfile = time.Minute
	// chunkBytes keeps each message below the limits of gRPC.
	chunkBytes = 256 << 10
)

// Deps are what a Service needs from the rest of the node.
type Deps struct {
	Peers *peerrpc.Peers
	// Members lists the members, this node among them. It must not depend on a leader.
	Members func() []string
	// Checkup describes this node.
	Checkup func() *carillonv1.NodeCheckup
	// Settings is the result of ShowSettings.
	Settings map[string]any
	Metrics  prometheus.Gatherer
}

// Service answers for all members, and tells the other members about this node.
type Service struct {
	deps Deps // set before sharing
}

// New returns a Service, and registers its peer methods.
func New(deps Deps) *Service {
	s := &Service{deps: deps}
	peerrpc.Checkup.Handle(deps.Peers, func(context.Context, peerrpc.Caller, peerrpc.None) (*carillonv1.NodeCheckup, error) {
		return deps.Checkup(), nil
	})
	peerrpc.Diagnostics.Handle(deps.Peers, s.onDiagnostics)
	return s
}

// Checkup asks all members.
func (s *Service) Checkup(ctx context.Context) *carillonv1.CheckupResponse {
	ctx, cancel := context.WithTimeout(ctx, checkupTimeout)
	defer cancel()
	answers, errs := peerrpc.Checkup.CallAll(ctx, s.deps.Peers, s.deps.Members(), peerrpc.None{})
	response := &carillonv1.CheckupResponse{Silent: stringset.Keys(errs)}
	for _, node := range stringset.Keys(answers) {
		response.Nodes = append(response.Nodes, answers[node])
	}
	return response
}

// Diagnostics fetches the files of one member, and sends them in chunks.
func (s *Service) Diagnostics(
	ctx context.Context, request *carillonv1.DiagnosticsRequest, send func(*carillonv1.DiagnosticsChunk) error,
) error {
	node := cmp.Or(request.Node, s.deps.Peers.Self())
	if members := s.deps.Members(); !slices.Contains(members, node) {
		return apierr.Invalid("node", apierr.Quote(node), "one of "+strings.Join(members, ", "))
	}
	cpuProfile := request.CpuProfile.AsDuration()
	if cpuProfile < 0 || cpuProfile > maxCPUProfile {
		return apierr.Invalid("cpu_profile", cpuProfile.String(), "0 to 1m")
	}
	ctx, cancel := context.WithTimeout(ctx, cpuProfile+filesTimeout)
	defer cancel()
	files, err := peerrpc.Diagnostics.Call(ctx, s.deps.Peers, node, request)
	if err != nil {
		return fmt.Errorf("ask %s: %w", node, err)
	}
	for _, file := range files {
		chunks := slices.Collect(slices.Chunk(file.Data, chunkBytes))
		if len(chunks) == 0 {
			chunks = [][]byte{nil}
		}
		for _, data := range chunks {
			if err := send(&carillonv1.DiagnosticsChunk{File: file.Name, Data: data, Error: file.Error}); err != nil {
				return err
			}
		}
	}
	return nil
}
