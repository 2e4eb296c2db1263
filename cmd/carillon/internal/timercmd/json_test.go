package timercmd

import (
	"bytes"
	"flag"
	"os"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

var updateGolden = flag.Bool("update", false, "write testdata/json.txt")

// fullTimer has a value in each field.
func fullTimer() client.TimerStatus {
	at := func(s int) time.Time { return time.Date(2030, 1, 2, 3, 4, s, 5e6, time.UTC) }
	return client.TimerStatus{
		Timer: client.Timer{
			ID:          "a<b>&\u2028\"\x01",
			Due:         at(0),
			Queue:       "q",
			Webhook:     "https://x.example/h",
			Payload:     []byte("hi <you>"),
			ContentType: "text/plain",
			Headers:     map[string]string{"h": "<1>"},
			Labels:      map[string]string{"b": "2", "a": "1"},
			Repeat: client.Repeat{
				Every:       90 * time.Second,
				Cron:        "@daily",
				Zone:        "Europe/Berlin",
				FixedDelay:  true,
				Start:       at(1),
				End:         at(2),
				MaxCount:    3,
				Misfire:     client.MisfireAll,
				MaxCatchUp:  4,
				MaxLateness: time.Hour,
				Overlap:     client.OverlapOne,
			},
			Retry: client.RetryPolicy{
				Lease:          30 * time.Second,
				InitialBackoff: time.Second,
				MaxBackoff:     5 * time.Minute,
				Multiplier:     2.5,
				MaxAttempts:    6,
			},
			Window:     time.Minute,
			Expiry:     at(3),
			AtMostOnce: true,
			Priority:   7,
		},
		Namespace: "tenant",
		State:     client.Paused,
		Revision:  8,
		Attempt:   9,
		NextDue:   at(4),
		Created:   at(5),
		LastError: "no & no",
		Shard:     10,
		Fired:     11,
		TimeLeft:  12 * time.Millisecond,
		Skipped:   client.Skipped{Overlap: 1, Misfire: 2, Merged: 3, Late: 4},
	}
}

// TestJSON holds what -o json prints, to the letter: with a value in each field, and with none.
func TestJSON(t *testing.T) {
	var out bytes.Buffer
	now := time.Date(2030, 1, 2, 3, 4, 9, 0, time.UTC)
	s := &conn.Session{Format: render.FormatJSON, Out: &out, Errs: &out}
	try := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	full := fullTimer()
	binary := client.TimerStatus{
		Timer:   client.Timer{ID: "b", Due: now, Payload: []byte{0xff, 0}, Repeat: client.Repeat{Cron: "@hourly"}},
		State:   client.Pending,
		Skipped: client.Skipped{Late: 1},
	}
	printer := &listPrinter{w: &out, output: render.FormatJSON}
	for _, x := range []client.TimerStatus{full, binary, {}} {
		try(printer.print(x))
		try(printExplanation(&out, render.FormatJSON, client.Explanation{
			Timer:  x,
			Events: []client.Event{{}, {At: now, Kind: "acked", Node: "n1", Epoch: 3, Text: "<t>"}},
		}, now))
	}
	try(printer.end())
	try(printExplanation(&out, render.FormatJSON, client.Explanation{}, now))
	try(printLetters(s, []deadTimer{{}, {DeadLetter: client.DeadLetter{
		Key: "1-2", Reason: client.DeadRefused, LastError: "no", Attempts: 3, Died: now, Shard: 4,
	}, Timer: client.TimerStatus{Timer: full.Timer, Namespace: "tenant", Attempt: 3, Shard: 4}}}, now))
	try(printLetters(s, nil, now))
	try(printScheduled(s, client.Timer{ID: "a"}, client.Scheduled{}))
	try(printScheduled(s, client.Timer{ID: "a"}, client.Scheduled{
		Due:              now,
		Revision:         2,
		Kept:             true,
		Shard:            3,
		Local:            "l",
		Zone:             "z",
		DeliveryUnderWay: true,
		RequestID:        "r",
	}))
	try(printForecast(s, client.Forecast{}, 1, now))
	try(printForecast(s, client.Forecast{Start: now, Step: time.Minute, Series: []client.ForecastSeries{{}, {
		Namespace: "n", Queue: "q", Before: 1, Counts: []int64{2, 3}, After: 4, Paused: 5,
	}}}, 2, now))
	try(printPreview(&out, render.FormatJSON, client.Preview{}))
	try(printPreview(&out, render.FormatJSON, client.Preview{
		More:        true,
		Zone:        "UTC",
		ZoneVersion: "v",
		Times: []client.PreviewTime{{}, {
			Due: now, Local: "l", ZoneName: "CET", Notes: []string{"n"},
		}},
	}))
	const golden = "testdata/json.txt"
	if *updateGolden {
		try(os.WriteFile(golden, out.Bytes(), 0o644))
	}
	want, err := os.ReadFile(golden)
	try(err)
	if !bytes.Equal(out.Bytes(), want) {
		t.Errorf("printed\n%s\nwant\n%s", out.Bytes(), want)
	}
}
