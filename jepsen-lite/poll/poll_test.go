package poll

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestRetry(t *testing.T) {
	t.Parallel()
	first, later := errors.New("first"), errors.New("later")
	every := Every(time.Second)
	for name, c := range map[string]struct {
		poller Poller
		// results are those of the checks, and the last one repeats. Each check takes so long.
		results []error
		takes   time.Duration
		checks  int
		want    error
	}{
		"passes at once": {poller: every, results: []error{nil}, checks: 1},
		"passes later":   {poller: every, results: []error{first, later, nil}, checks: 3},
		"final error":    {poller: every, results: []error{first, Final(later)}, checks: 2, want: later},
		"limit":          {poller: every.For(3 * time.Second), results: []error{first, later}, checks: 3, want: later},
		"slow check": {
			poller: every.For(3 * time.Second), results: []error{first, nil}, takes: 5 * time.Second, checks: 1, want: first,
		},
		"slow, forgiven": {
			poller: every.For(3 * time.Second).AfterFirstCheck(), results: []error{first, nil}, takes: 5 * time.Second, checks: 2,
		},
		"ends in a check": {poller: every, results: []error{first, later}, takes: 40 * time.Second, checks: 2, want: first},
		"ends in a sleep": {poller: Every(time.Hour), results: []error{first, nil}, checks: 1, want: first},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			checks := 0
			err := c.poller.Retry(ctx, func() error {
				time.Sleep(c.takes)
				checks++
				return c.results[min(checks, len(c.results))-1]
			})
			if !errors.Is(err, c.want) || checks != c.checks {
				t.Errorf("%s: got %v after %d checks, want %v after %d", name, err, checks, c.want, c.checks)
			}
		})
	}
}

// failures is a T that records.
type failures []string

func (*failures) Helper() {}

func (f *failures) Fatalf(format string, args ...any) { *f = append(*f, fmt.Sprintf(format, args...)) }

func TestATestFailsOnlyIfTheWaitIsInVain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var got failures
		poller := Every(time.Second).For(time.Minute)
		poller.Until(&got, "it is true", func() bool { return true })
		poller.Until(&got, "pigs fly", func() bool { return false })
		poller.Eventually(&got, func() error { return nil })
		poller.Eventually(&got, func() error { return errors.New("no leader") })
		if want := (failures{"timed out after 1m0s, waiting until pigs fly", "no leader"}); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
