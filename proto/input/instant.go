package input

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strings"
	"time"
)

// The errors of Instant.
var (
	ErrInstant = errors.New(`expected a time such as 2030-01-31T08:00:00Z, "2030-01-31 08:00 Europe/Berlin" or Unix seconds, ` +
		"or a time from now, such as 2h or -1d")
	errNoZone = errors.New("its time zone is missing, as in 2030-01-31T08:00:00Z, 2030-01-31T08:00+01:00 or " +
		`"2030-01-31 08:00 Europe/Berlin"`)
	errNumber = fmt.Errorf("%w; a number alone is Unix time, of 10 digits in seconds or 13 in milliseconds", ErrInstant)
	errNoDate = fmt.Errorf("%w; a time of day needs its date", ErrInstant)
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

// instantForm is one way to write an instant. The spelling alone decides it, so that a text that is wrong in its form is
// refused and never tried as another: 1893456000.5 is Unix time although it would also be a duration.
type instantForm int

const (
	formDate      instantForm = iota // 2030-01-31T08:00:00Z, 2030-01-31 08:00 Europe/Berlin
	formNumber                       // 1893456000.5
	formTimeOfDay                    // 08:00:00, which is no instant
	formFromNow                      // 2h, PT5M
)

var numberForm = regexp.MustCompile(`^[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?$`)

func formOf(text string) instantForm {
	switch {
	case len(text) >= len(time.DateOnly) && text[4] == '-' && text[7] == '-':
		return formDate
	case len(text) <= maxTimeBytes && numberForm.MatchString(text):
		return formNumber
	case strings.Contains(text, ":"):
		return formTimeOfDay
	}
	return formFromNow
}

// Instant reads an RFC 3339 instant, also with a space in place of the T and without seconds; a local time with a zone; Unix
// seconds or milliseconds, with or without a fraction; or a time from now, which has a unit. The number 0 is now. local says
// that it took c.Zone to read it.
func (c Clock) Instant(text string) (t time.Time, local bool, err error) {
	text = strings.TrimSpace(text)
	switch formOf(text) {
	case formDate:
		return c.date(text)
	case formNumber:
		t, err = c.unix(text)
		return t, false, err
	case formTimeOfDay:
		if text[0] >= '0' && text[0] <= '9' && strings.IndexByte(text, ':') <= 2 {
			return t, false, errNoDate
		}
		return t, false, ErrInstant
	}
	d, ok := FromNow(text)
	if !ok {
		return t, false, ErrInstant
	}
	return c.Now.Add(d).Truncate(time.Millisecond), false, nil
}

// FromNow returns the duration of an instant that is written as a time from now, for callers who let the server's clock count.
func FromNow(text string) (time.Duration, bool) {
	if formOf(strings.TrimSpace(text)) != formFromNow {
		return 0, false
	}
	d, err := Span(text)
	return d, err == nil
}

// maxNumberBytes is above the length of any float that a program prints.
const maxNumberBytes = 64

// unix reads Unix seconds and milliseconds from the year 2001 on: no number is both. The digits are taken exactly, since a
// float64 would move the instant across a millisecond now and then.
func (c Clock) unix(text string) (time.Time, error) {
	if _, err := time.Parse("20060102150405", text); err == nil || len(text) > maxNumberBytes { // a date without separators
		return time.Time{}, errNumber
	}
	_, exponent, _ := strings.Cut(strings.ToLower(text), "e")
	if len(strings.TrimLeft(exponent, "+-0")) > 2 {
		return time.Time{}, errNumber
	}
	number, ok := new(big.Rat).SetString(text)
	if !ok {
		return time.Time{}, errNumber
	}
	switch size, _ := number.Float64(); {
	case size == 0:
		return c.Now.Truncate(time.Millisecond), nil
	case size >= 1e12 && size < 1e14:
		number.Quo(number, big.NewRat(1000, 1))
	case size < 1e9 || size >= 1e11:
		return time.Time{}, errNumber
	}
	seconds, rest := new(big.Int).QuoRem(number.Num(), number.Denom(), new(big.Int))
	nanos := rest.Quo(rest.Mul(rest, big.NewInt(1e9)), number.Denom())
	return time.Unix(seconds.Int64(), nanos.Int64()).UTC(), nil
}

// Written is an instant with a date as it was written, before its zone is looked up.
type Written struct {
	// Wall is the date and the time of day, as if they were UTC.
	Wall time.Time
	// DateOnly is true if no time of day was written: it is midnight.
	DateOnly bool
	// Offset is "Z", "+01:00" or the like, and Zone the name of a time zone. Either or both may be empty.
	Offset, Zone string
}

// Parts splits an instant that begins with a date; false for any other text.
func Parts(text string) (w Written, ok bool) {
	text = strings.TrimSpace(text)
	if formOf(text) != formDate {
		return w, false
	}
	date, rest := text[:len(time.DateOnly)], text[len(time.DateOnly):]
	if rest != "" && strings.ContainsRune("Tt_ ", rune(rest[0])) {
		rest = rest[1:]
	}
	clock := rest[:run(rest, func(r rune) bool { return r >= '0' && r <= '9' || r == ':' || r == '.' })]
	zone := strings.TrimSpace(rest[len(clock):])
	var err error
	for _, layout := range []string{"15:04:05", "15:04", ""} {
		w.Wall, err = time.Parse(time.DateOnly+layout, date+clock)
		if err == nil {
			break
		}
	}
	w.DateOnly = clock == ""
	switch offset, name, both := strings.Cut(zone, "["); {
	case both: // +01:00[Europe/Berlin]
		w.Offset, w.Zone = offset, strings.TrimSuffix(name, "]")
	case zone == "" || zone[0] == '+' || zone[0] == '-' || strings.EqualFold(zone, "z"):
		w.Offset = zone
	default:
		w.Zone = zone
	}
	return w, err == nil
}

// Local reads a local time with the name of its zone and no offset; the time is given as if it were UTC.
func Local(text string) (wall time.Time, zone string, ok bool) {
	w, ok := Parts(text)
	return w.Wall, w.Zone, ok && w.Zone != "" && !strings.Contains(text, "[")
}

// LocalText is Local backwards.
func LocalText(wall time.Time, zone string) string {
	return wall.UTC().Format("2006-01-02 15:04:05.999999999 ") + zone
}

// date reads an instant that begins with a date, by its offset, the name of its zone, or both.
func (c Clock) date(text string) (t time.Time, local bool, err error) {
	if exact, err := time.Parse(time.RFC3339Nano, text); err == nil {
		return exact, false, nil
	}
	w, ok := Parts(text)
	if !ok {
		return t, false, ErrInstant
	}
	if w.Offset == "" && w.Zone == "" {
		if c.Zone == "" {
			return t, false, errNoZone
		}
		w.Zone, local = c.Zone, true
	}
	if w.Zone != "" {
		t, err = c.In(w.Zone, w.Wall)
		if err != nil || w.Offset == "" {
			return t, local, err
		}
	}
	for _, layout := range []string{"Z07:00", "Z0700", "Z07"} {
		at, err := time.Parse(time.DateTime+layout, w.Wall.Format(time.DateTime)+strings.ToUpper(w.Offset))
		if err != nil {
			continue
		}
		at = at.Add(time.Duration(w.Wall.Nanosecond()))
		if w.Zone != "" && !showsAt(t.Location(), at, w.Wall) && !at.Equal(t) {
			return t, false, fmt.Errorf("%s is not the offset of %s then; one of them is enough", w.Offset, w.Zone)
		}
		return at, false, nil
	}
	return t, false, ErrInstant
}

// showsAt reports whether the clocks of a zone show a local time at an instant. One that occurs twice has two such
// instants.
func showsAt(zone *time.Location, at, wall time.Time) bool {
	return at.In(zone).Format(time.DateTime) == wall.Format(time.DateTime)
}
