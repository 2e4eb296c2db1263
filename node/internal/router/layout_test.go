package router

import (
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// routedKinds says for each kind of command whether Apply finds its shard. The others name no timer, or are proposed
// only by a shard's own leader. Callers bring them to a shard with ApplyShard.
var routedKinds = map[protoreflect.Name]bool{
	"merge":      true,
	"schedule":   true,
	"cancel":     true,
	"reschedule": true,
	"complete":   true,
	"retry":      true,
	"pause":      true,
	"resume":     true,
	"undo":       true,
	"atomic":     true,
	"advance":    false,
	"expire":     false,
	"miss":       false,
	"key_use":    false,
	"redrive":    false,
	"purge":      false,
	"gate":       false,
	"import":     false,
}

// commandOfKind makes a command that is about the given timer, if its kind can name one.
func commandOfKind(kind protoreflect.FieldDescriptor, id string) *raftfsm.Command {
	command := &raftfsm.Command{}
	body := command.ProtoReflect().Mutable(kind).Message()
	for name, value := range map[protoreflect.Name]string{"namespace": "default", "id": id} {
		if field := body.Descriptor().Fields().ByName(name); field != nil {
			body.Set(field, protoreflect.ValueOfString(value))
		}
	}
	if atomic := command.GetAtomic(); atomic != nil {
		atomic.Commands = []*raftfsm.Command{cancelCommand(id)}
	}
	return command
}

// A kind that routing did not know went to shard 0, which answered for a timer that it did not have.
func TestEveryKindOfCommandIsRoutedOrRefused(t *testing.T) {
	t.Parallel()
	id := "t"
	for carillonv1.ShardOf("default", id, 2) != 1 {
		id += "t"
	}
	check := func(name string, command *raftfsm.Command, routed bool) {
		first, second := &fakeShard{}, &fakeShard{}
		outcomes := routerOver(first, second).Apply(t.Context(), []*raftfsm.Command{command, cancelCommand(id)})
		want := 1
		if routed {
			want = 2
		}
		if (outcomes[0].Err == nil) != routed || outcomes[1].Err != nil || len(first.applied) != 0 || len(second.applied) != want {
			t.Errorf("%s: got %v; shard 0 applied %d commands, shard 1 %d",
				name, outcomes[0].Err, len(first.applied), len(second.applied))
		}
	}
	kinds := new(raftfsm.Command).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
	for i := range kinds.Len() {
		kind := kinds.Get(i)
		routed, decided := routedKinds[kind.Name()]
		if !decided {
			t.Errorf("the kind %s is new: add it to routedKinds, and to shardOf if it names a timer", kind.Name())
		}
		check(string(kind.Name()), commandOfKind(kind, id), routed)
	}
	check("no kind", &raftfsm.Command{}, false)
	check("an empty atomic batch", &raftfsm.Command{Kind: &logv1.Command_Atomic{Atomic: &logv1.Atomic{}}}, false)
}
