package recur

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/proto/input"
)

// An instant keeps neither the zone in which it was written nor a local time that a clock change skips, and a period by
// the calendar needs both. The command line and HTTP, which see the text, both ask here what it means for the recurring
// timer.

// Anchor is a recurring timer as far as the spelling of its start matters.
type Anchor struct {
	// Start is the start as it was written, or else the first due time.
	Start input.Written
	// Zone is the recurring timer's own; empty if none was given.
	Zone string
	// Period says that it is a period by the calendar; Cron and Except that it has those.
	Period, Cron, Except bool
}

// Anchored is what follows from an Anchor.
type Anchored struct {
	// Zone is the one that the recurring timer follows; empty for UTC.
	Zone string
	// LocalStart is the start as a local time, if the instant cannot stand for it; mostly empty.
	LocalStart string
	// Warning is mostly empty.
	Warning string
}

// Anchor gives a period without a zone that of its start.
func (z *Zones) Anchor(a Anchor) Anchored {
	out := Anchored{Zone: a.Zone}
	if a.Period && a.Start.Zone != "" {
		out.Zone = cmp.Or(a.Zone, a.Start.Zone)
		if a.Start.Offset == "" && z.Skips(out.Zone, a.Start.Zone, a.Start.Wall) {
			out.LocalStart = input.LocalText(a.Start.Wall, a.Start.Zone)
		}
	}
	written := cmp.Or(a.Start.Zone, a.Start.Offset)
	inUTC := strings.Trim(written, "Zz+-0:") == "" || strings.EqualFold(written, "UTC")
	if out.Zone == "" && !inUTC && (a.Period || a.Cron || a.Except) {
		out.Warning = fmt.Sprintf("the repeat has no zone and counts days and hours in UTC, although its start is written in %s: "+
			"set the zone to follow a local clock", written)
	}
	return out
}

// Skips reports whether a local time was written in the zone of a recurring timer, and a clock change skips it there.
func (z *Zones) Skips(repeatZone, writtenZone string, wall time.Time) bool {
	zone, err := z.Zone(repeatZone)
	if err != nil || !strings.EqualFold(zone.Name(), writtenZone) {
		return false
	}
	return zone.local(zone.first(wall.Unix())) != wall.Unix()
}

// EndWarning says that an end which was written as a date leaves that day out; empty for any other.
func EndWarning(end input.Written) string {
	if !end.DateOnly {
		return ""
	}
	date := end.Wall.Format(time.DateOnly)
	return fmt.Sprintf(`end %s is 00:00 of that day, so nothing later on it is due; to include the day write "%s 23:59:59"`, date, date)
}
