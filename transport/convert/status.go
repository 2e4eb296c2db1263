package convert

import (
	"strings"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/recur"
	"github.com/carillon-timers/carillon/transport/redact"
)

// This file turns what a shard stores of a timer into what clients see.

// localTimeLayout is followed by the name of the zone.
const localTimeLayout = "2006-01-02 15:04:05.999 "

// TimerStatus returns a timer as any reader may see it: without its credentials. A dead letter is shown as the timer
// that it was.
func TimerStatus(s raftfsm.Status, shard int) *carillonv1.TimerStatus {
	return TimerStatusFor(nil, s, shard)
}

// MaySchedule reports whether a caller may schedule a timer, which entitles it to the timer's credentials.
type MaySchedule func(namespace, id string) bool

// TimerStatusFor is TimerStatus, but with the credentials if the caller may schedule the timer. A nil caller may not.
// Every stored timer that becomes part of a response passes through here.
func TimerStatusFor(caller MaySchedule, s raftfsm.Status, shard int) *carillonv1.TimerStatus {
	if dead := s.Record.Extra.GetDead(); dead != nil {
		// A shard stores a dead letter under its key, in a namespace for dead letters.
		timer := *s.Record
		timer.Namespace = raftfsm.TenantOf(timer.Namespace)
		timer.ID = dead.Id
		s.Record = &timer
	}
	status := wholeStatus(s, shard)
	if caller == nil || !caller(s.Record.Namespace, s.Record.ID) {
		hideCredentials(status.Timer, s.Record)
	}
	return status
}

func hideCredentials(t *carillonv1.Timer, stored *raftfsm.Record) {
	fillTarget(t, stored.Queue, redact.Webhook(stored))
	t.Notify = redact.URL(t.Notify)
	for name := range t.Headers {
		if redact.Header(stored, name) {
			t.Headers[name] = redact.Marker
		}
	}
}

func wholeStatus(s raftfsm.Status, shard int) *carillonv1.TimerStatus {
	record := s.Record
	status := &carillonv1.TimerStatus{
		Timer: &carillonv1.Timer{
			Namespace:   record.Namespace,
			Id:          record.ID,
			When:        &carillonv1.Timer_Due{Due: Timestamp(record.Due)},
			Payload:     record.Payload,
			ContentType: record.ContentType,
			Headers:     pairMap(record.Headers),
			Labels:      pairMap(record.Labels),
			Guarantee:   carillonv1.Guarantee_GUARANTEE_AT_LEAST_ONCE,
		},
		State:     carillonv1.State(s.State),
		Revision:  int64(record.Revision),
		Attempt:   int32(record.Attempt),
		Created:   Timestamp(record.Created),
		LastError: record.LastError,
		Shard:     int32(shard),
		Fired:     s.Fired - s.DeadRuns,
		DeadRuns:  s.DeadRuns,
	}
	fillTarget(status.Timer, record.Queue, record.Extra.GetWebhook())
	if record.Extra != nil {
		fillExtra(status, record.Extra, record.Due)
	}
	fillHealth(status, s)
	if s.FinishedAt != 0 { // a finished timer has no next delivery
		status.Finished = Timestamp(s.FinishedAt)
		return status
	}
	status.Origin = runOrigin(record)
	if !record.Extra.GetPaused() {
		status.NextDue = Timestamp(record.NextDue)
	} else if record.Attempt > 0 && !record.Extra.GetFrozen() {
		status.RetryDue = Timestamp(record.NextDue)
	}
	if record.Attempt == 0 && record.Extra.GetRepeat().GetImportedBackoff() { // nothing else tells the next import of it
		status.RetryDue = Timestamp(record.NextDue)
	}
	status.Timer.Retry = &carillonv1.RetryPolicy{
		Lease:          Duration(record.Retry.Lease),
		InitialBackoff: Duration(record.Retry.InitialBackoff),
		MaxBackoff:     Duration(record.Retry.MaxBackoff),
		Multiplier:     record.Retry.Multiplier,
		MaxAttempts:    int32(record.Retry.MaxAttempts),
	}
	return status
}

// fillExtra adds the settings and the state that few timers have.
func fillExtra(status *carillonv1.TimerStatus, extra *logv1.Extra, dueMs int64) {
	t := status.Timer
	t.Priority = int32(extra.Priority)
	t.Key = extra.Key
	fillReporting(t, extra.Reporting)
	if extra.AtMostOnce {
		t.Guarantee = carillonv1.Guarantee_GUARANTEE_AT_MOST_ONCE
	}
	if local := extra.Local; local != nil && local.DueMs == dueMs { // else the timer was rescheduled since
		t.Local = time.UnixMilli(local.WallMs).UTC().Format(localTimeLayout) + local.Zone
	}
	if bound := extra.Touched.GetBoundMs(); bound != 0 {
		status.Bound = Timestamp(bound)
	}
	if extra.WindowMs != 0 {
		t.Window = Duration(extra.WindowMs)
	}
	if extra.ExpiryMs != 0 {
		t.Expiry = Timestamp(extra.ExpiryMs)
	}
	if extra.Paused && extra.Frozen {
		status.TimeLeft = Duration(max(extra.LeftMs, 0))
	}
	repeat := extra.Repeat
	if repeat == nil {
		return
	}
	t.Repeat = publicRepeat(repeat)
	if repeat.TickMs != dueMs {
		status.RuleDue = Timestamp(repeat.TickMs)
	}
	if skipped := repeat.Skipped; skipped != nil {
		status.Skipped = &carillonv1.Skipped{
			Overlap: skipped.Overlap,
			Misfire: skipped.Misfire,
			Merged:  skipped.Merged,
			Late:    skipped.Late,
		}
	}
}

// publicRepeat returns a stored rule as its client sent it, with the defaults written out.
func publicRepeat(stored *logv1.Repeat) *carillonv1.Repeat {
	repeat := &carillonv1.Repeat{
		Zone:       stored.Zone,
		FixedDelay: stored.FixedDelay,
		MaxCount:   stored.MaxCount,
		Except:     stored.Except,
		Misfire:    carillonv1.Misfire(stored.Misfire),
		MaxCatchUp: int32(stored.MaxCatchUp),
		Overlap:    carillonv1.Overlap(stored.Overlap),
	}
	switch {
	case stored.Cron != "":
		repeat.Rule = &carillonv1.Repeat_Cron{Cron: stored.Cron}
	case stored.Period != "":
		repeat.Rule = &carillonv1.Repeat_Period{Period: stored.Period}
	default:
		repeat.Rule = &carillonv1.Repeat_Every{Every: Duration(stored.EveryMs)}
	}
	if stored.StartMs != 0 {
		repeat.Start = Timestamp(stored.StartMs)
	}
	if stored.SkippedStartMs != 0 {
		repeat.LocalStart = input.LocalText(time.UnixMilli(stored.SkippedStartMs), stored.Zone)
	}
	if stored.HasEnd {
		repeat.End = Timestamp(stored.EndMs)
	}
	if stored.MaxLateMs != 0 {
		repeat.MaxLateness = Duration(stored.MaxLateMs)
	}
	return repeat
}

// ZoneOf returns the time zone that a timer follows. It is nil if the timer follows none, or one that this node does
// not know.
func ZoneOf(timer *carillonv1.Timer, zones *recur.Zones) *recur.Zone {
	var name string
	switch repeat := timer.Repeat; {
	case timer.Local != "":
		_, name, _ = input.Local(timer.Local)
	case repeat == nil:
		return nil
	case repeat.Except == "" && (repeat.GetEvery() != nil || strings.Contains(repeat.GetCron(), "@every")):
		return nil // a fixed interval needs a zone only to tell which days are excepted
	default:
		name = repeat.Zone
	}
	zone, _ := zones.Zone(name)
	return zone
}

// FillScheduleResponse writes the response about a timer that its shard has accepted, except for the shard's number.
func FillScheduleResponse(resp *carillonv1.ScheduleResponse, timer *carillonv1.Timer, r raftfsm.Result, env Env) {
	resp.Revision = int64(r.Revision)
	resp.Kept = r.Answer == raftfsm.AnswerKept
	resp.DeliveryUnderWay = DeliveryInFlight(r)
	if r.Answer >= raftfsm.AnswerMade { // the answers of a touch or an apply, in the order of the contract's effects
		resp.Effect = carillonv1.Effect_EFFECT_MADE + carillonv1.Effect(r.Answer-raftfsm.AnswerMade)
		resp.Changes = r.Detail
	}
	if r.Answer == raftfsm.AnswerEnded {
		return
	}
	resp.Due = Timestamp(r.Due)
	warnings := append(timerWarnings(timer, env), ResultWarnings(r)...)
	if r.Answer == raftfsm.AnswerChanged {
		warnings.Add(historyWarning(timer, r.Detail))
	}
	resp.Warnings = warnings
	if resp.Kept { // the zone and the end in the request are not those of the existing timer
		return
	}
	resp.End = timer.Repeat.GetEnd()
	if zone := ZoneOf(timer, env.Zones); zone != nil {
		resp.Zone = zone.Name()
		resp.Local = zone.Show(r.Due)
	}
}
