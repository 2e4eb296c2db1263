package input

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// Patterns once ran over megabytes, which took most of a second. Each text here would be valid if it were shorter.
func TestAnOverlongTimeIsRefusedUnread(t *testing.T) {
	t.Parallel()
	zeros := strings.Repeat("0", maxTimeBytes)
	for _, form := range []string{"#5", "#5s", "PT#5M", "#1:00:00"} {
		if _, err := Span(strings.Replace(form, "#", "0", 1)); err != nil {
			t.Errorf("%s: %v", form, err)
		}
		long := strings.Replace(form, "#", zeros, 1)
		_, spanErr := Span(long)
		_, _, instantErr := Clock{Now: time.Unix(0, 0)}.Instant(long)
		if !errors.Is(spanErr, ErrSpan) || !errors.Is(instantErr, ErrInstant) {
			t.Errorf("%s: as a duration %v, as an instant %v", form, spanErr, instantErr)
		}
	}
}

func TestOnlyLinesOfAnEncoderAreJoined(t *testing.T) {
	t.Parallel()
	for form, valid := range map[string]bool{
		"#\n": true, "#\r\n#\r\n": true, "#\nAQID": true, "#\n#\nAQID\n": true,
		"AQID\n": false, "#\nAQID\n#": false, "#\n\n": false, "#\r#\n": false, "#\nAQID\r": false,
	} {
		if _, err := Bytes(strings.ReplaceAll(form, "#", strings.Repeat("AQID", 15))); (err == nil) != valid {
			t.Errorf("%q: got %v, want it valid: %v", form, err, valid)
		}
	}
}
