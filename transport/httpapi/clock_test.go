package httpapi

import (
	"slices"
	"testing"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/convert"
)

// All items of a batch counted from the test clock of the first one.
func TestRelativeTimesCountFromTheClockOfTheirNamespace(t *testing.T) {
	t.Parallel()
	seconds := map[string]int64{"default": 1000, "a": 2000, "b": 3000}
	env := convert.Env{Config: &convert.Config{TestClock: func(namespace string) int64 { return 1000 * seconds[namespace] }}}
	var batch carillonv1.ScheduleBatchRequest
	_, err := decodeRequest([]byte(`{"items": [
		{"timer": {"namespace": "b", "expiry": "1s"}},
		{"timer": {"expiry": "2s"}},
		{"timer": {"namespace": "a", "expiry": "3s"}},
		{"timer": {"namespace": "b", "expiry": "4s"}}
	]}`), &batch, env)
	if err != nil {
		t.Fatal(err)
	}
	var one carillonv1.ScheduleRequest
	if _, err := decodeRequest([]byte(`{"timer": {"expiry": "5s", "namespace": "a"}}`), &one, env); err != nil {
		t.Fatal(err)
	}
	var list carillonv1.ListFinishedRequest
	if _, err := decodeRequest([]byte(`{"finishedFrom": "-6s", "namespace": "b"}`), &list, env); err != nil {
		t.Fatal(err)
	}
	var got []int64
	for _, item := range append(batch.Items, &one) {
		got = append(got, item.Timer.Expiry.GetSeconds())
	}
	got = append(got, list.FinishedFrom.GetSeconds())
	if want := []int64{3001, 1002, 2003, 3004, 2005, 2994}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
