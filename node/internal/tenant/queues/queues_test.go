package queues

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// oneTimerEach is a node that has one timer in each of these queues.
type oneTimerEach []string

func (oneTimerEach) Consumers(string) map[string]int { return nil }

func (names oneTimerEach) AddDepths(namespace string, depthOf func(executor.Queue) *logv1.QueueDepth) {
	for _, name := range names {
		depthOf(executor.Queue{Namespace: namespace, Name: name}).Timers++
	}
}

// newCluster returns the service of one of two nodes, both of which have timers in the given queues.
func newCluster(t *testing.T, queues oneTimerEach) *Service {
	var network peerrpctest.Network
	deps := Deps{
		Peers:          network.Node("n1"),
		Local:          queues,
		RunningMembers: func() []string { return []string{"n1", "n2"} },
		TimeOf:         func(string) int64 { return time.Now().UnixMilli() },
	}
	deps.Metadata = metadatatest.Start(t, deps.Peers, metadatatest.State(1, "n1", "n2"))
	service := New(deps)
	deps.Peers = network.Node("n2")
	New(deps)
	return service
}

func TestSettingsAreForgottenWhenNoneIsLeft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		service := newCluster(t, nil)
		set := func(settings *carillonv1.QueueSettings) *carillonv1.QueueSettings {
			queue, err := service.Set(t.Context(), &carillonv1.SetQueueRequest{Queue: "mail", Settings: settings})
			if err != nil {
				t.Fatal(err)
			}
			return queue.Settings
		}
		set(&carillonv1.QueueSettings{PerKeyRate: new("5")})
		got := set(&carillonv1.QueueSettings{Concurrency: new(int32(3))})
		if got.GetConcurrency() != 3 || got.GetPerKeyRate() != "5/s" {
			t.Errorf("got %v, want a concurrency of 3 and a rate of 5/s", got)
		}
		set(&carillonv1.QueueSettings{Concurrency: new(int32(0)), PerKeyRate: new("0")})
		if left := service.deps.Metadata.State().Tenancy.Queues; len(left) > 0 {
			t.Errorf("the metadata still has %v", left)
		}
	})
}

func TestListAddsUpTheNodesAndPages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var names, listed []string
		for i := range pageSize + 50 {
			names = append(names, fmt.Sprintf("q%06d", i))
		}
		service := newCluster(t, names)
		request := &carillonv1.ListQueuesRequest{}
		for range 2 {
			page, err := service.List(t.Context(), request)
			if err != nil || len(page.Queues) > pageSize {
				t.Fatalf("a page of %d queues, error %v", len(page.GetQueues()), err)
			}
			for _, queue := range page.Queues {
				if queue.Timers != 2 {
					t.Fatalf("queue %s has %d timers, want one from each node", queue.Name, queue.Timers)
				}
				listed = append(listed, queue.Name)
			}
			request.Cursor = page.NextCursor
		}
		if !slices.Equal(listed, names) || request.Cursor != "" {
			t.Errorf("listed %d queues up to the cursor %q, want all %d in order", len(listed), request.Cursor, len(names))
		}
		if _, err := service.List(t.Context(), &carillonv1.ListQueuesRequest{Cursor: "no cursor"}); !apierr.IsInvalid(err) {
			t.Errorf("a cursor that no page gave: got %v, want a refusal", err)
		}
	})
}
