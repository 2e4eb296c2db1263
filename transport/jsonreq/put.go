package jsonreq

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/reflect/protoreflect"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/shard/recur"
)

// This file rewrites PUT /v1/timers/{id} as a ScheduleRequest.

// PutNames maps the short names of a PUT's body to dotted paths in a ScheduleRequest. A body may also have any field of
// a timer. The map must not be changed.
var PutNames = map[string]string{
	"in":               "timer.delay",
	"at":               "timer.due",
	"expires":          "timer.expiry",
	"json":             "timer.text",
	"base64":           "timer.payload",
	"lease":            "timer.retry.lease",
	"maxAttempts":      "timer.retry.maxAttempts",
	"every":            "timer.repeat.every",
	"cron":             "timer.repeat.cron",
	"dialect":          "timer.repeat.dialect",
	"period":           "timer.repeat.period",
	"zone":             "timer.repeat.zone",
	"except":           "timer.repeat.except",
	"start":            "timer.repeat.start",
	"end":              "timer.repeat.end",
	"maxWait":          "maxWait",
	"keepFirst":        "keepFirst",
	"slack":            "slack",
	"plan":             "plan",
	"ifExists":         "ifExists",
	"requestId":        "requestId",
	"expectedRevision": "expectedRevision",
}

// scheduleRequest describes the message that a PUT stands for.
func scheduleRequest() protoreflect.MessageDescriptor {
	return new(carillonv1.ScheduleRequest).ProtoReflect().Descriptor()
}

// Put is a PUT of a timer.
type Put struct {
	ID   string
	Body []byte
	// IfNoneMatch is the header If-None-Match: *, which forbids replacing a timer.
	IfNoneMatch bool
}

// Decode returns the request that the PUT stands for, and warnings about how it was written.
func (p Put) Decode(clock input.Clock, zones *recur.Zones) (*carillonv1.ScheduleRequest, []string, error) {
	object := Object{}
	warnings, err := p.AddTo(object)
	if err != nil {
		return nil, nil, err
	}
	text, err := json.Marshal(object)
	if err != nil {
		return nil, nil, fmt.Errorf("encode request: %w", err)
	}
	request := &carillonv1.ScheduleRequest{}
	more, err := Decode(text, request, clock, zones)
	if err != nil {
		return nil, nil, err
	}
	return request, append(warnings, more...), nil
}

// AddTo adds the PUT to the JSON of a ScheduleRequest. The warnings say what the rewriting has lost.
func (p Put) AddTo(request Object) (warnings []string, err error) {
	fields, err := parsePutBody(p.Body)
	if err != nil {
		return nil, err
	}
	fields.dropNulls()
	fields.applyZone()
	if warning := fields.keepLocalTime(); warning != "" {
		warnings = append(warnings, warning)
	}
	if err := fields.addTo(request); err != nil {
		return nil, err
	}
	if err := request.Set("id", "timer.id", p.ID); err != nil {
		return nil, err
	}
	if p.IfNoneMatch {
		if err := request.Set("If-None-Match", "ifExists", "fail"); err != nil {
			return nil, err
		}
	}
	request.setDefault("ifExists", "replace")
	switch {
	case fields.has("json"):
		request.setDefault("timer.contentType", "application/json")
	case fields.has("base64"):
		request.setDefault("timer.contentType", "application/octet-stream")
	}
	return warnings, nil
}

// NameInPut returns the name under which the body of a PUT has the field that an error names: "in" for "delay".
func NameInPut(body []byte, field string) string {
	for name, path := range PutNames {
		if strings.HasSuffix("."+path, "."+Camel(field)) && bytes.Contains(body, []byte(`"`+name+`"`)) {
			return name
		}
	}
	return field
}

// putFields are the fields of a PUT's body, as they were written.
type putFields map[string]json.RawMessage

func parsePutBody(body []byte) (putFields, error) {
	var fields putFields
	err := json.Unmarshal(body, &fields)
	if err == nil && utf8.Valid(body) {
		return fields, nil
	}
	expected := "an object of JSON, in UTF-8"
	if syntaxErr := syntaxError(body); syntaxErr != nil {
		expected += ": " + syntaxErr.Error()
	}
	return nil, invalid("body", input.Quote(string(body)), expected)
}

// addTo sets the timer's own fields first, so that short names such as "lease" can add to its repeat and retry.
func (f putFields) addTo(request Object) error {
	byShortPath := func(a, b string) int { return cmp.Compare(PutNames[Camel(a)], PutNames[Camel(b)]) }
	for _, name := range slices.SortedFunc(maps.Keys(f), byShortPath) {
		path := cmp.Or(PutNames[Camel(name)], "timer."+Camel(name))
		field := FieldAt(scheduleRequest(), path)
		if field == nil {
			expected := "queue, webhook, text, labels, headers, repeat, retry, " +
				strings.Join(slices.Sorted(maps.Keys(PutNames)), ", ") + ", or another field of a timer"
			return invalid("body", "the field "+input.Quote(name), expected)
		}
		value, err := putValue(name, f[name], field)
		if err != nil {
			return err
		}
		if err := request.Set(name, path, value); err != nil {
			return err
		}
	}
	return nil
}

// has reports whether any of the fields is given.
func (f putFields) has(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return f[name] != nil })
}

func (f putFields) recurs() bool { return f.has("every", "cron", "period", "repeat") }

// dropNulls treats null as unset, as protobuf's JSON does. In the field json, null is a payload unless there is another.
func (f putFields) dropNulls() {
	hasOtherPayload := false
	for name, raw := range f {
		switch {
		case name == "json":
		case string(raw) == "null":
			delete(f, name)
		case name == "text" || name == "base64" || name == "payload":
			hasOtherPayload = true
		}
	}
	if string(f["json"]) == "null" && hasOtherPayload {
		delete(f, "json")
	}
}

// applyZone reads local times in the zone of the field zone, as the command line does. A timer that fires once has no
// other use for that field.
func (f putFields) applyZone() {
	zone := unquote(f["zone"])
	for _, name := range []string{"at", "start", "end", "expires"} {
		withZone := unquote(f[name]) + " " + zone
		if _, parsedZone, ok := input.Local(withZone); ok && parsedZone == zone {
			f[name] = []byte(strconv.Quote(withZone))
		}
	}
	if !f.recurs() {
		delete(f, "zone")
	}
}

// keepLocalTime makes a timer that fires once keep its wall-clock time, so that it follows a change in the rules of its
// zone. A timer with a window cannot do that, and gets a warning.
func (f putFields) keepLocalTime() (warning string) {
	at := unquote(f["at"])
	_, zone, isLocal := input.Local(at)
	if !isLocal || strings.EqualFold(zone, "UTC") || f.recurs() || f.has("local") {
		return ""
	}
	if f.has("window") {
		return fmt.Sprintf("with a window, %s is stored as a fixed instant: the timer does not follow a later change "+
			"to the rules of %s", input.Quote(at), zone)
	}
	f["local"] = f["at"]
	delete(f, "at")
	return ""
}

// putValue returns the value of a field for the request. Numbers, and a payload in JSON, stay as they were written.
func putValue(name string, raw json.RawMessage, field protoreflect.FieldDescriptor) (any, error) {
	if name == "json" {
		return string(raw), nil
	}
	if name == "except" {
		var days []string
		if err := json.Unmarshal(raw, &days); err == nil {
			return strings.Join(days, ","), nil
		}
	}
	if field.Kind() == protoreflect.StringKind && raw[0] != '"' && !wholeNumber.Match(raw) {
		return nil, invalid(name, input.Quote(string(raw)), "a text in quotes")
	}
	if name == "base64" {
		if _, err := input.Bytes(unquote(raw)); errors.Is(err, input.ErrBase64) {
			return nil, invalidBecause(name, input.Quote(unquote(raw)), err.Error())
		}
	}
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.UseNumber()
	var value any
	err := decoder.Decode(&value)
	return value, err
}
