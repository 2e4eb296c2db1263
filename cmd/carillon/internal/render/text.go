package render

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Thousands formats a number with commas between the thousands.
func Thousands(n int64) string {
	text := strconv.FormatInt(n, 10)
	firstDigit := 0
	if n < 0 {
		firstDigit = 1
	}
	for i := len(text) - 3; i > firstDigit; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// Size formats a number of bytes, rounded down to a unit in which it has at most five digits. A few MiB have one decimal.
func Size(bytes int64) string {
	switch {
	case bytes < 1<<10:
		return Thousands(bytes) + " B"
	case bytes < 1<<20:
		return Thousands(bytes>>10) + " KiB"
	case bytes < 10<<20:
		tenths := bytes * 10 >> 20
		return strconv.FormatFloat(float64(tenths)/10, 'f', -1, 64) + " MiB"
	case bytes < 10<<30:
		return Thousands(bytes>>20) + " MiB"
	}
	return Thousands(bytes>>30) + " GiB"
}

// Plural formats a count with a regular noun: "1 node", "3 nodes".
func Plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return strconv.Itoa(n) + " " + noun + "s"
}

// Alternatives joins words as "a, b or c".
func Alternatives(words []string) string {
	last := len(words) - 1
	if last < 1 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:last], ", ") + " or " + words[last]
}

// YesNo formats a boolean for a table.
func YesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// OrDash is Safe, but a dash for an empty text.
func OrDash(text string) string {
	if text == "" {
		return "-"
	}
	return Safe(text)
}

// OrNone returns the text, or "none" if it is empty.
func OrNone(text string) string {
	return cmp.Or(text, "none")
}

// PayloadPreview returns the beginning of a payload, for a table.
func PayloadPreview(payload []byte) string {
	const maxBytes = 72
	switch {
	case len(payload) == 0:
		return ""
	case !utf8.Valid(payload):
		return fmt.Sprintf("%d bytes of binary data (see -o json)", len(payload))
	case len(payload) > maxBytes:
		return Safe(Truncate(string(payload), maxBytes)) + fmt.Sprintf("... (%d bytes)", len(payload))
	}
	return Safe(string(payload))
}

// Truncate shortens a text to at most maxBytes, without splitting a character.
func Truncate(text string, maxBytes int) string {
	if len(text) <= maxBytes {
		return text
	}
	end := maxBytes
	for end > 0 && !utf8.RuneStart(text[end]) {
		end--
	}
	return text[:end]
}

// Pairs formats labels or headers as key=value, sorted by key.
func Pairs(m map[string]string) string {
	var list []string
	for _, key := range slices.Sorted(maps.Keys(m)) {
		list = append(list, Safe(key+"="+m[key]))
	}
	return strings.Join(list, " ")
}

// ShortPairs is Pairs for a table column. It truncates long pairs, and only counts those after the third.
func ShortPairs(m map[string]string) string {
	const (
		maxBytes = 32
		maxPairs = 3
	)
	var list []string
	for i, key := range slices.Sorted(maps.Keys(m)) {
		if i == maxPairs {
			list = append(list, fmt.Sprintf("+%d", len(m)-i))
			break
		}
		pair := key + "=" + m[key]
		text := Safe(Truncate(pair, maxBytes))
		if len(pair) > maxBytes {
			text += "..."
		}
		list = append(list, text)
	}
	return strings.Join(list, " ")
}
