package transport

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestWrongRequestsGetAnExample(t *testing.T) {
	t.Parallel()
	h := gatewayOf(NewServer(testConfig(), &fakeBackend{}))
	for request, field := range map[string]string{
		`PUT /v1/timers/x {"in":"soon","queue":"q"}`:                  "in",
		`PUT /v1/timers/x {"in":"-1s","queue":"q"}`:                   "in",
		`PUT /v1/timers/x {"in":"1s","queu":"q"}`:                     "body",
		`PUT /v1/timers/x in=3m`:                                      "body",
		`PUT /v1/timers/x {"in":"1s","queue":"q","text":7.5}`:         "text",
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
		code, answer, _ := responseOf(t, h, httptest.NewRequest(parts[0], parts[1], strings.NewReader(parts[2])))
		if code != 400 || reasonOf(answer) != "INVALID_FIELD "+field || !strings.Contains(fmt.Sprint(answer), "example:"+parts[0]+" /v1/") {
			t.Errorf("%s: got %d %v, want the field %s", request, code, answer, field)
		}
	}
}
