package queues

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/convert"
)

// maxWorkers is the most workers that ListWorkers returns.
const maxWorkers = 1000

// ListWorkers asks all running nodes for their workers. A worker that is connected to several nodes is listed once.
func (s *Service) ListWorkers(
	ctx context.Context, r *carillonv1.ListWorkersRequest,
) (*carillonv1.ListWorkersResponse, error) {
	if !s.deps.Metadata.State().Formed() {
		return nil, metadata.ErrNotReady
	}
	ctx, cancel := context.WithTimeout(ctx, nodereport.Timeout)
	defer cancel()
	answers, errs := peerrpc.Workers.CallAll(ctx, s.deps.Peers, s.deps.RunningMembers(), r)
	var workers []*carillonv1.ConnectedWorker
	more := false
	for _, node := range stringset.Keys(answers) {
		for _, worker := range answers[node].Workers {
			worker.Nodes = []string{node}
			workers = append(workers, worker)
		}
		more = more || answers[node].More
	}
	list := workerList(workers)
	list.More = list.More || more
	list.Silent = stringset.Keys(errs)
	return list, nil
}

func (s *Service) onWorkers(
	_ context.Context, _ peerrpc.Caller, r *carillonv1.ListWorkersRequest,
) (*carillonv1.ListWorkersResponse, error) {
	return workerList(s.deps.LocalWorkers(convert.Namespace(r.Namespace), r.Queue)), nil
}

// workerList sorts workers, merges those with the same queue and name, and keeps the first maxWorkers.
func workerList(workers []*carillonv1.ConnectedWorker) *carillonv1.ListWorkersResponse {
	slices.SortStableFunc(workers, compareWorkers)
	var merged []*carillonv1.ConnectedWorker
	for _, worker := range workers {
		if last := len(merged) - 1; last >= 0 && compareWorkers(merged[last], worker) == 0 {
			mergeWorker(merged[last], worker)
		} else {
			merged = append(merged, worker)
		}
	}
	return &carillonv1.ListWorkersResponse{Workers: merged[:min(len(merged), maxWorkers)], More: len(merged) > maxWorkers}
}

func compareWorkers(a, b *carillonv1.ConnectedWorker) int {
	return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Name, b.Name))
}

func mergeWorker(into, other *carillonv1.ConnectedWorker) {
	into.Address = cmp.Or(into.Address, other.Address)
	into.Polls = into.Polls && other.Polls
	into.Nodes = append(into.Nodes, other.Nodes...)
	into.Deliveries += other.Deliveries
	if isBefore(other.Since, into.Since) {
		into.Since = other.Since
	}
	if isBefore(into.LastSeen, other.LastSeen) {
		into.LastSeen = other.LastSeen
	}
	if isBefore(into.LastDelivery, other.LastDelivery) {
		into.LastDelivery = other.LastDelivery
	}
}

// isBefore takes an unset timestamp for the year 1970.
func isBefore(a, b *timestamppb.Timestamp) bool { return a.AsTime().Before(b.AsTime()) }
