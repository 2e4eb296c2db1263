package node

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// A timer's settings come whole to wherever the timer goes. The fields are those of carillon.v1.Timer, whatever they
// are: one that is added is set, and looked for, everywhere. A field whose value has to be another than fieldValue
// makes is named in fixedValues.
func TestEveryFieldOfATimer(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll(3)
		w := newFieldWalk(t, c)
		w.scheduled()
		w.delivered()
		w.childOfRepeat()
		w.restored()
	})
}

// fixedValues are those of fields that cannot have any value of their kind: they are unset, or the value is the one given here.
var fixedValues = map[protoreflect.FullName]any{
	"carillon.v1.Timer.id": nil, "carillon.v1.Timer.namespace": nil, // they name the timer
	"carillon.v1.Timer.due": nil, "carillon.v1.Timer.webhook": nil, // of each oneof the other is set
	"carillon.v1.Timer.text":  nil, // another way to give the payload
	"carillon.v1.Repeat.cron": nil, "carillon.v1.Repeat.fixed_delay": nil, "carillon.v1.Repeat.zone": "Europe/Berlin",
	"carillon.v1.Repeat.period":  nil,
	"carillon.v1.Repeat.except":  "2001-01-01",
	"carillon.v1.Timer.local":    nil,                                        // another way to give the due time
	"carillon.v1.Repeat.dialect": nil, "carillon.v1.Repeat.local_start": nil, // other ways to give cron and start
	"carillon.v1.Timer.keep_runs": int32(1), // a run that is a timer of its own keeps no more
}

func fillFields(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if value, fixed := fixedValues[f.FullName()]; !fixed {
			m.Set(f, fieldValue(m, f))
		} else if value != nil {
			m.Set(f, protoreflect.ValueOf(value))
		}
	}
}

// fieldValue is one that is not the default. Of instants, later fields have later ones.
func fieldValue(m protoreflect.Message, f protoreflect.FieldDescriptor) protoreflect.Value {
	v := m.NewField(f)
	switch {
	case f.IsMap():
		v.Map().Set(protoreflect.ValueOf("key").MapKey(), protoreflect.ValueOf(string(f.Name())))
	case f.Enum() != nil:
		return protoreflect.ValueOfEnum(f.Enum().Values().Get(f.Enum().Values().Len() - 1).Number())
	case f.Message() != nil:
		switch x := v.Message().Interface().(type) {
		case *timestamppb.Timestamp:
			x.Seconds = time.Now().Unix() + 3600*int64(f.Number())
		case *durationpb.Duration:
			x.Seconds = 60
		default:
			fillFields(v.Message())
		}
	default:
		return map[protoreflect.Kind]protoreflect.Value{
			protoreflect.BoolKind: protoreflect.ValueOf(true), protoreflect.StringKind: protoreflect.ValueOf(string(f.Name())),
			protoreflect.BytesKind: protoreflect.ValueOf([]byte(f.Name())), protoreflect.DoubleKind: protoreflect.ValueOf(2.0),
			protoreflect.Int32Kind: protoreflect.ValueOf(int32(2)), protoreflect.Int64Kind: protoreflect.ValueOf(int64(2)),
		}[f.Kind()]
	}
	return v
}

type fieldWalk struct {
	*testing.T
	c     *testCluster
	once  *carillonv1.Timer // fires once and may be tried again
	again *carillonv1.Timer // repeats, at most once each
}

func newFieldWalk(t *testing.T, c *testCluster) *fieldWalk {
	w := &fieldWalk{T: t, c: c, once: &carillonv1.Timer{}, again: &carillonv1.Timer{}}
	fillFields(w.once.ProtoReflect())
	fillFields(w.again.ProtoReflect())
	w.once.Repeat, w.once.Guarantee = nil, carillonv1.Guarantee_GUARANTEE_AT_LEAST_ONCE
	w.once.When = in(time.Hour)
	w.again.When, w.again.Retry.MaxAttempts = nil, 1
	return w
}

// same compares the fields that a place has in common with a timer, but for those that are named.
func (w *fieldWalk) same(place string, want *carillonv1.Timer, got proto.Message, but ...protoreflect.Name) {
	w.Helper()
	compared := 0
	want.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		there := got.ProtoReflect().Descriptor().Fields().ByName(f.Name())
		if there == nil || slices.Contains(but, f.Name()) || slices.Contains([]protoreflect.Name{"id", "delay"}, f.Name()) {
			return true
		}
		compared++
		if found := got.ProtoReflect().Get(there); !found.Equal(v) {
			w.Errorf("%s: %s is %v, want %v", place, f.Name(), found, v)
		}
		return true
	})
	if compared < 6 {
		w.Errorf("%s: only %d fields were compared", place, compared)
	}
}

func (w *fieldWalk) named(t *carillonv1.Timer, id string) *carillonv1.Timer {
	t = proto.Clone(t).(*carillonv1.Timer)
	t.Id = id
	return t
}

func (w *fieldWalk) schedule(node string, r *carillonv1.ScheduleRequest) {
	w.Helper()
	if _, err := carillonv1.NewTimersClient(w.c.conn(node)).Schedule(w.Context(), r); err != nil {
		w.Fatalf("schedule %s: %v", r.Timer.Id, err)
	}
}

func (w *fieldWalk) get(node, id string) *carillonv1.Timer {
	w.Helper()
	r, err := carillonv1.NewTimersClient(w.c.conn(node)).Get(w.Context(), &carillonv1.GetRequest{Id: id})
	if err != nil {
		w.Fatalf("get %s: %v", id, err)
	}
	return r.Timer.Timer
}

// scheduled: by each node, so that most calls are forwarded, in each way, and shown in each.
func (w *fieldWalk) scheduled() {
	for id := range w.c.nodes {
		w.schedule(id, &carillonv1.ScheduleRequest{Timer: w.named(w.once, "once-"+id)})
		w.schedule(id, &carillonv1.ScheduleRequest{Timer: w.named(w.again, "again-"+id)})
	}
	for id := range w.c.nodes {
		w.same("get", w.once, w.get("n1", "once-"+id))
		w.same("get of a repeat", w.again, w.get(id, "again-n1"))
		page, err := carillonv1.NewTimersClient(w.c.conn(id)).List(w.Context(), &carillonv1.ListRequest{Prefix: "once-"})
		if err != nil || len(page.Timers) != 3 {
			w.Fatalf("list: %v, %v", page, err)
		}
		w.same("list", w.once, page.Timers[0].Timer)
	}
	w.schedule("n1", &carillonv1.ScheduleRequest{Timer: &carillonv1.Timer{Id: "replaced", When: in(time.Hour), Target: w.once.Target}})
	w.schedule("n1", &carillonv1.ScheduleRequest{Timer: w.named(w.once, "replaced"), IfExists: carillonv1.IfExists_IF_EXISTS_REPLACE})
	w.same("replace", w.once, w.get("n1", "replaced"))

	both := []*carillonv1.ScheduleRequest{{Timer: w.named(w.once, "{both}1")}, {Timer: w.named(w.again, "{both}2")}}
	_, err := carillonv1.NewTimersClient(w.c.conn("n2")).ScheduleBatch(w.Context(), &carillonv1.ScheduleBatchRequest{
		Items:  both,
		Atomic: true,
	})
	if err != nil {
		w.Fatal(err)
	}
	w.same("atomic", w.once, w.get("n1", "{both}1"))
	w.same("atomic repeat", w.again, w.get("n1", "{both}2"))

	w.overHTTP("schedule", &carillonv1.ScheduleRequest{Timer: w.named(w.once, "http")}, &carillonv1.ScheduleResponse{})
	got := &carillonv1.GetResponse{}
	w.overHTTP("get", &carillonv1.GetRequest{Id: "http"}, got)
	w.same("HTTP", w.once, got.Timer.Timer)

	for id, want := range map[string]*carillonv1.Timer{"once-n1": w.once, "again-n1": w.again} { // to the SDK's Timer, and back
		sdk := w.c.client()
		status, err := sdk.Get(w.Context(), id)
		if err != nil {
			w.Fatal(err)
		}
		status.Timer.ID = "sdk-" + id
		if _, err := sdk.Schedule(w.Context(), status.Timer); err != nil {
			w.Fatal(err)
		}
		w.same("SDK", want, w.get("n1", "sdk-"+id))
	}
}

func (w *fieldWalk) overHTTP(call string, request, response proto.Message) {
	w.Helper()
	body, err := protojson.Marshal(request)
	if err != nil {
		w.Fatal(err)
	}
	url := "http://" + w.c.nodes["n3"].Addrs().HTTP + "/v1/timers/" + call
	answer, err := w.c.httpClient().Post(url, "application/json", strings.NewReader(string(body)))
	if err != nil {
		w.Fatal(err)
	}
	defer answer.Body.Close()
	if body, err = io.ReadAll(answer.Body); err == nil {
		err = protojson.Unmarshal(body, response)
	}
	if err != nil || answer.StatusCode != http.StatusOK {
		w.Fatalf("%s: %s, %v", call, body, err)
	}
}

// delivered, tried again, dead, and redriven.
func (w *fieldWalk) delivered() {
	leader := ""
	poller.Eventually(w.T, func() error {
		if leader = w.c.nodes["n1"].replicas.Shard(0).Leader(); leader == "" {
			return fmt.Errorf("there is no leader")
		}
		return nil
	})
	conn := w.c.conn(leader)
	deliveries := carillonv1.NewDeliveriesClient(conn)
	ctx, leave := context.WithTimeout(w.Context(), testWait)
	defer leave()
	stream, err := deliveries.Work(ctx)
	if err == nil {
		err = stream.Send(&carillonv1.WorkRequest{Start: &carillonv1.WorkStart{Queue: w.once.GetQueue()}, Credits: 10})
	}
	if err != nil {
		w.Fatal(err)
	}
	if _, err := carillonv1.NewTimersClient(conn).FireNow(w.Context(), &carillonv1.FireNowRequest{Id: "once-n1"}); err != nil {
		w.Fatal(err)
	}
	for attempt := int32(1); attempt <= w.once.Retry.MaxAttempts; {
		message, err := stream.Recv()
		if err != nil {
			w.Fatal(err)
		}
		for _, d := range message.Deliveries {
			if d.Id != "once-n1" || d.Attempt != attempt {
				w.Fatalf("got %v", d)
			}
			attempt++
			w.same("delivery", w.once, d)
			w.same("a timer that is in flight", w.once, w.get("n1", "once-n1"))
			err := stream.Send(&carillonv1.WorkRequest{
				Nacks: []*carillonv1.Nack{{Token: d.Token, Delay: durationpb.New(0)}},
			})
			if err != nil {
				w.Fatal(err)
			}
		}
	}
	var letters []*carillonv1.DeadLetter
	poller.Eventually(w.T, func() error {
		page, err := deliveries.ListDeadLetters(w.Context(), &carillonv1.ListDeadLettersRequest{})
		if letters = page.GetLetters(); len(letters) != 1 {
			return fmt.Errorf("%d dead letters: %w", len(letters), err)
		}
		return nil
	})
	w.same("dead letter", w.once, letters[0].Timer)
	leave()
	r, err := deliveries.Redrive(w.Context(), &carillonv1.RedriveRequest{Keys: []string{letters[0].Key}})
	if err != nil || r.Redriven != 1 {
		w.Fatalf("redrive: %v, %v", r, err)
	}
	w.same("redriven", w.once, w.get("n1", "once-n1"))
}

// childOfRepeat: with overlap ALLOW each due time becomes a timer, which repeats no more and has used up its window.
func (w *fieldWalk) childOfRepeat() {
	timers := carillonv1.NewTimersClient(w.c.conn("n1"))
	if _, err := timers.FireNow(w.Context(), &carillonv1.FireNowRequest{Id: "again-n1"}); err != nil {
		w.Fatal(err)
	}
	poller.Eventually(w.T, func() error {
		page, err := timers.List(w.Context(), &carillonv1.ListRequest{Prefix: "{again-n1}@"})
		if err != nil || len(page.Timers) != 1 {
			return fmt.Errorf("%d children: %w", len(page.GetTimers()), err)
		}
		w.same("child of a repeat", w.again, page.Timers[0].Timer, "repeat", "window")
		return nil
	})
}

// restored: the nodes begin with a snapshot.
func (w *fieldWalk) restored() {
	var sending sync.WaitGroup
	for id, n := range w.c.nodes {
		replica := n.replicas.Shard(0)
		sending.Go(func() { _ = replica.SendSnapshot(w.Context(), "nobody") }) // it is written first; the sending ends with the node
		poller.Eventually(w.T, func() error {
			if list, err := replica.Files().Snapshots.List(); err != nil || len(list) == 0 {
				return fmt.Errorf("%s has no snapshot: %w", id, err)
			}
			return nil
		})
	}
	w.c.stopAll()
	sending.Wait()
	for _, id := range []string{"n1", "n2", "n3"} {
		w.c.start(w.c.config(id, 0))
	}
	w.c.waitReady()
	w.same("snapshot", w.once, w.get("n1", "once-n1"))
	w.same("snapshot of a repeat", w.again, w.get("n1", "{both}2"))
}
