package jsonreq

import (
	"bytes"
	"fmt"
	"regexp"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/carillon-timers/carillon/proto/input"
)

// Some languages choose the JSON type by themselves: PHP writes an empty object as [] and the ID "7" as 7, and Lua writes
// an empty array as {}. A value of the wrong type is converted if its meaning is certain, and else refused by its field.

var (
	wholeNumber = regexp.MustCompile(`^-?[0-9]+$`)
	emptyValue  = regexp.MustCompile(`^(\[\s*\]|\{\s*\})$`)
)

// enter reports whether the next value is an object or an array, as the brackets say. It skips any other value.
func (n *normalizer) enter(brackets, expected string) bool {
	if n.peek() == brackets[0] {
		return true
	}
	start := n.pos
	switch value := n.skipValue(); {
	case emptyValue.Match(value) && len(n.path) > 0: // a whole body [] may mean "no keys", and {} means "all"
		n.splice(start, n.pos, brackets)
	case n.blames:
		n.refuse(shown(value), "expected "+expected)
	}
	return false
}

// walkMap walks labels or headers.
func (n *normalizer) walkMap(field protoreflect.FieldDescriptor) {
	if !n.enter("{}", `an object of strings, such as {"customer": "7"}`) {
		return
	}
	n.forEach('{', '}', func(int) {
		key := n.skipValue()
		n.expect(':')
		if n.err != nil {
			return
		}
		n.peek()
		start := n.pos
		value := n.skipValue()
		switch {
		case wholeNumber.Match(value) || string(value) == "true" || string(value) == "false":
			n.replace(start, string(value))
		case n.blames && !accepts(field, fmt.Sprintf("{%s:%s}", key, value)):
			n.path[len(n.path)-1] = fmt.Sprintf("%s[%s]", field.Name(), input.Quote(unquote(key)))
			n.refuse(shown(value), "expected "+expectedOf(field.MapValue(), value))
		}
	})
}

// walkScalar walks a string, a number or a boolean, and returns it as it was written.
func (n *normalizer) walkScalar(field protoreflect.FieldDescriptor) []byte {
	n.peek()
	start := n.pos
	value := n.skipValue()
	switch kind := field.Kind(); {
	case kind == protoreflect.StringKind && wholeNumber.Match(value):
		n.replace(start, string(value))
	case kind == protoreflect.BoolKind && (string(value) == `"true"` || string(value) == `"false"`):
		n.splice(start, n.pos, unquote(value))
	case n.blames && !accepts(field, string(value)):
		n.refuse(shown(value), "expected "+expectedOf(field, value))
	}
	return value
}

// accepts reports whether protobuf's JSON takes a value for a field, or for an item of a list.
func accepts(field protoreflect.FieldDescriptor, value string) bool {
	message, err := protoregistry.GlobalTypes.FindMessageByName(field.ContainingMessage().FullName())
	if err != nil {
		return true // then protobuf's own error is shown
	}
	if field.IsList() {
		value = "[" + value + "]"
	}
	return protojson.Unmarshal(fmt.Appendf(nil, "{%q:%s}", field.JSONName(), value), message.New().Interface()) == nil
}

// expectedOf describes the values of a field to somebody who has written a wrong one.
func expectedOf(field protoreflect.FieldDescriptor, value []byte) string {
	switch field.Kind() {
	case protoreflect.StringKind:
		if bytes.HasPrefix(value, []byte(`"`)) {
			return "a text in UTF-8, without lone surrogates"
		}
		return "a text in quotes"
	case protoreflect.BytesKind:
		return "base64 in quotes"
	case protoreflect.BoolKind:
		return "true or false"
	case protoreflect.EnumKind:
		return enumWords(field.Enum())
	case protoreflect.FloatKind, protoreflect.DoubleKind:
		return "a number"
	case protoreflect.Int32Kind:
		return "a whole number of at most 32 bits"
	case protoreflect.Uint32Kind, protoreflect.Uint64Kind:
		return "a whole number from 0 on"
	}
	return "a whole number of at most 64 bits"
}

// shown is a JSON value for an error.
func shown(value []byte) string { return input.Quote(unquote(value)) }
