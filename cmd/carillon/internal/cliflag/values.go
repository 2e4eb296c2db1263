package cliflag

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/proto/input"
)

// FuncValue is a pflag.Value made of functions.
type FuncValue struct {
	Kind  string
	Show  func() string
	Parse func(text string) error
}

// String implements pflag.Value.
func (v FuncValue) String() string { return v.Show() }

// Type implements pflag.Value.
func (v FuncValue) Type() string { return v.Kind }

// Set implements pflag.Value.
func (v FuncValue) Set(text string) error { return v.Parse(text) }

// NoMax is the maximum of an IntVar that has none.
const NoMax = math.MaxInt

// IntVar defines a flag for a whole number from least to most. The default is the variable's current value, which may
// lie outside of that range.
func IntVar(f *pflag.FlagSet, to *int, name string, least, most int, usage string) {
	value := FuncValue{
		Kind: "int",
		Show: func() string { return strconv.Itoa(*to) },
		Parse: func(text string) error {
			n, err := strconv.Atoi(text)
			if err != nil {
				return err
			}
			if n < least || n > most {
				return expectedRange(least, most)
			}
			*to = n
			return nil
		},
	}
	f.Var(value, name, usage)
}

func expectedRange(least, most int) error {
	switch {
	case most == NoMax:
		return exit.Expected(fmt.Sprintf("at least %d", least))
	case most < 10_000:
		return exit.Expected(fmt.Sprintf("%d to %d", least, most))
	}
	return exit.Expected(fmt.Sprintf("%d to %s", least, render.Thousands(int64(most))))
}

// DurationVar defines a flag for a duration, which may use days and weeks. The default is the variable's current value.
// A default of 0 is not shown, so the usage must say what it means.
func DurationVar(f *pflag.FlagSet, to *time.Duration, name, usage string) {
	LimitedDurationVar(f, to, name, "", usage)
}

// PositiveDurationVar is DurationVar for a duration that must be greater than 0.
func PositiveDurationVar(f *pflag.FlagSet, to *time.Duration, name, usage string) {
	LimitedDurationVar(f, to, name, "a positive duration", usage)
}

// LimitedDurationVar is DurationVar for a duration whose limits the server checks. The server would take 0 for "use the
// default", so a value that is not positive is refused here, with the text of the limits. Empty limits allow any value.
func LimitedDurationVar(f *pflag.FlagSet, to *time.Duration, name, limits, usage string) {
	value := FuncValue{
		Kind: "duration",
		Show: func() string { return render.Duration(*to) },
		Parse: func(text string) error {
			d, err := input.Span(text)
			if isRange := strings.IndexFunc(limits, unicode.IsDigit) == 0; err != nil && isRange {
				return exit.Expected("a duration from " + limits) // the examples of Span may lie outside of it
			}
			if err != nil {
				return err
			}
			if d <= 0 && limits != "" {
				return exit.Expected(limits)
			}
			*to = d
			return nil
		},
	}
	f.Var(value, name, usage)
	if *to == 0 {
		f.Lookup(name).DefValue = ""
	}
}

// DurationOrNeverVar is DurationVar for the wait before a drastic step. It takes "never" for 0. It refuses any other number
// without a unit, which would mean seconds to a user who thinks of minutes.
func DurationOrNeverVar(f *pflag.FlagSet, to *time.Duration, name, usage string) {
	DurationVar(f, to, name, usage)
	flag := f.Lookup(name)
	duration := flag.Value
	flag.Value = FuncValue{
		Kind: duration.Type(),
		Show: duration.String,
		Parse: func(text string) error {
			text = strings.TrimSpace(text)
			if strings.EqualFold(text, "never") {
				text = "0"
			}
			if number, err := strconv.ParseFloat(text, 64); err == nil && number != 0 {
				return exit.Expected("a duration with a unit, such as 30m, or never")
			}
			return duration.Set(text)
		},
	}
}

// FactorVar defines a flag for a factor such as 2, 2.5 or 2x.
func FactorVar(f *pflag.FlagSet, to *float64, name, usage string) {
	value := FuncValue{
		Kind: "factor",
		Show: func() string { return strconv.FormatFloat(*to, 'g', -1, 64) },
		Parse: func(text string) error {
			factor, err := strconv.ParseFloat(strings.TrimSuffix(text, "x"), 64)
			if err != nil {
				return exit.Expected("a factor such as 2 or 2.5")
			}
			*to = factor
			return nil
		},
	}
	f.Var(value, name, usage)
}

// RevisionVar defines --expected-revision. It refuses 0, which the server would take for "any revision".
func RevisionVar(f *pflag.FlagSet, to *int64, usage string) {
	value := FuncValue{
		Kind: "revision",
		Show: func() string { return strconv.FormatInt(*to, 10) },
		Parse: func(text string) error {
			revision, err := strconv.ParseInt(text, 10, 64)
			if err != nil || revision < 1 {
				return exit.Expected("a revision that carillon get shows, such as 17")
			}
			*to = revision
			return nil
		},
	}
	f.Var(value, "expected-revision", usage)
}

// RequestIDVar defines --request-id.
func RequestIDVar(f *pflag.FlagSet, to *string) {
	f.StringVar(to, "request-id", "",
		"idempotency key: commands repeated with the same `ID` take effect only once (default random)")
}

// SettingKind is the type of the flags that OptionalVar defines.
const SettingKind = "setting"

// OptionalVar defines a flag for a setting of a queue or namespace. The variable stays nil unless the flag is given, so
// that an update changes only the settings that it names.
func OptionalVar[T any](
	f *pflag.FlagSet, to **T, parse func(string) (T, error), show func(T) string, name, usage string,
) {
	value := FuncValue{
		Kind: SettingKind,
		Show: func() string {
			if *to == nil {
				return ""
			}
			return show(**to)
		},
		Parse: func(text string) error {
			v, err := parse(text)
			*to = &v
			return err
		},
	}
	f.Var(value, name, usage)
}

// OneOf returns the choice whose name is the flag's text.
func OneOf[T fmt.Stringer](flag, text string, choices ...T) (T, error) {
	var names []string
	for _, choice := range choices {
		if choice.String() == text {
			return choice, nil
		}
		names = append(names, choice.String())
	}
	var none T
	return none, exit.Invalid(flag, text, render.Alternatives(names))
}

// ParsePairs reads the values of a repeated key=value flag. Without values it returns nil.
func ParsePairs(flag string, list []string) (map[string]string, error) {
	if len(list) == 0 {
		return nil, nil
	}
	pairs := make(map[string]string, len(list))
	for _, text := range list {
		key, value, ok := strings.Cut(text, "=")
		if !ok || key == "" {
			return nil, exit.Invalid(flag, text, "key=value")
		}
		if _, ok := pairs[key]; ok {
			return nil, exit.Usagef("%s %q is given twice", flag, key)
		}
		pairs[key] = value
	}
	return pairs, nil
}
