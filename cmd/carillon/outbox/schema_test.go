package outbox

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/carillon-timers/carillon/client"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/convert"
	"github.com/carillon-timers/carillon/transport/jsonreq"
)

// These tests keep the SQL checks from drifting away from the contract. Those in jepsen-lite/outbox run the SQL itself.

func TestTheSchemaKnowsEveryField(t *testing.T) {
	t.Parallel()
	sql, err := Schema("")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for name := range jsonreq.PutNames {
		names = append(names, name)
	}
	for prefix, message := range map[string]protoreflect.ProtoMessage{
		"": &carillonv1.Timer{}, "retry.": &carillonv1.RetryPolicy{}, "repeat.": &carillonv1.Repeat{},
	} {
		fields := message.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			names = append(names, prefix+fields.Get(i).JSONName())
		}
	}
	for _, name := range names {
		kind := knownFields()[name].Kind
		if !strings.Contains(sql, `    "`+name+`": {`) || kind != "any" && !strings.Contains(sql, "'"+kind+"'") {
			t.Errorf("the schema has no check for the field %s of the kind %q", name, kind)
		}
		if slices.Contains([]string{"duration", "integer", "number"}, kind) && knownFields()[name].Max == 0 {
			t.Errorf("the field %s has no bounds", name)
		}
	}
}

// serverError returns what the server says to a valid timer in which one path is set to a value.
func serverError(t *testing.T, path string, value any) error {
	t.Helper()
	values := map[string]any{"timer.id": "x", "timer.queue": "q", "timer.delay": "1h", "timer.retry.initialBackoff": "1ms"}
	if path == "maxWait" || path == "slack" {
		values["ifExists"] = "touch"
	} else {
		maps.Copy(values, map[string]any{"ifExists": "replace", "timer.repeat.every": "24h", "timer.repeat.misfire": "all"})
	}
	values[path] = value
	request := jsonreq.Object{}
	for path, value := range values {
		if err := request.Set(path, path, value); err != nil {
			t.Fatal(err)
		}
	}
	text, err := json.Marshal(request)
	if err != nil {
		t.Fatal(err)
	}
	decoded := &carillonv1.ScheduleRequest{}
	if _, err := jsonreq.Decode(text, decoded, input.Clock{}, nil); err != nil {
		return err
	}
	_, err = convert.ScheduleCommand(decoded, convert.Env{Config: &convert.Config{}, Now: noon})
	return err
}

func TestTheLimitsAreThoseOfTheServer(t *testing.T) {
	t.Parallel()
	if maxNameBytes != raftfsm.MaxIDBytes || maxAttributeBytes != raftfsm.MaxAttributeBytes ||
		bounds["timer.webhook"].max != raftfsm.MaxWebhookBytes {
		t.Error("the limit of the ID, the attributes or the webhook differs from the server's")
	}
	for _, f := range knownFields() {
		b, bounded := bounds[f.Path]
		if !bounded || f.Kind == "url" {
			continue
		}
		valueOf := func(n int64) any {
			switch f.Kind {
			case "text", "json":
				return strings.Repeat("x", int(n))
			case "duration":
				return fmt.Sprint(n, "ms")
			case "base64":
				return base64.StdEncoding.EncodeToString(make([]byte, n))
			}
			return n
		}
		valid := map[int64]bool{b.min: true, b.max: true}
		if b.min > 0 {
			valid[b.min-1] = false
		}
		if b.max < math.MaxInt64 {
			valid[b.max+1] = false
		}
		for n, want := range valid {
			if err := serverError(t, f.Path, valueOf(n)); (err == nil) != want {
				t.Errorf("%s at %d: valid in SQL is %v, but the server says %v", f.Path, n, want, err)
			}
		}
	}
	for _, namespace := range []string{"a-0", "A", "a_b", "a'b", strings.Repeat("a", 63), strings.Repeat("a", 64)} {
		_, err := Schema(namespace)
		if want := (client.Config{Addrs: []string{"a:1"}, Namespace: namespace}).Validate(); (err == nil) != (want == nil) {
			t.Errorf("namespace %q: got %v, but the SDK says %v", namespace, err, want)
		}
	}
}

func TestThePatternMatchesEveryDuration(t *testing.T) {
	t.Parallel()
	pattern := regexp.MustCompile(durationPattern())
	pieces := append(input.SpanUnits(),
		"1", "05", "1.5", ".", "-", "+", " ", ",", ":", "0:05:00", " day, ", " days ", "P", "PT", "T", "D", "H", "M", "S", "p")
	random := rand.New(rand.NewPCG(1, 2))
	valid := 0
	for range 100_000 {
		var text string
		for range 1 + random.IntN(5) {
			text += pieces[len(pieces)-1-random.IntN(1+random.IntN(len(pieces)))] + []string{"", "2"}[random.IntN(2)]
		}
		if _, err := input.Span(text); err == nil {
			valid++
			if !pattern.MatchString(text) {
				t.Fatalf("SQL refuses the duration %q", text)
			}
		}
	}
	if valid < 1000 {
		t.Errorf("only %d of the texts were durations", valid)
	}
}
