package convert

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// Limits that are part of the contract.
const (
	// MaxCredits bounds what one Work stream may have outstanding: unused credits and unacknowledged deliveries.
	MaxCredits = 10_000
	// MaxListItems bounds the acks, the nacks and the other lists of one message, like the items of a batch.
	MaxListItems = raftfsm.MaxBatchItems
	// MaxTokenBytes is above the longest token of a delivery.
	MaxTokenBytes = 512
	// MaxWorkerBytes bounds the name of a worker.
	MaxWorkerBytes = 255
	// MaxRequestBytes bounds a request in protobuf. It is above the 1 MiB of a batch, so that an overlong batch gets our
	// error, which names the limit, and not gRPC's.
	MaxRequestBytes = raftfsm.MaxBatchBytes + 1<<20
)

// firstError keeps the first error of several checks, so that they can be written one below the other.
type firstError struct{ err error }

func (f *firstError) check(err error) {
	if f.err == nil {
		f.err = err
	}
}

// millis is check for a function that also returns milliseconds.
func (f *firstError) millis(ms int64, err error) int64 {
	f.check(err)
	return ms
}

// forbid refuses a field if it is set where it must not be.
func (f *firstError) forbid(field string, isSet bool, reason string) {
	if isSet {
		f.check(apierr.InvalidBecause(field, "(set)", reason))
	}
}

// CheckFields refuses unknown fields, and checks the fields that mean the same in every request, batch item and start
// of a stream.
func CheckFields(m proto.Message) error {
	var first firstError
	first.check(checkNoUnknownFields(m))
	if r, ok := m.(interface{ GetNamespace() string }); ok {
		first.check(checkNamespace(r.GetNamespace()))
	}
	if r, ok := m.(interface{ GetId() string }); ok {
		first.check(CheckName("id", r.GetId(), raftfsm.MaxIDBytes))
	}
	if r, ok := m.(interface{ GetPrefix() string }); ok {
		first.check(CheckText("prefix", r.GetPrefix(), raftfsm.MaxIDBytes))
	}
	if r, ok := m.(interface{ GetQueue() string }); ok {
		first.check(CheckText("queue", r.GetQueue(), raftfsm.MaxQueueBytes))
	}
	if r, ok := m.(interface{ GetSearch() string }); ok {
		first.check(CheckText("search", r.GetSearch(), maxSearchBytes))
	}
	if r, ok := m.(interface{ GetErrorGroup() string }); ok {
		first.check(CheckText("error_group", r.GetErrorGroup(), maxSearchBytes))
	}
	if r, ok := m.(interface{ GetRequestId() string }); ok {
		first.check(CheckText("request_id", r.GetRequestId(), raftfsm.MaxRequestIDBytes))
	}
	if r, ok := m.(interface{ GetExpectedRevision() int64 }); ok {
		first.check(checkNotNegative("expected_revision", r.GetExpectedRevision()))
	}
	if r, ok := m.(interface{ GetLimit() int32 }); ok {
		first.check(CheckUpTo("limit", r.GetLimit(), raftfsm.MaxPageItems))
	}
	return first.err
}

// checkNoUnknownFields keeps a setting of a newer client from being dropped in silence.
func checkNoUnknownFields(m proto.Message) error {
	unknown := m.ProtoReflect().GetUnknown()
	if len(unknown) == 0 {
		return nil
	}
	message := string(m.ProtoReflect().Descriptor().Name())
	number, _, n := protowire.ConsumeTag(unknown)
	if n < 0 {
		return apierr.Invalid(message, "malformed bytes", "well-formed protobuf")
	}
	expected := "the fields of " + message + " that this version knows"
	return apierr.Invalid(message, fmt.Sprintf("unknown field %d", number), expected)
}

func checkNamespace(s string) error {
	if len(s) > raftfsm.MaxNamespaceBytes {
		return apierr.Invalid("namespace", apierr.Quote(s), atMostBytes(raftfsm.MaxNamespaceBytes))
	}
	for i := range len(s) {
		c := s[i]
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' {
			return apierr.Invalid("namespace", apierr.Quote(s), "only a-z, 0-9 and -")
		}
	}
	return nil
}

// CheckName checks an opaque name: 1 to maxBytes bytes of UTF-8 without NUL.
func CheckName(field, s string, maxBytes int) error {
	if s == "" {
		return apierr.Invalid(field, `""`, fmt.Sprintf("1 to %d bytes", maxBytes))
	}
	return CheckText(field, s, maxBytes)
}

// CheckText is CheckName for a text that may be empty.
func CheckText(field, s string, maxBytes int) error {
	if len(s) > maxBytes {
		return apierr.Invalid(field, apierr.Quote(s), atMostBytes(maxBytes))
	}
	if strings.IndexByte(s, 0) >= 0 {
		return apierr.InvalidBecause(field, apierr.Quote(s), "must not contain NUL")
	}
	return checkUTF8(field, s)
}

func checkUTF8(field, s string) error {
	if !utf8.ValidString(s) {
		return apierr.InvalidBecause(field, apierr.Quote(s), "must be valid UTF-8")
	}
	return nil
}

// checkMapKey checks the key of a label or a header.
func checkMapKey(field, key string) error {
	if key == "" {
		return apierr.InvalidBecause(field, `""`, "keys must not be empty")
	}
	return checkUTF8(field, key)
}

func checkNotNegative(field string, n int64) error {
	if n < 0 {
		return apierr.Invalid(field, strconv.FormatInt(n, 10), "not negative")
	}
	return nil
}

// CheckUpTo checks that a number, or the value of an enum, is from 0 to highest.
func CheckUpTo[N ~int32 | ~int64](field string, n, highest N) error {
	if n < 0 || n > highest {
		return apierr.Invalid(field, strconv.Itoa(int(n)), fmt.Sprintf("0 to %d", int(highest)))
	}
	return nil
}

// CheckCount checks the length of a list.
func CheckCount(field string, n int) error {
	if n > MaxListItems {
		return apierr.Invalid(field, fmt.Sprintf("%d items", n), fmt.Sprintf("at most %d items", MaxListItems))
	}
	return nil
}

func atMostBytes(n int) string { return "at most " + apierr.ByteCount(n) }

// errUnset refuses a request that lacks a field.
func errUnset(field, reason string) error { return apierr.InvalidBecause(field, "(unset)", reason) }
