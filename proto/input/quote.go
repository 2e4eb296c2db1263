package input

import (
	"fmt"
	"strconv"
	"unicode/utf8"
)

// maxQuotedBytes is how much of a value an error repeats.
const maxQuotedBytes = 40

// Quote formats a caller's text for an error: quoted, in ASCII, and shortened if it is long.
func Quote(s string) string {
	if len(s) <= maxQuotedBytes {
		return strconv.QuoteToASCII(s)
	}
	end := maxQuotedBytes
	for end > maxQuotedBytes-utf8.UTFMax && !utf8.RuneStart(s[end]) {
		end--
	}
	return fmt.Sprintf("%s... (%s)", strconv.QuoteToASCII(s[:end]), ByteCount(len(s)))
}

// ByteCount formats a size for an error: "512 bytes".
func ByteCount(n int) string { return fmt.Sprintf("%d bytes", n) }

// Count formats a count with a regular noun: "1 timer", "3 timers".
func Count(n int64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
