package raftfsm

import (
	"cmp"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// PassedDeadline is a timer none of whose runs has succeeded in time, and which is not missed yet.
type PassedDeadline struct {
	// ID is that of the timer with the deadline.
	ID string
	// Run is the timer that has to succeed: the timer itself, or the run that it has made a timer of its own.
	Run Status

	namespace string
	deadline  deadline
	// due is the due time that waits for a success, and health that of the timer.
	due    int64
	health *logv1.Health
	// sent is true if an at-most-once run has had no answer.
	sent bool
	// ledSince is when the present leader's epoch began.
	ledSince int64
}

// passedDeadlines is FSM.PassedDeadlines.
func (rd *reader) passedDeadlines(most int) []PassedDeadline {
	if !rd.leader.leads() || rd.s.ownership.Closed {
		return nil
	}
	var passed []PassedDeadline
	for namespace, deadlines := range rd.s.deadlines {
		now := rd.leader.nowIn(namespace)
		deadlines.eachUntil(now, func(slot uint32) bool {
			r := rd.s.table.at(slot)
			if at, open := rd.leader.missedAt(&r); open && at <= now && len(passed) < most {
				passed = append(passed, rd.passedDeadline(slot, &r))
			}
			return len(passed) < most
		})
	}
	return passed
}

func (rd *reader) passedDeadline(slot uint32, r *record) PassedDeadline {
	d, _ := rd.s.deadlineOf(r)
	status := rd.statusOf(slot, r)
	timer := status.Record
	p := PassedDeadline{
		ID:        timer.ID,
		Run:       status,
		namespace: TenantOf(timer.Namespace),
		sent:      timer.Extra.Sent.GetRevision() > timer.Extra.Sent.GetAnswered(),
		deadline:  d,
		due:       cmp.Or(timer.Extra.Health.GetAwaitedMs(), timer.Due),
		health:    timer.Extra.Health,
	}
	if rd.leader.o.TestClock == nil {
		p.ledSince = rd.s.epochClock
	}
	if timer.Extra.Repeat.GetOverlap() != overlapAllow {
		return p
	}
	// A run's ID has its time by the rule, which lies before its place in the window.
	tick, ok := p.due, true
	if window := timer.Extra.WindowMs; window > 0 && rd.leader.o.Rules != nil {
		tick, ok = rd.leader.o.Rules.Next(timer.Extra.Repeat, p.due-window-1)
	}
	if id, refused := childID(timer.ID, tick); ok && refused == nil {
		if run := rd.s.find(timer.Namespace, id); run.found {
			p.Run = rd.statusOf(run.slot, &run.record)
		}
	}
	return p
}

// Miss returns the command that makes the timer missed. waits says what keeps Run from its consumers; empty if nothing
// does.
func (p PassedDeadline) Miss(waits string) *Command {
	return &Command{Kind: &logv1.Command_Miss{Miss: &logv1.Miss{
		Namespace: p.namespace,
		Id:        p.ID,
		SinceMs:   p.deadline.since,
		Reason:    p.reason(waits),
	}}}
}

// reason says all that is known of why no run has succeeded.
func (p PassedDeadline) reason(waits string) string {
	var causes []string
	if p.ledSince > p.deadline.at {
		causes = append(causes, "its shard had no leader when the deadline passed")
	}
	switch {
	case waits != "":
		causes = append(causes, waits)
	case p.sent:
		causes = append(causes, "the run was sent at most once, and no answer has come")
	case p.Run.State == Firing:
		causes = append(causes, "a consumer has the run and has not answered yet")
	case p.Run.State == Paused:
		causes = append(causes, "the run is paused")
	}
	if p.health.GetLastFailureMs() >= p.due && p.health.GetFailuresInARow() > 0 {
		causes = append(causes, failuresText(p.health))
	}
	switch {
	case len(causes) > 0:
		return strings.Join(causes, "; ")
	case p.Run.Record.Extra.GetRepeat().GetSkipped().GetLastMs() >= p.due:
		return "nobody took the run in time, and it was skipped"
	}
	return "no consumer has acked the run"
}
