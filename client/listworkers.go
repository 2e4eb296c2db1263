package client

import (
	"context"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// ConnectedWorker is a worker of one queue. A worker of several queues is listed once for each.
type ConnectedWorker struct {
	Queue string
	// Name is "HOST/PID" unless the worker has chosen another. Workers with the same name count as one.
	Name string
	// Address is the IP address from which it calls, as a node sees it.
	Address string
	// Polls is true for a worker that polls, as those of the Python and JavaScript SDKs do, and false for one with
	// streams.
	Polls bool
	// Nodes are those that it is connected to.
	Nodes []string
	// Since is when it connected. LastSeen is now, unless the worker is between two polls.
	Since, LastSeen time.Time
	// Deliveries counts what it was sent since it connected. LastDelivery is zero if that is nothing.
	Deliveries   int64
	LastDelivery time.Time
}

// WorkerList is the result of ListWorkers.
type WorkerList struct {
	// Workers are sorted by queue and name.
	Workers []ConnectedWorker
	// More is true if only the first 1,000 are listed.
	More bool
	// Silent lists the nodes that did not respond. Their workers may be missing.
	Silent []string
}

// ListWorkers lists the workers that are connected to the cluster: those of one queue, or of all if queue is empty.
func (c *Client) ListWorkers(ctx context.Context, queue string) (WorkerList, error) {
	method := onService(carillonv1.NewQueuesClient, carillonv1.QueuesClient.ListWorkers)
	pb, err := read(ctx, c, "list workers", "", method, &carillonv1.ListWorkersRequest{Namespace: c.cfg.Namespace, Queue: queue})
	return WorkerList{Workers: each(pb.GetWorkers(), connectedWorkerOf), More: pb.GetMore(), Silent: pb.GetSilent()}, err
}

func connectedWorkerOf(pb *carillonv1.ConnectedWorker) ConnectedWorker {
	return ConnectedWorker{
		Queue:        pb.Queue,
		Name:         pb.Name,
		Address:      pb.Address,
		Polls:        pb.Polls,
		Nodes:        pb.Nodes,
		Since:        timeOf(pb.Since),
		LastSeen:     timeOf(pb.LastSeen),
		Deliveries:   pb.Deliveries,
		LastDelivery: timeOf(pb.LastDelivery),
	}
}
