package transport

import (
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/convert"
)

// The role read saw the credentials of webhooks. What it sees in their place must not be scheduled again.
func TestReadersSeeNoCredentials(t *testing.T) {
	t.Parallel()
	h := serve(t, authConfig(), &fakeBackend{onGet: func(id string) (raftfsm.Status, error) {
		return raftfsm.Status{State: raftfsm.Pending, Record: &raftfsm.Record{
			ID: id,
			Extra: &logv1.Extra{
				Webhook:   "https://example.com/in?order=7&api_key=hidden",
				Reporting: &logv1.Reporting{Notify: &logv1.NoticeTarget{Queue: "chat", Webhook: "https://example.com/hidden"}},
			},
			Headers: []*raftfsm.Pair{{Key: "Authorization", Value: "hidden"}, {Key: "X-Order", Value: "7"}},
		}}, nil
	}})
	for role, want := range map[string]int{"read": 0, "admin": 3} {
		ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", role)
		got, err := h.timers.Get(ctx, &carillonv1.GetRequest{Id: "a"})
		if err != nil {
			t.Fatal(err)
		}
		timer := got.Timer.Timer
		env := testEnv()
		env.CheckWebhookHeaders = func(string, map[string]string) error { return nil }
		timer.Retry = nil // the fake's is not valid
		_, err = convert.ScheduleCommand(&carillonv1.ScheduleRequest{Timer: timer}, env)
		refused := err != nil
		if strings.Count(timer.String(), "hidden") != want || timer.Headers["X-Order"] != "7" || refused != (want == 0) {
			t.Errorf("%s sees %v", role, timer)
		}
	}
}
