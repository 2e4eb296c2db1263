package queues

import (
	"fmt"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/convert"
)

// listWorkers asks a cluster whose nodes n1 and n2 have these workers, and whose n3 does not answer.
func listWorkers(t *testing.T, first, second []*carillonv1.ConnectedWorker) *carillonv1.ListWorkersResponse {
	var network peerrpctest.Network
	deps := Deps{
		Peers:          network.Node("n1"),
		LocalWorkers:   func(_, _ string) []*carillonv1.ConnectedWorker { return first },
		RunningMembers: func() []string { return []string{"n1", "n2", "n3"} },
	}
	deps.Metadata = metadatatest.Start(t, deps.Peers, metadatatest.State(1, "n1", "n2"))
	service := New(deps)
	New(Deps{Peers: network.Node("n2"), LocalWorkers: func(_, _ string) []*carillonv1.ConnectedWorker { return second }})
	list, err := service.ListWorkers(t.Context(), &carillonv1.ListWorkersRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func TestAWorkerOfSeveralNodesIsListedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		at := convert.Timestamp
		got := listWorkers(t, []*carillonv1.ConnectedWorker{
			{Queue: "orders", Name: "a", Polls: true},
			{Queue: "mail", Name: "a", Since: at(2000), LastSeen: at(9000)},
		}, []*carillonv1.ConnectedWorker{
			{Queue: "mail", Name: "a", Address: "::1", Since: at(1000), LastSeen: at(8000), Deliveries: 3, LastDelivery: at(5000)},
		})
		want := &carillonv1.ListWorkersResponse{Silent: []string{"n3"}, Workers: []*carillonv1.ConnectedWorker{
			{
				Queue: "mail", Name: "a", Address: "::1", Nodes: []string{"n1", "n2"},
				Since: at(1000), LastSeen: at(9000), Deliveries: 3, LastDelivery: at(5000),
			},
			{Queue: "orders", Name: "a", Polls: true, Nodes: []string{"n1"}},
		}}
		if !proto.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestAListOfWorkersSaysThatItIsCut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var many []*carillonv1.ConnectedWorker
		for i := range maxWorkers + 1 {
			many = append(many, &carillonv1.ConnectedWorker{Queue: "mail", Name: fmt.Sprint(i)})
		}
		for _, onFirst := range []int{0, maxWorkers / 2} {
			got := listWorkers(t, many[:onFirst], many[onFirst:])
			if len(got.Workers) != maxWorkers || !got.More {
				t.Errorf("%d on the first node: got %d workers, more %v", onFirst, len(got.Workers), got.More)
			}
		}
	})
}
