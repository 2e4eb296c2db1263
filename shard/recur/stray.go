package recur

import (
	"regexp"
	"strings"
)

// Other systems write a time zone or a command on the line of the expression. Read as a field, such a word would be
// reported as a bad day of week, or as one field too many.

var (
	regionAndCity = regexp.MustCompile(`^[A-Za-z]{2,}/[A-Za-z][\w/+-]*$`)
	commandPath   = regexp.MustCompile(`^[.~]?/[A-Za-z]`)
)

// strayHint names a word of a refused expression that is no field at all; empty if there is none.
func (z *Zones) strayHint(expr string) string {
	for word := range strings.FieldsFuncSeq(expr, func(r rune) bool { return strings.ContainsRune(blanks+";()[]", r) }) {
		switch {
		case commandPath.MatchString(word):
			return quote(word) + " is a command: give only the fields of the time, and let a worker or a webhook do the work"
		case z.looksLikeZone(word):
			return "the time zone " + quote(word) + " belongs in the field zone (--zone)"
		}
	}
	return ""
}

// looksLikeZone also holds for what only resembles an IANA name: "PST", "+02:00" or "Europe/Berln".
func (z *Zones) looksLikeZone(word string) bool {
	if parts := offsetForm.FindStringSubmatch(word); parts != nil {
		return len(word) > len("+5") // which may be a bad number as well
	}
	region, _, _ := strings.Cut(word, "/")
	for _, kind := range fieldKinds {
		if _, isValue := kind.value(region); isValue {
			return false
		}
	}
	_, err := z.Zone(word)
	return err == nil || regionAndCity.MatchString(word) || zoneNames()[strings.ToLower(word)] != ""
}
