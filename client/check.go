package client

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/carillon-timers/carillon/proto/input"
)

// The server validates requests, and names the field, the value and the limit. This file checks only what cannot reach
// the server in a form that it could name: values that a message cannot carry, and messages that are too large.

const (
	maxNamespaceBytes = 63
	maxIDBytes        = 255
	maxQueueBytes     = 255
	maxCursorBytes    = 512
	maxNoteBytes      = 200
	maxLetters        = 1000
	maxAttributeBytes = 8 << 10
	maxErrorBytes     = 1 << 10
	// maxSentBytes limits a message that cannot be split. At twice that size gRPC itself would refuse it, without
	// naming a field or a limit.
	maxSentBytes = 1 << 20
)

// checkSize checks the encoded size of a timer or of an atomic batch.
func checkSize(items, bytes int) error {
	if items > maxBatchItems {
		return invalid("items", fmt.Sprintf("%d items", items), fmt.Sprintf("expected at most %d items", maxBatchItems))
	}
	if bytes > maxSentBytes {
		return invalid("items", fmt.Sprintf("%d bytes", bytes), fmt.Sprintf("expected at most %d bytes (1 MiB)", maxSentBytes))
	}
	return nil
}

func (t *Timer) check() error {
	if t.Queue != "" && t.Webhook != "" {
		return invalid("webhook", quote(t.Webhook), "must not be set together with a queue")
	}
	if err := checkWhen(t.Due, t.After); err != nil || !t.Repeat.set() {
		return err
	}
	return t.Repeat.check()
}

func checkWhen(due time.Time, after time.Duration) error {
	switch {
	case after == AtOnce && due.IsZero():
		return nil
	case input.Delay(after) < 0:
		return invalid("delay", after.String(), "must not be negative")
	case after != 0 && !due.IsZero():
		return invalid("delay", after.String(), "must not be set together with a due time")
	}
	return nil
}

func checkText(field, value string, least, most int) error {
	n := len(value)
	if n >= least && n <= most && utf8.ValidString(value) && strings.IndexByte(value, 0) < 0 {
		return nil
	}
	shown := quote(value)
	if (n < least || n > most) && n > 64 {
		shown = fmt.Sprintf("of %d bytes", n)
	}
	return invalid(field, shown, fmt.Sprintf("expected %d to %d bytes of UTF-8 without NUL", least, most))
}

func checkNamespace(value string) error {
	ok := len(value) >= 1 && len(value) <= maxNamespaceBytes
	for i := 0; ok && i < len(value); i++ {
		c := value[i]
		ok = c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || c == '-'
	}
	if !ok {
		return invalid("namespace", quote(value), fmt.Sprintf("expected 1 to %d bytes of [a-z0-9-]", maxNamespaceBytes))
	}
	return nil
}

// quote formats a value for an error message: on one line, and truncated if it is long.
func quote(value string) string {
	if len(value) > 64 {
		return strconv.QuoteToASCII(value[:64]) + "..."
	}
	return strconv.QuoteToASCII(value)
}
