package workload

import (
	"testing"

	"github.com/carillon-timers/carillon/client"
)

// Each rule of Notices can fail.
func TestJudgeSchedule(t *testing.T) {
	t.Parallel()
	failing, recovered := client.Notice{Kind: client.NoticeFailing}, client.Notice{Kind: client.NoticeRecovered}
	missed := client.Notice{Kind: client.NoticeMissed, Reason: "no worker is connected"}
	sixth := client.Run{Outcome: client.RunSucceeded, Attempts: 6, Note: "done"}
	skipped := client.Run{Outcome: client.RunSkipped}
	for name, c := range map[string]struct {
		kind    string
		notices []client.Notice
		run     client.Run
		green   bool
	}{
		"flaky":         {flaky, []client.Notice{failing, recovered}, sixth, true},
		"failing twice": {flaky, []client.Notice{failing, failing, recovered}, sixth, false},
		"never failing": {flaky, []client.Notice{recovered}, sixth, false},
		"attempts are lost": {
			flaky,
			[]client.Notice{failing, recovered},
			client.Run{Outcome: client.RunSucceeded, Note: "done"},
			false,
		},
		"abandoned":              {abandoned, []client.Notice{missed, recovered}, sixth, true},
		"missed without a cause": {abandoned, []client.Notice{{Kind: client.NoticeMissed}, recovered}, sixth, false},
		"holiday":                {onHoliday, nil, skipped, true},
		"missed on a holiday":    {onHoliday, []client.Notice{missed}, skipped, false},
		"fired on a holiday":     {onHoliday, nil, sixth, false},
	} {
		if err := judgeSchedule(c.kind, c.notices, []client.Run{c.run}); (err == nil) != c.green {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
