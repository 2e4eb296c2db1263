package convert

import (
	"strings"
	"testing"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// Each record has one credential. A caller that may schedule the timer can import it again, and no other caller can.
func TestATimerWithoutItsCredentialCannotBeImported(t *testing.T) {
	t.Parallel()
	env := Env{Config: &Config{CheckWebhookURL: func(string) (string, error) { return "https://h:443", nil }}, Now: time.Now()}
	header := []*raftfsm.Pair{{Key: "Authorization", Value: "hunter2"}}
	notify := &logv1.Reporting{Notify: &logv1.NoticeTarget{Queue: "chat", Webhook: "https://h/hunter2"}}
	for name, record := range map[string]*raftfsm.Record{
		"header of a queue's timer": {ID: "a", Queue: "q", Headers: header},
		"header of a webhook":       {ID: "a", Headers: header, Extra: &logv1.Extra{Webhook: "https://h"}},
		"query":                     {ID: "a", Extra: &logv1.Extra{Webhook: "https://h?token=hunter2"}},
		"notify":                    {ID: "a", Queue: "q", Extra: &logv1.Extra{Reporting: notify}},
		"notice":                    {ID: "{a}/dead@1", Extra: &logv1.Extra{Webhook: "https://h/hunter2"}},
		"dead notice": {
			ID:    "0001",
			Extra: &logv1.Extra{Webhook: "https://h/hunter2", Dead: &logv1.Dead{Id: "{a}/dead@1"}},
		},
	} {
		record.Due = env.Now.UnixMilli()
		stored := raftfsm.Status{Record: record}
		for status, whole := range map[*carillonv1.TimerStatus]bool{
			TimerStatus(stored, 0): false,
			TimerStatusFor(func(_, id string) bool { return id == "b" }, stored, 0):                 false,
			TimerStatusFor(func(_, id string) bool { return strings.Contains(id, "a") }, stored, 0): true,
		} {
			status.Timer.Retry = nil // the record's is not valid
			_, err := ScheduleCommand(&carillonv1.ScheduleRequest{Timer: status.Timer}, env)
			refused := apierr.IsInvalid(err) && strings.Contains(err.Error(), "CARILLON-REDACTED")
			if strings.Contains(status.String(), "hunter2") != whole || whole && err != nil || !whole && !refused {
				t.Errorf("%s, whole %v: the timer is %v, and its import gives %v", name, whole, status.Timer, err)
			}
		}
	}
}
