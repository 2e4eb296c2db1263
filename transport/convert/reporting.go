package convert

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/redact"
)

// This file has the settings by which a client asks to know how a timer's runs go: keep_runs, succeed_within and notify.

// NoNotices is the value of notify that turns notices off.
const NoNotices = "none"

// mistypedNotify matches what would be a valid queue, but is hardly meant as one. Nobody would read the notices there,
// and nobody would learn of that.
var mistypedNotify = regexp.MustCompile(`(?i)^none$` +
	`|^https?:` + // a URL that lacks a slash
	`|^(localhost|[\w-]+(\.[\w-]+)+)(:\d+$|(:\d+)?/)` + // a URL that lacks its scheme
	`|^\S+@\S+\.\w+$` + // an e-mail address
	`|,`) // a list

// setReporting needs the ID and the rule of the Schedule.
func setReporting(s *logv1.Schedule, t *carillonv1.Timer, env Env) error {
	if t.KeepRuns == 0 && t.SucceedWithin == nil && t.Notify == "" {
		return nil
	}
	var first firstError
	first.check(CheckUpTo("keep_runs", t.KeepRuns, raftfsm.MaxKeepRuns))
	reporting := &logv1.Reporting{KeepRuns: uint32(t.KeepRuns)}
	reporting.SucceedWithinMs = first.millis(
		boundedMillis("succeed_within", t.SucceedWithin, 1, raftfsm.MaxAheadMillis, "1 ms to 100 years"))
	notify, err := NoticeTarget(t.Notify, env.CheckWebhookURL)
	first.check(err)
	reporting.Notify = notify
	extraOf(s).Reporting = reporting
	first.check(CheckNotifyingID(s))
	return first.err
}

// NoticeTarget checks a value of notify. It returns nil for the empty one. checkURL is Config.CheckWebhookURL.
func NoticeTarget(notify string, checkURL func(url string) (origin string, err error)) (*logv1.NoticeTarget, error) {
	const field = "notify"
	switch {
	case notify == "":
		return nil, nil
	case notify == NoNotices:
		return &logv1.NoticeTarget{}, nil
	case !strings.Contains(notify, "://"):
		return &logv1.NoticeTarget{Queue: notify}, checkNoticeQueue(field, notify)
	}
	queue, err := webhookQueue(notify, checkURL)
	if invalid, ok := errors.AsType[*shard.InvalidError](err); ok {
		invalid.Field = field
		invalid.Value = apierr.Quote(redact.URL(notify)) // errors end up in logs
	}
	return &logv1.NoticeTarget{Queue: queue, Webhook: notify}, err
}

func checkNoticeQueue(field, queue string) error {
	if err := CheckText(field, queue, raftfsm.MaxQueueBytes); err != nil {
		return err
	}
	if mistypedNotify.MatchString(queue) {
		expected := fmt.Sprintf("the name of one queue, a URL that begins with http:// or https://, or %q", NoNotices)
		return apierr.Invalid(field, apierr.Quote(queue), expected)
	}
	return nil
}

// PublicNotify is the inverse of NoticeTarget.
func PublicNotify(target *logv1.NoticeTarget) string {
	switch {
	case target == nil:
		return ""
	case target.Queue == "":
		return NoNotices
	case target.Webhook != "":
		return target.Webhook
	}
	return target.Queue
}

// CheckNotifyingID refuses a timer with notices whose ID cannot begin theirs.
func CheckNotifyingID(s *logv1.Schedule) error {
	if s.Extra.GetReporting().GetNotify().GetQueue() == "" || raftfsm.CanNotify(s) {
		return nil
	}
	problem := fmt.Sprintf("it has more than %d bytes (with overlap allow, the IDs of its runs count)", raftfsm.MaxNotifyingIDBytes)
	if carillonv1.HashTag(s.Id) == s.Id && strings.Contains(s.Id, "}") {
		problem = "it has braces that are no hash tag"
	}
	reason := fmt.Sprintf("the IDs of its notices cannot begin with it, because %s; choose another ID, or set notify to %q",
		problem, NoNotices)
	return apierr.InvalidBecause("id", apierr.Quote(s.Id), reason)
}

// historyWarning warns that an apply, which has changed some settings, deletes a history. It is empty if it does not.
func historyWarning(t *carillonv1.Timer, changes string) string {
	if t.KeepRuns != 0 || !slices.Contains(strings.Split(changes, ", "), "keep_runs") {
		return ""
	}
	return "the timer has kept its runs so far; an apply without keep_runs deletes that history"
}

func fillReporting(t *carillonv1.Timer, reporting *logv1.Reporting) {
	t.KeepRuns = int32(reporting.GetKeepRuns())
	t.Notify = PublicNotify(reporting.GetNotify())
	if within := reporting.GetSucceedWithinMs(); within != 0 {
		t.SucceedWithin = Duration(within)
	}
}

// CheckNotes checks that the notes of acks are none, or one for each.
func CheckNotes(field string, notes []string, acks int) error {
	if len(notes) != 0 && len(notes) != acks {
		return apierr.Invalid(field, fmt.Sprintf("%d items", len(notes)), fmt.Sprintf("none, or one for each of the %d acks", acks))
	}
	return nil
}

// AckCommand returns the command for the i-th of some acks, whose notes CheckNotes has accepted.
func AckCommand(token raftfsm.Token, notes []string, i int) *raftfsm.Command {
	cmd := token.Complete()
	if len(notes) > 0 {
		cmd.GetComplete().Note = apierr.Truncate(notes[i], raftfsm.MaxNoteBytes)
	}
	return cmd
}
