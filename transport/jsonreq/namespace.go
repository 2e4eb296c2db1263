package jsonreq

import (
	"google.golang.org/protobuf/reflect/protoreflect"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
)

// A caller may put "namespace" into the body of every call about timers, although some requests have no such field.

// takesNamespace lists those requests. A schedule and a batch pass the namespace on to their timers. The others have no
// use for it, because a delivery's token names its own.
var takesNamespace = map[protoreflect.Name]bool{
	"ScheduleRequest":      true,
	"ScheduleBatchRequest": true,
	"CancelBatchRequest":   true,
	"AckRequest":           true,
	"NackRequest":          true,
	"ExtendLeaseRequest":   true,
}

// liftNamespace moves the namespace from the text into the notes. Its name has been read, from start on.
func (n *normalizer) liftNamespace(start int, isFirst bool) {
	value := n.skipValue()
	n.notes.hasNamespace = true
	switch {
	case n.err != nil, string(value) == "null":
	case len(value) > 0 && value[0] == '"', wholeNumber.Match(value):
		n.notes.namespace = unquote(value)
	default:
		n.err = invalid("namespace", shown(value), "a text in quotes")
	}
	switch {
	case !isFirst:
		n.splice(start-len(","), n.pos, "")
	case n.peek() == ',':
		n.splice(start, n.pos+len(","), "")
	default:
		n.splice(start, n.pos, "")
	}
}

// passNamespace gives the namespace of a body to the timers in it.
func passNamespace(namespace string, request any) error {
	if namespace == "" {
		return nil
	}
	var places []*string
	addTimer := func(r *carillonv1.ScheduleRequest) {
		if r.GetTimer() != nil {
			places = append(places, &r.Timer.Namespace)
		}
	}
	switch r := request.(type) {
	case *carillonv1.ScheduleRequest:
		addTimer(r)
	case *carillonv1.ScheduleBatchRequest:
		for _, item := range r.Items {
			addTimer(item)
		}
	case *carillonv1.CancelBatchRequest:
		for _, item := range r.Items {
			places = append(places, &item.Namespace)
		}
	}
	for _, place := range places {
		if *place != "" && *place != namespace {
			return invalid("namespace", input.Quote(*place), "the namespace of the whole body, "+input.Quote(namespace))
		}
		*place = namespace
	}
	return nil
}
