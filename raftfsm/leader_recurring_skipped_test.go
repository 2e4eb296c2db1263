package raftfsm

import (
	"testing"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Each due time of a recurring timer that is not fired is counted by its reason, in the timer and for the leader's metrics.
func TestSkippedDueTimes(t *testing.T) {
	for name, c := range map[string]struct {
		repeat *logv1.Repeat
		// out is for how long a delivery is out; if it is 0 nobody looks at the timer for 1,050 ms.
		out  int64
		want *logv1.Skipped
	}{
		"in time":                {&logv1.Repeat{}, 50, nil},
		"overlap":                {&logv1.Repeat{}, 350, &logv1.Skipped{Overlap: 3}},
		"overlap, one waits":     {&logv1.Repeat{Overlap: overlapOne}, 350, &logv1.Skipped{Overlap: 2}},
		"one for all":            {&logv1.Repeat{Misfire: misfireOne}, 0, &logv1.Skipped{Merged: 10}},
		"none":                   {&logv1.Repeat{Misfire: misfireNone, MaxLateMs: 20}, 0, &logv1.Skipped{Misfire: 11}},
		"the last four":          {&logv1.Repeat{Misfire: misfireAll, MaxCatchUp: 4}, 0, &logv1.Skipped{Merged: 7}},
		"no later than 250 ms":   {&logv1.Repeat{Misfire: misfireAll, MaxCatchUp: 9, MaxLateMs: 250}, 0, &logv1.Skipped{Late: 8}},
		"each a timer, the last": {&logv1.Repeat{Misfire: misfireOne, Overlap: overlapAllow}, 0, &logv1.Skipped{Merged: 10}},
	} {
		for level := range uint32(2) {
			skips := &Skips{}
			r := newReplica(t, Options{Rules: grid{}, Skips: skips})
			opening := begin(1, 10_000)
			opening.Level = level
			r.apply(opening)
			r.f.Lead(1)
			repeat := proto.Clone(c.repeat).(*logv1.Repeat)
			repeat.EveryMs, repeat.StartMs, repeat.TickMs = 100, 10_000, 10_000
			if repeat.Misfire == 0 {
				repeat.Misfire = misfireOne
			}
			repeat.Overlap = max(repeat.Overlap, overlapSkip)
			s := schedule("a", 10_000)
			s.GetSchedule().Extra = &logv1.Extra{Repeat: repeat}
			got := r.one(1, 10_000, s)
			if got.Code != OK {
				t.Fatalf("%s: %+v", name, got)
			}
			revision := got.Revision
			if c.out > 0 {
				r.dispatch(1, "a")
				got = r.one(1, 10_000+c.out, complete("a", revision, 0, 1))
			} else {
				command := &Command{
					Kind: &logv1.Command_Advance{
						Advance: &logv1.Advance{Namespace: "default", Id: "a", Revision: revision},
					},
				}
				got = r.one(1, 11_050, command)
			}
			status, _ := r.f.Get("default", "a")
			k := status.Record.Extra.Repeat.Skipped
			want := c.want
			if level == 0 {
				want = nil
			}
			if got.Code != OK ||
				k.GetOverlap() != want.GetOverlap() ||
				k.GetMisfire() != want.GetMisfire() ||
				k.GetMerged() != want.GetMerged() ||
				k.GetLate() != want.GetLate() {
				t.Errorf("%s, level %d: %v, skipped %v, want %v", name, level, got.Code, k, want)
			}
			n := skips.Overlap.Load() + skips.Misfire.Load() + skips.Merged.Load() + skips.Late.Load()
			if n != want.GetOverlap()+want.GetMisfire()+want.GetMerged()+want.GetLate() {
				t.Errorf("%s, level %d: the leader counts %d", name, level, n)
			}
			r.same(r.restored())
		}
	}
}
