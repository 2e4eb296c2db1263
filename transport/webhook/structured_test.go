package webhook

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
)

// With the content type of structured mode, a receiver reads the event from the body. It found only the payload there,
// or an event that the headers contradicted.
func TestStructuredModeSendsAValidEvent(t *testing.T) {
	t.Parallel()
	const own = `{"specversion": "1.0", "id": "7", "source": "/shop", "type": "expired"}`
	const ours = `"specversion":"1.0","id":"ID","source":"/carillon/namespaces/default","type":"` + EventType + `"`
	const envelope = ours + `,"subject":"SUBJECT","time":"TIME","attempt":"1","epoch":"EPOCH","revision":"REVISION"`
	server, got := receiver(t, nil)
	r := newRig(t, nil)
	secrets, err := ReadSecrets(strings.NewReader("default " + newSecret))
	if err != nil {
		t.Fatal(err)
	}
	r.SetSecrets(secrets)
	for i, c := range []struct {
		contentType, payload, want string
		describedByHeaders         bool
	}{
		{contentType: "application/json", payload: own, want: own, describedByHeaders: true},
		{contentType: structuredJSON, payload: own, want: own},
		{contentType: "application/cloudevents-batch+json", payload: "[" + own + "]", want: "[" + own + "]"},
		{contentType: structuredJSON, payload: `{"specversion":"1.0","id":"","data":1}`, want: `{` + ours + `,"data":1}`},
		{contentType: structuredJSON, want: `{` + envelope + `}`, describedByHeaders: true},
		{
			contentType:        "Application/CloudEvents+JSON ; charset=utf-8",
			payload:            `{"id":42}`,
			want:               `{` + envelope + `,"datacontenttype":"application/json","data":{"id":42}}`,
			describedByHeaders: true,
		},
		{
			contentType:        structuredJSON,
			payload:            "green tea",
			want:               `{` + envelope + `,"datacontenttype":"text/plain","data":"green tea"}`,
			describedByHeaders: true,
		},
		{
			contentType:        structuredJSON,
			payload:            "\xff",
			want:               `{` + envelope + `,"datacontenttype":"application/octet-stream","data_base64":"/w=="}`,
			describedByHeaders: true,
		},
	} {
		d := r.delivery(fmt.Sprint("100% €", i), server.URL)
		d.Record.ContentType, d.Record.Payload = c.contentType, []byte(c.payload)
		r.fire(d)
		post := <-got
		want := strings.NewReplacer(
			"ID", post.Header.Get("Webhook-Id"),
			"SUBJECT", d.Record.ID,
			"TIME", post.Header.Get("Ce-Time"),
			"EPOCH", fmt.Sprint(d.Token.Epoch),
			"REVISION", fmt.Sprint(d.Token.Revision),
		).Replace(c.want)
		if !sameJSON(post.body, []byte(want)) || c.want == c.payload && string(post.body) != c.payload {
			t.Errorf("%s %q: got %s, want %s", c.contentType, c.payload, post.body, want)
		}
		if described := post.Header.Get("Ce-Specversion") != ""; described != c.describedByHeaders {
			t.Errorf("%s %q: got the headers %v", c.contentType, c.payload, post.Header)
		}
		if err := verify(post.Header, post.body, newSecret, time.Now()); err != nil || post.Header.Get("Ce-Attempt") != "1" {
			t.Errorf("%s %q: %v, with the headers %v", c.contentType, c.payload, err, post.Header)
		}
	}
}

func sameJSON(a, b []byte) bool {
	var x, y any
	return json.Unmarshal(a, &x) == nil && json.Unmarshal(b, &y) == nil && reflect.DeepEqual(x, y)
}
