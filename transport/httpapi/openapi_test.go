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

// A generator puts schemas, operations and security schemes into one package, with types of its own. The client of
// oapi-codegen did not compile, because it calls the response of the operation "get" GetResponse. "make openapi" runs
// the real generators.
func TestGeneratedNamesDoNotCollide(t *testing.T) {
	t.Parallel()
	owners := map[string]string{}
	claim := func(name, owner string) {
		if other, taken := owners[strings.ToLower(name)]; taken {
			t.Errorf("the name %s is generated for %s and for %s", name, other, owner)
		}
		owners[strings.ToLower(name)] = owner
	}
	for _, name := range strings.Fields("Client ClientOption Handler Invoker Labeler Middleware Option Route Server") {
		claim(name, "the generator itself")
	}
	document := describe()
	components := document["components"].(object)
	for name := range components["schemas"].(schemas) {
		claim(name, "a schema")
	}
	for name := range components["securitySchemes"].(object) {
		claim(name, "a security scheme")
	}
	for path, operations := range document["paths"].(map[string]object) {
		for method, operation := range operations {
			id := operation.(object)["operationId"].(string)
			if id == "" {
				t.Errorf("%s %s has no operationId", method, path)
			}
			for _, suffix := range []string{"Response", "Params", "Req", "Operation"} {
				claim(id+suffix, method+" "+path)
			}
		}
	}
}

// ogen refused the whole file for a type that is a list, and takes bytes for text unless they have the format "byte".
func TestSchemasAreThoseThatGeneratorsKnow(t *testing.T) {
	t.Parallel()
	text, err := json.Marshal(describe())
	if err != nil {
		t.Fatal(err)
	}
	for _, unknown := range []string{`"type":[`, `"oneOf":`, `"anyOf":`, `:null`, `"contentEncoding":"base64","type"`} {
		if strings.Contains(string(text), unknown) {
			t.Errorf("the description has %s", unknown)
		}
	}
}

// oapi-codegen sends null for a request that has no fields. For any other request, null is more likely a mistake.
func TestNullIsARequestWithoutFields(t *testing.T) {
	t.Parallel()
	for path, m := range methods() {
		_, err := jsonreq.Decode([]byte("null"), dynamicpb.NewMessage(m.Input()), input.Clock{}, nil)
		if accepted := err == nil; accepted != (m.Input().Fields().Len() == 0) {
			t.Errorf("%s: got %v", path, err)
		}
	}
}
