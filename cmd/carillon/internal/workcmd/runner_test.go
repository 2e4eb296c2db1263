package workcmd

import (
	"strings"
	"testing"
)

// The last line is the same however the output is cut into writes.
func TestLastLine(t *testing.T) {
	t.Parallel()
	for output, want := range map[string]string{
		"":                                     "",
		"one\ntwo":                             "two",
		"one\r\n  two \r\n\n \t\n":             "two",
		"10%\r50%\r100%\n":                     "100%",
		"x" + strings.Repeat("ü", 300) + "\n":  "x" + strings.Repeat("ü", 99),
		strings.Repeat("long", 300) + "\nok\n": "ok",
	} {
		var whole, bytewise lastLine
		_, _ = whole.Write([]byte(output))
		for _, c := range []byte(output) {
			_, _ = bytewise.Write([]byte{c})
		}
		if whole.String() != want || bytewise.String() != want {
			t.Errorf("%.20q: got %q and %q, want %q", output, whole.String(), bytewise.String(), want)
		}
	}
}
