package transport

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/dynamicpb"
)

func TestShortRoutesSpellCalls(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ method, target, body, want string }{
		{"PUT", "/v1/timers/a//b%20c?namespace=n", putBody,
			`{"ifExists":"replace","timer":{"delay":"3m","id":"a//b c","namespace":"n","queue":"kitchen","text":"tea"}}`},
		{"PUT", "/v1/timers/x", `{"id":"x","json":{"n":12345678901234567890},"if_exists":"keep"}`,
			`{"ifExists":"keep","timer":{"contentType":"application/json","id":"x","text":"{\"n\":12345678901234567890}"}}`},
		{"PUT", "/v1/timers/x", `{"at":"2030-01-31 08:00","zone":"Asia/Tokyo","lease":5,"retry":{"multiplier":3}}`,
			`{"ifExists":"replace","timer":{"id":"x","local":"2030-01-31 08:00 Asia/Tokyo","retry":{"lease":5,"multiplier":3}}}`},
		{"PUT", "/v1/timers/x", `{"in":"1s","cron":null,"json":null,"base64":null,"text":"a"}`, `{"ifExists":"replace","timer":{"delay":"1s","id":"x","text":"a"}}`},
		{"PUT", "/v1/timers/x", `{"json":null,"text":null}`, `{"ifExists":"replace","timer":{"contentType":"application/json","id":"x","text":"null"}}`},
		{"PUT", "/v1/timers/x", `{"except":["2030-05-01","feasts"]}`, `{"ifExists":"replace","timer":{"id":"x","repeat":{"except":"2030-05-01,feasts"}}}`},
		{"GET", "/v1/timers/list", "", `{"id":"list"}`},
		{"DELETE", "/v1/timers/x?expected_revision=7", "", `{"expectedRevision":"7","id":"x"}`},
		{"GET", "/v1/timers/?prefix=a&label=k=v&label=l=&state=paused,firing", "", `{"filter":{"labels":{"k":"v","l":""},"states":["paused","firing"]},"prefix":"a"}`},
	} {
		r := httptest.NewRequest(c.method, c.target, nil)
		route, _ := shortRouteOf(r)
		if got, err := route.request(r, []byte(c.body)); string(got) != c.want {
			t.Errorf("%s %s:\n got %s, %v\nwant %s", c.method, c.target, got, err, c.want)
		}
	}
}

func TestWrongRequestsGetAnExample(t *testing.T) {
	t.Parallel()
	h := NewServer(testConfig(), &fakeBackend{}).Gateway()
	for request, field := range map[string]string{
		`PUT /v1/timers/x {"in":"soon","queue":"q"}`:                  "in",
		`PUT /v1/timers/x {"in":"-1s","queue":"q"}`:                   "in",
		`PUT /v1/timers/x {"in":"1s","queu":"q"}`:                     "body",
		`PUT /v1/timers/x in=3m`:                                      "body",
		`PUT /v1/timers/x {"in":"1s","queue":"q","text":7}`:           "text",
		`PUT /v1/timers/x {"in":"1s","queue":"q","base64":"%"}`:       "base64",
		`PUT /v1/timers/x {"in":"1s","queue":"q","id":"y"}`:           "id",
		`PUT /v1/timers/x {"in":"1s","text":"a","json":1}`:            "json",
		`PUT /v1/timers/x {"in":"1s","queue":"q","ifExists":"maybe"}`: "ifExists",
		`GET /v1/timers/%FF `:                                         "id",
		`GET /v1/timers?limit=many `:                                  "limit",
		`GET /v1/timers?prefx=a `:                                     "query",
		`POST /v1/timers/cancel?namespace=shop {"id":"x"}`:            "namespace",
		`POST /v1/deliveries/receive {}`:                              "queue",
		`POST /v1/deliveries/receive {"queue":"q","wait":"1h"}`:       "wait",
		`POST /v1/deliveries/receive {"queue":"q","max":1001}`:        "max",
	} {
		parts := strings.SplitN(request, " ", 3)
		code, answer, _ := answerOf(t, h, httptest.NewRequest(parts[0], parts[1], strings.NewReader(parts[2])))
		if code != 400 || reasonOf(answer) != "INVALID_FIELD "+field || !strings.Contains(fmt.Sprint(answer), "example:"+parts[0]+" /v1/") {
			t.Errorf("%s: got %d %v, want the field %s", request, code, answer, field)
		}
	}
}

func TestOpenAPIDescribesWhatIsServed(t *testing.T) {
	t.Parallel()
	s, w := NewServer(testConfig(), &fakeBackend{}), httptest.NewRecorder()
	OpenAPI().ServeHTTP(w, nil)
	var doc struct {
		Paths      map[string]any
		Components struct{ Schemas map[string]any }
	}
	if err := json.Unmarshal(w.Body.Bytes(), &doc); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(w.Body.String(), `"description": "Receive takes`) {
		t.Error("the comments of the contract are missing")
	}
	for _, ref := range regexp.MustCompile(`#/components/schemas/(\w+)`).FindAllStringSubmatch(w.Body.String(), -1) {
		if doc.Components.Schemas[ref[1]] == nil {
			t.Errorf("%s leads nowhere", ref[0])
		}
	}
	for path := range s.Gateway().(*gateway).calls {
		if doc.Paths[path] == nil {
			t.Fatalf("%s is not described", path)
		}
		example := strings.ReplaceAll(exampleOf(path), "TOKEN-OF-THE-DELIVERY", "AAAA")
		if err := decodeJSON([]byte(example), dynamicpb.NewMessage(methods()[path].Input()), s.clock(nil)); err != nil {
			t.Errorf("the example of %s: %v", path, err)
		}
	}
}
