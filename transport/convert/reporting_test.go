package convert

import (
	"strings"
	"testing"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// A URL without its scheme became a queue that nobody read.
func TestAMistypedNotifyIsRefused(t *testing.T) {
	t.Parallel()
	for notify, valid := range map[string]bool{
		"ops": true, "team/ops": true, "ops:pager": true, "billing.alerts": true, "ops@eu": true, "none": true,
		"None": false, "http:/example.com/x": false, "127.0.0.1:8080/notice": false, "localhost:8080": false,
		"hooks.example.com/in": false, "ops@example.com": false, "ops,dev": false,
	} {
		if _, err := NoticeTarget(notify, nil); (err == nil) != valid {
			t.Errorf("%q: got %v, want it valid: %v", notify, err, valid)
		}
	}
}

func TestAnApplyThatDeletesAHistoryWarns(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		keepRuns int32
		changes  string
		warns    bool
	}{
		{keepRuns: 0, changes: "payload, keep_runs", warns: true},
		{keepRuns: 5, changes: "keep_runs"},
		{keepRuns: 0, changes: "payload"},
	} {
		if got := historyWarning(&carillonv1.Timer{KeepRuns: c.keepRuns}, c.changes); (got != "") != c.warns {
			t.Errorf("%+v: the warning is %q", c, got)
		}
	}
}

// The pattern for mistakes once ran over megabytes, before their length was checked.
func TestALongNotifyIsRefusedForItsLength(t *testing.T) {
	t.Parallel()
	_, err := NoticeTarget(strings.Repeat("a", 3<<20)+",", nil)
	if want := "(3145729 bytes): expected at most 255 bytes"; err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %.300v, want it to end with %s", err, want)
	}
}

func TestTheErrorAboutANotifyURLShowsOnlyItsHost(t *testing.T) {
	t.Parallel()
	refuse := func(url string) (string, error) { return "", apierr.Invalid("webhook", url, "another host") }
	_, err := NoticeTarget("https://chat.example/services/secret", refuse)
	const want = `invalid notify "https://chat.example/CARILLON-REDACTED": expected another host`
	if err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
