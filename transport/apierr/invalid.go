package apierr

import (
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/shard"
)

// expectedPrefix begins the Limit of an error that Invalid has made.
const expectedPrefix = "expected "

// Invalid refuses a value and says what would be right: `invalid wait 6m0s: expected 0 to 5 min`.
// The value is printed as it is given, so pass text from the caller through Quote.
func Invalid(field, value, expected string) error {
	return &shard.InvalidError{Field: field, Value: value, Limit: expectedPrefix + expected}
}

// InvalidBecause is Invalid for a value that a reason explains better than an expectation:
// `invalid start (set): only in the first message`.
func InvalidBecause(field, value, reason string) error {
	return &shard.InvalidError{Field: field, Value: value, Limit: reason}
}

// IsInvalid reports whether an error has the reason INVALID_FIELD.
func IsInvalid(err error) bool {
	return err != nil && FailureOf(err).Reason == carillonv1.ReasonInvalid
}

// Quote formats a caller's text for an error: quoted, in ASCII, and shortened if it is long.
func Quote(s string) string { return input.Quote(s) }

// ByteCount formats a size for an error: "512 bytes".
func ByteCount(n int) string { return input.ByteCount(n) }

// Truncate makes a text safe to send in protobuf or in a header: valid UTF-8 of at most limit bytes.
func Truncate(s string, limit int) string {
	if len(s) > limit {
		s = s[:limit]
	}
	return strings.ToValidUTF8(s, "")
}
