package main

import (
	"cmp"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// spanOf shows a time, nothing for 0.
func spanOf(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return spanText(d)
}

// target is where a timer goes.
func target(t client.Timer) string {
	if t.Webhook == "" {
		return t.Queue
	}
	u, err := url.Parse(t.Webhook)
	if err != nil {
		return t.Webhook
	}
	return u.Scheme + "://" + u.Host
}

// shortRepeat says in a few words when a timer repeats; nothing if it does not.
func shortRepeat(r client.Repeat) string {
	switch {
	case r.Cron != "":
		return shown(r.Cron + " " + cmp.Or(r.Zone, "UTC"))
	case r.Period != "":
		return shown("every " + r.Period + " " + cmp.Or(r.Zone, "UTC"))
	case r.Every != 0 && r.FixedDelay:
		return spanText(r.Every) + " after ack"
	case r.Every != 0:
		return "every " + spanText(r.Every)
	}
	return ""
}

// repeatText says all of a repeat but how often it has fired; policies that are the default are left out.
func repeatText(r client.Repeat) string {
	text := shortRepeat(r)
	if text == "" {
		return ""
	}
	for _, part := range []struct{ name, value string }{
		{"except", shown(r.Except)}, {"from", stamp(r.Start)}, {"until", stamp(r.End)}, {"misfire", misfireText(r)}, {"overlap", overlapText(r)},
	} {
		if part.value != "" {
			text += ", " + part.name + " " + part.value
		}
	}
	if r.MaxCount > 0 {
		text += fmt.Sprintf(", %d times", r.MaxCount)
	}
	return text
}

func misfireText(r client.Repeat) string {
	var parts []string
	switch r.Misfire {
	case client.MisfireNone:
		parts = append(parts, "none")
	case client.MisfireAll:
		parts = append(parts, fmt.Sprintf("all (newest %d)", max(1, r.MaxCatchUp)))
	}
	if r.MaxLateness > 0 {
		if len(parts) == 0 {
			parts = append(parts, "one")
		}
		parts = append(parts, "at most "+spanText(r.MaxLateness)+" late")
	}
	return strings.Join(parts, " ")
}

func overlapText(r client.Repeat) string {
	if r.Overlap == client.OverlapOne || r.Overlap == client.OverlapAllow {
		return r.Overlap.String()
	}
	return ""
}

// firedText counts the due times of a repeat that were fired; nothing if it is none.
func firedText(t client.TimerStatus) string {
	if t.Fired == 0 && t.DeadRuns == 0 && t.Repeat == (client.Repeat{}) {
		return ""
	}
	return fmt.Sprint(t.Fired)
}

// deadRunsText counts the runs of a repeat that ended as dead letters; nothing if there are none.
func deadRunsText(t client.TimerStatus) string {
	if t.DeadRuns == 0 {
		return ""
	}
	return fmt.Sprint(t.DeadRuns)
}

// dueRow says when a timer is due. A frozen timer has no instant until it is resumed.
func dueRow(t client.TimerStatus, now time.Time) row {
	if t.Frozen {
		return row{"due", spanText(t.TimeLeft) + " after resume"}
	}
	return row{"due", when(t.Due, now)}
}

// skippedText counts the due times that were not fired, by the reason; nothing if there are none.
func skippedText(k client.Skipped) string {
	var parts []string
	for _, c := range []struct {
		n   int64
		why string
	}{{k.Overlap, "overlap"}, {k.Misfire, "misfire none"}, {k.Merged, "another fired for them"}, {k.Late, "too late"}} {
		if c.n > 0 {
			parts = append(parts, fmt.Sprintf("%d (%s)", c.n, c.why))
		}
	}
	return strings.Join(parts, ", ")
}

// retryText says how a delivery is tried again.
func retryText(r client.RetryPolicy) string {
	if r == (client.RetryPolicy{}) {
		return ""
	}
	text := fmt.Sprintf("lease %s, back-off %s to %s, times %g", spanText(r.Lease), spanText(r.InitialBackoff), spanText(r.MaxBackoff), r.Multiplier)
	if r.MaxAttempts > 0 {
		text += fmt.Sprintf(", at most %d attempts", r.MaxAttempts)
	}
	return text
}

// nextRow says when a delivery comes, if that is not at the due time.
func nextRow(t client.TimerStatus, now time.Time) row {
	switch {
	case t.State == client.Pending && !t.NextDue.Equal(t.Due):
		return row{"next attempt", when(t.NextDue, now)}
	case t.Frozen:
		return row{"time left", spanText(t.TimeLeft) + " (frozen)"}
	}
	return row{}
}

// localDue is the due time by the clock of the timer's zone; nothing if that shows UTC.
func localDue(t client.TimerStatus) string {
	if strings.HasSuffix(t.LocalDue, "Z") {
		return ""
	}
	return t.LocalDue
}

func timerRows(t client.TimerStatus, now time.Time) []row {
	guarantee, priority := "", ""
	if t.AtMostOnce {
		guarantee = "at most once"
	}
	if t.Priority != 0 {
		priority = fmt.Sprint(t.Priority)
	}
	return []row{
		{"id", shown(t.ID)},
		{"namespace", t.Namespace},
		{"state", t.State.String()},
		dueRow(t, now),
		{"local", cmp.Or(shown(t.Local), localDue(t))},
		{"at the latest", when(t.Bound, now)},
		nextRow(t, now),
		{"repeat", repeatText(t.Repeat)},
		{"fired", firedText(t)},
		{"dead runs", deadRunsText(t)},
		{"skipped", skippedText(t.Skipped)},
		{"queue", shown(t.Queue)},
		{"webhook", shown(t.Webhook)},
		{"payload", shownPayload(t.Payload)},
		{"content type", shown(t.ContentType)},
		{"headers", pairs(t.Headers)},
		{"labels", pairs(t.Labels)},
		{"window", spanOf(t.Window)},
		{"expires", when(t.Expiry, now)},
		{"guarantee", guarantee},
		{"priority", priority},
		{"key", shown(t.Key)},
		{"retry", retryText(t.Retry)},
		{"failed attempts", fmt.Sprint(t.Attempt)},
		{"last error", shown(t.LastError)},
		{"created", when(t.Created, now)},
		{"revision", fmt.Sprint(t.Revision)},
		{"shard", fmt.Sprint(t.Shard)},
	}
}
