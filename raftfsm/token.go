package raftfsm

import (
	"encoding/binary"
	"errors"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Token fences a delivery (promise P6). No two deliveries of a timer have the same (Epoch, Revision, Attempt), and the
// greater one supersedes the other, in whatever order they start or arrive.
type Token struct {
	Shard           uint32
	Epoch, Revision uint64
	// Attempt is the number of failed deliveries before this one.
	Attempt uint32
	// DispatchedAt is when the delivery was dispatched, Unix milliseconds; 0 if that is not known.
	DispatchedAt  int64
	Namespace, ID string
}

// Versions of the opaque form: the first, which is still read, has no dispatch time.
const (
	firstTokenVersion = 1
	tokenVersion      = 2
)

var errToken = errors.New("malformed delivery token")

// Append writes the token in its opaque form.
func (t Token) Append(b []byte) []byte {
	b = append(b, tokenVersion)
	b = binary.AppendUvarint(b, uint64(t.Shard))
	b = binary.AppendUvarint(b, t.Epoch)
	b = binary.AppendUvarint(b, t.Revision)
	b = binary.AppendUvarint(b, uint64(t.Attempt))
	b = binary.AppendVarint(b, t.DispatchedAt)
	b = append(b, byte(len(t.Namespace)))
	b = append(b, t.Namespace...)
	return append(b, t.ID...)
}

// ParseToken reads the opaque form; a token that is not one of ours is an error.
func ParseToken(b []byte) (Token, error) {
	if len(b) == 0 || b[0] != tokenVersion && b[0] != firstTokenVersion {
		return Token{}, errToken
	}
	version, b := b[0], b[1:]
	var numbers [4]uint64
	for i := range numbers {
		v, n := binary.Uvarint(b)
		if n <= 0 {
			return Token{}, errToken
		}
		numbers[i], b = v, b[n:]
	}
	dispatched, n := int64(0), 0
	if version == tokenVersion {
		dispatched, n = binary.Varint(b)
		if n <= 0 {
			return Token{}, errToken
		}
		b = b[n:]
	}
	if numbers[0] > 1<<16 || numbers[3] > 1<<32-1 || len(b) < 1 || len(b) < 1+int(b[0]) {
		return Token{}, errToken
	}
	namespace, id := string(b[1:1+b[0]]), string(b[1+b[0]:])
	if namespace == "" || id == "" || len(id) > MaxIDBytes {
		return Token{}, errToken
	}
	return Token{
		Shard:        uint32(numbers[0]),
		Epoch:        numbers[1],
		Revision:     numbers[2],
		Attempt:      uint32(numbers[3]),
		DispatchedAt: dispatched,
		Namespace:    namespace,
		ID:           id,
	}, nil
}

// Complete is the command of a delivery that was handled.
func (t Token) Complete() *Command {
	all := &struct { // allocated together
		command  Command
		kind     logv1.Command_Complete
		complete logv1.Complete
	}{}
	c := &all.complete
	c.Namespace, c.Id = t.Namespace, t.ID
	c.Revision, c.Attempt = t.Revision, t.Attempt
	c.TokenEpoch, c.HandedMs = t.Epoch, t.DispatchedAt
	all.command.Kind, all.kind.Complete = &all.kind, c
	return &all.command
}

// Retry is the command of one that failed and comes again after the timer's own back-off; text says why.
func (t Token) Retry(text string) *Command {
	return &Command{Kind: &logv1.Command_Retry{Retry: &logv1.Retry{
		Namespace:  t.Namespace,
		Id:         t.ID,
		Revision:   t.Revision,
		Attempt:    t.Attempt,
		TokenEpoch: t.Epoch,
		HandedMs:   t.DispatchedAt,
		Error:      text,
	}}}
}
