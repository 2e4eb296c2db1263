package render

import (
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/proto/input"
)

func TestSafe(t *testing.T) {
	for text, want := range map[string]string{
		"plain ID/ü": "plain ID/ü",
		"a\nb":       `"a\nb"`,
		"\x1b[31m":   `"\x1b[31m"`,
		"\xff":       `"\xff"`,
		"a\u202eb":   `"a\u202eb"`,
	} {
		if got := Safe(text); got != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
	if got := PayloadPreview([]byte(strings.Repeat("ü", 100))); got != strings.Repeat("ü", 36)+"... (200 bytes)" {
		t.Errorf("a long payload: %s", got)
	}
	for d, want := range map[time.Duration]string{
		1500 * time.Microsecond: "in 2ms",
		-3 * time.Second:        "3s ago",
		90 * time.Minute:        "in 1h30m",
		49 * time.Hour:          "in 2d1h",
		-48 * time.Hour:         "2d ago",
		36500 * 24 * time.Hour:  "in 36500d",
		-1 << 63:                "106751d23h47m16.854775807s ago",
	} {
		if got := Relative(d); got != want {
			t.Errorf("%v: %s", d, got)
		}
	}
}

func TestDuration(t *testing.T) {
	const day = 24 * time.Hour
	for d, want := range map[time.Duration]string{
		0:                           "0s",
		time.Millisecond:            "1ms",
		90 * time.Second:            "1m30s",
		time.Hour:                   "1h",
		90 * time.Minute:            "1h30m",
		day:                         "1d",
		9*day + time.Hour:           "9d1h",
		day + 1500*time.Millisecond: "1d1.5s",
		-time.Hour:                  "-1h",
		10 * time.Minute:            "10m",
		20 * time.Hour:              "20h",
		time.Hour + time.Second:     "1h0m1s",
	} {
		got := Duration(d)
		back, err := input.Span(got)
		if got != want || err != nil || back != d {
			t.Errorf("%v: %q, want %q; read back as %v, %v", d, got, want, back, err)
		}
	}
}

func TestShortPairs(t *testing.T) {
	long := strings.Repeat("ü", 100)
	for _, test := range []struct {
		pairs map[string]string
		want  string
	}{
		{nil, ""},
		{map[string]string{"b": "2", "a": "1"}, "a=1 b=2"},
		{map[string]string{"k": long, "m": "1"}, "k=" + strings.Repeat("ü", 15) + "... m=1"},
		{map[string]string{"a": "1", "b": "2", "c": "3", "d": "4", "e": "5"}, "a=1 b=2 c=3 +2"},
	} {
		if got := ShortPairs(test.pairs); got != test.want {
			t.Errorf("%v: %q, want %q", test.pairs, got, test.want)
		}
	}
}

func TestShellQuote(t *testing.T) {
	for arg, want := range map[string]string{
		"carillon":           "carillon",
		"bin/carillon":       "bin/carillon",
		"/my tools/carillon": "'/my tools/carillon'",
		"it's":               `'it'\''s'`,
	} {
		if got := ShellQuote(arg); got != want {
			t.Errorf("%s: %s, want %s", arg, got, want)
		}
	}
}

func TestSize(t *testing.T) {
	for bytes, want := range map[int64]string{
		0:          "0 B",
		900:        "900 B",
		40 << 10:   "40 KiB",
		1_760_000:  "1.6 MiB",
		5 << 20:    "5 MiB",
		1200 << 20: "1,200 MiB",
		30 << 30:   "30 GiB",
	} {
		if got := Size(bytes); got != want {
			t.Errorf("%d: got %q, want %q", bytes, got, want)
		}
	}
}
