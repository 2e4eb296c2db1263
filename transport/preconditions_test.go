package transport

import (
	"cmp"
	"fmt"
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

// A timer was created in a namespace that had just been deleted, and nobody was told.
func TestAScheduleInADeletedNamespace(t *testing.T) {
	t.Parallel()
	config := testConfig()
	config.Deleted = func(namespace string) bool { return namespace == "default" }
	h := serve(t, config, &fakeBackend{})
	for _, c := range []struct {
		namespace, noReuse string
		want               string
	}{
		{namespace: "shop", want: "accepted []"},
		{namespace: "shop", noReuse: "1", want: "accepted []"},
		{namespace: "", want: "accepted [namespace default was deleted"},
		{namespace: "default", noReuse: "1", want: `invalid namespace "default": it was deleted`},
	} {
		ctx := metadata.AppendToOutgoingContext(t.Context(), carillonv1.HeaderNoReuse, c.noReuse)
		expect := func(call string, response *carillonv1.ScheduleResponse, failure string) {
			t.Helper()
			if got := cmp.Or(failure, fmt.Sprint("accepted ", response.GetWarnings())); !strings.HasPrefix(got, c.want) {
				t.Errorf("%s, %+v: got %q", call, c, got)
			}
		}
		response, err := h.timers.Schedule(ctx, scheduleInNamespace(c.namespace))
		expect("schedule", response, status.Convert(err).Message())
		response, err = h.timers.Touch(ctx, scheduleInNamespace(c.namespace))
		expect("touch", response, status.Convert(err).Message())

		items := []*carillonv1.ScheduleRequest{scheduleInNamespace(c.namespace), scheduleInNamespace("other")}
		batch, err := h.timers.ScheduleBatch(ctx, &carillonv1.ScheduleBatchRequest{Items: items})
		if err != nil || batch.Results[1].GetOk() == nil {
			t.Fatalf("%+v: got %v and %v", c, batch, err)
		}
		expect("batch", batch.Results[0].GetOk(), batch.Results[0].GetError().GetMessage())
	}
}
