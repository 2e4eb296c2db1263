package transport

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

func scheduleInNamespace(namespace string) *carillonv1.ScheduleRequest {
	return &carillonv1.ScheduleRequest{Timer: &carillonv1.Timer{
		Namespace: namespace,
		Id:        "a",
		When:      &carillonv1.Timer_Delay{Delay: durationpb.New(time.Hour)},
		Target:    &carillonv1.Timer_Queue{Queue: "q"},
	}}
}

func TestACallForAnotherClusterIsRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		own, wanted string
		want        codes.Code
	}{
		{own: "new", wanted: "", want: codes.OK},
		{own: "new", wanted: "new", want: codes.OK},
		{own: "new", wanted: "old", want: codes.Unavailable},
		{own: "", wanted: "old", want: codes.Unavailable},
	} {
		config, backend := testConfig(), &fakeBackend{}
		config.ClusterID = func() string { return c.own }
		h := serve(t, config, backend)
		ctx := metadata.AppendToOutgoingContext(t.Context(), carillonv1.HeaderCluster, c.wanted)
		_, scheduleErr := h.timers.Schedule(ctx, scheduleInNamespace("shop"))
		batch := &carillonv1.CancelBatchRequest{Items: []*carillonv1.CancelRequest{{Id: "a"}}}
		_, cancelErr := h.timers.CancelBatch(ctx, batch)
		for _, err := range []error{scheduleErr, cancelErr} {
			if status.Code(err) != c.want || err != nil && !strings.Contains(err.Error(), `for the cluster "old"`) {
				t.Errorf("%+v: got %v", c, err)
			}
		}
		if applied := len(backend.applied()); (applied > 0) != (c.want == codes.OK) {
			t.Errorf("%+v: %d commands were applied", c, applied)
		}
	}
}
