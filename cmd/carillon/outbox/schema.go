package outbox

import (
	"embed"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"text/template"
	"unicode/utf8"

	"google.golang.org/protobuf/reflect/protoreflect"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/transport/jsonreq"
)

// The SQL functions check a body by a table of its fields. This file generates that table from the contract, so a new
// field of a timer needs no change here. The checks may pass a body that Carillon refuses, but never the other way round.

// schemaVersion changes when the tables change so that an older relay cannot use them.
const schemaVersion = 1

// The limits of the contract that the SQL functions check. A test compares them with the server's.
const (
	maxNameBytes      = 255
	maxPayloadBytes   = 64 << 10
	maxAttributeBytes = 8 << 10
	maxNamespaceBytes = 63
	namespacePattern  = `^[a-z0-9-]+$` // PostgreSQL is slow at a counted repetition
)

// maxBodyBytes is above the largest timer, even if each byte of its payload is written as \u00XX.
const maxBodyBytes = 1 << 20

// field describes a field of a body to the SQL functions.
type field struct {
	// Path is its place in a ScheduleRequest.
	Path string `json:"path"`
	// Kind is a case of carillon.expectation.
	Kind string `json:"kind"`
	// Min and Max bound a number, a duration in milliseconds, or the size of a text in bytes.
	Min *int64 `json:"min,omitempty"`
	Max int64  `json:"max,omitempty"`
	// Range has the bounds of a duration in words.
	Range string `json:"range,omitempty"`
	// Of lists the values of a choice. Each may be written with Prefix.
	Of     string `json:"of,omitempty"`
	Prefix string `json:"prefix,omitempty"`
}

// bounds has the limits that the contract gives only in its comments, by path.
var bounds = map[string]struct{ min, max int64 }{
	"timer.queue":             {1, maxNameBytes},
	"timer.webhook":           {1, 2048},
	"timer.key":               {0, maxNameBytes},
	"timer.text":              {0, maxPayloadBytes},
	"timer.payload":           {0, maxPayloadBytes},
	"timer.priority":          {0, 9},
	"timer.retry.maxAttempts": {1, 1_000_000},
	"timer.retry.multiplier":  {1, 100},
	"timer.repeat.maxCount":   {1, math.MaxInt64},
	"timer.repeat.maxCatchUp": {1, 1000},
	"timer.keepRuns":          {0, 100},
	"expectedRevision":        {0, math.MaxInt64},

	"timer.delay":                {0, centuryMillis},
	"timer.window":               {0, dayMillis},
	"timer.succeedWithin":        {1, centuryMillis},
	"timer.retry.lease":          {100, dayMillis},
	"timer.retry.initialBackoff": {1, dayMillis},
	"timer.retry.maxBackoff":     {1, dayMillis},
	"timer.repeat.every":         {1, centuryMillis},
	"timer.repeat.maxLateness":   {1, centuryMillis},
	"maxWait":                    {1, centuryMillis},
	"slack":                      {1, dayMillis},
}

// The longest durations.
const (
	dayMillis     = 24 * 3600 * 1000
	centuryMillis = 36525 * dayMillis
)

var longestInWords = map[int64]string{dayMillis: "24 hours", centuryMillis: "100 years"}

// specialKinds has the fields, by name, whose type in the contract does not say what they take.
var specialKinds = map[string]string{
	"json":          "json",
	"except":        "days",
	"webhook":       "url",
	"period":        "period",
	"repeat.period": "period",
	"requestId":     "request ID",
}

//go:embed schema.sql checks.sql
var templates embed.FS

// Schema returns the SQL that creates or renews the outbox. A namespace, unless it is empty, becomes the default of the
// calls that name none.
func Schema(namespace string) (string, error) {
	wellFormed := regexp.MustCompile(namespacePattern).MatchString(namespace) && len(namespace) <= maxNamespaceBytes
	if namespace != "" && !wellFormed {
		const problem = "invalid namespace %q: expected 1 to %d characters of a-z, 0-9 and -"
		return "", fmt.Errorf(problem, namespace, maxNamespaceBytes)
	}
	var lines []string
	fields := knownFields()
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		description, err := json.Marshal(fields[name])
		if err != nil {
			return "", fmt.Errorf("describe field %s: %w", name, err)
		}
		lines = append(lines, fmt.Sprintf("    %q: %s", name, description))
	}
	var sql strings.Builder
	err := template.Must(template.ParseFS(templates, "schema.sql", "checks.sql")).Execute(&sql, map[string]any{
		"Version":           schemaVersion,
		"Namespace":         namespace,
		"NamespacePattern":  namespacePattern,
		"DurationPattern":   "'" + durationPattern() + "'",
		"Units":             unitSeconds(),
		"MaxPayloadBytes":   maxPayloadBytes,
		"Fields":            strings.Join(lines, ",\n"),
		"MaxNamespaceBytes": maxNamespaceBytes,
		"MaxNameBytes":      maxNameBytes,
		"MaxAttributeBytes": maxAttributeBytes,
		"MaxBodyBytes":      maxBodyBytes,
		"Writes":            []string{opSchedule, opTouch},
		"BodyTypes":         []string{"text", "json", "jsonb"},
	})
	return sql.String(), err
}

// knownFields returns the fields of a body by their names. Those inside an object have dotted names: "retry.lease".
func knownFields() map[string]field {
	fields := map[string]field{}
	request := new(carillonv1.ScheduleRequest).ProtoReflect().Descriptor()
	addFields(fields, "", jsonreq.FieldAt(request, "timer").Message())
	for name, path := range jsonreq.PutNames {
		fields[name] = describe(name, path, jsonreq.FieldAt(request, path))
	}
	return fields
}

func addFields(fields map[string]field, prefix string, message protoreflect.MessageDescriptor) {
	for i := range message.Fields().Len() {
		descriptor := message.Fields().Get(i)
		name := prefix + descriptor.JSONName()
		fields[name] = describe(name, "timer."+name, descriptor)
		if fields[name].Kind == "object" {
			addFields(fields, name+".", descriptor.Message())
		}
	}
}

func describe(name, path string, descriptor protoreflect.FieldDescriptor) field {
	f := field{Path: path, Kind: kindOf(descriptor)}
	if kind, ok := specialKinds[name]; ok {
		f.Kind = kind
	}
	if b, ok := bounds[path]; ok {
		f.Max = b.max
		if b.min != 0 || f.Kind == "integer" {
			f.Min = &b.min
		}
		if f.Kind == "duration" {
			f.Range = fmt.Sprintf("%d ms to %s", b.min, longestInWords[b.max])
		}
	}
	if f.Kind == "choice" {
		values := descriptor.Enum().Values()
		f.Prefix = strings.ToLower(strings.TrimSuffix(string(values.Get(0).Name()), "UNSPECIFIED"))
		var words []string
		for i := 1; i < values.Len(); i++ {
			words = append(words, strings.TrimPrefix(strings.ToLower(string(values.Get(i).Name())), f.Prefix))
		}
		f.Of = strings.Join(words, ", ")
	}
	return f
}

func kindOf(descriptor protoreflect.FieldDescriptor) string {
	switch {
	case descriptor.IsMap():
		return "map"
	case descriptor.IsList():
		return "any"
	}
	switch descriptor.Kind() {
	case protoreflect.StringKind:
		return "text"
	case protoreflect.BytesKind:
		return "base64"
	case protoreflect.BoolKind:
		return "boolean"
	case protoreflect.EnumKind:
		return "choice"
	case protoreflect.DoubleKind, protoreflect.FloatKind:
		return "number"
	case protoreflect.MessageKind:
		switch descriptor.Message().FullName() {
		case "google.protobuf.Duration":
			return "duration"
		case "google.protobuf.Timestamp":
			return "timestamp"
		}
		return "object"
	}
	return "integer"
}

// unitSeconds returns the length of each unit of a duration, as a JSON object. It leaves out those that are not ASCII.
func unitSeconds() string {
	var pairs []string
	for _, unit := range input.SpanUnits() {
		length, err := input.Span("1" + unit)
		if err == nil && len(unit) == utf8.RuneCountInString(unit) {
			pairs = append(pairs, fmt.Sprintf("%q: %g", unit, length.Seconds()))
		}
	}
	return "{" + strings.Join(pairs, ", ") + "}"
}

// durationPattern matches every text that input.Span reads, and few others. Go and PostgreSQL read it alike.
func durationPattern() string {
	var units []string
	for _, unit := range input.SpanUnits()[1:] {
		units = append(units, regexp.MustCompile(`[^a-z]`).ReplaceAllString(unit, `[^ -~]+`)) // µs, in any encoding
	}
	forms := []string{
		`([0-9.]+ *(` + strings.Join(slices.Compact(units), "|") + `) *)+`,
		`[0-9.]+`,
		`[Pp][0-9.,YMWDTHSymwdths-]+`,
		`([0-9]+( days?,? \+?|\.))?[0-9]+:[0-5][0-9]:[0-5][0-9.]+`,
	}
	return `^\s*[+-]?(` + strings.Join(forms, "|") + `)\s*$`
}
