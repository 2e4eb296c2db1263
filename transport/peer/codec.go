package peer

//lint:file-ignore SA1019 Raft still sends and reads the deprecated fields.

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// codecVersion is the first byte of every encoded Raft message. A new layout gets a new number and a new range of
// protocol versions in the handshake.
const codecVersion = 1

// minLogBytes is the least encoding of one log entry; it bounds the entries that a length can promise.
const minLogBytes = 6

func appendBytes(b, v []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(v))), v...)
}

func appendString(b []byte, v string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(v))), v...)
}

// appendSize is an upper bound of the encoding's size.
func appendSize(r *raft.AppendEntriesRequest) int {
	n := 96 + len(r.ID) + len(r.Addr) + len(r.Leader)
	for _, l := range r.Entries {
		n += logSize(l)
	}
	return n
}

func logSize(l *raft.Log) int { return 48 + len(l.Data) + len(l.Extensions) }

// cutEntries drops the entries beyond the limit in bytes, but never the first. It changes the request that Raft has
// passed: Raft reads there how far the follower has come when the answer says success, and what to send next.
func cutEntries(r *raft.AppendEntriesRequest, limit int) {
	n := 0
	for i, l := range r.Entries {
		if n += logSize(l); n > limit && i > 0 {
			r.Entries = r.Entries[:i]
			return
		}
	}
}

// decoder reads the fields of a message in order. The first field that does not fit sets err, and all later ones are
// zero. Byte fields alias the message.
type decoder struct {
	b   []byte
	err error
}

func (d *decoder) fail(what string) {
	if d.err == nil {
		d.err = fmt.Errorf("%w: %s", ErrBadFrame, what)
	}
	d.b = nil
}

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 {
		d.fail("short or overlong integer")
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) varint() int64 {
	v, n := binary.Varint(d.b)
	if n <= 0 {
		d.fail("short or overlong integer")
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) byte() byte {
	if len(d.b) == 0 {
		d.fail("short message")
		return 0
	}
	v := d.b[0]
	d.b = d.b[1:]
	return v
}

func (d *decoder) bool() bool {
	v := d.byte()
	if v > 1 {
		d.fail("bad boolean")
	}
	return v == 1
}

func (d *decoder) bytes() []byte {
	n := d.uvarint()
	if n > uint64(len(d.b)) {
		d.fail("length beyond the message")
		return nil
	}
	if n == 0 {
		return nil
	}
	v := d.b[:n:n]
	d.b = d.b[n:]
	return v
}

// name reads a string of at most max bytes.
func (d *decoder) name(max int) string {
	v := d.bytes()
	if len(v) > max {
		d.fail("name too long")
		return ""
	}
	return string(v)
}

// end demands that nothing is left.
func (d *decoder) end() error {
	if d.err == nil && len(d.b) != 0 {
		d.fail("bytes left over")
	}
	return d.err
}

// codec goes over the fields of Raft's messages in their order, and writes each, or reads it: so the two cannot differ.
type codec struct {
	decoder
	// writes is true if fields are written behind out.
	writes bool
	out    []byte
}

func number[T ~int | ~int64 | ~uint64](c *codec, v *T) {
	if c.writes {
		c.out = binary.AppendUvarint(c.out, uint64(*v))
	} else {
		*v = T(c.uvarint())
	}
}

func (c *codec) text(v *[]byte) {
	if c.writes {
		c.out = appendBytes(c.out, *v)
	} else {
		*v = c.bytes()
	}
}

func (c *codec) flag(v *bool) {
	switch {
	case !c.writes:
		*v = c.bool()
	case *v:
		c.out = append(c.out, 1)
	default:
		c.out = append(c.out, 0)
	}
}

func (c *codec) header(h *raft.RPCHeader) {
	if c.writes {
		c.out = append(c.out, codecVersion)
	} else if v := c.byte(); c.err == nil && v != codecVersion {
		c.fail(fmt.Sprintf("unknown codec version %d", v))
	}
	number(c, &h.ProtocolVersion)
	c.text(&h.ID)
	c.text(&h.Addr)
}

func (c *codec) log(l *raft.Log) {
	number(c, &l.Index)
	number(c, &l.Term)
	if c.writes {
		var at int64
		if !l.AppendedAt.IsZero() {
			at = l.AppendedAt.UnixNano()
		}
		c.out = binary.AppendVarint(append(c.out, byte(l.Type)), at)
	} else {
		l.Type = raft.LogType(c.byte())
		if at := c.varint(); at != 0 {
			l.AppendedAt = time.Unix(0, at)
		}
	}
	c.text(&l.Data)
	c.text(&l.Extensions)
}

func (c *codec) entries(entries *[]*raft.Log) {
	n := len(*entries)
	number(c, &n)
	if !c.writes && n != 0 {
		if uint64(n) > uint64(len(c.b)/minLogBytes) {
			c.fail("more entries than bytes")
			return
		}
		logs := make([]raft.Log, n)
		*entries = make([]*raft.Log, n)
		for i := range logs {
			(*entries)[i] = &logs[i]
		}
	}
	for _, l := range *entries {
		c.log(l)
	}
}

// message goes over a request or a response of Raft.
func (c *codec) message(v any) {
	switch r := v.(type) {
	case *raft.AppendEntriesRequest:
		c.header(&r.RPCHeader)
		number(c, &r.Term)
		c.text(&r.Leader)
		number(c, &r.PrevLogEntry)
		number(c, &r.PrevLogTerm)
		number(c, &r.LeaderCommitIndex)
		c.entries(&r.Entries)
	case *raft.AppendEntriesResponse:
		c.header(&r.RPCHeader)
		number(c, &r.Term)
		number(c, &r.LastLog)
		c.flag(&r.Success)
		c.flag(&r.NoRetryBackoff)
	case *raft.RequestVoteRequest:
		c.header(&r.RPCHeader)
		number(c, &r.Term)
		c.text(&r.Candidate)
		number(c, &r.LastLogIndex)
		number(c, &r.LastLogTerm)
		c.flag(&r.LeadershipTransfer)
	case *raft.RequestVoteResponse:
		c.header(&r.RPCHeader)
		number(c, &r.Term)
		c.text(&r.Peers)
		c.flag(&r.Granted)
	case *raft.RequestPreVoteRequest:
		c.header(&r.RPCHeader)
		number(c, &r.Term)
		number(c, &r.LastLogIndex)
		number(c, &r.LastLogTerm)
	case *raft.RequestPreVoteResponse:
		c.header(&r.RPCHeader)
		number(c, &r.Term)
		c.flag(&r.Granted)
	case *raft.InstallSnapshotRequest:
		c.install(r)
	case *raft.InstallSnapshotResponse:
		c.header(&r.RPCHeader)
		number(c, &r.Term)
		c.flag(&r.Success)
	case *raft.TimeoutNowRequest:
		c.header(&r.RPCHeader)
	case *raft.TimeoutNowResponse:
		c.header(&r.RPCHeader)
	default:
		c.fail(fmt.Sprintf("unknown type %T", v))
	}
}

func (c *codec) install(r *raft.InstallSnapshotRequest) {
	c.header(&r.RPCHeader)
	number(c, &r.SnapshotVersion)
	number(c, &r.Term)
	c.text(&r.Leader)
	number(c, &r.LastLogIndex)
	number(c, &r.LastLogTerm)
	c.text(&r.Peers)
	c.text(&r.Configuration)
	number(c, &r.ConfigurationIndex)
	number(c, &r.Size)
	if r.Size < 0 {
		c.fail("negative snapshot size")
	}
}

// encodeRaft appends a message of Raft; the error says that there is no such message.
func encodeRaft(b []byte, v any) ([]byte, error) {
	c := codec{writes: true, out: b}
	c.message(v)
	return c.out, c.err
}

// decodeRaft reads a message of Raft into v, whose fields are zero; any doubt is an ErrBadFrame.
func decodeRaft(b []byte, v any) error {
	c := codec{decoder: decoder{b: b}}
	c.message(v)
	return c.end()
}

// decodeRaftRequest reads the request of a frame type.
func decodeRaftRequest(t frameType, b []byte) (v any, err error) {
	switch t {
	case typeAppendEntries:
		v = &raft.AppendEntriesRequest{}
	case typeVote:
		v = &raft.RequestVoteRequest{}
	case typePreVote:
		v = &raft.RequestPreVoteRequest{}
	case typeTimeoutNow:
		v = &raft.TimeoutNowRequest{}
	case typeInstall:
		v = &raft.InstallSnapshotRequest{}
	default:
		return nil, fmt.Errorf("%w: not a raft request", ErrBadFrame)
	}
	return v, decodeRaft(b, v)
}
