package jsonreq

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/shard/recur"
)

// maxCauseBytes is how much of an error of protobuf is repeated. Such an error can quote the whole body.
const maxCauseBytes = 512

// Decode decodes the JSON of a request. The warnings are about how it was written. Nil zones are the embedded ones.
func Decode(body []byte, request any, clock input.Clock, zones *recur.Zones) ([]string, error) {
	message, ok := request.(proto.Message)
	if !ok {
		return nil, fmt.Errorf("decode JSON: %T is not a protobuf message", request)
	}
	descriptor := message.ProtoReflect().Descriptor()
	expected := "a " + string(descriptor.Name()) + " in protobuf's JSON"
	// A request without fields needs no body. A generated client has a map for it, and sends an unset one as null.
	if descriptor.Fields().Len() == 0 && (len(body) == 0 || string(bytes.TrimSpace(body)) == "null") {
		return nil, nil
	}
	if len(body) == 0 {
		return nil, invalid("body", "(empty)", expected+", at least {}")
	}
	normalized, notes, err := normalize(body, descriptor, clock)
	if err != nil {
		return nil, err
	}
	if err := protojson.Unmarshal(normalized, message); err != nil {
		broken := syntaxError(body)
		if broken == nil && notes.unknownField != nil {
			return nil, notes.unknownField
		}
		if broken != nil {
			err = broken // which has its position in the original body
		} else if wrong := blame(normalized, descriptor, clock); wrong != nil {
			return nil, wrong
		}
		cause := err.Error()
		expected += ": " + strings.ToValidUTF8(cause[:min(len(cause), maxCauseBytes)], "")
		return nil, invalid("body", "JSON of "+input.ByteCount(len(body)), expected)
	}
	if err := passNamespace(notes.namespace, request); err != nil {
		return nil, err
	}
	switch r := request.(type) {
	case *carillonv1.ScheduleRequest:
		notes.anchor("", "timer.", r.GetTimer().GetRepeat(), zones)
	case *carillonv1.PreviewRequest:
		notes.anchor("", "", r.Repeat, zones)
	case *carillonv1.ScheduleBatchRequest:
		for i, item := range r.Items {
			if repeat := item.GetTimer().GetRepeat(); repeat != nil {
				notes.anchor(fmt.Sprintf("items[%d]: ", i), fmt.Sprintf("items[%d].timer.", i), repeat, zones)
			}
		}
	}
	return notes.warnings, nil
}

// unknownFieldError refuses a field that a message does not have. It says where the field belongs if one of the message's
// own messages has it, and otherwise which fields there are.
func unknownFieldError(message protoreflect.MessageDescriptor, name string) error {
	value := "with the unknown field " + input.Quote(name)
	var names []string
	for i := range message.Fields().Len() {
		field := message.Fields().Get(i)
		inner := field.Message()
		isObject := inner != nil && !field.IsMap() && inner.ParentFile().Package() != "google.protobuf"
		if isObject && inner.Fields().ByJSONName(Camel(name)) != nil {
			return invalid("body", value, fmt.Sprintf("it inside %q", field.JSONName()))
		}
		names = append(names, field.JSONName())
	}
	if len(names) == 0 {
		return invalid("body", value, "no fields in "+string(message.Name()))
	}
	return invalid("body", value, fmt.Sprintf("a field of %s: %s", message.Name(), strings.Join(names, ", ")))
}

// syntaxError says where a text stops being JSON; nil if it is JSON.
func syntaxError(text []byte) error {
	if len(bytes.TrimSpace(text)) == 0 {
		return nil
	}
	var raw json.RawMessage
	return input.JSONError(text, 0, json.Unmarshal(text, &raw))
}

// jsonNotes is what the JSON of a request says beyond what its message can hold.
type jsonNotes struct {
	warnings []string
	// unknownField is the error about the first field that its message does not have.
	unknownField error
	// namespace is that of a body whose message has no field for it; hasNamespace says that it has been read.
	namespace    string
	hasNamespace bool
	// written has the timestamps that name a zone or an offset, or are a date alone, by their path: "timer.repeat.start".
	written map[string]input.Written
}

// anchor gives a recurring rule the zone and the local start that its timestamps were written with. path leads to the
// message that holds the rule, and label begins each warning.
func (n *jsonNotes) anchor(label, path string, r *carillonv1.Repeat, zones *recur.Zones) {
	if r == nil {
		return
	}
	warn := func(text string) {
		if text != "" {
			n.warnings = append(n.warnings, label+text)
		}
	}
	warn(recur.EndWarning(n.written[path+"repeat.end"]))
	if r.LocalStart != "" {
		return
	}
	start := n.written[path+"repeat.start"]
	if r.Start == nil {
		start = n.written[path+"due"]
	}
	anchored := zones.Anchor(recur.Anchor{
		Start:  start,
		Zone:   r.Zone,
		Period: r.GetPeriod() != "",
		Cron:   r.GetCron() != "",
		Except: r.Except != "",
	})
	r.Zone = anchored.Zone
	r.LocalStart = anchored.LocalStart
	warn(anchored.Warning)
}
