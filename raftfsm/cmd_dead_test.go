package raftfsm

import (
	"fmt"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// The dead letters of a recurring timer that always fails grew until the quota refused all new timers. It keeps the
// newest, also after a restore; letters of other timers stay, and so do all below the feature level.
func TestDeadLettersOfARecurringTimerAreBounded(t *testing.T) {
	t.Parallel()
	const runs = MaxRunLetters + 5
	for _, c := range []struct {
		name    string
		level   uint32
		overlap uint32
		letter  func(run int) *logv1.Dead
		want    int
	}{
		{"its own runs", 4, 1, func(int) *logv1.Dead { return &logv1.Dead{Id: "job", Child: true} }, MaxRunLetters},
		{"level 3", 3, 1, func(int) *logv1.Dead { return &logv1.Dead{Id: "job", Child: true} }, runs},
		{"children", 4, overlapAllow, func(i int) *logv1.Dead { return &logv1.Dead{Id: fmt.Sprint("{job}@", i)} }, MaxRunLetters},
		{"similar IDs", 4, 1, func(i int) *logv1.Dead { return &logv1.Dead{Id: fmt.Sprint("{job}@", i)} }, runs},
		{"one ID again and again", 4, 1, func(int) *logv1.Dead { return &logv1.Dead{Id: "job"} }, runs},
	} {
		r := newReplica(t, Options{})
		first := begin(1, 1000)
		first.Level = c.level
		r.apply(first)
		r.apply(&logv1.Entry{Epoch: 1, ClockMs: 1000, Commands: []*Command{schedule("job", 5000)}})
		for run := range runs {
			if run == runs-2 {
				job := r.f.s.find("default", "job")
				plain := r.f.s.edit(&job)
				plain.extra = &logv1.Extra{}
				r.f.machine.put(&job, plain)
				r = r.restored()
			}
			job := r.f.s.find("default", "job")
			e := r.f.s.edit(&job)
			e.extra.Repeat = &logv1.Repeat{EveryMs: 1000, Overlap: c.overlap}
			r.f.machine.put(&job, e)
			letter := c.letter(run)
			parent := r.f.s.edit(new(r.f.s.find("default", "job")))
			r.f.machine.addDeadLetter(&target{namespace: "default", id: letter.Id}, parent, &logv1.Event{}, deadAttempts, letter.Child)
		}
		if got := r.f.Stats().Dead; got != c.want {
			t.Errorf("%s: %d dead letters, want %d", c.name, got, c.want)
		}
	}
}
