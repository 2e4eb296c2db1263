package outbox

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// outage is how much older these tests make the rows, as if the relay had been down.
const outage = 10 * time.Minute

func (s *site) ageRows() {
	s.t.Helper()
	s.exec("UPDATE carillon.outbox SET created_at = created_at - $1::interval", outage)
}

// relayAndWork starts a worker of the queue "due" and a relay. When the outbox is empty and so many deliveries have come,
// it returns their due times by ID.
func (s *site) relayAndWork(deliveries int) map[string][]time.Time {
	s.t.Helper()
	c := s.dial(s.name)
	var mu sync.Mutex
	delivered := map[string][]time.Time{}
	ctx, stop := context.WithCancel(s.t.Context())
	defer stop()
	worked := make(chan error, 1)
	go func() {
		worked <- c.Work(ctx, "due", func(_ context.Context, d client.Delivery) error {
			mu.Lock()
			defer mu.Unlock()
			delivered[d.ID] = append(delivered[d.ID], d.Due)
			deliveries--
			return nil
		}, client.WorkOptions{})
	}()
	s.startRelay()
	s.awaitEmpty()
	poller.Until(s.t, "the timers are delivered", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return deliveries <= 0
	})
	stop()
	<-worked
	if refusals := s.texts("SELECT message FROM carillon.refusals"); len(refusals) > 0 {
		s.t.Errorf("refused: %q", refusals)
	}
	return delivered
}

func TestTimesCountFromTheRow(t *testing.T) {
	s := newSharedSite(t)
	writtenAt := time.Now().Add(-outage)
	s.exec(`SELECT carillon.schedule('in', '{"in":"30m","queue":"q"}');
		SELECT carillon.schedule('at', '{"at":"30m","queue":"q"}');
		SELECT carillon.touch('touch', '{"in":"30m","queue":"q"}');
		SELECT carillon.touch('moved', '{"in":"1m","queue":"due"}'), carillon.touch('moved', '{"in":"30m","queue":"due"}');
		SELECT carillon.schedule('every', '{"every":"30m","queue":"due"}');
		SELECT carillon.schedule('too-late', '{"every":"29m","in":"1m","repeat":{"maxLateness":"1m"},"queue":"due"}');
		SELECT carillon.schedule('none', '{"every":"29m","in":"1m","repeat":{"misfire":"none"},"queue":"due"}');
		SELECT carillon.schedule('expired', '{"in":"1m","expires":"2m","queue":"due"}');

		SELECT carillon.schedule('overdue', '{"in":"1m","queue":"due"}');
		SELECT carillon.schedule('start', '{"every":"29m","start":"1m","queue":"due"}');
		SELECT carillon.schedule('apply', '{"every":"29m","start":"1m","queue":"due","ifExists":"apply"}');
		SELECT carillon.schedule('anchor', '{"every":"29m","in":"1m","queue":"due"}');
		SELECT carillon.schedule('all', '{"every":"1m","end":"3m","repeat":{"misfire":"all","maxCatchUp":9},"queue":"due"}');
		SELECT carillon.schedule('cron', '{"cron":"* * * * *","start":"0s","end":"1m","queue":"due"}')`)
	s.ageRows()
	delivered := s.relayAndWork(8)

	expect := func(id string, due time.Time, want time.Duration) {
		t.Helper()
		if after := due.Sub(writtenAt); after < want || after > want+maxLateness {
			t.Errorf("%s is due %v after its row, want %v", id, after, want)
		}
	}
	want := []string{"all", "anchor", "apply", "cron", "overdue", "start"}
	if got := slices.Sorted(maps.Keys(delivered)); !slices.Equal(got, want) || len(delivered["all"]) != 3 {
		t.Fatalf("got the deliveries %v, want those of %q", delivered, want)
	}
	for _, id := range []string{"all", "anchor", "apply", "overdue", "start"} {
		expect(id, delivered[id][0], time.Minute)
	}
	var timers map[string]client.TimerStatus
	poller.Until(t, "the runs that came too late are skipped", func() bool {
		timers = s.timers(s.name)
		return timers["too-late"].Due.After(time.Now()) && timers["none"].Due.After(time.Now())
	})
	for _, id := range []string{"in", "at", "touch", "moved", "every", "too-late", "none", "start", "apply", "anchor"} {
		expect(id, timers[id].Due, 30*time.Minute)
	}
}

func TestATimerThatIsTakenBackNeverFires(t *testing.T) {
	s := newSharedSite(t)
	s.exec(`SELECT carillon.schedule('once', '{"in":"1m","queue":"due"}'), carillon.cancel('once');
		SELECT carillon.schedule('recurring', '{"every":"1h","in":"1m","queue":"due"}'), carillon.cancel('recurring');
		SELECT carillon.schedule('expires', '{"in":"1m","expires":"10m8s","queue":"due"}'), carillon.cancel('expires');
		SELECT carillon.schedule('kept', '{"in":"1m","queue":"due","ifExists":"keep"}') FROM generate_series(1, 20);
		SELECT carillon.cancel('kept');
		SELECT carillon.schedule('now' || n, '{"in":"0s","queue":"due"}'), carillon.cancel('now' || n)
		FROM generate_series(1, 20) n;
		SELECT carillon.schedule('moved' || n, '{"in":"0s","queue":"due"}'), carillon.schedule('moved' || n, ` + inAnHour + `)
		FROM generate_series(1, 20) n;
		SELECT carillon.schedule('replaced', '{"every":"1h","start":"1m","queue":"due"}');
		SELECT carillon.schedule('replaced', ` + inAnHour + `);
		SELECT carillon.schedule('again', ` + inAnHour + `), carillon.cancel('again');
		SELECT carillon.schedule('again', '{"in":"1m","queue":"due"}')`)
	s.ageRows()
	if delivered := s.relayAndWork(1); len(delivered) != 1 || len(delivered["again"]) != 1 {
		t.Errorf("got the deliveries %v, want only again", delivered)
	}
	if n := len(s.timers(s.name)); n != 21 {
		t.Errorf("got %d timers, want the 21 that were moved or replaced", n)
	}
}

func TestACancelPassesARowThatWaits(t *testing.T) {
	s := newSharedSite(t)
	_, err := s.dial(s.name).CreateNamespace(t.Context(), s.name, client.NamespaceSettings{MaxBytes: new(int64(2000))})
	must(t, err)
	s.startRelay()
	s.exec("SELECT carillon.schedule('x', " + inAnHour + ")")
	s.exec("SELECT carillon.schedule('x', $1)", `{"in":"1h","queue":"q","text":"`+strings.Repeat("x", 5000)+`"}`)
	poller.Until(t, "the second row waits", func() bool { return s.count("carillon.outbox WHERE last_error ~ 'limit'") == 1 })
	s.exec("SELECT carillon.cancel('x')")
	s.awaitEmpty()
	if timers := s.timers(s.name); len(timers) > 0 {
		t.Errorf("got %v", timers)
	}
}

// A relay that died may have sent the row before the cancel was committed.
func TestALateAttemptDoesNotUndoACancel(t *testing.T) {
	s := newSharedSite(t)
	s.exec("SELECT carillon.schedule('x', " + inAnHour + "), carillon.cancel('x')")
	requestID := s.texts("SELECT request_id::text FROM carillon.outbox ORDER BY seq")[0]
	s.startRelay()
	s.awaitEmpty()
	_, err := s.dial(s.name).Schedule(t.Context(), client.Timer{ID: "x", After: time.Hour, Queue: "q", RequestID: requestID})
	if timers := s.timers(s.name); len(timers) > 0 {
		t.Errorf("the late attempt got %v, and has made %v", err, timers)
	}
}
