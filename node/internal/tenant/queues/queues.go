package queues

import (
	"context"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard/executor"
)

// Metadata is the cluster's metadata. *metadata.Store implements it.
type Metadata interface {
	State() *metadata.State
	UpdateRecords(ctx context.Context, namespace string, change func(*logv1.Tenancy) error) error
}

// Local is what this node knows of the queues of a namespace.
type Local interface {
	// AddDepths has each shard that this node leads add its figures to those that depthOf returns for a queue.
	AddDepths(namespace string, depthOf func(executor.Queue) *logv1.QueueDepth)
	// Consumers counts the workers that are connected, by queue.
	Consumers(namespace string) map[string]int
}

// Deps is what a Service needs of its node.
type Deps struct {
	Metadata Metadata
	Peers    *peerrpc.Peers
	Local    Local
	// LocalWorkers lists the workers of a namespace that are connected to this node: of one queue, or of all.
	LocalWorkers func(namespace, queue string) []*carillonv1.ConnectedWorker
	// RunningMembers includes this node.
	RunningMembers func() []string
	// WebhookOrigin checks the URL of a webhook, and returns its scheme, host and port.
	WebhookOrigin func(url string) (string, error)
	// TimeOf is a namespace's time in Unix milliseconds.
	TimeOf func(namespace string) int64
}

// Service serves carillon.v1.Queues. It keeps no state.
type Service struct {
	carillonv1.UnimplementedQueuesServer
	deps Deps
}

// New returns the service, and registers its peer methods.
func New(deps Deps) *Service {
	s := &Service{deps: deps}
	peerrpc.QueueDepths.Handle(deps.Peers, s.onDepths)
	peerrpc.Workers.Handle(deps.Peers, s.onWorkers)
	return s
}
