package openapi

import (
	"context"
	"errors"
	"testing"

	"github.com/carillon-timers/carillon/client/openapi/generated/ogen"
)

// BearerAuth makes a cluster an ogen.SecuritySource.
func (c cluster) BearerAuth(context.Context, ogen.OperationName) (ogen.BearerAuth, error) {
	return ogen.BearerAuth{Token: c.token}, nil
}

func TestClientOfOgen(t *testing.T) {
	cluster, ctx, text := clusterOf(t), t.Context(), ogen.NewOptString
	c := must(ogen.NewClient(cluster.url, cluster, ogen.WithClient(cluster.http)))

	const id = "ogen/order 42?"
	put := must(c.PutTimer(ctx, &ogen.PutTimerReq{
		In:     text("1h"),
		Queue:  text("ogen"),
		JSON:   []byte(`{"order":42}`),
		Labels: ogen.NewOptPutTimerReqLabels(ogen.PutTimerReqLabels{"client": "ogen"}),
	}, ogen.PutTimerParams{ID: id}))
	got := must(c.GetTimer(ctx, ogen.GetTimerParams{ID: id}))
	expect(t, "the payload", got.Text.Value, `{"order":42}`)
	expect(t, "the revision", got.Revision, put.Revision)
	listed := must(c.ListTimers(ctx, ogen.ListTimersParams{
		Label: []string{"client=ogen"},
		State: []ogen.State{ogen.StateSTATEPENDING, ogen.StateSTATEPAUSED},
		Limit: ogen.NewOptInt(10),
	}))
	expect(t, "the listed timer", listed.Timers[0].Timer.Value.ID.Value, id)
	callReads(t, c)
	cancelled := must(c.DeleteTimer(ctx, ogen.DeleteTimerParams{ID: id, ExpectedRevision: got.Revision}))
	expect(t, "the cancel", cancelled.Outcome.Value, ogen.CancelOutcomeCANCELOUTCOMECANCELLED)

	// Each way to give a payload must work although the client sends null for the others.
	for want, request := range map[string]ogen.PutTimerReq{"tea": {Text: text("tea")}, "egg": {Base64: []byte("egg")}, "": {}} {
		request.In, request.Queue = text("1h"), text("ogen")
		must(c.PutTimer(ctx, &request, ogen.PutTimerParams{ID: "ogen/payload"}))
		expect(t, "the payload", must(c.GetTimer(ctx, ogen.GetTimerParams{ID: "ogen/payload"})).Text.Value, want)
	}

	timer := ogen.Timer{ID: text("ogen/now"), Delay: text("0s"), Queue: text("ogen"), Payload: binaryPayload}
	must(c.TimersSchedule(ctx, &ogen.ScheduleRequest{Timer: ogen.NewOptTimer(timer)}))
	delivery := must(c.DeliveriesReceive(ctx, &ogen.ReceiveRequest{Queue: text("ogen"), Wait: text("30s")})).Deliveries[0]
	expect(t, "the delivered payload", delivery.Payload, binaryPayload)
	acked := must(c.DeliveriesAck(ctx, &ogen.AckRequest{Tokens: [][]byte{delivery.Token}}))
	expect(t, "the ack", acked.Settled[0].Outcome.Value, ogen.SettleOutcomeSETTLEOUTCOMEDONE)

	_, err := c.GetTimer(ctx, ogen.GetTimerParams{ID: "ogen/none"})
	refusal, ok := errors.AsType[*ogen.ErrorStatusCode](err)
	if !ok {
		t.Fatalf("got %v, want an error of the API", err)
	}
	expect(t, "the reason of an error", refusal.Response.Details[0].Reason.Value, "TIMER_NOT_FOUND")
}
