package convert

import (
	"fmt"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/recur"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// Some requests are valid but probably not what was meant. Refusing them would break the callers that do mean them, so
// the response carries a warning.

// Warnings collects the warnings of a response.
type Warnings []string

// Add appends a warning, unless it is empty.
func (w *Warnings) Add(text string) {
	if text != "" {
		*w = append(*w, text)
	}
}

// resultWarnings are the texts of what a shard can warn of.
var resultWarnings = map[raftfsm.Warning]string{
	raftfsm.WarnFiresAfterwards: "the present run has not ended; one extra run follows it",
	raftfsm.WarnDueAlready:      "a run is due already and waits for a consumer; it stands for the extra run",
	raftfsm.WarnExcepted:        "the run is on an excepted day and is dropped; the due time is that of the next run",
	raftfsm.WarnExceptedLast:    "the run is on an excepted day and will not fire; no run follows it",
}

// ResultWarnings returns the warnings of a shard about a command that it has applied.
func ResultWarnings(r raftfsm.Result) Warnings {
	if r.Warning == 0 {
		return nil
	}
	return Warnings{resultWarnings[r.Warning]}
}

// timerWarnings returns the warnings about an accepted timer. For most timers it allocates nothing.
func timerWarnings(t *carillonv1.Timer, env Env) Warnings {
	var w Warnings
	w.Add(NameWarning("id", t.Id))
	w.Add(NameWarning("queue", t.GetQueue()))
	w.Add(NameWarning("key", t.Key))
	w.Add(NameWarning("notify", t.Notify))
	if t.Notify != "" && t.Notify == t.GetQueue() {
		w.Add("notify names the timer's own queue: its workers get the notices, and nobody does while they are gone")
	}
	w.Add(DelayWarning(t.GetDelay(), env.Now))
	w.Add(TimerPastWarning(t, env.In(t.Namespace).Now))
	if t.Local != "" {
		if zone := ZoneOf(t, env.Zones); zone != nil {
			w.Add(zone.Warning())
		}
	}
	if t.Repeat != nil {
		w = append(w, recurrenceWarnings(t.Repeat, Namespace(t.Namespace), env.In(t.Namespace))...)
	}
	return w
}

// NameWarning warns of a name that begins or ends with an invisible character. It is empty for other names.
func NameWarning(field, name string) string {
	const byteOrderMark, zeroWidthSpace = '\ufeff', '\u200b'
	trimmed := strings.TrimFunc(name, func(r rune) bool {
		return unicode.IsSpace(r) || r == byteOrderMark || r == zeroWidthSpace
	})
	if len(trimmed) == len(name) {
		return ""
	}
	return fmt.Sprintf("%s %s begins or ends with white space, so it is not the same as %s",
		field, apierr.Quote(name), apierr.Quote(trimmed))
}

// DelayWarning warns of a delay that looks like a timestamp in Unix seconds. It is empty for other delays.
func DelayWarning(delay *durationpb.Duration, now time.Time) string {
	const year = 365 * 24 * 3600
	seconds := delay.GetSeconds()
	if seconds < 1e9 || seconds < now.Unix()-year {
		return ""
	}
	return fmt.Sprintf("the delay is %d years; if %d is the Unix time %s, give it as the due time (at)",
		seconds/year, seconds, time.Unix(seconds, 0).UTC().Format(time.RFC3339))
}

// recurrenceWarnings returns the warnings about a Repeat that parseRecurrence has accepted.
func recurrenceWarnings(r *carillonv1.Repeat, namespace string, env Env) Warnings {
	var w Warnings
	if rule, err := parseRule(r, env.Zones); err == nil {
		w.Add(recur.DialectWarning(recur.Dialect(r.Dialect), r.GetCron()))
		w.Add(rule.Warning())
		w.Add(rule.Zone().Warning())
	}
	if r.Except == "" || env.Calendar == nil {
		return w
	}
	_, calendars, _ := recur.ParseExcept(r.Except) // parseRecurrence has reported the error
	for _, name := range calendars {
		w.Add(env.Calendar(namespace, name).RunOutWarning(name, env.Now))
	}
	return w
}

// FinishedWarnings says why a list of finished timers is likely to be empty. hasRetention is about its namespace.
func FinishedWarnings(r *carillonv1.ListFinishedRequest, hasRetention bool, now time.Time) Warnings {
	const clockSlack = time.Second // a caller may mean "from now on" by a clock that is a little ahead
	var w Warnings
	if !hasRetention {
		w.Add("this namespace has no retention, so it does not list the timers that finish; " +
			"set --retention with carillon namespace create or update")
	}
	if r.FinishedFrom != nil && r.FinishedFrom.AsTime().After(now.Add(clockSlack)) {
		w.Add("the list starts in the future, at " + formatTimestamp(r.FinishedFrom) + "; twelve hours ago is written -12h")
	}
	return w
}

// AddWarnings appends to the warnings of a response, if its message has that field.
func AddWarnings(resp proto.Message, warnings []string) {
	if len(warnings) == 0 {
		return
	}
	message := resp.ProtoReflect()
	field := message.Descriptor().Fields().ByName("warnings")
	if field == nil {
		return
	}
	list := message.Mutable(field).List()
	for _, text := range warnings {
		list.Append(protoreflect.ValueOfString(text))
	}
}
