package jsonreq

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/shard/recur"
)

// Protobuf's JSON accepts one spelling of a duration and of a timestamp, decodes any word as base64 that happens to be
// valid, and cannot tell a written zero from an absent field. People write "3m", "2030-01-31 08:00 Europe/Berlin" and
// "payload": "test". So each body is normalized before it is decoded. The cost is one pass over the body.

// normalizer walks a JSON text beside the descriptor of its message, and replaces the values that protobuf's JSON would
// refuse. Where it cannot follow the text it stops, and leaves the error to protobuf.
type normalizer struct {
	in  []byte
	pos int
	// out is the normalized form of in[:copied].
	out    []byte
	copied int

	clock input.Clock
	// blames makes the walk try each value on protobuf's JSON, which is slow, and refuse the first that is wrong.
	blames bool
	// path has the names of the fields around the current value.
	path []string
	// err ends the walk.
	err   error
	notes jsonNotes
}

// maxWarnings allows one warning for each item of the largest batch.
const maxWarnings = 1000

// errMalformed ends the walk of a text that is not JSON, or not that of the message.
var errMalformed = errors.New("not the JSON of the message")

// normalize returns the JSON of a message as protobuf's JSON accepts it. An error names the field.
func normalize(in []byte, message protoreflect.MessageDescriptor, clock input.Clock) ([]byte, jsonNotes, error) {
	n := normalizer{in: in, clock: clock}
	n.walkMessage(message)
	switch {
	case n.err != nil && n.err != errMalformed:
		return nil, n.notes, n.err
	case n.err != nil, n.copied == 0:
		return in, n.notes, nil
	}
	return append(n.out, in[n.copied:]...), n.notes, nil
}

// blame finds the field for which protobuf has refused a normalized text; nil if it finds none. Protobuf's own error has
// only a position.
func blame(normalized []byte, message protoreflect.MessageDescriptor, clock input.Clock) error {
	n := normalizer{in: normalized, clock: clock, blames: true}
	n.walkMessage(message)
	if n.err == errMalformed {
		return nil
	}
	return n.err
}

// peek skips white space and returns the next character, or 0 at the end.
func (n *normalizer) peek() byte {
	for ; n.pos < len(n.in); n.pos++ {
		if c := n.in[n.pos]; c != ' ' && c != '\t' && c != '\n' && c != '\r' {
			return c
		}
	}
	return 0
}

// expect skips a character that must come next.
func (n *normalizer) expect(c byte) {
	if n.peek() != c {
		n.err = errMalformed
		return
	}
	n.pos++
}

// forEach calls read for each element of an object or an array, which begin and end delimit.
func (n *normalizer) forEach(begin, end byte, read func(i int)) {
	n.expect(begin)
	for i := 0; n.err == nil; i++ {
		if n.peek() == end {
			n.pos++
			return
		}
		if i > 0 {
			n.expect(',')
		}
		if n.err == nil {
			read(i)
		}
	}
}

// skipValue skips a value of any type and returns its text.
func (n *normalizer) skipValue() []byte {
	n.peek()
	start, depth := n.pos, 0
	for n.pos < len(n.in) {
		switch c := n.in[n.pos]; {
		case c == '"':
			for n.pos++; n.pos < len(n.in) && n.in[n.pos] != '"'; n.pos++ {
				if n.in[n.pos] == '\\' {
					n.pos++
				}
			}
		case c == '{' || c == '[':
			depth++
		case depth > 0 && (c == '}' || c == ']'):
			depth--
		case depth == 0 && strings.IndexByte(":,]} \t\r\n", c) >= 0:
			return n.in[start:n.pos]
		}
		n.pos++
	}
	if len(n.path) == 0 && n.pos == len(n.in) && len(bytes.TrimSpace(n.in[:start])) == 0 {
		return n.in[start:] // the whole body
	}
	n.err = errMalformed // a value inside a message is always followed by something
	return nil
}

// unquote returns the content of a JSON string, and any other value as it is written.
func unquote(value []byte) (text string) {
	if len(value) < 2 || value[0] != '"' {
		return string(value)
	}
	if bytes.IndexByte(value, '\\') >= 0 && json.Unmarshal(value, &text) == nil {
		return text
	}
	return string(value[1 : len(value)-1])
}

func (n *normalizer) walkMessage(m protoreflect.MessageDescriptor) {
	if !n.enter("{}", "an object") {
		return
	}
	var payloadWarning, contentType string
	oneofs := make(map[protoreflect.Name]protoreflect.Name) // the field that is set, by its oneof
	n.forEach('{', '}', func(i int) {
		start := n.pos
		name := unquote(n.skipValue())
		n.expect(':')
		if n.err != nil {
			return
		}
		field := m.Fields().ByJSONName(name)
		if field == nil {
			field = m.Fields().ByTextName(name)
		}
		if name == "namespace" && len(n.path) == 0 && takesNamespace[m.Name()] && !n.notes.hasNamespace {
			n.liftNamespace(start, i == 0)
			return
		}
		if field == nil && n.notes.unknownField == nil {
			n.notes.unknownField = unknownFieldError(m, name)
		}
		isNull := n.peek() == 'n'
		if field == nil || isNull {
			n.skipValue()
			return
		}
		if oneof := field.ContainingOneof(); oneof != nil && !oneof.IsSynthetic() {
			if other := oneofs[oneof.Name()]; other != "" {
				n.err = invalid(string(oneof.Name()), string(other)+" and "+string(field.Name()), "only one of them")
				return
			}
			oneofs[oneof.Name()] = field.Name()
		}
		n.path = append(n.path, string(field.Name()))
		switch {
		case field.IsMap():
			n.walkMap(field)
		case field.IsList():
			n.walkList(field)
		case field.Name() == "content_type":
			contentType = unquote(n.walkScalar(field))
		case field.Name() == "payload" && n.peek() == '"':
			payloadWarning = n.walkPayload()
		default:
			n.walkValue(field)
		}
		n.path = n.path[:len(n.path)-1]
	})
	if payloadWarning != "" && !isBinary(contentType) && len(n.notes.warnings) < maxWarnings {
		n.notes.warnings = append(n.notes.warnings, payloadWarning)
	}
}

func (n *normalizer) walkList(field protoreflect.FieldDescriptor) {
	if !n.enter("[]", "an array") {
		return
	}
	n.forEach('[', ']', func(i int) {
		n.path[len(n.path)-1] = fmt.Sprintf("%s[%d]", field.Name(), i)
		n.walkValue(field)
	})
}

func (n *normalizer) walkValue(field protoreflect.FieldDescriptor) {
	message := field.Message()
	var read func(text string) (string, error)
	switch {
	case field.FullName() == "carillon.v1.ListFinishedRequest.states" && n.peek() == '"':
		read = func(text string) (string, error) { return normalizeEnum(field.Enum(), input.FinishedState(text)) }
	case field.Enum() != nil && n.peek() == '"':
		read = func(text string) (string, error) { return normalizeEnum(field.Enum(), text) }
	case message == nil:
		value := n.walkScalar(field)
		if expected := nonZeroFields[field.FullName()]; expected != "" && zeroNumber.Match(value) {
			n.err = invalid(n.fieldName(), "0", expected)
		}
		return
	case message.FullName() == "google.protobuf.Duration":
		read = normalizeDuration
		if n.peek() != '"' {
			read = normalizeSeconds
		}
	case message.FullName() == "google.protobuf.Timestamp":
		read = n.normalizeTimestamp
	default:
		n.walkMessage(message)
		return
	}
	n.peek()
	start := n.pos
	text := unquote(n.skipValue())
	if n.err != nil {
		return
	}
	normalized, err := read(text)
	if err != nil {
		n.refuse(input.Quote(text), err.Error())
	}
	if normalized != text || n.in[start] != '"' {
		n.replace(start, normalized)
	}
}

// replace puts a string in the place of the value that was read last, from start on.
func (n *normalizer) replace(start int, text string) {
	n.splice(start, n.pos, strconv.Quote(text))
}

// splice puts a piece of JSON in the place of in[start:end].
func (n *normalizer) splice(start, end int, piece string) {
	n.out = append(append(n.out, n.in[n.copied:start]...), piece...)
	n.copied = end
}

func (n *normalizer) refuse(value, reason string) {
	n.err = invalidBecause(n.fieldName(), value, reason)
}

// fieldName names the current field as package convert does: without "timer." and "repeat.".
func (n *normalizer) fieldName() string {
	var names []string
	for _, name := range n.path {
		if name != "timer" && name != "repeat" {
			names = append(names, name)
		}
	}
	if len(names) == 0 && len(n.path) > 0 {
		return n.path[len(n.path)-1]
	}
	return cmp.Or(strings.Join(names, "."), "body")
}

// zeroNumber matches a JSON number that is 0. Protobuf's JSON also accepts numbers in quotes.
var zeroNumber = regexp.MustCompile(`^"?-?0(\.0*)?([eE][+-]?[0-9]+)?"?$`)

// nonZeroFields lists the numbers whose zero means "not given" in protobuf, with what is expected of each. A caller who
// writes 0 means something else.
var nonZeroFields = map[protoreflect.FullName]string{
	"carillon.v1.RetryPolicy.max_attempts": "1 to 1,000,000; without it there is no limit",
	"carillon.v1.RetryPolicy.multiplier":   "1 to 100; without it 2",
	"carillon.v1.Repeat.max_count":         "1 or more; without it there is no limit",
	"carillon.v1.Repeat.max_catch_up":      "1 to 1,000; without it 1",
}

// normalizeEnum also accepts the spelling of the command line: "at-most-once" for GUARANTEE_AT_MOST_ONCE.
func normalizeEnum(enum protoreflect.EnumDescriptor, text string) (string, error) {
	values := enum.Values()
	prefix := strings.TrimSuffix(string(values.Get(0).Name()), "UNSPECIFIED")
	name := prefix + strings.TrimPrefix(strings.ToUpper(strings.ReplaceAll(text, "-", "_")), prefix)
	if values.ByName(protoreflect.Name(name)) != nil {
		return name, nil
	}
	return "", errors.New("expected " + enumWords(enum))
}

// enumWords lists the values of an enum for an error.
func enumWords(enum protoreflect.EnumDescriptor) string {
	values := enum.Values()
	prefix := strings.TrimSuffix(string(values.Get(0).Name()), "UNSPECIFIED")
	var words []string
	for i := 1; i < values.Len(); i++ {
		words = append(words, strings.ToLower(strings.TrimPrefix(string(values.Get(i).Name()), prefix)))
	}
	return "one of " + strings.Join(words, ", ")
}

// protoDuration is a duration as protobuf's JSON has it.
var protoDuration = regexp.MustCompile(`^-?[0-9]+(\.[0-9]{1,9})?s$`)

func normalizeDuration(text string) (string, error) {
	if protoDuration.MatchString(text) {
		return text, nil
	}
	d, err := input.Span(text)
	if err != nil {
		return "", err
	}
	sign := ""
	if d < 0 {
		sign, d = "-", -d
	}
	return fmt.Sprintf("%s%d.%09ds", sign, d/time.Second, d%time.Second), nil
}

// normalizeSeconds is normalizeDuration for a number of JSON, which may have an exponent: Python prints 0.00002 as 2e-05.
func normalizeSeconds(text string) (string, error) {
	if seconds, err := strconv.ParseFloat(text, 64); err == nil && strings.ContainsAny(text, "eE") {
		text = strconv.FormatFloat(seconds, 'f', 9, 64)
	}
	return normalizeDuration(text)
}

// noteWritten keeps the zone, the offset or the bare date that a timestamp was written with; see jsonNotes.
func (n *normalizer) noteWritten(text string) {
	if strings.HasSuffix(text, "Z") && strings.Contains(text, ":") { // the usual case, which says nothing more
		return
	}
	if written, ok := input.Parts(text); ok {
		if n.notes.written == nil {
			n.notes.written = map[string]input.Written{}
		}
		n.notes.written[strings.Join(n.path, ".")] = written
	}
}

func (n *normalizer) normalizeTimestamp(text string) (string, error) {
	n.noteWritten(text)
	if _, err := time.Parse(time.RFC3339Nano, text); err == nil {
		return text, nil
	}
	t, _, err := n.clock.Instant(text)
	if wrong, ok := errors.AsType[*recur.Error](err); ok {
		return "", errors.New(wrong.Limit)
	}
	return t.UTC().Format(time.RFC3339Nano), err
}

// walkPayload refuses a payload that is not base64. It returns a warning if the payload looks like a word; the content
// type decides whether the caller gets it.
func (n *normalizer) walkPayload() (warning string) {
	n.peek()
	start := n.pos
	text := unquote(n.skipValue())
	switch decoded, err := input.Bytes(text); {
	case n.err != nil:
	case errors.Is(err, input.ErrWord):
		return fmt.Sprintf("%s %s looks like a text, and was decoded as base64 into %s: a text goes into the field text; "+
			"for bytes, a contentType such as application/octet-stream ends this warning",
			n.fieldName(), input.Quote(text), input.ByteCount(len(decoded)))
	case err != nil:
		n.refuse(input.Quote(text), err.Error()+`; a text goes into the field text, as "text": "hello"`)
	case strings.Contains(text, "\n"): // protobuf's JSON counts the line ends when it looks for padding
		n.replace(start, base64.StdEncoding.EncodeToString(decoded))
	}
	return ""
}

// isBinary tells whether a content type is known to be no text.
func isBinary(contentType string) bool {
	for _, text := range []string{"text", "json", "xml", "yaml", "form"} {
		if strings.Contains(strings.ToLower(contentType), text) {
			return false
		}
	}
	return contentType != ""
}
