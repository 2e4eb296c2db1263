package jsonreq

import (
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// Object is a JSON object.
type Object map[string]any

// Set sets the value at a dotted path, such as "timer.retry.lease". It refuses to overwrite a different value. name is
// what the caller has called the value, for the error.
func (o Object) Set(name, path string, value any) error {
	key, rest, nested := strings.Cut(path, ".")
	if o[key] == nil && nested {
		o[key] = map[string]any{}
	}
	if inner, isObject := o[key].(map[string]any); isObject && nested {
		return Object(inner).Set(name, rest, value)
	}
	text, isText := value.(string)
	if o[key] == nil || (isText && o[key] == text) {
		o[key] = value
		return nil
	}
	return invalid(name, "given beside "+key, "only one of them")
}

// setDefault is Set for a value that the caller may override.
func (o Object) setDefault(path string, value any) {
	_ = o.Set("", path, value) // it fails if the caller has given another value
}

// FieldAt returns the field at a dotted path of JSON names in a message; nil if there is none.
func FieldAt(message protoreflect.MessageDescriptor, path string) (field protoreflect.FieldDescriptor) {
	for name := range strings.SplitSeq(path, ".") {
		if message == nil {
			return nil
		}
		if field = message.Fields().ByJSONName(name); field == nil {
			return nil
		}
		message = field.Message()
	}
	return field
}

// Camel spells max_attempts and max-attempts as maxAttempts.
func Camel(name string) string {
	words := strings.FieldsFunc(name, func(r rune) bool { return r == '_' || r == '-' })
	for i := 1; i < len(words); i++ {
		words[i] = strings.ToUpper(words[i][:1]) + words[i][1:]
	}
	return strings.Join(words, "")
}
