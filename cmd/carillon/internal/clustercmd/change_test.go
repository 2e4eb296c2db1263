package clustercmd

import (
	"context"
	"io"
	"strings"
	"testing"
)

func TestOnlyYesConfirms(t *testing.T) {
	t.Parallel()
	for typed, want := range map[string]bool{"y\n": true, " YES \r\n": true, "\ny\n": false, "no\n": false, "": false} {
		if got := answersYes(t.Context(), strings.NewReader(typed)); got != want {
			t.Errorf("%q: got %v, want %v", typed, got, want)
		}
	}
	silent, keyboard := io.Pipe()
	defer keyboard.Close()
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	if answersYes(interrupted, silent) {
		t.Error("Ctrl-C has confirmed")
	}
}
