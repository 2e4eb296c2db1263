package render

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/carillon-timers/carillon/client"
)

// JSON prints the value on one line.
func JSON(w io.Writer, value any) error {
	line := jsonLine{text: make([]byte, 0, usualLineBytes)}
	line.value(reflect.ValueOf(value))
	if line.err != nil {
		return line.err
	}
	_, err := w.Write(append(line.text, '\n'))
	return err
}

// usualLineBytes is room for a timer with a small payload.
const usualLineBytes = 1 << 10

// jsonLine is a line that is being written. An export prints millions, so it writes the common values itself, and leaves
// the rest to encoding/json.
type jsonLine struct {
	text []byte
	err  error
}

func (l *jsonLine) value(v reflect.Value) {
	switch x := v.Interface().(type) {
	case string:
		l.quote(x)
	case int:
		l.text = strconv.AppendInt(l.text, int64(x), 10)
	case int64:
		l.text = strconv.AppendInt(l.text, x, 10)
	case time.Time:
		l.quote(Timestamp(x))
	case time.Duration:
		l.quote(Duration(x))
	case *time.Duration:
		l.quote(Duration(*x))
	case client.Warnings:
		l.encode(x.List())
	case fmt.Stringer:
		l.quote(x.String())
	case []byte:
		l.encode(x)
	default:
		l.composite(v)
	}
}

func (l *jsonLine) composite(v reflect.Value) {
	switch {
	case v.Kind() == reflect.Slice:
		l.list(v)
	case v.Kind() == reflect.Pointer && !v.IsNil() && jsonFormOf(v.Type().Elem()) != nil:
		l.value(v.Elem())
	case v.Kind() == reflect.Struct && jsonFormOf(v.Type()) != nil:
		l.object(v)
	default:
		l.encode(v.Interface())
	}
}

func (l *jsonLine) list(v reflect.Value) {
	l.text = append(l.text, '[')
	for i := range v.Len() {
		if i > 0 {
			l.text = append(l.text, ',')
		}
		l.value(v.Index(i))
	}
	l.text = append(l.text, ']')
}

// object writes the listed fields of a struct. A payload goes into exactly one of its two fields: text, or base64.
func (l *jsonLine) object(v reflect.Value) {
	l.text = append(l.text, '{')
	begin := len(l.text)
	for _, f := range jsonFormOf(v.Type()).fields {
		field := v.FieldByIndex(f.Index)
		if f.optional && field.IsZero() {
			continue
		}
		isPayload := field.Type() == reflect.TypeFor[[]byte]()
		if isPayload && (field.Len() == 0 || utf8.Valid(field.Bytes()) == f.base64) {
			continue
		}
		if len(l.text) > begin {
			l.text = append(l.text, ',')
		}
		l.quote(f.Name)
		l.text = append(l.text, ':')
		if isPayload && !f.base64 {
			l.quote(string(field.Bytes()))
		} else {
			l.value(field)
		}
	}
	l.text = append(l.text, '}')
}

// quote writes a string.
func (l *jsonLine) quote(text string) {
	out := append(l.text, '"')
	for _, c := range []byte(text) {
		if c < ' ' || c > '~' {
			l.encode(text)
			return
		}
		if c == '"' || c == '\\' {
			out = append(out, '\\')
		}
		out = append(out, c)
	}
	l.text = append(out, '"')
}

// encode writes a value as encoding/json does, and escapes the characters that would be commands to a terminal.
func (l *jsonLine) encode(value any) {
	var encoded bytes.Buffer
	encoder := json.NewEncoder(&encoded)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		l.err = err
		return
	}
	encoded.Truncate(encoded.Len() - len("\n"))
	l.text = append(l.text, escapeControls(encoded.String())...)
}
