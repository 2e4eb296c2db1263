package jsonreq

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/shard/recur"
)

func clockAt(now time.Time) input.Clock {
	return input.Clock{Now: now, In: (*recur.Zones)(nil).In}
}

func decodeJSON(body []byte, request any, clock input.Clock) error {
	_, err := Decode(body, request, clock, nil)
	return err
}

// What people write into JSON is taken as it is meant, or refused with the field and an example.
func TestNormalize(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ timer, want string }{
		{`"delay":"3m"`, `delay:{seconds:180}`},
		{`"delay":180`, `delay:{seconds:180}`},
		{`"delay":"1.5"`, `delay:{seconds:1 nanos:500000000}`},
		{`"delay":"180s"`, `delay:{seconds:180}`},
		{`"delay":"-1m"`, `delay:{seconds:-60}`},
		{`"delay" : "1d12h" , "queue" : "a\"b}"`, `delay:{seconds:129600} queue:"a\"b}"`},
		{`"due":"2030-01-31 08:00Z"`, `due:{seconds:1896076800}`},
		{`"due":1896076800`, `due:{seconds:1896076800}`},
		{`"due":"2030-01-31 09:00 Europe/Berlin"`, `due:{seconds:1896076800}`},
		{`"due":"2h"`, `due:{seconds:1767232800}`},
		{`"due":"2030-01-31 08:00"`, `invalid due "2030-01-31 08:00": its time zone is missing`},
		{
			timer: `"due":"2030-01-31 08:00 Europe/Berln"`,
			want: `invalid due "2030-01-31 08:00 Europe/Berln": the name of an IANA time zone, as UTC; ` +
				`the nearest is Europe/Berlin`,
		},
		{`"due":"soon"`, `invalid due "soon": expected a time such as 2030-01-31T08:00:00Z`},
		{`"delay":"soon"`, `invalid delay "soon": expected a duration such as 180s, 1500ms`},
		{`"delay":true`, `invalid delay "true": expected a duration`},
		{`"retry":{"maxAttempts":0}`, `invalid retry.max_attempts 0: expected 1 to 1,000,000`},
		{`"retry":{"max_attempts":"0"}`, `invalid retry.max_attempts 0`},
		{`"retry":{"multiplier":0.0,"lease":"5s"}`, `invalid retry.multiplier 0`},
		{`"repeat":{"every":"1m","maxCount":0}`, `invalid max_count 0`},
		{`"retry":{"lease":"2m","maxAttempts":3}`, `retry:{lease:{seconds:120} max_attempts:3}`},
		{`"retry":null,"delay":"3m"`, `delay:{seconds:180}`},
		{`"payload":"aGVsbG8="`, `payload:"hello"`},
		{`"payload":"aGVsbG8"`, `payload:"hello"`},
		{`"payload":"order-42"`, `payload:"\xa2\xb7\x5e\xaf\xee\x36"`},
		{`"payload":"report"`, `invalid payload "report": expected base64`},
		{`"payload":"test"`, `payload:"\xb5\xeb-"`},
		{`"payload":"42"`, `invalid payload "42": expected base64`},
		{`"payload":"hello world"`, `a text goes into the field text`},
		{`"payload":"test","contentType":"application/octet-stream"`, `payload:"\xb5\xeb-" content_type:"application/octet-stream"`},
		{`"contentType":"text/plain","payload":"test"`, `payload:"\xb5\xeb-" content_type:"text/plain"`},
		{`"labels":{"payload":"test","delay":"3m"}`, `labels:{key:"delay" value:"3m"} labels:{key:"payload" value:"test"}`},
		{`"text":"order-42"`, `text:"order-42"`},
	} {
		request := &carillonv1.ScheduleRequest{}
		err := decodeJSON([]byte(`{"timer":{`+c.timer+`}}`), request, clockAt(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)))
		want := &carillonv1.Timer{}
		switch {
		case err != nil:
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: %v\nin place of %s", c.timer, err, c.want)
			}
		case prototext.Unmarshal([]byte(c.want), want) != nil || !proto.Equal(request.Timer, want):
			t.Errorf("%s: %v in place of %s", c.timer, request.Timer, c.want)
		}
	}
}

// The outcomes that a list of runs shows were refused as filters of finished timers.
func TestFinishedStatesMayBeOutcomesOfRuns(t *testing.T) {
	t.Parallel()
	got := &carillonv1.ListFinishedRequest{}
	err := decodeJSON([]byte(`{"states":["succeeded","failed","expired"]}`), got, clockAt(time.Now()))
	want := &carillonv1.ListFinishedRequest{States: []carillonv1.State{
		carillonv1.State_STATE_FIRED, carillonv1.State_STATE_DEAD, carillonv1.State_STATE_EXPIRED,
	}}
	if err != nil || !proto.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

// Protobuf's own error gave a position in the body, and no word on what to write instead.
func TestUnknownFieldsAreExplained(t *testing.T) {
	t.Parallel()
	const begin = "invalid body with the unknown field "
	for body, want := range map[string]string{
		`{"queue":"q","rate":"5/s"}`: begin + `"rate": expected it inside "settings"`,
		`{"name":"q"}`:               begin + `"name": expected a field of SetQueueRequest: namespace, queue, settings`,
		`{"settings":{"speed":5}}`:   begin + `"speed": expected a field of QueueSettings: `,
		`{queue:"q"}`:                "invalid body JSON of 11 bytes",
	} {
		err := decodeJSON([]byte(body), &carillonv1.SetQueueRequest{}, clockAt(time.Now()))
		if err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s:\n got %v\nwant %s", body, err, want)
		}
	}
}

// PHP's empty arrays and numbers got protobuf's error, which has no field. So did a namespace in the body of an ack.
func TestLooseBodies(t *testing.T) {
	t.Parallel()
	schedule, batch := &carillonv1.ScheduleRequest{}, &carillonv1.ScheduleBatchRequest{}
	ack, list := &carillonv1.AckRequest{}, &carillonv1.ListRequest{}
	for _, c := range []struct {
		message    proto.Message
		body, want string // the same request in protobuf's JSON, or the beginning of the error
	}{
		{schedule, `{"timer":{"labels":[],"headers":[ ],"retry":[]}}`, `{"timer":{"retry":{}}}`},
		{schedule, `{"timer":{"id":42,"labels":{"a":7,"b":true}}}`, `{"timer":{"id":"42","labels":{"a":"7","b":"true"}}}`},
		{list, `{"filter":{"labels":{"a":7},"states":{},"failing":"true"}}`, `{"filter":{"labels":{"a":"7"},"failing":true}}`},
		{&carillonv1.PurgeRequest{}, `[]`, `invalid body "[]": expected an object`},
		{list, `[1]`, `invalid body "[1]": expected an object`},
		{list, `{"filter":{"labels":{"a":null}}}`, `invalid filter.labels["a"] "null": expected a text in quotes`},
		{list, `{"filter":{"failing":1}}`, `invalid filter.failing "1": expected true or false`},
		{list, `{"filter":{"states":[true]}}`, `invalid filter.states[0] "true": expected one of pending, `},
		{list, `{"limit":"ten"}`, `invalid limit "ten": expected a whole number`},
		{list, `{"limit":1e10}`, `invalid limit "1e10": expected a whole number of at most 32 bits`},
		{schedule, `{"timer":{"labels":["a"]}}`, `invalid labels "[\"a\"]": expected an object of strings`},
		{schedule, `{"timer":{"labels":{"a":1.50}}}`, `invalid labels["a"] "1.50": expected a text in quotes`},
		{schedule, `{"timer":{"text":{"a":1}}}`, `invalid text "{\"a\":1}": expected a text in quotes`},
		{schedule, `{"timer":{"text":"\ud800"}}`, `invalid text "\ufffd": expected a text in UTF-8`},
		{schedule, `{"timer":{"payload":1234}}`, `invalid payload "1234": expected base64 in quotes`},
		{schedule, `{"timer":"tea"}`, `invalid timer "tea": expected an object`},
		{batch, `{"items":[{},{"timer":{"retry":3}}]}`, `invalid items[1].retry "3": expected an object`},
		{ack, `{"tokens":"a"}`, `invalid tokens "a": expected an array`},

		{ack, `{ "namespace" : "shop" , "tokens":["YQ=="]}`, `{"tokens":["YQ=="]}`},
		{ack, `{"tokens":["YQ=="] , "namespace":"shop"}`, `{"tokens":["YQ=="]}`},
		{ack, `{"namespace":"shop",}`, `invalid body JSON of 21 bytes`},
		{ack, `{"namespace":"a","namespace":"b"}`, `invalid body with the unknown field "namespace"`},
		{&carillonv1.NackRequest{}, `{"namespace":null}`, `{}`},
		{&carillonv1.ExtendLeaseRequest{}, `{"namespace":[]}`, `invalid namespace "[]": expected a text`},
		{&carillonv1.CancelBatchRequest{}, `{"namespace":"a","items":[{}]}`, `{"items":[{"namespace":"a"}]}`},
		{schedule, `{"timer":{"delay":"1m"},"namespace":"a"}`, `{"timer":{"namespace":"a","delay":"60s"}}`},
		{batch, `{"namespace":"a","items":[{},{"timer":{}}]}`, `{"items":[{},{"timer":{"namespace":"a"}}]}`},
		{batch, `{"namespace":"a","items":[{"timer":{"namespace":"b"}}]}`, `invalid namespace "b": expected the namespace of`},
		{&carillonv1.SplitRequest{}, `{"namespace":"a"}`, `invalid body with the unknown field "namespace"`},
	} {
		got, want := c.message.ProtoReflect().New().Interface(), c.message.ProtoReflect().New().Interface()
		switch err := decodeJSON([]byte(c.body), got, clockAt(time.Now())); {
		case err != nil:
			if !strings.HasPrefix(err.Error(), c.want) {
				t.Errorf("%s:\n got %v\nwant %s", c.body, err, c.want)
			}
		case protojson.Unmarshal([]byte(c.want), want) != nil || !proto.Equal(got, want):
			t.Errorf("%s:\n got %v\nwant %s", c.body, got, c.want)
		}
	}
}

// In a batch the item is named.
func TestNormalizeOfItems(t *testing.T) {
	t.Parallel()
	body := `{"items":[{"timer":{"id":"a","delay":"3m"}},{"timer":{"id":"b","delay":"x"}}]}`
	err := decodeJSON([]byte(body), &carillonv1.ScheduleBatchRequest{}, clockAt(time.Now()))
	if err == nil || !strings.HasPrefix(err.Error(), `invalid items[1].delay "x"`) {
		t.Error(err)
	}
}

// What protobuf's JSON makes of a message is read as it was, and what is no JSON does no harm.
func FuzzNormalize(f *testing.F) {
	cases := []string{
		`{"timer":{"id":"x","delay":"3m","payload":"aGk="}}`, `{"timer":[{}],"a":"\`,
		`{"timer":{"labels":{"a":"}"},"due":1}`, `[]`, `{"timer":{"retry":{"lease":1e3}}}`,
		`{"namespace":"a","timer":{"id":7,"labels":{"a":1},"retry":[]}}`, `{"plan":"true","namespace":1}`,
	}
	for _, s := range cases {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		_ = decodeJSON(b, &carillonv1.ScheduleBatchRequest{}, clockAt(time.Unix(0, 0))) // it may refuse, but not panic
		want := &carillonv1.ScheduleRequest{}
		message := want.ProtoReflect().Descriptor()
		spelled, _, err := normalize(bytes.Clone(b), message, clockAt(time.Unix(0, 0)))
		if err == nil && json.Valid(b) != json.Valid(spelled) {
			t.Errorf("%q became %q", b, spelled)
		}
		if want.UnmarshalVT(b) != nil || want.Timer == nil || want.Timer.Payload != nil {
			return
		}
		if text, err := protojson.Marshal(want); err == nil {
			got := &carillonv1.ScheduleRequest{}
			if err := decodeJSON(text, got, clockAt(time.Unix(0, 0))); err != nil || !proto.Equal(got, want) {
				t.Errorf("%s: %v, %v", text, got, err)
			}
		}
	})
}
