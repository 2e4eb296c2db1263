package recur

import (
	"fmt"
	"slices"
	"strings"
)

// EventFilter chooses among the events of a file. A holiday feed often lists days on which people work, too.
type EventFilter struct {
	// Only, if it is not empty, takes just the events whose name or kind contains one of these texts, in any case. Skip
	// then leaves out those that contain one of its texts.
	Only, Skip []string
}

func (e Event) contains(text string) bool {
	return strings.Contains(foldText(e.Name+"\n"+e.Kind), foldText(strings.TrimSpace(text)))
}

// foldText also evens out the apostrophe, which feeds write in two ways.
func foldText(text string) string { return strings.ReplaceAll(strings.ToLower(text), "’", "'") }

// Takes reports whether the days of an event count.
func (f EventFilter) Takes(e Event) bool {
	return (len(f.Only) == 0 || slices.ContainsFunc(f.Only, e.contains)) && !slices.ContainsFunc(f.Skip, e.contains)
}

// Warnings names the texts of the filter that match no event, and the observances that it takes without being asked to.
func (f EventFilter) Warnings(events []Event) (warnings []string) {
	for _, text := range slices.Concat(f.Only, f.Skip) {
		if !slices.ContainsFunc(events, func(e Event) bool { return e.contains(text) }) {
			warnings = append(warnings, fmt.Sprintf("no event has %q in its name or kind", text))
		}
	}
	var observances []string
	for _, e := range events {
		if len(f.Only) == 0 && strings.Contains(foldText(e.Kind), "observance") && f.Takes(e) {
			observances = append(observances, e.Name)
		}
	}
	if len(observances) > 0 {
		warnings = append(warnings, fmt.Sprintf(`events that are marked as observances count as days off (%d, such as %q): `+
			`skip "observance" to leave them out`, len(observances), observances[0]))
	}
	return warnings
}
