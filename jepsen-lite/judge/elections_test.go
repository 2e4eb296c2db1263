package judge

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func led(start int64, shard int, planned bool) Event {
	return Event{Kind: Lead, Start: start * ms, End: start * ms, Shard: shard, Planned: planned}
}

// A fault may cost each shard one election. Leadership transfers do not count, nor what happens while the machine stands still.
func TestJudgeElections(t *testing.T) {
	t.Parallel()
	strikes := []Event{{Kind: Strike, Start: 100 * ms}, {Kind: Strike, Start: 200 * ms}}
	for name, c := range map[string]struct {
		events     []Event
		violations int
	}{
		"one for each fault and shard": {
			events: []Event{
				led(50, 1, false),
				led(60, 1, false),
				led(110, 1, false),
				led(120, 2, false),
				led(210, 1, false),
			},
			violations: 0,
		},
		"two after one fault":           {[]Event{led(110, 1, false), led(120, 1, false)}, 1},
		"two after the last fault":      {[]Event{led(210, 1, false), led(990, 1, false)}, 1},
		"one and a leadership transfer": {[]Event{led(110, 1, false), led(120, 1, true)}, 0},
		"two, and a stall":              {[]Event{led(110, 1, false), led(120, 1, false), {Kind: Stall, Start: 90 * ms, End: 105 * ms}}, 0},
		"two, and a stall later":        {[]Event{led(110, 1, false), led(120, 1, false), {Kind: Stall, Start: 205 * ms, End: 210 * ms}}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if r := Judge(append(slices.Clone(strikes), c.events...)); len(r.Violations) != c.violations {
				t.Errorf("%d violations, want %d: %v", len(r.Violations), c.violations, r.Violations)
			}
		})
	}
}

func TestLeads(t *testing.T) {
	t.Parallel()
	logs := []string{`time=2026-01-02T03:04:05.006Z level=INFO msg="group: leads" self=n1 shard=3 epoch=2
time=2026-01-02T03:04:06.000Z level=INFO msg="group: leads no more" self=n1 shard=3 epoch=2
time=2026-01-02T03:04:06.001Z level=INFO msg="group: leadership handed over" self=n1 shard=3 epoch=2 to=n2
time=2026-01-02T03:04:09.000Z level=INFO msg="leadership acquired" self=n1 shard=3 epoch=6
`, `time=2026-01-02T03:04:06.009Z level=INFO msg="group: leads" self=n2 shard=3 epoch=3
time=2026-01-02T03:04:09.000Z level=INFO msg="leadership acquired" self=n2 shard=4 epoch=2
time=2026-01-02T03:04:10.000Z level=INFO msg="leadership ended" self=n2 shard=4 epoch=2
time=2026-01-02T03:04:10.001Z level=INFO msg="leadership transferred" self=n2 shard=4 epoch=2 to=n1
`, `time=2026-01-02T03:04:10.004Z level=INFO msg="leadership acquired" self=n1 shard=4 epoch=3
`}
	leads, err := Leads(logs...)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, l := range leads {
		line := l.String()
		if l.Planned {
			line += fmt.Sprintf(", transferred in %v", time.Duration(l.End-l.Start))
		}
		got = append(got, line[len("15:04:05.000 "):])
	}
	want := []string{
		"n1 leads shard 3 under epoch 2, 0 terms without a leader before it",
		"n2 leads shard 3 under epoch 3, 0 terms without a leader before it, transferred in 9ms",
		"n1 leads shard 3 under epoch 6, 2 terms without a leader before it",
		"n2 leads shard 4 under epoch 2, 0 terms without a leader before it",
		"n1 leads shard 4 under epoch 3, 0 terms without a leader before it, transferred in 4ms",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if _, err := Leads(); err == nil {
		t.Error("logs that tell nothing are no error")
	}
}
