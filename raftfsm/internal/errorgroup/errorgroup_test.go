package errorgroup

import (
	"strings"
	"testing"
)

func TestNames(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":                                   "(no error)",
		" \n":                                "(no error)",
		"HTTP 503 Service Unavailable":       "HTTP 503 Service Unavailable",
		"sh: exit status 2: no order 417":    "sh: exit status 2: no order *",
		"dial 10.0.0.7:5432: timeout 1.5s.":  "dial *:*: timeout *.",
		"user 3f2b8c1e-77aa-4bde is missing": "user * is missing",
		"KeyError: 'größe'\r\n  at line 7":   "KeyError: 'größe'",
		"contacts: 503 Service Unavailable":  "contacts: 503 Service Unavailable",
		"dial db:443: 1234 ms":               "dial db:*: * ms",
		"a\x00b":                             "a b",
		"x" + strings.Repeat("ü", 200):       "x" + strings.Repeat("ü", 99),
	} {
		if got := Of(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
