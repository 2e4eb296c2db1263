package main

import (
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

// A fault is a bar until it is healed, a late timer a dot, a lost one a story; what a timer is called stays text.
func TestPage(t *testing.T) {
	t.Parallel()
	const second = int64(time.Second)
	events := []judge.Event{
		{Kind: judge.Schedule, ID: "<lost>", Outcome: judge.OK, Due: 2000},
		{Kind: judge.Schedule, ID: "late", Outcome: judge.OK, Due: 2000},
		{Kind: judge.Strike, Start: second, Answer: "kill n1"},
		{Kind: judge.Deliver, ID: "late", Start: 3 * second, Due: 2000, HandedOut: 3000},
		{Kind: judge.Fault, Start: 4 * second, Answer: "start n1"},
	}
	var b strings.Builder
	if err := pageTemplate.Execute(&b, newPage(Options{}, judge.Judge(events), events, time.Unix(0, 0), time.Unix(9, 0))); err != nil {
		t.Fatal(err)
	}
	wants := []string{
		`<rect x="100" width="300"`, `d="M200 100h0"`, `P3 at least once<td class="broken">broken: 1`,
		"&lt;lost&gt; was accepted and never delivered",
	}
	for _, want := range wants {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %s in\n%s", want, &b)
		}
	}
}
