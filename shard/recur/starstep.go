package recur

// Whether a field begins with "*" decides how the day fields combine, and whether the hours follow real time. A step
// that leaves one value is stored as that value (*/7 in the day of week as 0), which drops the "*". Nodes before
// feature level 4 drop it before they look, so they read "0 9 3 * */7" as the 3rd or a Sunday, in place of a 3rd that
// is a Sunday.
//
// No spelling makes them read it rightly. A rule in which the "*" matters is therefore stored as written, with a flag
// that needs level 4 (Rule.StarStep). A rule without the flag is read as it always was (Zones.StoredCron): an upgrade
// does not turn a weekly timer into a yearly one, and leaders of both versions agree.

// StarStep reports whether the rule must be stored with the flag.
func (r *Rule) StarStep() bool {
	for ; r != nil; r = r.next {
		if r.cron.starStep {
			return true
		}
	}
	return false
}

// keepStars puts back the fields that have lost a "*" which matters in the zone.
func (c *spec) keepStars(written, plain []string, zone *Zone) {
	lost := func(i int) bool { return written[i][0] == '*' && plain[i][0] != '*' }
	if lost(hourField) && zone.changesDuring(c.hour) {
		c.starHour, c.starStep = true, true
		plain[hourField] = written[hourField]
	}
	if c.needsBoth() {
		return
	}
	if lost(dayField) {
		c.starDay, c.starStep = true, true
		plain[dayField] = written[dayField]
	}
	if lost(weekdayField) {
		c.starWeekday, c.starStep = true, true
		plain[weekdayField] = written[weekdayField]
	}
}

// changesDuring reports whether a clock change skips or repeats a part of one of the hours of a set.
func (z *Zone) changesDuring(hours uint64) bool {
	for i := 1; i < len(z.spans); i++ {
		at, before, after := z.spans[i].start, z.spans[i-1].offset, z.spans[i].offset
		for hour := (at + min(before, after)) / 3600; hour*3600 < at+max(before, after); hour++ {
			if hours&(1<<(hour%24)) != 0 {
				return true
			}
		}
	}
	return false
}
