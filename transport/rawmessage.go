package transport

import (
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/carillon-timers/carillon/proto/codec"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/convert"
)

// Decoding can take far more memory than a request's size: a million empty items are 2 KB when compressed. So a request
// is kept as it came, and is decoded only after its items were counted.

const (
	// maxRequestItems bounds the items of all lists and maps of a request together, and the values of a request in JSON.
	// A full batch of timers with a hundred labels and headers each stays below it.
	maxRequestItems = 1 << 17
	// uncountedBytes is the size up to which a message cannot have too many items, because each takes two bytes.
	uncountedBytes = 2 * convert.MaxListItems
	// minJSONItemBytes is about the least that an item of a batch takes in JSON.
	minJSONItemBytes = 64
)

// listLimits apply to every request. The methods check their own, lower limits after decoding.
var listLimits = &codec.ListLimits{
	Total: maxRequestItems,
	Items: func(field protoreflect.FieldDescriptor) int {
		if field.ContainingMessage().Name() == "PutCalendarRequest" { // its days are merged into ranges
			return maxRequestItems
		}
		return convert.MaxListItems
	},
}

var requestCodec = codec.New()

// rawMessage is a request as it came: in protobuf or, over HTTP, in JSON.
type rawMessage struct {
	data mem.BufferSlice
	json []byte
	// fromJSON decodes json. It is nil for protobuf.
	fromJSON func(json []byte, request any) error
}

func (r *rawMessage) size() int { return r.data.Len() + len(r.json) }

// free releases the message. It may be called more than once.
func (r *rawMessage) free() {
	r.data.Free()
	r.data = nil
	r.json = nil
}

// decode decodes the message into a request and frees it.
func (r *rawMessage) decode(request any) error {
	defer r.free()
	if r.fromJSON != nil {
		if values := countJSONValues(r.json); values > maxRequestItems {
			expected := fmt.Sprintf("at most %d values, and %d items in a batch", maxRequestItems, convert.MaxListItems)
			return apierr.Invalid("body", fmt.Sprintf("JSON with %d values", values), expected)
		}
		return r.fromJSON(r.json, request)
	}
	limits := listLimits
	if r.size() <= uncountedBytes {
		limits = nil
	}
	if err := requestCodec.UnmarshalWithin(r.data, request, limits); err != nil {
		return decodeError(err)
	}
	return nil
}

func decodeError(err error) error {
	list, ok := errors.AsType[*codec.ListError](err)
	switch {
	case !ok:
		return status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err)
	case list.Field == "":
		value := fmt.Sprintf("%d items in its lists and maps", list.Items)
		return apierr.Invalid("request", value, fmt.Sprintf("at most %d together", list.Limit))
	}
	return apierr.Invalid(list.Field, fmt.Sprintf("%d items", list.Items), fmt.Sprintf("at most %d items", list.Limit))
}

// countJSONValues returns an upper bound on the members and elements of a JSON text. It allocates nothing.
func countJSONValues(text []byte) int {
	values := 0
	inString := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			inString = !inString
		case inString && c == '\\':
			i++
		case !inString && (c == ',' || c == '[' || c == '{'):
			values++
		}
	}
	return values
}

// estimateItems estimates the number of items of a batch. It extrapolates from the first buffer, so that nothing has to
// be copied.
func (r *rawMessage) estimateItems() int {
	if r.json != nil {
		return min(max(1, len(r.json)/minJSONItemBytes), raftfsm.MaxBatchItems)
	}
	if len(r.data) == 0 {
		return 1
	}
	sample := r.data[0].ReadOnlyData()
	items, sampled := 0, 0
	for {
		_, kind, size := protowire.ConsumeField(sample[sampled:])
		if size <= 0 || kind != protowire.BytesType {
			break // the field is cut off or is no item; the decoder reports what is not protobuf
		}
		items++
		sampled += size
	}
	if items == 0 {
		return 1
	}
	return min(items*r.size()/sampled, raftfsm.MaxBatchItems)
}
