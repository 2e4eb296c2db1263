package timercmd

import (
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// A note of two lines looked as if it had one.
func TestFirstLineShowsThatMoreFollows(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"one": "one", "\none\n": "one", "one\r\ntwo": "one ..."} {
		if got := firstLine(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestLatestProblem(t *testing.T) {
	t.Parallel()
	missed := client.Missed{At: time.Unix(100, 0), Reason: "no worker"}
	for failedAt, want := range map[int64]string{99: "no worker", 101: "password expired"} {
		var timer client.TimerStatus
		timer.Failing, timer.Missed = true, missed
		timer.LastFailure, timer.LastFailureError = time.Unix(failedAt, 0), "password expired"
		if got := latestProblem(timer); got != want {
			t.Errorf("failed at %d: got %q, want %q", failedAt, got, want)
		}
	}
}
