package timercmd

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// target returns the timer's queue, or the scheme and host of its webhook.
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

// shortRule summarises a recurrence rule. It is empty for a one-off timer.
func shortRule(r client.Repeat) string {
	switch {
	case r.Cron != "":
		return render.Safe(r.Cron + " " + cmp.Or(r.Zone, "UTC"))
	case r.Period != "":
		return render.Safe("every " + r.Period + " " + cmp.Or(r.Zone, "UTC"))
	case r.Every != 0 && r.FixedDelay:
		return render.Duration(r.Every) + " after ack"
	case r.Every != 0:
		return "every " + render.Duration(r.Every)
	}
	return ""
}

// ruleText describes a recurrence rule in full, except for the policies that have their default.
func ruleText(r client.Repeat) string {
	text := shortRule(r)
	if text == "" {
		return ""
	}
	for _, part := range []struct{ name, value string }{
		{"except", render.Safe(r.Except)},
		{"from", render.Timestamp(r.Start)},
		{"until", render.Timestamp(r.End)},
		{"misfire", misfireText(r)},
		{"overlap", overlapText(r)},
	} {
		if part.value != "" {
			text += ", " + part.name + " " + part.value
		}
	}
	if r.MaxCount > 0 {
		text += ", " + render.Plural(int(r.MaxCount), "time")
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
		parts = append(parts, "at most "+render.Duration(r.MaxLateness)+" late")
	}
	return strings.Join(parts, " ")
}

func overlapText(r client.Repeat) string {
	if r.Overlap == client.OverlapOne || r.Overlap == client.OverlapAllow {
		return r.Overlap.String()
	}
	return ""
}

// firedText counts the runs that have fired. It is empty for a one-off timer.
func firedText(t client.TimerStatus) string {
	if t.Fired == 0 && t.DeadRuns == 0 && t.Repeat == (client.Repeat{}) {
		return ""
	}
	if t.DeadRuns > 0 && t.Repeat.Overlap != client.OverlapAllow {
		return fmt.Sprint(t.Fired, ", not counting dead runs")
	}
	return fmt.Sprint(t.Fired)
}

// deadRunsText counts the runs that became dead letters. It is empty if there are none.
func deadRunsText(t client.TimerStatus) string {
	if t.DeadRuns == 0 {
		return ""
	}
	return fmt.Sprint(t.DeadRuns)
}

// dueRow shows the due time. A frozen timer has none until it is resumed.
func dueRow(t client.TimerStatus, now time.Time) render.Row {
	if t.Frozen {
		return render.Row{Name: "due", Value: render.Duration(t.TimeLeft) + " after resume"}
	}
	return render.Row{Name: "due", Value: render.TimestampFrom(t.Due, now)}
}

// skippedText counts the skipped runs by reason. It is empty if there are none.
func skippedText(k client.Skipped) string {
	var parts []string
	for _, c := range []struct {
		n   int64
		why string
	}{{k.Overlap, "overlap"}, {k.Misfire, "misfire none"}, {k.Merged, "merged into a later run"}, {k.Late, "too late"}} {
		if c.n > 0 {
			parts = append(parts, fmt.Sprintf("%d (%s)", c.n, c.why))
		}
	}
	return strings.Join(parts, ", ")
}

// retryText describes a retry policy.
func retryText(r client.RetryPolicy) string {
	if r == (client.RetryPolicy{}) {
		return ""
	}
	text := fmt.Sprintf("lease %s, back-off %s to %s, times %g",
		render.Duration(r.Lease), render.Duration(r.InitialBackoff), render.Duration(r.MaxBackoff), r.Multiplier)
	if r.MaxAttempts > 0 {
		text += ", at most " + render.Plural(int(r.MaxAttempts), "attempt")
	}
	return text
}

// nextRow shows the time of the next delivery, if that differs from the due time.
func nextRow(t client.TimerStatus, now time.Time) render.Row {
	switch {
	case t.State == client.Pending && !t.NextDue.Equal(t.Due):
		return render.Row{Name: "next attempt", Value: render.TimestampFrom(t.NextDue, now)}
	case t.Frozen:
		return render.Row{Name: "time left", Value: render.Duration(t.TimeLeft) + " (frozen)"}
	}
	return render.Row{}
}

// localDue is the due time in the timer's zone. It is empty if that is UTC.
func localDue(t client.TimerStatus) string {
	if strings.HasSuffix(t.LocalDue, "Z") {
		return ""
	}
	return t.LocalDue
}

func timerRows(t client.TimerStatus, now time.Time) []render.Row {
	var guarantee, priority, keepRuns string
	if t.AtMostOnce {
		guarantee = "at most once"
	}
	if t.Priority != 0 {
		priority = fmt.Sprint(t.Priority)
	}
	if t.KeepRuns != 0 {
		keepRuns = fmt.Sprint(t.KeepRuns)
	}
	rows := []render.Row{
		{Name: "id", Value: render.Safe(t.ID)},
		{Name: "namespace", Value: t.Namespace},
		{Name: "state", Value: stateText(t)},
		dueRow(t, now),
		{Name: "local", Value: cmp.Or(render.Safe(t.Local), localDue(t))},
		{Name: "at the latest", Value: render.TimestampFrom(t.Bound, now)},
		nextRow(t, now),
		{Name: "repeat", Value: ruleText(t.Repeat)},
		{Name: "fired", Value: firedText(t)},
		{Name: "dead runs", Value: deadRunsText(t)},
		{Name: "skipped", Value: skippedText(t.Skipped)},
		{Name: "queue", Value: render.Safe(t.Queue)},
		{Name: "webhook", Value: render.Safe(t.Webhook)},
		{Name: "payload", Value: render.PayloadPreview(t.Payload)},
		{Name: "content type", Value: render.Safe(t.ContentType)},
		{Name: "headers", Value: render.Pairs(t.Headers)},
		{Name: "labels", Value: render.Pairs(t.Labels)},
		{Name: "window", Value: render.OptionalDuration(t.Window)},
		{Name: "expires", Value: render.TimestampFrom(t.Expiry, now)},
		{Name: "guarantee", Value: guarantee},
		{Name: "priority", Value: priority},
		{Name: "key", Value: render.Safe(t.Key)},
		{Name: "retry", Value: retryText(t.Retry)},
		{Name: "keep runs", Value: keepRuns},
		{Name: "succeed within", Value: render.OptionalDuration(t.SucceedWithin)},
		{Name: "notify", Value: render.Safe(t.Notify)},
		failedAttemptsRow(t),
		{Name: "last error", Value: render.Safe(t.LastError)},
	}
	return slices.Concat(rows, healthRows(t, now), []render.Row{
		{Name: "created", Value: render.TimestampFrom(t.Created, now)},
		{Name: "finished", Value: render.TimestampFrom(t.Finished, now)},
		{Name: "revision", Value: fmt.Sprint(t.Revision)},
		{Name: "shard", Value: fmt.Sprint(t.Shard)},
	})
}
