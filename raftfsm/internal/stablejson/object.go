// Package stablejson writes flat JSON objects whose bytes never change from one version to the next. The payload of a
// notice is replicated state, so it cannot be left to a library whose escapes may change.
package stablejson

import (
	"fmt"
	"strconv"
	"time"
)

// Object is an object that is being written. The zero value has no fields yet.
type Object []byte

// Text writes a value that is valid UTF-8, unless it is empty.
func (o *Object) Text(name, value string) {
	if value == "" {
		return
	}
	o.name(name)
	*o = append(*o, '"')
	for _, c := range []byte(value) {
		switch {
		case c == '"' || c == '\\':
			*o = append(*o, '\\', c)
		case c < ' ':
			*o = fmt.Appendf(*o, `\u%04x`, c)
		default:
			*o = append(*o, c)
		}
	}
	*o = append(*o, '"')
}

// Number writes a number, also if it is 0.
func (o *Object) Number(name string, n int64) {
	o.name(name)
	*o = strconv.AppendInt(*o, n, 10)
}

// Instant writes a time in Unix milliseconds, unless it is 0.
func (o *Object) Instant(name string, millis int64) {
	if millis != 0 {
		o.Text(name, InstantText(millis))
	}
}

// Close returns the object, which must have a field.
func (o Object) Close() []byte { return append(o, '}') }

func (o *Object) name(name string) {
	separator := `,"`
	if len(*o) == 0 {
		separator = `{"`
	}
	*o = append(*o, separator+name+`":`...)
}

// InstantText is an instant in Unix milliseconds as RFC 3339 has it, in UTC.
func InstantText(millis int64) string {
	return time.UnixMilli(millis).UTC().Format("2006-01-02T15:04:05.000Z")
}
