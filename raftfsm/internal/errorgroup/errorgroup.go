// Package errorgroup gives errors of one cause the same name, so that dead letters can be counted by their cause.
package errorgroup

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

const (
	// maxGroupNameBytes is how much of an error decides its group.
	maxGroupNameBytes = 200
	// maxStatusDigits is the length of the longest status code.
	maxStatusDigits = 3
)

// httpStatus matches a word that is taken for a status code after a colon, as in "contacts: 503 Service Unavailable".
var httpStatus = regexp.MustCompile(`^[1-5]\d\d$`)

// Of names the group of an error. Errors of one cause mostly differ in IDs, addresses, durations and stack
// traces. So the name is the first line, with "*" for each word that has a digit: "order * not found". A status code
// stays, because it tells causes apart.
func Of(text string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	var name strings.Builder
	previous := "" // the word before
	for rest := strings.TrimSpace(line); rest != "" && name.Len() < maxGroupNameBytes; {
		word := rest[:wordLength(rest)]
		switch {
		case word == "":
			name.WriteByte(max(rest[0], ' ')) // no control characters: the name is sent back to select the group
			rest = rest[1:]
			continue
		case strings.HasSuffix(name.String(), ": ") && httpStatus.MatchString(word):
			name.WriteString(word)
		case strings.ContainsAny(word, "0123456789") && !isStatusCode(previous, word):
			name.WriteByte('*')
		default:
			name.WriteString(word)
		}
		previous, rest = word, rest[len(word):]
	}
	return cmp.Or(strings.ToValidUTF8(name.String()[:min(name.Len(), maxGroupNameBytes)], ""), "(no error)")
}

// wordLength is the length of the word that a text begins with. Hyphens and dots join words, so that a UUID or an IP
// address is one.
func wordLength(text string) (n int) {
	for n < len(text) {
		joins := n > 0 && n+1 < len(text) && (text[n] == '-' || text[n] == '.') && isWordByte(text[n+1])
		if !joins && !isWordByte(text[n]) {
			break
		}
		n++
	}
	return n
}

func isWordByte(c byte) bool {
	return c == '_' || (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')
}

// isStatusCode reports whether a word is the number in a phrase such as "HTTP 503" or "exit status 2".
func isStatusCode(previous, word string) bool {
	if len(word) > maxStatusDigits || strings.Trim(word, "0123456789") != "" {
		return false
	}
	return slices.Contains([]string{"", "http", "status", "code", "error", "errno"}, strings.ToLower(previous))
}
