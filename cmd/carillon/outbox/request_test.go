package outbox

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/carillon-timers/carillon/client"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/jsonreq"
)

// noon is 1893499200 in Unix seconds.
var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

func schedule(body string, age time.Duration) *operation {
	return &operation{kind: opSchedule, body: "{" + body + "}", age: age}
}

func TestWhenARowIsDue(t *testing.T) {
	t.Parallel()
	const minute, later = time.Minute, `"in":"1h"`
	for name, c := range map[string]struct {
		first, next *operation
		testClock   bool
		want        string
	}{
		"the delay counts from the row": {first: schedule(`"in":"30m"`, 10*minute), want: "delay:{seconds:1199}"},
		"overdue":                       {first: schedule(`"in":"1m"`, 10*minute), want: "due:{seconds:1893498659}"},
		"due at once":                   {first: schedule(`"in":"0s"`, 10*minute), want: "due:{seconds:1893498599}"},
		"an overdue touch":              {first: schedule(`"in":"1m","ifExists":"touch"`, 10*minute), want: "delay:{}"},
		"a wrong sign stays":            {first: schedule(`"in":"-1.5m"`, minute), want: "delay:{seconds:-90}"},
		"a test clock stands still":     {first: schedule(`"in":"1m"`, minute), testClock: true, want: "delay:{seconds:60}"},
		"relative timestamps count from the row": {
			first: schedule(`"at":"2m","expires":"3m"`, minute),
			want:  "due:{seconds:1893499259} expiry:{seconds:1893499319}",
		},
		"moved in time": {
			first: schedule(`"in":"1m"`, 10*minute), next: schedule(later, 10*minute), want: "delay:{seconds:10}",
		},
		"moved late": {
			first: schedule(`"in":"1m"`, 10*minute), next: schedule(later, 9*minute), want: "due:{seconds:1893498659}",
		},
		"moved, not due": {
			first: schedule(`"in":"30m"`, 10*minute), next: schedule(later, minute), want: "delay:{seconds:1199}",
		},
		"a local time, replaced in time": {
			first: schedule(`"at":"2030-01-01 12:55 Europe/Berlin"`, 10*minute), next: schedule(later, 6*minute),
			want: "delay:{seconds:10}",
		},
		"the next row keeps it": {
			first: schedule(`"in":"1m"`, 10*minute), next: schedule(`"in":"1h","ifExists":"keep"`, 10*minute),
			want: "due:{seconds:1893498659}",
		},
		"the next row is invalid": {
			first: schedule(`"in":"1m"`, 10*minute), next: schedule(`"in":"x"`, 10*minute), want: "due:{seconds:1893498659}",
		},
		"moved in time, and about to expire": {
			first: schedule(`"in":"1m","expires":1893499205`, 10*minute), next: schedule(later, 10*minute),
			want: "due:{seconds:1893499204 nanos:999000000} expiry:{seconds:1893499205}",
		},
	} {
		r := &row{namespace: "shop", id: "x", operation: *c.first, next: c.next}
		request, _, err := r.request(client.Clock{Now: noon, Test: c.testClock}, time.Second)
		want := &carillonv1.Timer{}
		if err := prototext.Unmarshal([]byte(`namespace:"shop" id:"x" `+c.want), want); err != nil {
			t.Fatal(err)
		}
		if err != nil || !proto.Equal(request.Timer, want) {
			t.Errorf("%s: got %v, %v; want %v", name, request.GetTimer(), err, want)
		}
	}
}

// The rows were written at 11:50, and it is noon. An empty time means that Carillon finds the right run by itself.
func TestTheFirstRunCountsFromTheRow(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]string{
		`"every":"1h","start":"2s"`:                               "01-01 11:50:02",
		`"every":"1h","start":"0s"`:                               "01-01 12:50:00",
		`"every":"1h","start":"1h"`:                               "",
		`"every":"1h"`:                                            "01-01 12:50:00",
		`"every":"1h","in":"2s"`:                                  "01-01 11:50:02",
		`"every":"1h","in":"2s","start":"1m"`:                     "01-01 11:51:00",
		`"every":"1m","end":"5m"`:                                 "01-01 11:51:00",
		`"every":"1h","end":"5m"`:                                 "",
		`"cron":"@every 2m"`:                                      "01-01 11:52:00",
		`"cron":"55 * * * *","start":"0s"`:                        "01-01 11:55:00",
		`"cron":"55 12 * * *","zone":"Europe/Berlin"`:             "01-01 11:55:00",
		`"cron":"55 11 * * *","ifExists":"apply"`:                 "01-01 11:55:00",
		`"cron":"30 * * * *"`:                                     "",
		`"cron":"61 * * * *"`:                                     "",
		`"every":"0s"`:                                            "",
		`"period":"1mo"`:                                          "02-01 11:50:00",
		`"period":"1mo","ifExists":"apply"`:                       "",
		`"period":"1d","start":"2029-07-01 12:55 Europe/Berlin"`:  "01-01 11:55:00",
		`"period":"1x","repeat":{"localStart":"2029-07-01 Mars"}`: "",
	} {
		r := &row{id: "x", operation: *schedule(body, 10*time.Minute)}
		request, _, err := r.request(client.Clock{Now: noon}, 0)
		got := ""
		if due := request.GetTimer().GetDue(); due != nil {
			got = due.AsTime().Format("01-02 15:04:05")
		}
		if err != nil || got != want {
			t.Errorf("%s: got %q, %v; want %q", body, got, err, want)
		}
	}
}

// A touch that Carillon answers from memory is not remembered. If it arrived twice, it could bring back a cancelled timer.
func TestRequestsCanBeRepeated(t *testing.T) {
	t.Parallel()
	for op, want := range map[operation]string{
		{kind: opSchedule, body: `{}`}:                   `if_exists:IF_EXISTS_REPLACE request_id:"row"`,
		{kind: opSchedule, body: `{"requestId":"own"}`}:  `if_exists:IF_EXISTS_REPLACE request_id:"row"`,
		{kind: opTouch, body: `{}`}:                      `if_exists:IF_EXISTS_TOUCH request_id:"row" slack:{nanos:1000000}`,
		{kind: opSchedule, body: `{"ifExists":"touch"}`}: `if_exists:IF_EXISTS_TOUCH request_id:"row" slack:{nanos:1000000}`,
		{kind: opTouch, body: `{"slack":"5s"}`}:          `if_exists:IF_EXISTS_TOUCH request_id:"row" slack:{seconds:5}`,
	} {
		r := &row{id: "x", requestID: "row", operation: op}
		got, _, err := r.request(client.Clock{Now: noon}, 0)
		wanted := &carillonv1.ScheduleRequest{}
		if err := prototext.Unmarshal([]byte(`timer:{id:"x"} `+want), wanted); err != nil {
			t.Fatal(err)
		}
		if err != nil || !proto.Equal(got, wanted) {
			t.Errorf("%v: got %v, %v; want %v", op, got, err, wanted)
		}
	}
}

func TestOnlyTheFaultOfARowRefusesIt(t *testing.T) {
	t.Parallel()
	for want, errs := range map[result][]error{
		refused: {
			&jsonreq.InvalidError{Field: "in"},
			&client.InvalidError{Field: "cron"},
			&client.NotSupportedError{Field: "webhook"},
			&client.RevisionError{},
			client.ErrAlreadyExists,
		},
		deferred: {
			&client.OverloadedError{Quota: "max_timers"},
			&client.DeniedError{Reason: "TOKEN_EXPIRED"},
			&client.DeniedError{Reason: carillonv1.ReasonOtherTenant},
			&client.DeniedError{Reason: "ROLE_MISSING"},
			&client.InvalidError{Field: "address"},
			&client.StatusError{Code: codes.Internal},
			client.ErrUnavailable,
			client.ErrUnknown,
			client.ErrClosed,
		},
	} {
		for _, err := range errs {
			if got := resultOf(fmt.Errorf("schedule: %w", err)); got != want {
				t.Errorf("%#v: got the result %d, want %d", err, got, want)
			}
		}
	}
}
