package raftfsm

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

const (
	// maxErrorGroups bounds the groups that are counted. Letters of further groups are counted in none.
	maxErrorGroups = 1000
	// maxGroupNameBytes is how much of an error decides its group.
	maxGroupNameBytes = 200
	// maxStatusDigits is the length of the longest status code.
	maxStatusDigits = 3
)

// httpStatus matches a word that is taken for a status code after a colon, as in "contacts: 503 Service Unavailable".
var httpStatus = regexp.MustCompile(`^[1-5]\d\d$`)

// ErrorGroups counts dead letters by the name of their error's group. The zero value is empty and ready for use.
type ErrorGroups map[string]*logv1.ErrorGroup

// Add counts letters into a group. lastDied is when the newest of them died.
func (g *ErrorGroups) Add(name string, count, lastDied int64) {
	group := (*g)[name]
	if group == nil {
		if len(*g) == maxErrorGroups {
			return
		}
		if *g == nil {
			*g = ErrorGroups{}
		}
		group = &logv1.ErrorGroup{Name: name}
		(*g)[name] = group
	}
	group.Count += count
	group.LastDiedMs = max(group.LastDiedMs, lastDied)
}

// Sorted returns the groups, the largest first.
func (g ErrorGroups) Sorted() []*logv1.ErrorGroup {
	return slices.SortedFunc(maps.Values(g), func(a, b *logv1.ErrorGroup) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), strings.Compare(a.Name, b.Name))
	})
}

// errorGroupOf names the group of an error. Errors of one cause mostly differ in IDs, addresses, durations and stack
// traces. So the name is the first line, with "*" for each word that has a digit: "order * not found". A status code
// stays, because it tells causes apart.
func errorGroupOf(text string) string {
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
