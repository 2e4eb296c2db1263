// Package input reads what people write: durations, instants, base64 and text files. The command line, the HTTP gateway and the
// rules of repeats all read through it, so that one spelling means the same everywhere. It has no state and reads no clock.
//
// Each error says what is needed, with an example; the caller adds which field or flag it was, and the value.
package input

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// The errors of Instant.
var (
	ErrInstant = errors.New("an instant is needed, as 2030-01-31T08:00:00Z, \"2030-01-31 08:00 Europe/Berlin\" or Unix seconds, or a time from now, as 2h or -1d")
	errNoZone  = errors.New("its time zone is missing, as in 2030-01-31T08:00:00Z, 2030-01-31T08:00+01:00 or \"2030-01-31 08:00 Europe/Berlin\"")
)

// Clock is what Instant needs to know.
type Clock struct {
	// Now is what times from now count from.
	Now time.Time
	// Zone names the time zone of local times that name none; empty if they must.
	Zone string
	// In gives the instant at which the clocks of a zone show a local time, which is given as if it were UTC.
	In func(zone string, local time.Time) (time.Time, error)
}

// Instant reads an RFC 3339 instant, also with a blank in place of the T and without seconds, a local time with a zone, Unix seconds or
// milliseconds of this century, or a time from now. local says that it took c.Zone to read it.
func (c Clock) Instant(text string) (t time.Time, local bool, err error) {
	text = strings.TrimSpace(text)
	if t, err := time.Parse(time.RFC3339Nano, text); err == nil {
		return t, false, nil
	}
	if len(text) >= len(time.DateOnly) && text[4] == '-' && text[7] == '-' {
		return c.civil(text)
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && n != 0 {
		if t, ok := unix(n); ok {
			return t, false, nil
		}
		return t, false, fmt.Errorf("%w; a number alone is Unix time, of 10 digits in seconds or 13 in milliseconds", ErrInstant)
	}
	d, err := Span(text)
	if err != nil {
		return t, false, ErrInstant
	}
	return c.Now.Add(d).Truncate(time.Millisecond), false, nil
}

// Local reads a local time with the name of its zone and no offset; the time is given as if it were UTC.
func Local(text string) (wall time.Time, zone string, ok bool) {
	wall, _, err := Clock{In: func(name string, local time.Time) (time.Time, error) {
		zone = name
		return local, nil
	}}.Instant(text)
	return wall, zone, err == nil && zone != "" && !strings.Contains(text, "[")
}

// unix reads Unix seconds and milliseconds from the year 2001 on: no number is both.
func unix(n int64) (time.Time, bool) {
	switch {
	case n >= 1e9 && n < 1e11:
		return time.Unix(n, 0).UTC(), true
	case n >= 1e12 && n < 1e14:
		return time.UnixMilli(n).UTC(), true
	}
	return time.Time{}, false
}

// civil reads a date, a time of day (or midnight) and a zone.
func (c Clock) civil(text string) (t time.Time, local bool, err error) {
	date, rest := text[:len(time.DateOnly)], text[len(time.DateOnly):]
	if rest != "" && strings.ContainsRune("Tt_ ", rune(rest[0])) {
		rest = rest[1:]
	}
	clock := rest[:run(rest, func(r rune) bool { return r >= '0' && r <= '9' || r == ':' || r == '.' })]
	zone := strings.TrimSpace(rest[len(clock):])
	for _, layout := range []string{"15:04:05", "15:04", ""} {
		if t, err = time.Parse(time.DateOnly+layout, date+clock); err == nil {
			break
		}
	}
	if err != nil {
		return t, false, ErrInstant
	}
	offset, name, both := strings.Cut(zone, "[")
	if both { // +01:00[Europe/Berlin]
		name = strings.TrimSuffix(name, "]")
	} else if zone != "" && !strings.ContainsRune("+-", rune(zone[0])) && !strings.EqualFold(zone, "z") {
		offset, name = "", zone
	}
	return c.place(t, offset, name)
}

// place gives the instant of a local time by its offset, the name of its zone, or both.
func (c Clock) place(wall time.Time, offset, name string) (t time.Time, local bool, err error) {
	if offset == "" && name == "" {
		if name, local = c.Zone, true; name == "" {
			return t, false, errNoZone
		}
	}
	if name != "" {
		if t, err = c.In(name, wall); err != nil || offset == "" {
			return t, local, err
		}
	}
	for _, layout := range []string{"Z07:00", "Z0700", "Z07"} {
		at, err := time.Parse(time.DateTime+layout, wall.Format(time.DateTime)+strings.ToUpper(offset))
		if err != nil {
			continue
		}
		at = at.Add(time.Duration(wall.Nanosecond()))
		if name != "" && !at.Equal(t) {
			return t, false, fmt.Errorf("%s is not the offset of %s then; one of them is enough", offset, name)
		}
		return at, false, nil
	}
	return t, false, ErrInstant
}

// ErrSpan is the error of Span.
var ErrSpan = errors.New("a duration is needed, as 180s, 1500ms, 30m, 1h30m, 2d or 1w, at most 100 years")

// unit is one that package time knows, so many times.
type unit struct {
	name  string
	times int64
}

var units = map[string]unit{
	"": {"s", 1}, "ns": {"ns", 1}, "us": {"us", 1}, "µs": {"us", 1}, "μs": {"us", 1}, "ms": {"ms", 1},
	"s": {"s", 1}, "sec": {"s", 1}, "second": {"s", 1}, "seconds": {"s", 1},
	"m": {"m", 1}, "min": {"m", 1}, "minute": {"m", 1}, "minutes": {"m", 1},
	"h": {"h", 1}, "hour": {"h", 1}, "hours": {"h", 1},
	"d": {"h", 24}, "day": {"h", 24}, "days": {"h", 24},
	"w": {"h", 7 * 24}, "week": {"h", 7 * 24}, "weeks": {"h", 7 * 24},
}

// Span reads a duration: numbers with units, 1w2d3h or "90 min", or a number of seconds alone. The error is ErrSpan.
func Span(text string) (time.Duration, error) {
	rest := strings.TrimSpace(text)
	rest, negative := strings.CutPrefix(rest, "-")
	if !negative {
		rest = strings.TrimPrefix(rest, "+")
	}
	var total time.Duration
	for first := true; first || rest != ""; first = false {
		number := rest[:run(rest, func(r rune) bool { return r >= '0' && r <= '9' || r == '.' })]
		rest = strings.TrimLeft(rest[len(number):], " ")
		name := rest[:run(rest, unicode.IsLetter)]
		rest = strings.TrimLeft(rest[len(name):], " ")
		u, ok := units[name]
		if !ok || name == "" && (rest != "" || !first) { // a number alone is all there is
			return 0, ErrSpan
		}
		d, err := time.ParseDuration(number + u.name)
		if err != nil || int64(d) > (math.MaxInt64-int64(total))/u.times {
			return 0, ErrSpan
		}
		total += d * time.Duration(u.times)
	}
	if negative {
		total = -total
	}
	return total, nil
}

// run is how many bytes of the text fit from its beginning on.
func run(text string, fits func(rune) bool) int {
	if n := strings.IndexFunc(text, func(r rune) bool { return !fits(r) }); n >= 0 {
		return n
	}
	return len(text)
}

// ErrText is the error of Text.
var ErrText = errors.New("text in UTF-8 is needed, or whole UTF-16")

var mark = []byte("\ufeff")

// Text gives a text as UTF-8 without a byte-order mark, however an editor has saved it: UTF-16 is known by its mark, or by a first
// character of which half is zero. The error is ErrText.
func Text(b []byte) ([]byte, error) {
	if rest, ok := bytes.CutPrefix(b, mark); ok {
		return rest, nil
	}
	var order binary.ByteOrder
	switch {
	case len(b) < 2:
		return b, nil
	case b[0] == 0xff && b[1] == 0xfe, b[0] != 0 && b[1] == 0:
		order = binary.LittleEndian
	case b[0] == 0xfe && b[1] == 0xff, b[0] == 0 && b[1] != 0:
		order = binary.BigEndian
	default:
		return b, nil
	}
	if len(b)%2 != 0 {
		return nil, ErrText
	}
	units := make([]uint16, len(b)/2)
	for i := range units {
		units[i] = order.Uint16(b[2*i:])
	}
	text := string(utf16.Decode(units))
	if strings.ContainsRune(text, utf8.RuneError) && !slices.Contains(units, utf8.RuneError) { // half of a pair
		return nil, ErrText
	}
	return []byte(strings.TrimPrefix(text, string(mark))), nil
}

// The errors of Bytes.
var (
	ErrBase64 = errors.New("base64 is needed, as aGVsbG8=")
	// ErrWord is about what may be base64, but reads as a text.
	ErrWord = errors.New("base64 is needed, as aGVsbG8=, and this reads as a text")
)

// word is what people write and encoders hardly ever. Capitals alone are none: small numbers are encoded so, as in AQID.
var word = regexp.MustCompile(`^(` + strings.Join([]string{
	`([A-Za-z]?[a-z]+|[0-9]+)([-_][a-z0-9]+)*[0-9]*`,                   // order-42
	`[0-9a-f-]{8,}|[0-9A-F]{8}(-[0-9A-F]{4,}){4}`,                      // a hash, a UUID
	`[A-Z]?` + spoken + `([-_]?[A-Z]` + spoken + `|I[Dd])+[-_]?[0-9]*`, // userName
	`[A-Z]{3,}([-_][0-9]{2,})+|` + shouted + `([-_]` + shouted + `)+`,  // ORDER-42, SEND_REMINDER
}, "|") + `)$`)

const (
	// spoken and shouted are three letters or more that have vowels, as words do.
	spoken  = `([b-pr-y]{1,2}[aeiouy][a-z]|[aeiouy][a-z]{2})([b-pr-y]{0,2}[aeiouy])*[b-pr-y]{0,2}`
	shouted = `([B-Z]{1,2}[AEIOUY][B-Z]|[AEIOUY][B-Z]{2})([B-Z]{0,2}[EIOUY]|[B-Z]{1,2}A)*[B-Z]{0,2}`

	longestWord = 128
)

// Bytes reads base64: with either alphabet, padded or not, but nothing that no encoder writes. A word that can be decoded to bytes which are
// no text comes with them and ErrWord: only its writer knows what was meant.
func Bytes(text string) ([]byte, error) {
	encoding := base64.StdEncoding
	if strings.ContainsAny(text, "-_") {
		encoding = base64.URLEncoding
	}
	standard := len(text)%4 == 0
	if !standard {
		encoding = encoding.WithPadding(base64.NoPadding)
	}
	b, err := encoding.Strict().DecodeString(text)
	if err != nil || strings.ContainsAny(text, "\r\n") {
		return nil, ErrBase64
	}
	if len(text) <= longestWord && word.MatchString(text) && !(standard && readable(b)) {
		return b, ErrWord
	}
	return b, nil
}

// readable tells whether bytes are a text.
func readable(b []byte) bool {
	return utf8.Valid(b) && !strings.ContainsFunc(string(b), func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) })
}

var (
	amounts     = regexp.MustCompile(`(?i)^(\d+|\d{1,3}(?:[,_]\d{3})+)(\.\d{1,2})? ?(?:([kmgt])(i?))?(?:b|/s)?$`)
	errNoAmount = errors.New("a whole number is needed, as 5000, 5,000, 5k, 1.5M, 10MB or 2GiB")
)

// Amount reads a count, a size or a rate. k, M, G and T are powers of 1,000, with an i of 1,024.
func Amount(text string) (int64, error) {
	m := amounts.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil || m[2] != "" && m[3] == "" {
		return 0, errNoAmount
	}
	n, err := strconv.ParseFloat(strings.NewReplacer(",", "", "_", "").Replace(m[1])+m[2], 64)
	if m[3] != "" {
		n *= math.Pow(float64(1000+24*len(m[4])), float64(1+strings.Index("kmgt", strings.ToLower(m[3]))))
	}
	if err != nil || n > 1<<53 {
		return 0, errNoAmount
	}
	return int64(math.Round(n)), nil
}

var errRate = errors.New("a rate is needed, as 5/s, 100/m or 1/10m")

// Rate reads a count for a time, or for a second, and returns the time for each; 0 for a count of 0.
func Rate(text string) (gap time.Duration, err error) {
	count, per, _ := strings.Cut(text, "/")
	if per = cmp.Or(strings.TrimSpace(per), "s"); run(per, unicode.IsLetter) > 0 {
		per = "1" + per
	}
	n, err := strconv.ParseFloat(strings.TrimSpace(count), 64)
	span, wrong := Span(per)
	switch {
	case err != nil || wrong != nil || span <= 0 || !(n >= 0):
		return 0, errRate
	case n == 0:
		return 0, nil
	}
	return time.Duration(min(max(1, float64(span)/n), 1<<62)), nil
}

// Secret is the one word of a file, as os.ReadFile returns it. No error names the file: somebody may have given the secret in its place.
func Secret(file []byte, err error) (string, error) {
	if unread, ok := errors.AsType[*fs.PathError](err); ok {
		err = unread.Err
	}
	if err == nil {
		file, err = Text(file)
	}
	if err != nil {
		return "", err
	}
	words := strings.Fields(string(file))
	if len(words) != 1 {
		return "", fmt.Errorf("it has %d words, not one", len(words))
	}
	return words[0], nil
}
