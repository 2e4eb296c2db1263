package httpapi

import (
	"encoding/json"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/shard/recur"
	"github.com/carillon-timers/carillon/transport/jsonreq"
)

func TestOpenAPIDescribesWhatIsServed(t *testing.T) {
	t.Parallel()
	clock := input.Clock{Now: time.Now(), In: (*recur.Zones)(nil).In}
	w := httptest.NewRecorder()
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
	for path := range methods() {
		if doc.Paths[path] == nil {
			t.Fatalf("%s is not described", path)
		}
		example := strings.ReplaceAll(exampleOf(path), "TOKEN-OF-THE-DELIVERY", "AAAA")
		if _, err := jsonreq.Decode([]byte(example), dynamicpb.NewMessage(methods()[path].Input()), clock, nil); err != nil {
			t.Errorf("the example of %s: %v", path, err)
		}
	}
}
