package queues

import (
	"cmp"
	"context"
	"encoding/base64"
	"slices"
	"unicode/utf8"

	"github.com/carillon-timers/carillon/node/internal/limits"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/convert"
)

// pageSize is the most queues that one page of List has.
const pageSize = 10_000

// List returns one page of a namespace's queues, by name. The cursor is the name with which the next page begins.
func (s *Service) List(ctx context.Context, r *carillonv1.ListQueuesRequest) (*carillonv1.ListQueuesResponse, error) {
	if !s.deps.Metadata.State().Formed() {
		return nil, metadata.ErrNotReady
	}
	cursor, err := base64.RawURLEncoding.DecodeString(r.Cursor)
	if err != nil || !utf8.Valid(cursor) {
		return nil, apierr.Invalid("cursor", apierr.Quote(r.Cursor), "the next_cursor of the page before")
	}
	from := string(cursor)
	queues := s.collect(ctx, convert.Namespace(r.Namespace), from)
	page := &carillonv1.ListQueuesResponse{}
	pageBytes := 0
	for _, name := range stringset.Keys(queues) {
		if name < from {
			continue
		}
		if len(page.Queues) == pageSize || pageBytes >= raftfsm.MaxPageBytes {
			page.NextCursor = base64.RawURLEncoding.EncodeToString([]byte(name))
			break
		}
		page.Queues = append(page.Queues, queues[name])
		pageBytes += queues[name].SizeVT()
	}
	return page, nil
}

// collect adds up what the nodes that answer know of a namespace's queues, by their stored names. The figures are
// complete for the first pageSize queues from the given name on.
func (s *Service) collect(ctx context.Context, namespace, from string) map[string]*carillonv1.Queue {
	ctx, cancel := context.WithTimeout(ctx, nodereport.Timeout)
	defer cancel()
	request := &logv1.Read{Namespace: namespace, From: from}
	answers, _ := peerrpc.QueueDepths.CallAll(ctx, s.deps.Peers, s.deps.RunningMembers(), request)

	queues := map[string]*carillonv1.Queue{}
	for _, stored := range metadata.Queues.Of(s.deps.Metadata.State().Tenancy.Stored, namespace) {
		queues[stored.Name] = s.publicQueue(stored)
	}
	for _, answer := range answers {
		for _, depth := range answer.Queues {
			if queues[depth.Name] == nil {
				queues[depth.Name] = plainQueue(depth.Name)
			}
			addDepth(queues[depth.Name], depth)
		}
	}
	return queues
}

func addDepth(queue *carillonv1.Queue, depth *logv1.QueueDepth) {
	queue.Timers += depth.Timers
	queue.Dead += depth.Dead
	queue.Failing += depth.Failing
	queue.Missed += depth.Missed
	queue.Ready += depth.Ready
	queue.InFlight += depth.Out
	queue.Consumers = max(queue.Consumers, depth.Consumers) // the same worker may be connected to several nodes
	queue.Overdue = convert.Duration(max(queue.Overdue.AsDuration().Milliseconds(), depth.OverdueMs))
}

// plainQueue is a queue without settings or figures.
func plainQueue(storedName string) *carillonv1.Queue {
	return &carillonv1.Queue{Name: raftfsm.PublicQueue(storedName), Settings: &carillonv1.QueueSettings{}}
}

// publicQueue is a queue with its settings, and without figures.
func (s *Service) publicQueue(stored *logv1.Queue) *carillonv1.Queue {
	queue := plainQueue(stored.Name)
	if stored.Concurrency != 0 {
		queue.Settings.Concurrency = new(stored.Concurrency)
	}
	if stored.PerKeyConcurrency != 0 {
		queue.Settings.PerKeyConcurrency = new(stored.PerKeyConcurrency)
	}
	if stored.PerKeyRate != "" {
		queue.Settings.PerKeyRate = new(stored.PerKeyRate)
	}
	if stored.Rate != "" {
		queue.Settings.Rate = new(stored.Rate)
	}
	queue.Paused = stored.PausedUntilMs > s.deps.TimeOf(stored.Namespace)
	if queue.Paused && stored.PausedUntilMs != limits.PausedForever {
		queue.PausedUntil = convert.Timestamp(stored.PausedUntilMs)
	}
	return queue
}

// LocalDepths returns this node's figures for the queues of a namespace. If none is named, it returns what is due in
// the queues of all namespaces.
func (s *Service) LocalDepths(namespace string) map[executor.Queue]*logv1.QueueDepth {
	depths := map[executor.Queue]*logv1.QueueDepth{}
	depthOf := func(queue executor.Queue) *logv1.QueueDepth {
		if depths[queue] == nil {
			depths[queue] = &logv1.QueueDepth{Name: queue.Name}
		}
		return depths[queue]
	}
	s.deps.Local.AddDepths(namespace, depthOf)
	for name, count := range s.deps.Local.Consumers(namespace) {
		depthOf(executor.Queue{Namespace: namespace, Name: name}).Consumers = int32(count)
	}
	return depths
}

// onDepths answers with one page of LocalDepths, and one queue more to show that there is another page.
func (s *Service) onDepths(_ context.Context, _ peerrpc.Caller, r *logv1.Read) (*logv1.QueueDepths, error) {
	var depths []*logv1.QueueDepth
	for _, depth := range s.LocalDepths(r.Namespace) {
		if depth.Name >= r.From {
			depths = append(depths, depth)
		}
	}
	slices.SortFunc(depths, func(a, b *logv1.QueueDepth) int { return cmp.Compare(a.Name, b.Name) })
	return &logv1.QueueDepths{Queues: depths[:min(len(depths), pageSize+1)]}, nil
}
