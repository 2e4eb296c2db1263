package transport

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"google.golang.org/grpc"
	packed "google.golang.org/grpc/encoding/gzip"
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
	_, err := readJSON(body, request, clock, nil)
	return err
}

// What people write into JSON is taken as it is meant, or refused with the field and an example.
func TestGatewaySpelling(t *testing.T) {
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
		{`"due":"2030-01-31 08:00"`, `due: "2030-01-31 08:00" is not valid: its time zone is missing`},
		{`"due":"2030-01-31 08:00 Europe/Berln"`, `due: "2030-01-31 08:00 Europe/Berln" is not valid: the name of an IANA time zone, as UTC; the nearest is Europe/Berlin`},
		{`"due":"soon"`, `due: "soon" is not valid: an instant is needed, as 2030-01-31T08:00:00Z`},
		{`"delay":"soon"`, `delay: "soon" is not valid: a duration is needed, as 180s, 1500ms`},
		{`"delay":true`, `delay: "true" is not valid: a duration`},
		{`"retry":{"maxAttempts":0}`, `retry.max_attempts: 0 is not valid: 1 to 1,000,000`},
		{`"retry":{"max_attempts":"0"}`, `retry.max_attempts: 0 is not valid`},
		{`"retry":{"multiplier":0.0,"lease":"5s"}`, `retry.multiplier: 0 is not valid`},
		{`"repeat":{"every":"1m","maxCount":0}`, `max_count: 0 is not valid`},
		{`"retry":{"lease":"2m","maxAttempts":3}`, `retry:{lease:{seconds:120} max_attempts:3}`},
		{`"retry":null,"delay":"3m"`, `delay:{seconds:180}`},
		{`"payload":"aGVsbG8="`, `payload:"hello"`},
		{`"payload":"aGVsbG8"`, `payload:"hello"`},
		{`"payload":"order-42"`, `payload:"\xa2\xb7\x5e\xaf\xee\x36"`},
		{`"payload":"report"`, `payload: "report" is not valid: base64 is needed`},
		{`"payload":"test"`, `payload:"\xb5\xeb-"`},
		{`"payload":"42"`, `payload: "42" is not valid: base64 is needed`},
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

// In a batch the item is named.
func TestGatewaySpellingOfItems(t *testing.T) {
	t.Parallel()
	body := `{"items":[{"timer":{"id":"a","delay":"3m"}},{"timer":{"id":"b","delay":"x"}}]}`
	err := decodeJSON([]byte(body), &carillonv1.ScheduleBatchRequest{}, clockAt(time.Now()))
	if err == nil || !strings.HasPrefix(err.Error(), `items[1].delay: "x" is not valid`) {
		t.Error(err)
	}
}

// What protobuf's JSON makes of a message is read as it was, and what is no JSON does no harm.
func FuzzSpell(f *testing.F) {
	for _, s := range []string{`{"timer":{"id":"x","delay":"3m","payload":"aGk="}}`, `{"timer":[{}],"a":"\`, `{"timer":{"labels":{"a":"}"},"due":1}`, `[]`, `{"timer":{"retry":{"lease":1e3}}}`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		want := &carillonv1.ScheduleRequest{}
		message := want.ProtoReflect().Descriptor()
		spelled, _, err := spell(bytes.Clone(b), message, clockAt(time.Unix(0, 0)))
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

// A text arrives as it was written, and is shown as a text.
func TestGatewayText(t *testing.T) {
	t.Parallel()
	backend := &fakeBackend{}
	h := NewServer(testConfig(), backend).Gateway()
	code, answer, _ := post(t, h, "/v1/timers/schedule", `{"timer": {"id": "a", "delay": "1s", "queue": "q", "text": "order-42"}}`)
	if code != 200 || string(backend.applied()[0].GetSchedule().Payload) != "order-42" {
		t.Fatalf("%d %v", code, answer)
	}
	timer := `{"id": "a", "delay": "1s", "queue": "q", "payload": "b3JkZXItNDI=", "text": "order-42"}`
	if code, answer, _ := post(t, h, "/v1/timers/schedule", `{"timer": `+timer+`}`); code != 200 {
		t.Errorf("as answers show it: %d %v", code, answer)
	}
	if code, answer, _ := post(t, h, "/v1/timers/schedule", `{"timer": `+strings.Replace(timer, "42\"}", "43\"}", 1)+`}`); code != 400 || reasonOf(answer) != "INVALID_FIELD text" {
		t.Errorf("two payloads: %d %v", code, answer)
	}
}

// A program reads a timer, gives it another payload and schedules it again: refused, since the timer had the old payload as a text, too.
func TestGatewayTextIsBesideTheTimer(t *testing.T) {
	t.Parallel()
	status := &carillonv1.TimerStatus{Timer: &carillonv1.Timer{Payload: []byte("order-42")}}
	letter := &carillonv1.DeadLetter{Timer: &carillonv1.Timer{Payload: []byte("order-43")}}
	showTexts(&carillonv1.ListResponse{Timers: []*carillonv1.TimerStatus{status, {Timer: &carillonv1.Timer{Payload: []byte{0xff}}}}})
	showTexts(&carillonv1.ListDeadLettersResponse{Letters: []*carillonv1.DeadLetter{letter}})
	if status.Timer.Text != "" || letter.Timer.Text != "" || status.Text != "order-42" || letter.Text != "order-43" {
		t.Errorf("%v, %v", status, letter)
	}
}

// The answer about a repeat by cron names the zone, and the due time by its clock: nothing said that a zone left out is UTC.
func TestScheduleSaysTheZone(t *testing.T) {
	t.Parallel()
	h := NewServer(testConfig(), &fakeBackend{}).Gateway()
	for zone, want := range map[string]string{"": "UTC", "europe/berlin": "Europe/Berlin"} {
		body := fmt.Sprintf(`{"timer": {"id": "a", "queue": "q", "repeat": {"cron": "0 9 * * ?", "zone": %q}}}`, zone)
		code, answer, _ := post(t, h, "/v1/timers/schedule", body)
		if local, _ := answer["local"].(string); code != 200 || answer["zone"] != want || local == "" {
			t.Errorf("%q: %d %v", zone, code, answer)
		}
	}
}

// Bodies as other programs send them: packed, with a byte-order mark, in UTF-16.
func TestGatewayBodies(t *testing.T) {
	t.Parallel()
	h := NewServer(testConfig(), &fakeBackend{}).Gateway()
	const call = `{"id": "x"}`
	pack := func(text string) string {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		_, err := w.Write([]byte(text))
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		if err != nil {
			t.Fatal(err)
		}
		return b.String()
	}
	var wide strings.Builder
	for _, u := range utf16.Encode([]rune("\ufeff" + call)) {
		wide.Write([]byte{byte(u), byte(u >> 8)})
	}
	for name, c := range map[string]struct {
		encoding, body string
		code           int
	}{
		"gzip": {"gzip", pack(call), 404}, "a mark": {"", "\ufeff" + call, 404}, "UTF-16": {"", wide.String(), 404}, "UTF-16 in gzip": {"gzip", pack(wide.String()), 404},
		"no gzip": {"gzip", call, 400}, "half of it": {"gzip", pack(call)[:20], 400}, "another": {"br", call, 415},
		"too long when unpacked": {"gzip", pack(strings.Repeat(" ", maxBodyBytes+1)), 413},
	} {
		r := httptest.NewRequest("POST", "/v1/timers/get", strings.NewReader(c.body))
		r.Header.Set("Content-Type", "application/json")
		if c.encoding != "" {
			r.Header.Set("Content-Encoding", c.encoding)
		}
		if code, answer, _ := answerOf(t, h, r); code != c.code || code == http.StatusBadRequest && reasonOf(answer) != "INVALID_FIELD body" {
			t.Errorf("%s: %d %v, want %d", name, code, answer, c.code)
		}
	}
}

// Requests that come slowly took the places of the calls.
func TestSlowTransfersKeepNobodyWaiting(t *testing.T) {
	t.Parallel()
	all := &transfers{}
	cut := make(map[int]bool)
	for i := range maxTransfers + 2 {
		defer all.begin(10, func(time.Time) error { cut[i] = true; return nil }).end()
	}
	if len(cut) != 2 || !cut[0] || !cut[1] || all.bytes != 10*maxTransfers {
		t.Errorf("%v were cut off, %d bytes", cut, all.bytes)
	}
	last := all.begin(0, func(time.Time) error { return nil })
	last.grow(maxTransferBytes - 10)
	if len(all.open) != 2 || all.bytes != maxTransferBytes {
		t.Errorf("%d are left, %d bytes", len(all.open), all.bytes)
	}
	last.end()
	last.end()
	last.grow(5)
	if len(all.open) != 1 || all.bytes != 10 {
		t.Errorf("%d are left, %d bytes", len(all.open), all.bytes)
	}
}

// A client that packs its requests got UNIMPLEMENTED.
func TestPackedCalls(t *testing.T) {
	t.Parallel()
	h := serve(t, testConfig(), &fakeBackend{})
	for _, items := range []int{1, 900} { // the second needs a permit
		request := &carillonv1.ScheduleBatchRequest{}
		for i := range items {
			timer := goodTimer(fmt.Sprint(i))
			timer.Payload = bytes.Repeat([]byte("x"), 500)
			request.Items = append(request.Items, &carillonv1.ScheduleRequest{Timer: timer})
		}
		resp := &carillonv1.ScheduleBatchResponse{}
		err := h.conn.Invoke(t.Context(), carillonv1.Timers_ScheduleBatch_FullMethodName, request, resp, grpc.UseCompressor(packed.Name))
		if err != nil || len(resp.Results) != items || resp.Results[items-1].GetOk() == nil {
			t.Errorf("%d items: %v, %v", items, resp, err)
		}
	}
}
