package client_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// The fake node refuses the fields of an export, as that of a release does.
func TestExportFromAnOlderNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "n1")
		cl := c.client(t)
		want := slices.Sorted(slices.Values(ids("a", 1500)))
		timers := []client.Timer{{ID: "b", Queue: "q", After: time.Hour}}
		for _, id := range want {
			timers = append(timers, client.Timer{ID: id, Queue: "q", After: time.Hour})
		}
		if _, err := cl.ScheduleBatch(t.Context(), timers); err != nil {
			t.Fatal(err)
		}
		var got []string
		err := cl.Export(t.Context(), "a", func(page []client.TimerStatus) error {
			for _, timer := range page {
				got = append(got, timer.ID)
			}
			return nil
		})
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("got %d of %d timers, %v", len(got), len(want), err)
		}

		c.took()
		full := errors.New("disk full")
		err = cl.Export(t.Context(), "", func([]client.TimerStatus) error { return full })
		if pages := len(c.took()); !errors.Is(err, full) || pages != 2 {
			t.Errorf("got %v after %d calls, want %v after the refusal and one page", err, pages, full)
		}
	})
}
