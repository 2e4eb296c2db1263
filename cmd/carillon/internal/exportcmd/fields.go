package exportcmd

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/proto/input"
)

// jsonWords lists the values of the enumerations, which JSON spells as words.
var jsonWords = map[reflect.Type][]fmt.Stringer{
	reflect.TypeFor[client.State](): {client.Pending, client.Firing, client.Paused},
	reflect.TypeFor[client.Dialect](): {
		client.DialectCron,
		client.DialectSpring,
		client.DialectQuartz,
		client.DialectAWS,
	},
	reflect.TypeFor[client.Misfire](): {client.MisfireOne, client.MisfireNone, client.MisfireAll},
	reflect.TypeFor[client.Overlap](): {client.OverlapSkip, client.OverlapOne, client.OverlapAllow},
}

// fromJSON sets v from a JSON value, the reverse of render.JSON. Times may be written in any form that the flags accept.
func (c timerReader) fromJSON(name string, raw []byte, v reflect.Value) (err error) {
	if render.JSONFieldsOf(v.Type()) != nil {
		fields, err := objectOf(name, raw)
		if err != nil {
			return err
		}
		return c.fillFields(name, fields, v)
	}
	text := string(raw)
	_ = json.Unmarshal(raw, &text) // a value that is not a string stands for itself
	switch to := v.Addr().Interface().(type) {
	case *time.Time:
		*to, _, err = c.Instant(text)
	case *time.Duration:
		*to, err = input.Span(text)
	case *[]byte:
		*to = []byte(text)
		if strings.HasSuffix(name, "_base64") {
			*to, err = base64.StdEncoding.DecodeString(text)
		}
	case fmt.Stringer:
		err = setWord(v, text)
	default:
		if json.Unmarshal(looseValue(raw, text, v.Kind()), to) != nil {
			err = exit.Expected(cmp.Or(expectedByKind[v.Kind()], "a whole number"))
		}
	}
	if err != nil {
		return fmt.Errorf("invalid %s %.60q: %w", name, text, err)
	}
	return nil
}

var expectedByKind = map[reflect.Kind]string{
	reflect.String:  "a string",
	reflect.Bool:    "true or false",
	reflect.Map:     "an object of strings",
	reflect.Float64: "a number",
}

// setWord sets an enumeration to the value with this name.
func setWord(v reflect.Value, text string) error {
	var names []string
	for _, word := range jsonWords[v.Type()] {
		if word.String() == text {
			v.Set(reflect.ValueOf(word))
			return nil
		}
		names = append(names, word.String())
	}
	return exit.Expected(render.Alternatives(names))
}

func (c timerReader) fillFields(name string, fields jsonObject, v reflect.Value) error {
	known := render.JSONFieldsOf(v.Type())
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		i := slices.IndexFunc(known, func(f render.JSONField) bool { return f.Name == key })
		if i < 0 {
			var names []string
			for _, f := range known {
				names = append(names, f.Name)
			}
			return fmt.Errorf("%s has no field %.60q; its fields are: %s", name, key, strings.Join(names, " "))
		}
		if err := c.fromJSON(key, fields[key], v.FieldByIndex(known[i].Index)); err != nil {
			return err
		}
	}
	return nil
}

var wholeNumber = regexp.MustCompile(`^-?[0-9]+$`)

// looseValue converts a value of the wrong JSON type if its meaning is certain: the ID 42, the priority 1.0 or "1", the
// label 7. It leaves anything else alone, including the ID 42.0, which could mean "42" or "42.0".
func looseValue(raw []byte, text string, kind reflect.Kind) []byte {
	const maxExactFloat = 1 << 53
	number, err := strconv.ParseFloat(text, 64)
	isNumber := err == nil
	switch kind {
	case reflect.String:
		if wholeNumber.Match(raw) {
			return jsonText(text)
		}
	case reflect.Int, reflect.Int64:
		if isNumber && number == math.Trunc(number) && math.Abs(number) < maxExactFloat {
			return strconv.AppendInt(nil, int64(number), 10)
		}
	case reflect.Float64:
		if isNumber {
			return []byte(text)
		}
	case reflect.Bool:
		if isBool(text) {
			return []byte(text)
		}
	case reflect.Map:
		return looseStringMap(raw)
	}
	return raw
}

// looseStringMap quotes the whole numbers and booleans among the values of an object.
func looseStringMap(raw []byte) []byte {
	pairs := jsonObject{}
	if json.Unmarshal(raw, &pairs) != nil && !emptyArray.Match(raw) {
		return raw
	}
	for key, value := range pairs {
		if wholeNumber.Match(value) || isBool(string(value)) {
			pairs[key] = jsonText(string(value))
		}
	}
	return jsonText(pairs)
}

func isBool(text string) bool { return text == "true" || text == "false" }
