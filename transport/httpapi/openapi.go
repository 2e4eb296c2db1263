package httpapi

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/jsonreq"
)

// This file describes the contract as OpenAPI 3.1. It works from the descriptors and their comments, so a new method
// appears by itself. Generators of clients accept less than the standard allows; openapi_test.go has their rules.

// methods are the unary calls of the contract, by their long path.
var methods = sync.OnceValue(func() map[string]protoreflect.MethodDescriptor {
	all := map[string]protoreflect.MethodDescriptor{}
	protoregistry.GlobalFiles.RangeFilesByPackage("carillon.v1", func(file protoreflect.FileDescriptor) bool {
		for _, service := range sliceOf(file.Services()) {
			for _, m := range sliceOf(service.Methods()) {
				if !m.IsStreamingClient() && !m.IsStreamingServer() {
					all[pathOf(string(service.Name()), string(m.Name()))] = m
				}
			}
		}
		return true
	})
	return all
})

// sliceOf makes a slice of one of protoreflect's lists.
func sliceOf[T any](list interface {
	Len() int
	Get(int) T
}) (all []T) {
	for i := range list.Len() {
		all = append(all, list.Get(i))
	}
	return all
}

// examples are valid requests, for errors and for /openapi.json. A method that needs at most an ID is not listed.
var examples = map[string]string{
	"/v1/timers/schedule":        `{"timer":{"id":"tea","delay":"3m","queue":"kitchen","text":"green"}}`,
	"/v1/timers/scheduleBatch":   `{"items":[{"timer":{"id":"egg","delay":"7m","queue":"kitchen"}}]}`,
	"/v1/timers/touch":           `{"timer":{"id":"light","delay":"2m","queue":"kitchen"},"maxWait":"1h"}`,
	"/v1/timers/apply":           `{"timer":{"id":"lunch","repeat":{"cron":"0 12 * * *"},"queue":"kitchen"},"plan":true}`,
	"/v1/timers/cancelBatch":     `{"items":[{"id":"egg"}]}`,
	"/v1/timers/reschedule":      `{"id":"tea","delay":"5m"}`,
	"/v1/timers/list":            `{"prefix":"t","filter":{"queue":"kitchen"},"limit":10}`,
	"/v1/timers/listFinished":    `{"queue":"kitchen","states":["dead","expired"],"limit":10}`,
	"/v1/timers/preview":         `{"repeat":{"cron":"0 9 * * 1-5","zone":"Europe/Berlin"},"count":3}`,
	"/v1/deliveries/receive":     `{"queue":"kitchen","max":10,"wait":"5s"}`,
	"/v1/deliveries/ack":         `{"tokens":["TOKEN-OF-THE-DELIVERY"],"notes":["2 cups served"]}`,
	"/v1/deliveries/nack":        `{"nacks":[{"token":"TOKEN-OF-THE-DELIVERY","error":"no water","delay":"1m"}]}`,
	"/v1/deliveries/extendLease": `{"items":[{"token":"TOKEN-OF-THE-DELIVERY","lease":"5m"}]}`,
	"/v1/deliveries/redrive":     `{"queue":"kitchen"}`,
	"/v1/deliveries/purge":       `{"queue":"kitchen"}`,
	"/v1/queues/set":             `{"queue":"kitchen","settings":{"concurrency":4,"perKeyRate":"5/s"}}`,
	"/v1/queues/pause":           `{"queue":"kitchen","for":"10m"}`,
	"/v1/queues/resume":          `{"queue":"kitchen"}`,
	"/v1/queues/listWorkers":     `{"queue":"kitchen"}`,
	"/v1/jobs/plan":              `{"action":"move","by":"1h","filter":{"queue":"kitchen"}}`,
	"/v1/jobs/start":             `{"action":"move","by":"1h","filter":{"queue":"kitchen"}}`,
	"/v1/jobs/stop":              `{"name":"JOB"}`,
	"/v1/jobs/undo":              `{"name":"JOB"}`,
	"/v1/calendars/put":          `{"name":"fasting","days":["2030-03-06..2030-04-20"]}`,
	"/v1/calendars/delete":       `{"name":"fasting"}`,
	"/v1/clock/advance":          `{"by":"3m"}`,
	"/v1/cluster/forecast":       `{"step":"1h","steps":24}`,
	"/v1/cluster/history":        `{"step":"1m"}`,
	"/v1/cluster/setLogLevel":    `{"level":"info"}`,
	"/v1/cluster/drain":          `{"node":"NODE"}`,
	"/v1/cluster/remove":         `{"node":"NODE"}`,
	"/v1/cluster/setCopies":      `{"copies":3}`,
	"/v1/cluster/finalize":       `{}`,
	"/v1/cluster/split":          `{"shards":32}`,
	"/v1/admin/createToken":      `{"token":{"name":"cook","roles":["schedule","read"],"namespaces":["home"]}}`,
	"/v1/admin/revokeToken":      `{"name":"cook"}`,
	"/v1/admin/createNamespace":  `{"name":"home","settings":{"maxTimers":1000}}`,
	"/v1/admin/updateNamespace":  `{"name":"home","settings":{"retention":"7d"}}`,
	"/v1/admin/deleteNamespace":  `{"name":"home"}`,
}

func exampleOf(path string) string {
	switch m := methods()[path]; {
	case examples[path] != "":
		return examples[path]
	case m != nil && jsonreq.FieldAt(m.Input(), "id") != nil:
		return `{"id":"tea"}`
	}
	return "{}"
}

// OpenAPI serves the description of all that Gateway serves.
func OpenAPI() http.Handler {
	document := sync.OnceValues(func() ([]byte, error) { return json.MarshalIndent(describe(), "", " ") })
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		text, err := document()
		if err != nil {
			WriteError(w, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(text) // a client that has gone needs no response
	})
}

func describe() object {
	s := schemas{"Error": json.RawMessage(errorSchema)}
	paths := map[string]object{}
	for path, m := range methods() {
		op := s.operation(m, m.Output())
		op["requestBody"] = jsonBody(s.message(m.Input()), exampleOf(path))
		paths[path] = object{"post": op}
	}
	for _, rt := range shortRoutes {
		if paths[rt.pattern] == nil {
			paths[rt.pattern] = object{}
		}
		paths[rt.pattern][strings.ToLower(rt.method)] = s.shortOperation(rt)
	}
	return object{
		"openapi": "3.1.0",
		"info": object{
			"title":       "Carillon",
			"version":     "v1",
			"description": "Any node takes any call. Answers leave out what is empty, 0 or false.",
		},
		"paths":    paths,
		"security": []object{{}, {"bearerAuth": []string{}}},
		"components": object{
			"schemas":         s,
			"securitySchemes": object{"bearerAuth": object{"type": "http", "scheme": "bearer"}},
		},
	}
}

const errorSchema = `{"type": "object", "description": "A google.rpc.Status. The reason of its first detail is stable.", "properties": {
	"code": {"type": "integer"}, "message": {"type": "string"},
	"details": {"type": "array", "items": {"type": "object", "properties": {
		"reason": {"type": "string"}, "metadata": {"type": "object", "additionalProperties": {"type": "string"}}}}}}}`

func jsonBody(schema object, example string) object {
	return object{
		"required": true,
		"content":  object{"application/json": object{"schema": schema, "example": json.RawMessage(example)}},
	}
}

func reference(name string) object { return object{"$ref": "#/components/schemas/" + name} }

// withComment adds the comment that the contract has on a descriptor.
func withComment(o object, d protoreflect.Descriptor) object {
	if text := carillonv1.Comment(string(d.FullName())); text != "" {
		o["description"] = text
	}
	return o
}

// schemas collects, by name, the schemas of the messages that are referred to.
type schemas map[string]any

func (s schemas) operation(m protoreflect.MethodDescriptor, output protoreflect.MessageDescriptor) object {
	response := func(what string, schema object) object {
		return object{"description": what, "content": object{"application/json": object{"schema": schema}}}
	}
	service := string(m.Parent().Name())
	return withComment(object{
		"operationId": lowerFirst(service) + string(m.Name()),
		"summary":     m.Name(),
		"tags":        []string{service},
		"responses": object{
			"200":     response("Done", s.message(output)),
			"default": response("Refused, or failed", reference("Error")),
		},
	}, m)
}

func (s schemas) shortOperation(rt route) object {
	m := methods()[rt.longPath]
	output := m.Output()
	if m.Name() == "Get" {
		output = jsonreq.FieldAt(output, "timer").Message()
	}
	op := s.operation(m, output)
	text := object{"type": "string"}
	var parameters []object
	if _, hasID := rt.beforeID(); hasID {
		parameters = append(parameters, object{"name": "id", "in": "path", "required": true, "schema": text, "example": "tea"})
	}
	for _, name := range slices.Sorted(maps.Keys(rt.query)) {
		schema := s.field(jsonreq.FieldAt(m.Input(), rt.query[name]))
		if name == "label" {
			schema = object{"type": "array", "items": text, "description": "KEY=VALUE"}
		}
		parameters = append(parameters, object{"name": name, "in": "query", "schema": schema})
	}
	op["operationId"] = rt.operation
	op["parameters"] = parameters
	op["tags"] = []string{"Short routes"}
	if rt.method == http.MethodPut {
		fields := s.fields(jsonreq.FieldAt(m.Input(), "timer").Message())
		for name, place := range jsonreq.PutNames {
			fields[name] = s.field(jsonreq.FieldAt(m.Input(), place))
		}
		fields["json"] = object{"description": "The payload, as any JSON."}
		fields["ifExists"]["description"] = "What becomes of a pending timer with this ID: " +
			"replace (the default), fail, keep, touch or apply."
		op["requestBody"] = jsonBody(object{"type": "object", "properties": fields}, putBody)
	}
	return op
}

func (s schemas) message(m protoreflect.MessageDescriptor) object {
	switch m.FullName() {
	case "google.protobuf.Duration":
		return object{"type": "string", "examples": []string{"90s", "1h30m", "2d"}}
	case "google.protobuf.Timestamp":
		return object{"type": "string", "examples": []string{"2030-01-31T08:00:00Z", "2030-01-31 08:00 Europe/Berlin", "2h"}}
	}
	name := schemaName(m)
	if s[name] == nil {
		schema := withComment(object{"type": "object"}, m)
		s[name] = schema // before its fields, which may refer to it
		schema["properties"] = s.fields(m)
	}
	return reference(name)
}

func (s schemas) enum(e protoreflect.EnumDescriptor) object {
	var values []protoreflect.Name
	for _, v := range sliceOf(e.Values()) {
		values = append(values, v.Name())
	}
	name := schemaName(e)
	s[name] = withComment(object{"type": "string", "enum": values}, e)
	return reference(name)
}

// schemaName is the name of a message or an enum, after those of the messages that it is nested in.
func schemaName(d protoreflect.Descriptor) string {
	inPackage := strings.TrimPrefix(string(d.FullName()), string(d.ParentFile().Package()))
	return strings.ReplaceAll(inPackage, ".", "")
}

func (s schemas) fields(m protoreflect.MessageDescriptor) map[string]object {
	fields := map[string]object{}
	for _, f := range sliceOf(m.Fields()) {
		fields[f.JSONName()] = s.field(f)
	}
	return fields
}

func (s schemas) field(f protoreflect.FieldDescriptor) object {
	switch {
	case f.IsMap():
		return withComment(object{"type": "object", "additionalProperties": s.value(f.MapValue())}, f)
	case f.IsList():
		return withComment(object{"type": "array", "items": s.value(f)}, f)
	}
	return withComment(s.value(f), f)
}

func (s schemas) value(f protoreflect.FieldDescriptor) object {
	switch f.Kind() {
	case protoreflect.MessageKind:
		return s.message(f.Message())
	case protoreflect.EnumKind:
		return s.enum(f.Enum())
	case protoreflect.StringKind:
		return object{"type": "string"}
	case protoreflect.BytesKind:
		return object{"type": "string", "format": "byte", "contentEncoding": "base64"}
	case protoreflect.BoolKind:
		return object{"type": "boolean"}
	case protoreflect.DoubleKind, protoreflect.FloatKind:
		return object{"type": "number"}
	case protoreflect.Int64Kind, protoreflect.Uint64Kind: // responses have them in quotes; a request need not
		return object{"type": "string", "format": "int64"}
	}
	return object{"type": "integer"}
}
