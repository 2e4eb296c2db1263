package recur

import (
	"cmp"
	_ "embed"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// This file says what was probably meant by a name that is no IANA zone. People follow such a hint, so it must not be a zone
// that merely looks alike: Etc/GMT+8 is 16 hours from GMT+8, and Beirut 6 from Beijing. Offsets, abbreviations and the names of
// Windows are looked up; only what is left is taken for a misspelling, of a letter or two.

const zoneLimit = "the name of an IANA time zone"

// findZone gives the zone's own spelling of a name that is spelled in another case; else an error with a hint.
func findZone(name string, zones []string) (string, error) {
	if i := slices.IndexFunc(zones, func(zone string) bool { return strings.EqualFold(zone, name) }); i >= 0 {
		return zones[i], nil
	}
	limit := zoneLimit + ", as Europe/Berlin or UTC"
	switch hint := cmp.Or(offsetHint(name), tableHint(name)); {
	case strings.EqualFold(name, "Local"):
		limit += "; the zone of a machine is none"
	case hint != "":
		limit = zoneLimit + "; " + hint
	default:
		if near := nearest(name, zones); near != "" {
			limit = zoneLimit + ", as UTC; the nearest is " + near
		}
	}
	return "", &Error{Field: "zone", Value: name, Limit: limit}
}

//go:embed zonenames.txt
var zoneNamesText string

// zoneNames has the lines of zonenames.txt by their name in lower case.
var zoneNames = sync.OnceValue(func() map[string]string {
	names := map[string]string{}
	for line := range strings.Lines(zoneNamesText) {
		if aliases, zones, ok := strings.Cut(strings.TrimSpace(line), " = "); ok && line[0] != '#' {
			for alias := range strings.SplitSeq(aliases, ", ") {
				names[strings.ToLower(alias)] = zones
			}
		}
	}
	return names
})

// windowsZone returns the IANA name for one of Windows, as "W. Europe Standard Time"; empty if it is none.
func windowsZone(name string) string {
	name = strings.ToLower(name)
	if !strings.Contains(name, " standard time") && !strings.HasPrefix(name, "russia time zone") {
		return ""
	}
	return zoneNames()[name]
}

func tableHint(name string) string {
	key := strings.ToLower(strings.ReplaceAll(strings.TrimSpace(name), "_", " "))
	key = strings.NewReplacer(" daylight time", " standard time", " summer time", " standard time").Replace(key)
	place := key[strings.LastIndexByte(key, '/')+1:]
	if zones := cmp.Or(zoneNames()[key], zoneNames()[place]); zones != "" {
		return "for this one use " + zones
	}
	return ""
}

var offsetForm = regexp.MustCompile(`(?i)^\(?(?:UTC|GMT|UT)? ?([+-])(\d{1,2})(?::?(\d\d))?(?:\).*)?$`)

func offsetHint(name string) string {
	parts := offsetForm.FindStringSubmatch(strings.TrimSpace(name))
	if parts == nil {
		return ""
	}
	hours, _ := strconv.Atoi(parts[2]) // digits
	sign, minutes := parts[1], cmp.Or(parts[3], "00")
	offset := fmt.Sprintf("%s%02d:%s", sign, hours, minutes)
	const place = "an offset follows no clock change, so prefer the zone of your place"
	switch zones := zoneNames()[offset]; {
	case hours == 0 && minutes == "00":
		return "for this one use UTC"
	case zones != "":
		return fmt.Sprintf("%s is the standard time of %s", offset, zones)
	case minutes != "00" || hours > 14 || sign == "-" && hours > 12:
		return place
	case sign == "+":
		return fmt.Sprintf("%s; always %s is Etc/GMT-%d, whose sign is reversed", place, offset, hours)
	}
	return fmt.Sprintf("%s; always %s is Etc/GMT+%d, whose sign is reversed", place, offset, hours)
}

// Warning says how a zone differs from what its name suggests; mostly empty.
func (z *Zone) Warning() string {
	name := z.Name()
	switch hours := strings.TrimPrefix(name, "Etc/GMT"); {
	case name == "EST":
		return "zone EST is -05:00 all year; the one with daylight saving time is America/New_York"
	case name == "MST":
		return "zone MST is -07:00 all year; the one with daylight saving time is America/Denver"
	case len(hours) < 2 || hours[1] == '0':
	case hours[0] == '+':
		return fmt.Sprintf("zone %s is UTC-%s: the sign in these names is reversed", name, hours[1:])
	case hours[0] == '-':
		return fmt.Sprintf("zone %s is UTC+%s: the sign in these names is reversed", name, hours[1:])
	}
	return ""
}

// longestZone is above the length of every name.
const longestZone = 40

// nearest is the zone of which a text is a misspelling, or whose city it names; empty if there is none.
func nearest(text string, zones []string) (near string) {
	if len(text) > longestZone {
		return ""
	}
	region, city := splitZone(strings.ReplaceAll(strings.TrimSpace(text), " ", "_"))
	allowed := 0
	switch {
	case len(city) >= 9:
		allowed = 2
	case len(city) >= 5:
		allowed = 1
	}
	best := 0
	for _, zone := range zones {
		zoneRegion, zoneCity := splitZone(zone)
		inCity, inRegion := edits(city, zoneCity), edits(region, zoneRegion)
		otherRegion := region != "" && inRegion > 2
		// A right city may have any region, as in Germany/Berlin. A digit that differs is another offset.
		if inCity > allowed || inCity > 0 && (otherRegion || strings.ContainsAny(zone, "0123456789")) {
			continue
		}
		if distance := inCity*longestZone + inRegion; near == "" || distance < best {
			near, best = zone, distance
		}
	}
	return near
}

func splitZone(name string) (region, city string) {
	name = strings.ToLower(name)
	slash := strings.LastIndexByte(name, '/')
	return name[:max(slash, 0)], name[slash+1:]
}

// edits is how many bytes must be put in, taken out, changed or swapped with their neighbour to make b of a.
func edits(a, b string) int {
	older, above, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		older, above, row = above, row, older
		row[0] = i + 1
		for j := range len(b) {
			change := above[j]
			if a[i] != b[j] {
				change++
			}
			row[j+1] = min(change, row[j]+1, above[j+1]+1)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				row[j+1] = min(row[j+1], older[j-1]+1)
			}
		}
	}
	return row[len(b)]
}
