package codec

import (
	"fmt"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// An empty item of a list takes two bytes on the wire and hundreds once it is decoded, so a message within the size
// limit could take a hundred times its size. This file counts the items on the wire, before anything is allocated.

// ListLimits bounds the lists and maps of a message.
type ListLimits struct {
	// Items gives the limit of a list or map that is a field of the message itself.
	Items func(field protoreflect.FieldDescriptor) int
	// Total bounds the items of all lists and maps together, at any depth.
	Total int
}

// ListError says that a message has too many items.
type ListError struct {
	// Field is the list that is too long; empty if it is the total.
	Field        string
	Items, Limit int
}

func (e *ListError) Error() string {
	if e.Field == "" {
		return fmt.Sprintf("%d items in all lists, expected at most %d", e.Items, e.Limit)
	}
	return fmt.Sprintf("%d items in %s, expected at most %d", e.Items, e.Field, e.Limit)
}

// maxDepth bounds the nesting of messages. Those of the contract are a few levels deep.
const maxDepth = 32

// layout says, by field number, where a type of message has lists.
type layout struct{ fields []fieldLayout }

type fieldLayout struct {
	// list is nil unless the field is a list or a map.
	list protoreflect.FieldDescriptor
	// packable is true if one occurrence may hold many items.
	packable bool
	// inner is nil unless the field is a message with lists.
	inner *layout
}

// layouts has a *layout for each protoreflect.MessageDescriptor that was met.
var layouts sync.Map

func layoutOf(message protoreflect.MessageDescriptor) *layout {
	if l, ok := layouts.Load(message); ok {
		return l.(*layout)
	}
	l := newLayout(message, map[protoreflect.FullName]*layout{})
	layouts.Store(message, l)
	return l
}

// newLayout is nil for a message without lists. open has the messages around this one, since a type may contain itself.
func newLayout(message protoreflect.MessageDescriptor, open map[protoreflect.FullName]*layout) *layout {
	if l := open[message.FullName()]; l != nil {
		return l
	}
	l := &layout{}
	open[message.FullName()] = l
	defer delete(open, message.FullName())
	for i := range message.Fields().Len() {
		field := message.Fields().Get(i)
		var f fieldLayout
		if field.Cardinality() == protoreflect.Repeated {
			kind := field.Kind()
			f.list = field
			f.packable = kind != protoreflect.MessageKind && kind != protoreflect.StringKind && kind != protoreflect.BytesKind
		}
		if field.Message() != nil {
			f.inner = newLayout(field.Message(), open)
		}
		if f.list == nil && f.inner == nil {
			continue
		}
		for len(l.fields) <= int(field.Number()) {
			l.fields = append(l.fields, fieldLayout{})
		}
		l.fields[field.Number()] = f
	}
	if len(l.fields) == 0 {
		return nil
	}
	return l
}

// count returns the items of all lists in b. If byField is not nil, it adds to it those of the message's own lists.
// What is not well-formed is an error: a more lenient decoder must not get past the count.
func (l *layout) count(b []byte, depth int, byField []int) (total int, err error) {
	if depth > maxDepth {
		return 0, fmt.Errorf("messages are nested deeper than %d levels", maxDepth)
	}
	for len(b) > 0 {
		number, kind, tagSize := protowire.ConsumeTag(b)
		if tagSize < 0 {
			return 0, protowire.ParseError(tagSize)
		}
		size := protowire.ConsumeFieldValue(number, kind, b[tagSize:])
		if size < 0 {
			return 0, protowire.ParseError(size)
		}
		value := b[tagSize : tagSize+size]
		b = b[tagSize+size:]
		if int(number) >= len(l.fields) {
			continue
		}
		field := &l.fields[number]
		var body []byte
		if kind == protowire.BytesType {
			body, _ = protowire.ConsumeBytes(value) // it was consumed above
		}
		if field.list != nil {
			items := 1
			if field.packable && kind == protowire.BytesType {
				items = len(body) // each takes a byte at least
			}
			total += items
			if byField != nil {
				byField[number] += items
			}
		}
		if field.inner != nil {
			inside, err := field.inner.count(body, depth+1, nil)
			if err != nil {
				return 0, err
			}
			total += inside
		}
	}
	return total, nil
}

// check returns a *ListError if the encoded message has more items than the limits allow.
func (limits *ListLimits) check(b []byte, message protoreflect.MessageDescriptor) error {
	l := layoutOf(message)
	if l == nil {
		return nil
	}
	byField := make([]int, len(l.fields))
	total, err := l.count(b, 0, byField)
	if err != nil {
		return err
	}
	for number, items := range byField {
		if items == 0 {
			continue
		}
		field := l.fields[number].list
		if limit := limits.Items(field); items > limit {
			return &ListError{Field: string(field.Name()), Items: items, Limit: limit}
		}
	}
	if total > limits.Total {
		return &ListError{Items: total, Limit: limits.Total}
	}
	return nil
}
