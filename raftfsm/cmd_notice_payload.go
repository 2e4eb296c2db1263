package raftfsm

import (
	"fmt"
	"strconv"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// The payload of a notice is replicated state: all replicas must write the same bytes for an entry, in every later
// version too. So a change here needs a feature level, and the JSON is not left to a library whose escapes may change.

// noticeContent is what a notice tells.
type noticeContent struct {
	kind  NoticeKind
	timer monitored
	run   *logv1.Run
	at    int64
	// replaces is the ID of the notice that was withdrawn for this one; empty if none was.
	replaces string
}

// payload is a JSON object. Fields without a value are left out.
func (n noticeContent) payload() []byte {
	timer, health := n.timer, n.timer.health
	var o jsonObject
	o.text("kind", n.kind.String())
	o.text("text", n.sentence())
	o.text("namespace", timer.target.namespace)
	o.text("id", timer.target.id)
	o.text("queue", PublicQueue(timer.profile.queue)) // of a webhook the origin, which has no credentials
	o.instant("at", n.at)
	o.instant("due", n.run.DueMs)
	o.number("attempts", int64(n.run.Attempts))
	o.number("failures_in_a_row", health.FailuresInARow)
	o.instant("last_success", health.LastSuccessMs)
	if health.FailuresInARow > 0 {
		o.text("error", health.LastFailureError)
	}
	if n.kind == NoticeMissed {
		o.text("reason", health.Missed.Reason)
	}
	o.text("replaces", n.replaces)
	return append(o, '}')
}

// sentence is the notice for people. Chat services show the field that has it.
func (n noticeContent) sentence() string {
	health := n.timer.health
	name := "Timer " + n.timer.target.id
	if namespace := n.timer.target.namespace; namespace != DefaultNamespace {
		name += " in namespace " + namespace
	}
	switch n.kind {
	case NoticeFailing:
		return name + " is failing. " + failuresText(health)
	case NoticeDead:
		return name + " has left a dead letter. " + failuresText(health)
	case NoticeMissed:
		return name + " has missed its run of " + instantText(n.run.DueMs) + ": " + health.Missed.Reason
	}
	return name + " has recovered."
}

func instantText(millis int64) string {
	return time.UnixMilli(millis).UTC().Format("2006-01-02T15:04:05.000Z")
}

// jsonObject is an object that lacks its closing brace.
type jsonObject []byte

func (o *jsonObject) name(name string) {
	separator := `,"`
	if len(*o) == 0 {
		separator = `{"`
	}
	*o = append(*o, separator+name+`":`...)
}

func (o *jsonObject) number(name string, n int64) {
	o.name(name)
	*o = strconv.AppendInt(*o, n, 10)
}

func (o *jsonObject) instant(name string, millis int64) {
	if millis != 0 {
		o.text(name, instantText(millis))
	}
}

// text writes a value that is valid UTF-8.
func (o *jsonObject) text(name, value string) {
	if value == "" {
		return
	}
	o.name(name)
	*o = append(*o, '"')
	for _, c := range []byte(value) {
		switch {
		case c == '"' || c == '\\':
			*o = append(*o, '\\', c)
		case c < ' ':
			*o = fmt.Appendf(*o, `\u%04x`, c)
		default:
			*o = append(*o, c)
		}
	}
	*o = append(*o, '"')
}
