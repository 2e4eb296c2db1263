package raftfsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// NewestLevel is the highest feature level that this version knows. What the log, snapshots and the directory may hold
// depends on the level, see docs/internals/cluster-changes.md#feature-levels.
const NewestLevel = 5

// Level is the feature level of the state: what a leader may write into the log.
func (f *FSM) Level() uint32 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.s.level
}

// knownLevel refuses a level that this version does not know.
func (o *Options) knownLevel(level uint32) error {
	if level > o.newest {
		return fmt.Errorf("the feature level is %d, this version knows up to %d, start a newer one: %w", level, o.newest, ErrUnsupported)
	}
	return nil
}

// Above names a setting in a message of the log for which a level has no place yet, and its value; the name is empty if
// there is none.
func Above(level uint32, m proto.Message) (field, value string) {
	return above(level, m.ProtoReflect())
}

// byTimeLevel is the feature level from which all nodes can list by time.
const byTimeLevel = 4

// Above names a part of a query that a node of the level may not know, as the public contract calls it, and its value;
// the name is empty if there is none.
func (q ListQuery) Above(level uint32) (field, value string) {
	switch {
	case level >= NewestLevel:
		return "", ""
	case q.ByTime == nil || level >= byTimeLevel:
		return above(level, q.Filter.ProtoReflect())
	case q.Dead:
		return "newest_first", "true"
	case q.Finished:
		return "call", "ListFinished"
	}
	return "sort", "due"
}

func above(level uint32, m protoreflect.Message) (field, value string) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case proto.GetExtension(f.Options(), logv1.E_Since).(uint32) > level:
			field, value = string(f.Name()), "(set)"
			if f.Message() == nil {
				value = v.String()
			}
		case f.Message() == nil:
		case f.IsList():
			for i := 0; i < v.List().Len() && field == ""; i++ {
				field, value = above(level, v.List().Get(i).Message())
			}
		default:
			field, value = above(level, v.Message())
		}
		return field == ""
	})
	return field, value
}
