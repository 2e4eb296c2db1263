package calendars

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/apierr"
)

func TestACalendarIsStoredBeforeTimersAreRearmed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var service *Service
		var rearmedWith []string
		service = New(Deps{
			Metadata: metadatatest.Start(t, new(peerrpctest.Network).Node("n1"), metadatatest.State(1, "n1")),
			Rearm:    func(context.Context) { rearmedWith = service.Days("shop", "holidays").Texts() },
			TimeOf:   func(string) int64 { return time.Now().UnixMilli() },
		})
		days := []string{"2030-05-01"}
		if _, err := service.Put(t.Context(), &carillonv1.PutCalendarRequest{Namespace: "shop", Name: "holidays", Days: days}); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(rearmedWith, days) {
			t.Errorf("timers were re-armed with the days %v, want %v", rearmedWith, days)
		}
		for namespace, want := range map[string]int{"shop": 1, "blog": 0} {
			list, err := service.List(t.Context(), &carillonv1.ListCalendarsRequest{Namespace: namespace})
			if len(list.GetCalendars()) != want {
				t.Errorf("namespace %s: got %v and %v, want %d calendars", namespace, list, err, want)
			}
		}

		request := &carillonv1.DeleteCalendarRequest{Namespace: "shop", Name: "holidays"}
		deleted, err := service.Delete(t.Context(), request)
		if !slices.Equal(deleted.GetDays(), days) || len(rearmedWith) != 0 {
			t.Errorf("got %v and %v, and timers were re-armed with the days %v", deleted, err, rearmedWith)
		}
		if _, err := service.Delete(t.Context(), request); !apierr.IsInvalid(err) {
			t.Errorf("deleting it again: got %v", err)
		}
	})
}
