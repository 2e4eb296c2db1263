package httpapi

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/carillon-timers/carillon/transport/convert"
)

func TestShortRoutesAreRewritten(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ method, target, body, want string }{
		{"PUT", "/v1/timers/a//b%20c?namespace=n", putBody,
			`{"ifExists":"replace","timer":{"delay":"3m","id":"a//b c","namespace":"n","queue":"kitchen","text":"tea"}}`},
		{"GET", "/v1/runs/a/runs?namespace=n", "", `{"id":"a/runs","namespace":"n"}`},
		{"GET", "/v1/timers?failing&missed=false&search=x&sort=due", "",
			`{"filter":{"failing":true,"missed":false,"search":"x"},"sort":"due"}`},
		{"GET", "/v1/finished?state=dead,expired&finished_from=-1h", "", `{"finishedFrom":"-1h","states":["dead","expired"]}`},
		{"GET", "/v1/finished?outcome=failed&outcome=expired&since=1d&until=-1h", "",
			`{"finishedBefore":"-1h0m0s","finishedFrom":"-24h0m0s","states":["failed","expired"]}`},
		{"GET", "/v1/finished?since=2030-01-31T08:00:00Z", "", `{"finishedFrom":"2030-01-31T08:00:00Z"}`},
		{"PUT", "/v1/timers/x", `{"id":"x","json":{"n":12345678901234567890},"if_exists":"keep"}`,
			`{"ifExists":"keep","timer":{"contentType":"application/json","id":"x","text":"{\"n\":12345678901234567890}"}}`},
		{"PUT", "/v1/timers/x", `{"at":"2030-01-31 08:00","zone":"Asia/Tokyo","lease":5,"retry":{"multiplier":3}}`,
			`{"ifExists":"replace","timer":{"id":"x","local":"2030-01-31 08:00 Asia/Tokyo","retry":{"lease":5,"multiplier":3}}}`},
		{
			method: "PUT",
			target: "/v1/timers/x",
			body:   `{"in":"1s","cron":null,"json":null,"base64":null,"text":"a"}`,
			want:   `{"ifExists":"replace","timer":{"delay":"1s","id":"x","text":"a"}}`,
		},
		{
			method: "PUT",
			target: "/v1/timers/x",
			body:   `{"json":null,"text":null}`,
			want:   `{"ifExists":"replace","timer":{"contentType":"application/json","id":"x","text":"null"}}`,
		},
		{
			method: "PUT",
			target: "/v1/timers/x",
			body:   `{"except":["2030-05-01","feasts"]}`,
			want:   `{"ifExists":"replace","timer":{"id":"x","repeat":{"except":"2030-05-01,feasts"}}}`,
		},
		{"GET", "/v1/timers/list", "", `{"id":"list"}`},
		{"DELETE", "/v1/timers/x?expected_revision=7", "", `{"expectedRevision":"7","id":"x"}`},
		{
			method: "GET",
			target: "/v1/timers/?prefix=a&label=k=v&label=l=&state=paused,firing",
			body:   "",
			want:   `{"filter":{"labels":{"k":"v","l":""},"states":["paused","firing"]},"prefix":"a"}`,
		},
	} {
		r := httptest.NewRequest(c.method, c.target, nil)
		route, _ := shortRouteOf(r)
		if got, err := route.requestJSON(r, []byte(c.body), new(convert.Warnings)); string(got) != c.want {
			t.Errorf("%s %s:\n got %s, %v\nwant %s", c.method, c.target, got, err, c.want)
		}
	}
}

// A local time with a window was stored as a plain instant, and the caller was not told.
func TestLocalTimeWithAWindowWarns(t *testing.T) {
	t.Parallel()
	for body, wantWarnings := range map[string]int{
		`{"at":"2030-03-31 09:00 Europe/Berlin","window":"1h"}`:          1,
		`{"at":"2030-03-31 09:00","zone":"Europe/Berlin","window":"1h"}`: 1,
		`{"at":"2030-03-31 09:00 Europe/Berlin"}`:                        0,
		`{"at":"2030-03-31T09:00:00Z","window":"1h"}`:                    0,
	} {
		r := httptest.NewRequest(http.MethodPut, "/v1/timers/tea", nil)
		route, _ := shortRouteOf(r)
		var warnings convert.Warnings
		if _, err := route.requestJSON(r, []byte(body), &warnings); err != nil || len(warnings) != wantWarnings {
			t.Errorf("%s: got %q, %v; want %d warnings", body, warnings, err, wantWarnings)
		}
	}
}
