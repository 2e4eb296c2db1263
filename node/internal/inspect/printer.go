package inspect

import (
	"encoding/json"
	"io"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/segment"
)

const kindEntry = "entry"

// line is one line of output.
type line struct {
	Offset  int64           `json:"offset,omitempty"`
	Batch   uint64          `json:"batch,omitempty"`
	Group   string          `json:"group,omitempty"`
	Kind    string          `json:"kind,omitempty"`
	OnDisk  bool            `json:"on_disk,omitempty"`
	Index   uint64          `json:"index,omitempty"`
	Term    uint64          `json:"term,omitempty"`
	Type    string          `json:"type,omitempty"`
	From    uint64          `json:"from,omitempty"`
	To      uint64          `json:"to,omitempty"`
	Key     string          `json:"key,omitempty"`
	Value   []byte          `json:"value,omitempty"`
	Damage  string          `json:"damage,omitempty"`
	Content json.RawMessage `json:"content,omitempty"`
}

type printer struct {
	out    io.Writer
	filter Filter
	// stopped returns an error once nothing more is to be read.
	stopped func() error
}

func (p *printer) printRecord(record *segment.Record) error {
	if p.filter.Shard >= 0 && int(record.Group) != p.filter.Shard {
		return nil
	}
	l := line{
		Offset: record.Offset,
		Batch:  record.Batch,
		Kind:   record.Kind,
		Group:  datadir.GroupName(record.Group),
		From:   record.From,
		To:     record.To,
		Key:    string(record.Key),
		Value:  record.Value,
	}
	if record.Damage != nil {
		l.Damage = record.Damage.Error()
		return p.print(l, nil)
	}
	if record.Kind != kindEntry {
		return p.print(l, nil)
	}
	return p.printEntry(l, &record.Entry)
}

func (p *printer) printEntry(l line, entry *raft.Log) error {
	l.Kind = kindEntry
	l.Index = entry.Index
	l.Term = entry.Term
	l.Type = entry.Type.String()
	if entry.Type != raft.LogCommand {
		return p.print(l, nil)
	}
	content, err := decodeCommand(entry.Data)
	if err != nil {
		l.Damage = err.Error()
	}
	return p.print(l, content)
}

// decodeCommand decodes an entry of a shard or of the metadata group.
func decodeCommand(data []byte) (proto.Message, error) {
	if metadata.IsEnvelope(data) {
		return metadata.DecodeEntry(data)
	}
	entry, err := raftfsm.DecodeEntry(data)
	if err != nil {
		return nil, err // a nil pointer in the interface would count as a message
	}
	return entry, nil
}

func (p *printer) printMetadataSnapshot(r io.Reader) error {
	message, err := metadata.ReadSnapshot(r)
	if err != nil {
		return err
	}
	return p.printMessage(message)
}

func (p *printer) printMessage(message proto.Message) error {
	return p.print(line{Kind: kindOf(message)}, message)
}

func kindOf(message proto.Message) string { return string(message.ProtoReflect().Descriptor().Name()) }

// print writes a line with its content, which may be nil, unless the filter wants a timer that it does not name.
func (p *printer) print(l line, content proto.Message) error {
	if err := p.stopped(); err != nil {
		return err
	}
	if id := p.filter.TimerID; id != "" && (content == nil || !namesID(content.ProtoReflect(), id)) {
		return nil
	}
	if content != nil {
		text, err := protojson.Marshal(content)
		if err != nil {
			return err
		}
		l.Content = text
	}
	return json.NewEncoder(p.out).Encode(l)
}

// namesID reports whether a message, or one inside it, has a field "id" with this value.
func namesID(message protoreflect.Message, id string) (found bool) {
	message.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case field.Message() == nil:
			found = field.Name() == "id" && value.String() == id
		case field.IsList():
			for i := range value.List().Len() {
				found = found || namesID(value.List().Get(i).Message(), id)
			}
		case !field.IsMap():
			found = namesID(value.Message(), id)
		}
		return !found
	})
	return found
}
