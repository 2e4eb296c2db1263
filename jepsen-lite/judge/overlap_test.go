package judge

import "testing"

// A deposed leader may dispatch until its lease ends. That excuses nothing else.
func TestJudgeOverlappingLeaders(t *testing.T) {
	t.Parallel()
	scheduled := at(Schedule, 0, 5, due(100))
	successor := Event{Kind: Lead, Start: 90 * ms, End: 90 * ms, Epoch: 2}
	bySuccessor := delivered(100, 100, 2, nil)
	byDeposed := func(out int64) Event { return delivered(100, out, 1, nil) }
	cancel := func(text string) Event { return at(Cancel, 110, 115, answer(text)) }
	second := func(e *Event) { e.Attempt = 2 }
	runJudgeCases(t, map[string]judgeCase{
		"a lower token within the lease": {events: []Event{scheduled, bySuccessor, byDeposed(500)}},
		"a lower token after the lease": {
			events: []Event{scheduled, bySuccessor, delivered(100, 400, 2, second), byDeposed(501)},
			want:   "401 ms after epoch 2",
		},
		"a lower token that arrives late": {
			events: []Event{scheduled, delivered(100, 100, 1, func(e *Event) { e.Start = 9000 * ms }), delivered(100, 200, 2, nil)},
		},
		"a lower token of the same leader": {
			events: []Event{scheduled, delivered(100, 100, 1, second), delivered(100, 101, 1, nil)},
			want:   "fence did not grow",
		},
		"a token twice, around another": {
			events: []Event{scheduled, byDeposed(100), delivered(100, 110, 2, nil), byDeposed(120)},
			want:   "fence did not grow",
		},
		"a successor that goes back to an earlier attempt": {
			events: []Event{scheduled, delivered(100, 100, 1, second), delivered(100, 200, 2, nil)},
			want:   "fence did not grow",
		},
		"after FIRING, within the lease": {events: []Event{scheduled, successor, cancel("firing"), byDeposed(490)}},
		"after FIRED, within the lease":  {events: []Event{scheduled, successor, bySuccessor, cancel("fired"), byDeposed(490)}},
		"after FIRING and the lease":     {[]Event{scheduled, successor, cancel("firing"), byDeposed(491)}, "after FIRING"},
		"after FIRING, by the successor": {[]Event{scheduled, successor, cancel("firing"), delivered(100, 120, 2, nil)}, "after FIRING"},
		"after FIRING, by the leader that answered": {
			events: []Event{scheduled, cancel("firing"), byDeposed(120), {Kind: Lead, Start: 200 * ms, End: 200 * ms, Epoch: 2}},
			want:   "after FIRING",
		},
		"after CANCELLED, within the lease": {[]Event{scheduled, successor, cancel("cancelled"), byDeposed(120)}, "after CANCELLED"},
	})
}
