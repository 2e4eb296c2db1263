package render

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// A list that names a field which its type lacks would panic only when somebody prints that type.
func TestEveryListedFieldExists(t *testing.T) {
	t.Parallel()
	for typ, list := range jsonFields {
		if got, want := len(JSONFieldsOf(typ)), len(strings.Fields(list)); got != want {
			t.Errorf("%v has %d fields, want %d", typ, got, want)
		}
	}
}

func exportedTimer() client.TimerStatus {
	due := time.Date(2030, 1, 31, 8, 0, 0, 0, time.UTC)
	return client.TimerStatus{
		Timer: client.Timer{
			ID:      "order-1",
			Due:     due,
			Queue:   "q",
			Payload: []byte(`{"a":"<b>\\"}`),
			Labels:  map[string]string{"plan": "pro", "order": "1"},
			Retry:   client.RetryPolicy{Lease: 30 * time.Second, Multiplier: 1.5},
		},
		Namespace: "default",
		State:     client.Pending,
		Revision:  7,
	}
}

// The printer writes plain strings itself, and must hand all others to encoding/json.
func TestJSONOfATimer(t *testing.T) {
	t.Parallel()
	const head = `{"namespace":"default","id":"order-1","state":"pending","due":"2030-01-31T08:00:00.000Z","queue":"q",`
	const tail = `"labels":{"order":"1","plan":"pro"},"retry":{"lease":"30s","multiplier":1.5},"revision":7,"attempt":0,"shard":0}`
	for payload, want := range map[string]string{
		"":              ``,
		`{"a":"<b>\\"}`: `"payload":"{\"a\":\"<b>\\\\\"}",`,
		"a\"\n\x1b":     `"payload":"a\"\n\u001b",`,
		"é\x7f\u202e":   `"payload":"é\u007f\u202e",`,
		"\xff":          `"payload_base64":"/w==",`,
	} {
		timer := exportedTimer()
		timer.Payload = []byte(payload)
		var got strings.Builder
		if err := JSON(&got, timer); err != nil || got.String() != head+want+tail+"\n" {
			t.Errorf("with the payload %q: got %s, %v, want %s", payload, &got, err, head+want+tail)
		}
	}
}

// The printer writes numbers, labels and times itself, and must agree with the standard library.
func TestJSONAgreesWithTheStandardLibrary(t *testing.T) {
	t.Parallel()
	want := map[string]any{}
	for _, value := range []any{
		0.0, -1.5, 2.0, 1.0000001, 1e-6, 1e-7, 1e20, 1e21,
		map[string]string(nil), map[string]string{}, map[string]string{"b": `\"`, "a\n": "", "": "é"},
	} {
		text, _ := json.Marshal(value)
		want[string(text)] = value
	}
	zone := time.FixedZone("", -5*3600)
	for _, nanos := range []int{0, 999_999, 7_000_000, 120_000_000, 999_999_999} {
		at := time.Date(2031, 12, 31, 23, 59, 59, nanos, zone)
		want[at.UTC().Format(`"2006-01-02T15:04:05.000Z07:00"`)] = at
	}
	for text, value := range want {
		if got, err := AppendJSON(nil, value); err != nil || string(got) != text+"\n" {
			t.Errorf("%v: got %s, %v, want %s", value, got, err, text)
		}
	}
}

func BenchmarkJSONOfATimer(b *testing.B) {
	timer := exportedTimer()
	for b.Loop() {
		if err := JSON(io.Discard, timer); err != nil {
			b.Fatal(err)
		}
	}
}
