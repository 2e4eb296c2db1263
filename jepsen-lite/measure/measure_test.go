package measure

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

func TestQuantile(t *testing.T) {
	t.Parallel()
	var sorted []time.Duration
	for i := range 100 {
		sorted = append(sorted, time.Duration(i+1)*time.Millisecond)
	}
	for q, want := range map[float64]float64{0: 1, 0.5: 50, 0.99: 99, 0.991: 100, 1: 100} {
		if got := quantile(sorted, q); got != want {
			t.Errorf("quantile(%v) = %v, want %v", q, got, want)
		}
	}
	if got := quantile(nil, 0.5); got != 0 {
		t.Errorf("of nothing: %v", got)
	}
}

// Who is first at each instant is a tenth better here: that is not in the ratios.
func TestRatios(t *testing.T) {
	t.Parallel()
	got := ratios(&[2]column{
		{Rows: []Row{{"T9", "p50 / p99", "", []float64{1.1, 2, 1, 2, 1.1, 4, 1, 4}}}},
		{Rows: []Row{{"T9", "p50 / p99", "", []float64{1, 1, 1.1, 1, 1, 1, 1.1, 1}}}},
	}, 2)
	want := `| | | -binary | -against | ratio | lowest and highest |
|---|---|---:|---:|---:|---:|
| T9 | p50 / p99 | 1.05 / 3 | 1.05 / 1 | 1 / 3 | 1.00 to 1.00 / 2.00 to 4.00 |
`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestLoad(t *testing.T) {
	t.Parallel()
	l := load{3, 10, 95, time.Now().Add(time.Minute)}
	done, err := l.run(t.Context(), func(_ context.Context, first, n int64) error {
		if first+n > 95 {
			t.Errorf("%d numbers from %d", n, first)
		}
		return nil
	})
	if done != 95 || err != nil {
		t.Errorf("got %d, %v", done, err)
	}
	bad := errors.New("bad")
	if _, err := l.run(t.Context(), func(context.Context, int64, int64) error { return bad }); !errors.Is(err, bad) {
		t.Errorf("got %v", err)
	}
}

// fake delivers the first timer early and the second one twice, and loses the third one.
type fake struct{ timers chan Timer }

func (f *fake) Title() string                       { return "fake" }
func (f *fake) Start(context.Context, string) error { return nil }
func (f *fake) Servers() []*local.Process           { return nil }
func (f *fake) Stop()                               {}

func (f *fake) Schedule(_ context.Context, timers []Timer) error {
	for _, t := range timers {
		f.timers <- t
	}
	return nil
}

func (f *fake) Work(ctx context.Context, handle func(string)) error {
	for n := 0; ; n++ {
		select {
		case t := <-f.timers:
			if n > 0 && local.Pause(ctx, time.Until(t.Due)) != nil {
				return nil
			}
			if n != 2 {
				handle(t.ID)
			}
			if n == 1 {
				handle(t.ID)
			}
		case <-ctx.Done():
			return nil
		}
	}
}

func TestFire(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		notes := 0
		d := driver{System: &fake{make(chan Timer, 100)}, Options: &Options{}, note: func(string, ...any) { notes++ }}
		f, err := d.fire(t.Context(), "T9", 30, 100, nil)
		if err != nil || f.early != 1 || f.twice != 1 || f.lost != 1 || f.p50 != 0 || notes != 1 {
			t.Errorf("got %+v, %v, %d notes", f, err, notes)
		}
	})
}

// What is not counted is what comes from another load, or twice.
func TestLife(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := &fake{make(chan Timer, lifeOpen+fillCallers*fillBatch)}
		for range 3 {
			f.timers <- Timer{ID: "cmp-another--000000001"}
		}
		rows, err := (&driver{System: f, Options: &Options{duration: 2 * time.Second}}).life(t.Context())
		// All that may be on the way falls due each 100 ms.
		if want := lifeOpen / lifeAhead.Seconds(); err != nil || rows[0].Values[0] < want*0.9 || rows[0].Values[0] > want*1.3 {
			t.Errorf("got %v, %v, want about %v", rows, err, want)
		}
	})
}
