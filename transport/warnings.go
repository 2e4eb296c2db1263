package transport

import (
	"fmt"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/shard/recur"
)

// This file finds what is valid in a request and probably not meant. Refusing it would break callers who do mean it, so it goes
// into the warnings of the answer.

// warnings collects texts, and passes over empty ones.
type warnings []string

func (w *warnings) add(text string) {
	if text != "" {
		*w = append(*w, text)
	}
}

// timerWarnings are those of a timer that was accepted. For most timers it allocates nothing.
func (s *Server) timerWarnings(t *carillonv1.Timer) (w warnings) {
	w.add(NameWarning("id", t.Id))
	w.add(NameWarning("queue", t.GetQueue()))
	w.add(NameWarning("key", t.Key))
	w.add(s.delayWarning(t.GetDelay()))
	if t.Local != "" {
		_, name, _ := input.Local(t.Local)
		if zone, err := s.config.Zones.Zone(name); err == nil {
			w.add(zone.Warning())
		}
	}
	if t.Repeat != nil {
		w = append(w, repeatWarnings(t.Repeat, namespaceOf(t.Namespace), s.limits().in(t.Namespace))...)
	}
	return w
}

// NameWarning says that a name begins or ends with a character that nobody sees; empty if it does not.
func NameWarning(field, name string) string {
	trimmed := strings.TrimFunc(name, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' })
	if len(trimmed) == len(name) {
		return ""
	}
	return fmt.Sprintf("%s %s begins or ends with white space, so it is not the same as %s", field, show(name), show(trimmed))
}

// delayWarning is about an instant in Unix seconds that was given as a delay.
func (s *Server) delayWarning(delay *durationpb.Duration) string {
	const year = 365 * 24 * 3600
	seconds := delay.GetSeconds()
	if seconds < 1e9 || seconds < s.config.Now().Unix()-year {
		return ""
	}
	return fmt.Sprintf("the delay is %d years; if %d is the Unix time %s, give it as the due time (at)",
		seconds/year, seconds, time.Unix(seconds, 0).UTC().Format(time.RFC3339))
}

// repeatWarnings are those of a repeat that was checked.
func repeatWarnings(r *carillonv1.Repeat, namespace string, l limits) (w warnings) {
	if rule, err := readRule(r, l.Zones); err == nil {
		w.add(recur.DialectWarning(recur.Dialect(r.Dialect), r.GetCron()))
		w.add(rule.Warning())
		w.add(rule.Zone().Warning())
	}
	if r.Except == "" || l.Calendar == nil {
		return w
	}
	_, calendars, _ := recur.ParseExcept(r.Except) // it was checked
	for _, name := range calendars {
		w.add(l.Calendar(namespace, name).RunOutWarning(name, l.now))
	}
	return w
}

// addWarnings appends to the warnings of an answer, if its message has that field.
func addWarnings(answer proto.Message, texts []string) {
	if len(texts) == 0 {
		return
	}
	message := answer.ProtoReflect()
	if field := message.Descriptor().Fields().ByName("warnings"); field != nil {
		list := message.Mutable(field).List()
		for _, text := range texts {
			list.Append(protoreflect.ValueOfString(text))
		}
	}
}
