package openapi

import (
	"context"
	"net/http"
	"testing"

	"github.com/carillon-timers/carillon/client/openapi/generated/oapi"
)

func TestClientOfOapiCodegen(t *testing.T) {
	cluster, ctx := clusterOf(t), t.Context()
	authorize := func(_ context.Context, r *http.Request) error {
		r.Header.Set("Authorization", "Bearer "+cluster.token)
		return nil
	}
	c := must(oapi.NewClientWithResponses(cluster.url, oapi.WithHTTPClient(cluster.http), oapi.WithRequestEditorFn(authorize)))

	const id = "oapi/order 42?"
	put := must(c.PutTimerWithResponse(ctx, id, nil, oapi.PutTimerJSONRequestBody{
		In:     new("1h"),
		Queue:  new("oapi"),
		Json:   map[string]int{"order": 42},
		Labels: &map[string]string{"client": "oapi"},
	}))
	if put.JSON200 == nil {
		t.Fatalf("put: %s", put.Body)
	}
	got := must(c.GetTimerWithResponse(ctx, id, nil)).JSON200
	expect(t, "the payload", *got.Text, `{"order":42}`)
	expect(t, "the revision", *got.Revision, *put.JSON200.Revision)
	listed := must(c.ListTimersWithResponse(ctx, &oapi.ListTimersParams{
		Label: &[]string{"client=oapi"},
		State: &[]oapi.State{oapi.STATEPENDING, oapi.STATEPAUSED},
		Limit: new(10),
	})).JSON200
	expect(t, "the listed timer", *(*listed.Timers)[0].Timer.Id, id)
	callReads(t, c)
	cancelled := must(c.DeleteTimerWithResponse(ctx, id, &oapi.DeleteTimerParams{ExpectedRevision: got.Revision})).JSON200
	expect(t, "the cancel", *cancelled.Outcome, oapi.CANCELOUTCOMECANCELLED)

	must(c.TimersScheduleWithResponse(ctx, oapi.ScheduleRequest{
		Timer: &oapi.Timer{Id: new("oapi/now"), Delay: new("0s"), Queue: new("oapi"), Payload: &binaryPayload},
	}))
	received := must(c.DeliveriesReceiveWithResponse(ctx, oapi.ReceiveRequest{Queue: new("oapi"), Wait: new("30s")})).JSON200
	delivery := (*received.Deliveries)[0]
	expect(t, "the delivered payload", *delivery.Payload, binaryPayload)
	acked := must(c.DeliveriesAckWithResponse(ctx, oapi.AckRequest{Tokens: &[][]byte{*delivery.Token}})).JSON200
	expect(t, "the ack", *(*acked.Settled)[0].Outcome, oapi.SETTLEOUTCOMEDONE)

	refusal := must(c.GetTimerWithResponse(ctx, "oapi/none", nil)).JSONDefault
	expect(t, "the reason of an error", *(*refusal.Details)[0].Reason, "TIMER_NOT_FOUND")
}
