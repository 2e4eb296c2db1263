package render

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"reflect"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/carillon-timers/carillon/client"
)

// JSON prints the value on one line.
func JSON(w io.Writer, value any) error {
	line, err := AppendJSON(make([]byte, 0, usualLineBytes), value)
	if err != nil {
		return err
	}
	_, err = w.Write(line)
	return err
}

// AppendJSON appends the line that JSON prints.
func AppendJSON(to []byte, value any) ([]byte, error) {
	line := jsonLine{text: to}
	line.value(reflect.ValueOf(value))
	return append(line.text, '\n'), line.err
}

// usualLineBytes is room for a timer with a small payload.
const usualLineBytes = 1 << 10

// jsonLine is a line that is being written. An export prints millions, so it writes the common values itself, without
// allocating, and leaves the rest to encoding/json.
type jsonLine struct {
	text []byte
	err  error
}

func (l *jsonLine) value(v reflect.Value) {
	switch v.Type() {
	case reflect.TypeFor[string]():
		l.quote(v.String())
	case reflect.TypeFor[int](), reflect.TypeFor[int64]():
		l.text = strconv.AppendInt(l.text, v.Int(), 10)
	case reflect.TypeFor[float64]():
		l.number(v.Float())
	case reflect.TypeFor[time.Time]():
		t, _ := reflect.TypeAssert[time.Time](v)
		l.text = append(appendTimestamp(append(l.text, '"'), t), '"')
	case reflect.TypeFor[time.Duration]():
		l.quote(Duration(time.Duration(v.Int())))
	case reflect.TypeFor[*time.Duration]():
		l.value(v.Elem())
	case reflect.TypeFor[map[string]string]():
		pairs, _ := reflect.TypeAssert[map[string]string](v)
		l.pairs(pairs)
	case reflect.TypeFor[client.Warnings]():
		warnings, _ := reflect.TypeAssert[client.Warnings](v)
		l.encode(warnings.List())
	case reflect.TypeFor[[]byte]():
		l.encode(v.Bytes())
	default:
		l.composite(v)
	}
}

func (l *jsonLine) composite(v reflect.Value) {
	switch {
	case v.Kind() == reflect.Interface && !v.IsNil():
		l.value(v.Elem())
	case v.Type().Implements(reflect.TypeFor[fmt.Stringer]()):
		l.quote(v.Interface().(fmt.Stringer).String())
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

// number writes a float. encoding/json gives very small and very large ones an exponent.
func (l *jsonLine) number(x float64) {
	if x < 1e-6 || x >= 1e21 || math.IsNaN(x) {
		l.encode(x)
		return
	}
	l.text = strconv.AppendFloat(l.text, x, 'f', -1, 64)
}

// pairs writes labels or headers, sorted by key.
func (l *jsonLine) pairs(pairs map[string]string) {
	if pairs == nil {
		l.encode(nil)
		return
	}
	const usualPairs = 8
	keys := make([]string, 0, usualPairs)
	for key := range pairs {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	l.text = append(l.text, '{')
	for i, key := range keys {
		if i > 0 {
			l.text = append(l.text, ',')
		}
		l.quote(key)
		l.text = append(l.text, ':')
		l.quote(pairs[key])
	}
	l.text = append(l.text, '}')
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
	fields := jsonFormOf(v.Type()).fields
	for i := range fields {
		f := &fields[i]
		field := v.FieldByIndex(f.Index)
		if f.optional && field.IsZero() {
			continue
		}
		if f.payload && (field.Len() == 0 || utf8.Valid(field.Bytes()) == f.base64) {
			continue
		}
		if len(l.text) > begin {
			l.text = append(l.text, ',')
		}
		l.text = append(l.text, f.key...)
		if f.payload && !f.base64 {
			l.quote(string(field.Bytes()))
		} else {
			l.value(field)
		}
	}
	l.text = append(l.text, '}')
}

// quote writes a string.
func (l *jsonLine) quote(text string) {
	out, copied := append(l.text, '"'), 0
	for i, c := range []byte(text) {
		if c < ' ' || c > '~' {
			l.encode(text)
			return
		}
		if c == '"' || c == '\\' {
			out = append(append(out, text[copied:i]...), '\\')
			copied = i
		}
	}
	l.text = append(append(out, text[copied:]...), '"')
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
